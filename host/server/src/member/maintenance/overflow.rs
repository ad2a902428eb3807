//! Keeps a member taking commands while its snapshots cannot be restored, so that one of them can
//! remove the cause.
//!
//! The log in memory then drops applied entries that only the disk keeps. A note in the directory
//! tells the next start to replay them, and goes once a snapshot covers them. Earlier versions
//! ignore the note, so there is no overflow during an upgrade, which must be able to go back.

use std::collections::BTreeSet;

use coracle::{Index, Member, NodeId, RoleName, StateMachine, Ticks};
use log::warn;

use super::survey::Survey;
use crate::inquiry::Inquiries;
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

pub struct Overflow {
    survey: Survey,
    /// The servers that last answered with an earlier version, once all have been asked.
    earlier: Option<BTreeSet<NodeId>>,
    /// The end of the log when the member started.
    last_at_start: Option<Index>,
}

impl Overflow {
    pub const fn new(inquiries: Inquiries) -> Self {
        Self { survey: Survey::new(inquiries, INTERVAL), earlier: None, last_at_start: None }
    }

    /// `is_failing` says whether the last snapshot was discarded, and `has_earlier` whether the log
    /// knows of a member with an earlier version.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        (is_failing, has_earlier): (bool, bool),
        now: Ticks,
    ) {
        if !is_failing {
            self.earlier = None;
            self.survey.cancel();
            self.survey.ask_by(now);
        }
        let is_needed = is_failing && !has_earlier && self.is_upgraded(node, contacts, now);
        let (base, applied) = (node.raft().base().index, node.raft().applied());
        if node.storage_mut().overflow(is_needed, base) {
            warn!(
                "Node {} lets its log grow on the disk until a snapshot succeeds",
                node.raft().member().id
            );
        }
        // The same state would fail again.
        let is_futile = is_failing && node.storage().has_tried_to_drop(applied);
        let is_due = is_failing || node.storage().has_overflow();
        // After a restart, an earlier state says nothing about the commands that follow it.
        let last = node.raft().last().index;
        let has_replayed =
            is_failing || applied >= last.min(*self.last_at_start.get_or_insert(last));
        if is_due && !is_futile && has_replayed && applied >= node.raft().commit() {
            node.compact_now();
        }
    }

    /// Whether no other server has answered with an earlier version. A silent one must not stop the
    /// cluster.
    fn is_upgraded<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) -> bool {
        let is_server = |it: &Member| !it.is_witness();
        if let Some(statuses) = self.survey.poll(now, || contacts.others(node, is_server)) {
            let earlier = self.earlier.get_or_insert_default();
            for status in statuses.values() {
                match status.version().numbers() < FIRST_VERSION {
                    true => earlier.insert(status.member.id),
                    false => earlier.remove(&status.member.id),
                };
            }
        }
        let mut members = node.raft().configuration().members.iter();
        self.earlier.as_ref().is_some_and(|ids| !members.any(|it| ids.contains(&it.member.id)))
    }
}

/// Whether a leader would have no majority without this voter, unless it sent a snapshot.
pub fn is_indispensable<M: StateMachine>(node: &HostNode<M>, id: NodeId) -> bool {
    let raft = node.raft();
    let follows = |it: &&Member| {
        let progress =
            raft.peers().find(|peer| peer.member == it.member).and_then(|it| it.progress);
        it.member == raft.member()
            || it.is_witness()
            || progress.is_some_and(|it| it.matched >= raft.base().index)
    };
    let voters = raft.configuration().members.iter().filter(|it| it.part.is_in_new_half());
    let others = voters.clone().filter(|it| it.member.id != id);
    raft.role() == RoleName::Leader
        && (1..voters.count()).contains(&others.clone().count())
        && 2 * others.clone().filter(follows).count() <= others.count()
}

const FIRST_VERSION: [u8; 3] = [0, 1, 2];
const INTERVAL: Ticks = Ticks(1_000_000);
