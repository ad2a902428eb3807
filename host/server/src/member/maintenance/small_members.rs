//! Keeps the cluster within the memory of members that are microcontrollers.
//!
//! Every server asks, so that a new leader knows the limits even if the small member is down.

use coracle::internal::{MIN_SESSIONS, NodeInternals};
use coracle::{FixedMemory, Member, MemberId, SmallMembers, StateMachine, TableLimits, Ticks};
use log::info;

use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Statuses, Task};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

/// Asks the members that may be small for their limits, and passes those on to the node.
pub struct SmallMemberLimits {
    inquiries: Inquiries,
    /// The limits of this node's options.
    tables: TableLimits,
    members: Vec<(MemberId, Limits)>,
    ask_at: Ticks,
    statuses: Task<Statuses>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Limits {
    Unasked,
    /// The first inquiry is running.
    Asked,
    Unknown,
    /// It is a server, whose limit on sessions may only mirror ours.
    None,
    Known {
        /// Only a state machine with fixed tables has any.
        memory: Option<FixedMemory>,
        sessions: u32,
    },
}

impl SmallMemberLimits {
    pub const fn new(tables: TableLimits, inquiries: Inquiries) -> Self {
        Self { inquiries, tables, members: Vec::new(), ask_at: Ticks(0), statuses: Task::NONE }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let had_any = !self.members.is_empty();
        let (us, listed) = (node.raft().member(), &node.raft().configuration().members);
        self.members.retain(|(known, _)| listed.iter().any(|it| it.member == *known));
        for new in listed.iter().filter(|it| it.member.id != us.id && it.may_be_small()) {
            if self.members.iter().all(|(known, _)| *known != new.member) {
                self.members.push((new.member, Limits::Unasked));
                self.ask_at = now;
            }
        }
        if had_any || !self.members.is_empty() {
            self.ask(node, contacts, now);
            self.collect(now);
            self.apply(node);
        }
    }

    /// Asks small members periodically, because new firmware may have other limits.
    fn ask<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts, now: Ticks) {
        if now < self.ask_at || self.statuses.is_running() {
            return;
        }
        self.ask_at = now.plus(KNOWN_INTERVAL);
        let is_open = |it: &Member| {
            self.members
                .iter()
                .any(|(known, limits)| *known == it.member && *limits != Limits::None)
        };
        let (asked, inquiries) = (contacts.others(node, is_open), self.inquiries.clone());
        self.statuses =
            Task::new(async move { inquiries.statuses_of(&asked, SHORT_TIMEOUT).await });
        for (_, limits) in self.members.iter_mut().filter(|(_, it)| *it == Limits::Unasked) {
            *limits = Limits::Asked;
        }
    }

    fn collect(&mut self, now: Ticks) {
        let Some(statuses) = self.statuses.poll() else { return };
        for (member, limits) in &mut self.members {
            let Some(status) = statuses.get(&member.id).filter(|it| it.member == *member) else {
                if matches!(limits, Limits::Asked | Limits::Unknown) {
                    *limits = Limits::Unknown;
                    self.ask_at = self.ask_at.min(now.plus(UNKNOWN_INTERVAL));
                }
                continue;
            };
            // Only servers know the date.
            if status.date.is_some() && status.fixed_memory.is_none() {
                *limits = Limits::None;
                continue;
            }
            let (memory, sessions) = (status.fixed_memory, status.limits.sessions.bound);
            let known = Limits::Known { memory, sessions };
            if std::mem::replace(limits, known) == known {
                continue;
            }
            let id = member.id;
            if let Some(FixedMemory { items, bytes }) = memory {
                info!(
                    "Node {id} limits the cluster to {items} keys, {bytes} bytes and {sessions} sessions"
                );
            } else if (sessions as usize) < self.tables.sessions {
                info!("Node {id} limits the cluster to {sessions} sessions");
            }
        }
    }

    fn apply<M: StateMachine>(&self, node: &mut HostNode<M>) {
        let (mut small, mut most) = (SmallMembers::default(), self.tables.sessions);
        for (_, limits) in &self.members {
            match *limits {
                Limits::Unasked | Limits::Asked => {
                    (small.has_unknown, small.is_asking) = (true, true);
                }
                Limits::Unknown => small.has_unknown = true,
                Limits::None => {}
                Limits::Known { memory, sessions } => {
                    if let Some(memory) = memory {
                        let FixedMemory { items, bytes } = small.least.unwrap_or(memory);
                        let (items, bytes) = (items.min(memory.items), bytes.min(memory.bytes));
                        small.least = Some(FixedMemory { items, bytes });
                    }
                    most = most.min(usize::try_from(sessions).unwrap_or(usize::MAX));
                }
            }
        }
        // The store knows when it has outgrown every small member.
        if (node.fit(small) || !M::IS_STORE) && small.has_unknown {
            // The silent member has had room for the sessions that are open.
            most = most.min(node.session_count().max(MIN_SESSIONS));
        }
        node.limit(TableLimits { sessions: most, ..self.tables });
    }
}

const UNKNOWN_INTERVAL: Ticks = Ticks(500_000);
const KNOWN_INTERVAL: Ticks = Ticks(10_000_000);
