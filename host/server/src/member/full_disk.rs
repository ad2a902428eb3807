//! Transfers leadership away from a leader whose disk is full.
//!
//! Only the others know whether they have space, so the leader asks for their status. It stays if none has.

use coracle::{Condition, NodeId, Part, RoleName, StateMachine, Status, Storage, Ticks, Timing};
use log::warn;

use super::contacts::Contacts;
use super::inquiry::{BRIEFLY, Inquiries, Task};
use crate::platform::HostNode;
use crate::report::Told;

/// A full leader's search for a successor.
pub struct FullDisk {
    inquiries: Inquiries,
    /// How long the disk may be full.
    tolerance: Ticks,
    ask_at: Ticks,
    statuses: Task<Told>,
    /// The last successor tried. The next id is tried after it, since it may never lead.
    tried: Option<NodeId>,
}

impl FullDisk {
    pub const fn new(timing: Timing, inquiries: Inquiries) -> Self {
        let tolerance = timing.election_max.times(TIMEOUTS);
        Self { inquiries, tolerance, ask_at: Ticks(0), statuses: Task::NONE, tried: None }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        if node.storage().full_for() < self.tolerance || node.raft().role() != RoleName::Leader {
            self.statuses = Task::NONE;
            return;
        }
        let is_full = node.status().health.is_some_and(|health| health.is_full);
        if is_full && now >= self.ask_at && !self.statuses.is_running() {
            self.ask_at = now.plus(self.tolerance.times(PAUSE));
            let (inquiries, voters) = (
                self.inquiries.clone(),
                contacts.others(node, |it| it.part == Part::Voter && !it.is_witness()),
            );
            self.statuses = Task::new(async move { inquiries.statuses_of(&voters, BRIEFLY).await });
        }
        let Some(told) = self.statuses.poll().filter(|_| is_full) else { return };
        let mut able: Vec<NodeId> =
            told.values().filter(|it| has_room(it)).map(|it| it.member.id).collect();
        able.sort_by_key(|id| Some(*id) <= self.tried);
        if let Some(to) = able.into_iter().find(|to| node.transfer(Some(*to)).is_ok()) {
            self.tried = Some(to);
            let id = node.raft().member().id;
            warn!("Node {id} hands leadership over to node {to}: its own disk is full");
        }
    }
}

/// Whether a member would accept commands if it led.
fn has_room(status: &Status) -> bool {
    status.condition == Condition::Ready
        && status.health.is_some_and(|health| {
            !health.is_full && health.full_for == Ticks(0) && health.unwritten_for < SLOW_WRITE
        })
}

/// The number of maximal election timeouts that the disk may be full. It often is for a moment.
const TIMEOUTS: u64 = 2;
/// If no member has space, they are asked again after this multiple of the tolerance.
const PAUSE: u64 = 4;
/// A disk that takes longer for a write may hang.
const SLOW_WRITE: Ticks = Ticks(1_000_000);
