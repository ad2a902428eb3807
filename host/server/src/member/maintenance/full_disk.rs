//! Transfers leadership when full disks stop a leader.
//!
//! A leader whose own disk is full hands over to a member with space. A new leader whose followers are full cannot
//! commit its first entry, and so cannot serve reads; it hands over to a member with a shorter log. In both cases
//! it first asks the others for their status.

use coracle::internal::{NodeInternals, RaftInternals};
use coracle::{Condition, NodeId, Part, RoleName, StateMachine, Status, Storage, Ticks, Timing};
use log::warn;

use super::survey::Survey;
use crate::inquiry::Inquiries;
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

/// A leader's search for a successor.
pub struct FullDisk {
    survey: Survey,
    /// How long the disk may be full.
    tolerance: Ticks,
    /// Since when it leads without having committed an entry.
    new_since: Option<Ticks>,
}

impl FullDisk {
    pub const fn new(timing: Timing, inquiries: Inquiries) -> Self {
        let tolerance = timing.election_max.times(TIMEOUTS);
        Self { survey: Survey::new(inquiries, tolerance.times(PAUSE)), tolerance, new_since: None }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let raft = node.raft();
        let leads = raft.role() == RoleName::Leader;
        let committed = raft.entry(raft.commit()).map_or(raft.base(), |entry| entry.id);
        let is_new = leads && committed.term < raft.term();
        self.new_since = is_new.then(|| self.new_since.unwrap_or(now));
        let is_blocked = self.new_since.is_some_and(|since| now.since(since) >= self.tolerance);
        let is_full = leads && node.storage().full_for() >= self.tolerance && node.status().is_full;
        if !is_full && !is_blocked {
            self.survey.cancel();
            return;
        }
        let voters = || contacts.others(node, |it| it.part == Part::Voter);
        let Some(answers) = self.survey.poll(now, voters) else { return };
        let is_incomplete = answers.len() < voters().len();
        let epoch = raft.hard_state().epoch;
        let mut others: Vec<&Status> = answers.values().filter(|it| it.epoch == epoch).collect();
        others.sort_by_key(|it| (raft.has_failed_to_succeed(it.member.id), it.never_leads));
        let id = raft.member().id;
        let mut able =
            others.iter().filter(|it| has_room(it) && !is_witness(it)).map(|it| it.member.id);
        if is_blocked && let Some(to) = median(node, &others) {
            if node.nominate(to).is_ok() {
                warn!(
                    "Node {id} hands leadership over to node {to}: the others have no room for its entries"
                );
            }
        } else if is_full
            && let Some(to) = able.find(|to| node.transfer_urgently(Some(*to)).is_ok())
        {
            warn!("Node {id} hands leadership over to node {to}: its own disk is full");
        } else if is_incomplete {
            // A missing answer may only be late, as after the restart of a sealed member.
            self.survey.ask_by(now.plus(Ticks(self.tolerance.0 / TIMEOUTS)));
        }
    }
}

/// A voter that a majority would elect, and whose whole log a majority holds, if full disks keep a majority from
/// storing this leader's log. A witness counts as holding any log.
fn median<M: StateMachine>(node: &HostNode<M>, others: &[&Status]) -> Option<NodeId> {
    let raft = node.raft();
    let voters = raft.configuration().members.iter().filter(|it| it.part == Part::Voter);
    let is_majority = |count: usize| 2 * count > voters.clone().count();
    let is_stuck = |it: &Status| {
        let refuses_snapshot =
            it.last.index < raft.base().index && it.counters.snapshots_too_large > 0;
        let is_full = refuses_snapshot || it.is_full;
        !is_witness(it) && it.last < raft.last() && is_full
    };
    let count =
        |is_counted: &dyn Fn(&Status) -> bool| others.iter().filter(|it| is_counted(it)).count();
    if count(&is_stuck) == 0 || is_majority(1 + count(&|it| !is_stuck(it))) {
        return None;
    }
    let is_median = |candidate: &&&Status| {
        !is_witness(candidate)
            && is_majority(count(&|it| it.last <= candidate.last))
            && is_majority(1 + count(&|it| is_witness(it) || it.last >= candidate.last))
    };
    others.iter().find(is_median).map(|it| it.member.id)
}

fn is_witness(status: &Status) -> bool {
    status.is_witness
}

/// Whether a member would accept commands if it led.
fn has_room(status: &Status) -> bool {
    status.condition == Condition::Ready
        && !status.is_full
        && status.full_for == Ticks(0)
        && status.unwritten_for < SLOW_WRITE
}

/// The number of maximal election timeouts that the disk may be full. It often is for a moment.
const TIMEOUTS: u64 = 2;
/// If no member has space, they are asked again after this multiple of the tolerance.
const PAUSE: u64 = 4;
/// A disk that takes longer for a write may hang.
const SLOW_WRITE: Ticks = Ticks(1_000_000);
/// The longest delay before a refused snapshot is tried again. Only that shows whether the disk has room
/// again, or hangs.
pub const RETRY_INTERVAL: Ticks = Ticks(1_000_000);
