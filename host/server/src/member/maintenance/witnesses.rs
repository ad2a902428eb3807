//! Finds out whether this server is too far behind to get the witnesses' votes.

use coracle::internal::NodeInternals;
use coracle::{EntryId, StateMachine, Ticks, Timing};
use log::warn;

use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Statuses, Task};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

/// Asks the witnesses for their last entry while there is no leader.
pub struct Witnesses {
    inquiries: Inquiries,
    interval: Ticks,
    ask_at: Option<Ticks>,
    statuses: Task<Statuses>,
    /// The last entry that a warning named.
    reported: EntryId,
}

impl Witnesses {
    pub fn new(timing: Timing, inquiries: Inquiries) -> Self {
        let (interval, reported) = (timing.election_max.times(TIMEOUTS), EntryId::default());
        Self { inquiries, interval, ask_at: None, statuses: Task::NONE, reported }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let raft = node.raft();
        if raft.leader().is_some() {
            (self.ask_at, self.statuses) = (None, Task::NONE);
            return;
        }
        if now >= *self.ask_at.get_or_insert(now.plus(self.interval)) && !self.statuses.is_running()
        {
            self.ask_at = Some(now.plus(self.interval));
            let witnesses = contacts.others(node, coracle::Member::is_witness);
            let inquiries = self.inquiries.clone();
            self.statuses =
                Task::new(async move { inquiries.statuses_of(&witnesses, SHORT_TIMEOUT).await });
        }
        let (id, epoch, last) = (raft.member().id, raft.hard_state().epoch, raft.last());
        let answers = self.statuses.poll().into_iter().flat_map(Statuses::into_values);
        for witness in answers.filter(|status| status.epoch == epoch && status.last > last) {
            node.report_witness(witness.member, witness.last);
            // A leader that only this node cannot hear need not be started.
            if witness.leader.is_none() && witness.last > self.reported {
                self.reported = witness.last;
                warn!(
                    "Node {id} is out of date and cannot lead: its log ends at index {}, and witness {} has \
                     seen index {} of term {}. Start the server that led last",
                    last.index, witness.member.id, witness.last.index, witness.last.term
                );
            }
        }
    }
}

/// The number of maximal election timeouts without a leader before each question.
const TIMEOUTS: u64 = 3;
