//! Has another member lead where this leader refuses commands for want of room on its disk.
//!
//! Only the others know whether they have room. So this leader asks them for their status, and stays where none has.

use std::sync::Arc;
use std::time::Duration;

use coracle::{Condition, NodeId, Part, RoleName, StateMachine, Status, Storage, Ticks, Timing};
use log::warn;
use mio::Waker;

use super::contacts::Contacts;
use super::inquiry::Inquiry;
use crate::address::server;
use crate::keyring::Keyring;
use crate::platform::HostNode;
use crate::report::status_of_all;
use crate::session::Session;

/// What a leader with a full disk does about it.
pub struct Relief {
    keys: Option<Keyring>,
    /// How long the disk may be full.
    patience: Ticks,
    ask_at: Ticks,
    /// The members that have room, by ascending id.
    able: Inquiry<Vec<NodeId>>,
    /// The one that was told last. If it does not lead, as one that never does, the next one is told.
    told: Option<NodeId>,
}

impl Relief {
    /// For a member with these spans of time and keys, and the waker of its loop.
    pub const fn new(timing: Timing, keys: Option<Keyring>, waker: Arc<Waker>) -> Self {
        let patience = timing.election_max.times(PATIENCE);
        Self { keys, patience, ask_at: Ticks(0), able: Inquiry::new(waker), told: None }
    }

    /// Looks at the node.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let is_ailing = node.storage().full_for() >= self.patience;
        if !is_ailing || node.raft().role() != RoleName::Leader {
            return self.able.forget();
        }
        let able = self.able.take();
        if !node.status().health.is_some_and(|health| health.is_full) {
            return;
        }
        let mut able = able.unwrap_or_default();
        able.sort_by_key(|id| Some(*id) <= self.told);
        if let Some(to) = able.into_iter().find(|to| node.transfer(Some(*to)).is_ok()) {
            self.told = Some(to);
            let id = node.raft().member().id;
            warn!("Node {id} hands leadership over to node {to}: its own disk is full");
        } else if now >= self.ask_at {
            self.ask_at = now.plus(self.patience.times(PAUSE));
            self.ask(node, contacts);
        }
    }

    fn ask<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts) {
        let raft = node.raft();
        let others = raft.configuration().members.iter().filter(|member| {
            member.part == Part::Voter && !member.is_witness() && member.member != raft.member()
        });
        let places: Vec<_> = others
            .filter_map(|it| {
                Some((it.member.id, contacts.locate(it.member.id, &it.address)?.remote))
            })
            .collect();
        let keys = self.keys.clone();
        self.able.begin(move || {
            let servers: Vec<_> = places.iter().map(|(_, address)| server(*address)).collect();
            let session = Session::open(&servers, keys.as_ref())?;
            let told = status_of_all(&session, places.into_iter(), ANSWER_LIMIT);
            Ok(told.into_iter().filter(|(_, status)| has_room(status)).map(|(id, _)| id).collect())
        });
    }
}

/// Whether a member would take commands if it led.
fn has_room(status: &Status) -> bool {
    status.condition == Condition::Ready
        && status.health.is_some_and(|health| {
            !health.is_full && health.full_for == Ticks(0) && health.unwritten_for < SLOW_FOR
        })
}

/// For how many of the longest election timeouts the disk may be full: for a moment it often is.
const PATIENCE: u64 = 2;
/// If no member has room, the others are asked again after this many times as long.
const PAUSE: u64 = 4;
const ANSWER_LIMIT: Duration = Duration::from_millis(500);
/// A disk that takes longer for a write may hang.
const SLOW_FOR: Ticks = Ticks(1_000_000);
