//! Transfers leadership when the thread that executes commands hangs or is busy with an import, or
//! when a database is damaged, is short of space, or cannot be exported for a follower.
//!
//! The member's own thread keeps sending heartbeats, so no follower would notice. A command that is
//! merely slow is slow everywhere, so the leader hands over only to a voter that has applied all
//! commands of the running job. Part of them proves nothing, since members batch differently.

use coracle::internal::{NodeInternals, Offload, RaftInternals};
use coracle::{Condition, DatabaseAlarms, Index, Part, RoleName, StateMachine, Status, Ticks};
use log::warn;

use super::survey::Survey;
use crate::inquiry::Inquiries;
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

pub struct StalledWorker {
    survey: Survey,
    is_stalled: bool,
    /// The count of refused snapshots, and whether the last was an export that a follower waits for.
    refused: u32,
    lacks_export: bool,
}

impl StalledWorker {
    pub const fn new(inquiries: Inquiries) -> Self {
        Self {
            survey: Survey::new(inquiries, INTERVAL),
            is_stalled: false,
            refused: 0,
            lacks_export: false,
        }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let id = node.raft().member().id;
        let is_stalled = node.machine().offload().stalled_for().is_some();
        match (std::mem::replace(&mut self.is_stalled, is_stalled), is_stalled) {
            (false, true) => warn!(
                "Node {id} raises the alarm apply_stalled: it has made no progress since index {}",
                node.raft().applied()
            ),
            (true, false) => warn!("Node {id} clears its alarm apply_stalled"),
            (false, false) | (true, true) => {}
        }
        let refused = node.raft().counters().snapshots_refused;
        self.lacks_export |= std::mem::replace(&mut self.refused, refused) != refused;
        self.lacks_export &= node.machine().offload().imports_snapshots()
            && node.raft().is_snapshot_needed_by_follower()
            && !node.raft().is_transfer_advancing();
        let is_unhealthy = is_unhealthy(node.machine().offload().database_alarms());
        let should_hand_over = is_stalled
            || is_unhealthy
            || node.machine().offload().is_importing()
            || self.lacks_export;
        if node.raft().role() != RoleName::Leader || !should_hand_over {
            self.survey.cancel();
            return;
        }
        let voters = || contacts.others(node, |it| it.part == Part::Voter && !it.is_witness());
        let Some(statuses) = self.survey.poll(now, voters) else { return };
        let raft = node.raft();
        let (needed, why) = if is_stalled {
            let last = node.machine().offload().last_executing().unwrap_or(raft.applied().next());
            (last, "which has applied more commands")
        } else if self.lacks_export {
            (Index::ZERO, "which may be able to export its database")
        } else if is_unhealthy {
            (raft.applied(), "since its own database is damaged or short of space")
        } else {
            (raft.applied(), "since it is importing a snapshot")
        };
        let is_ahead = |status: &&Status| {
            status.epoch == raft.hard_state().epoch
                && status.applied >= needed
                && status.condition == Condition::Ready
                && !self::is_unhealthy(status.database)
        };
        let mut ahead: Vec<_> = statuses.values().filter(is_ahead).collect();
        if self.lacks_export {
            // Round-robin, so that every voter gets to try.
            ahead.sort_by_key(|status| (status.member.id < id, status.member.id));
        } else {
            ahead.sort_by_key(|status| std::cmp::Reverse(status.applied));
        }
        ahead.sort_by_key(|status| status.never_leads);
        let mut successors = ahead.into_iter().map(|status| status.member.id);
        if let Some(to) = successors.find(|to| node.transfer_urgently(Some(*to)).is_ok()) {
            warn!("Node {id} hands leadership over to node {to}, {why}");
            self.lacks_export = false;
        }
    }
}

const fn is_unhealthy(database: DatabaseAlarms) -> bool {
    database.is_damaged || database.is_space_short
}

const INTERVAL: Ticks = Ticks(1_000_000);
