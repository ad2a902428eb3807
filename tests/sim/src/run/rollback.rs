//! A follower is restored to an earlier image of its disk, as with a virtual machine's snapshot.
//! This is done only where it is detectable: the leader has since relied on an entry that the image
//! lacks. The follower must stop (invariant 12), and its host then starts it blank. No other node
//! ever stops for that reason (invariant 13).

use coracle::{Index, Term};

use super::{Event, Run};
use crate::disk::Durable;
use crate::excuses;
use crate::history::Wish;
use crate::invariants::{Verdict, Violation, ensure};
use crate::machine::Change;
use crate::queue::Micros;

/// The current step of a rollback.
#[derive(Debug)]
pub(super) enum Step {
    /// The cluster settles.
    Waiting,
    /// The image has been taken, and the follower keeps running.
    Imaged(usize, Box<Durable>),
    /// It runs from the image, in this term, and had acknowledged this entry.
    Restored(Term, Index),
}

/// How often each step is tried.
pub(super) const LOOKS: u32 = 12;

impl Run {
    pub(super) fn on_rollback(&mut self, step: Step, left: u32) -> Verdict {
        let (next, left) = match step {
            Step::Restored(term, index) if self.is_exposed(term, index) => {
                ensure(12, left > 0, || {
                    "a follower that went back in time is not noticed".to_owned()
                })?;
                (Step::Restored(term, index), left - 1)
            }
            Step::Waiting if left > 0 => match self.take_image() {
                Some(imaged) => (imaged, LOOKS),
                None => (Step::Waiting, left - 1),
            },
            Step::Imaged(node, image) if left > 0 => self.restore(node, image, left)?,
            Step::Waiting | Step::Imaged(..) | Step::Restored(..) => {
                self.await_recovery();
                return Ok(());
            }
        };
        self.queue.put_in(self.plan.pace(), Event::Rollback(next, left));
        Ok(())
    }

    /// Whether the leader of this term can still detect the rollback. A snapshot in flight may have
    /// restored everything that the node had acknowledged, or the node may have been removed.
    fn is_exposed(&self, term: Term, acknowledged: Index) -> bool {
        let lacks = |node: usize| self.disks[node].0.borrow().durable().end() < acknowledged;
        let is_member = |node: usize| {
            let leader = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref());
            let mut members = leader.into_iter().flat_map(|it| &it.raft().configuration().members);
            members.any(|it| it.member.id == self.plan.ids[node])
        };
        self.restored.is_some_and(|node| lacks(node) && is_member(node))
            && !excuses::HIDDEN_ROLLBACK.covers(self.leading_term() != Some(term))
    }

    /// Handles the stop of the restored node.
    pub(super) fn on_rolled_back(&mut self, node: usize) {
        self.counts.add("rollbacks detected", 1);
        self.restored = None;
        self.fall(node, Micros(0));
        self.lose_disk(node);
    }

    fn take_image(&mut self) -> Option<Step> {
        let node = self.lookout.chance.place(self.hosts.len());
        let image = self.disks[node].0.borrow().durable().clone();
        let is_fit = self.leading_term() == Some(image.hard?.term)
            && self.is_led_steadily()
            && !self.plan.is_witness(node)
            && !excuses::RESTORED_LEADER.covers(self.leader() == Some(node));
        is_fit.then(|| Step::Imaged(node, Box::new(image)))
    }

    /// Restores the image once the leader relies on later entries and the others can spare the
    /// node.
    fn restore(
        &mut self,
        node: usize,
        image: Box<Durable>,
        left: u32,
    ) -> Result<(Step, u32), Violation> {
        let is_later = |term: Term| image.hard.is_none_or(|it| it.term != term);
        let term = self.leading_term().filter(|it| !excuses::HIDDEN_ROLLBACK.covers(is_later(*it)));
        let (Some(term), Some(leader)) = (term, self.leader()) else {
            return Ok((Step::Waiting, 0));
        };
        let acknowledged = self.acknowledged(leader, node);
        // An acknowledgement in flight would commit an entry that the follower no longer has.
        let is_in_flight = acknowledged < self.disks[node].0.borrow().durable().end();
        if acknowledged > image.end()
            && !excuses::HIDDEN_ROLLBACK.covers(is_in_flight)
            && self.may_forget(node)
            && self.may_lose(node)
        {
            self.note(|| format!("n{node} goes back to {:?}", image.last()));
            self.fall(node, Micros(0));
            self.disks[node].0.borrow_mut().restore(*image);
            self.restored = Some(node);
            return Ok((Step::Restored(term, acknowledged), LOOKS));
        }
        self.plan.clients.operations += 1;
        self.ask(leader, 0, Wish::Change(Change::Increment))?;
        Ok((Step::Imaged(node, image), left - 1))
    }

    /// The last committed entry that a leader knows this follower to hold.
    fn acknowledged(&self, leader: usize, node: usize) -> Index {
        let (Some(leader), Some(follower)) = (&self.hosts[leader].peer, &self.hosts[node].peer)
        else {
            return Index::ZERO;
        };
        let peer = leader.raft().peers().find(|peer| peer.member == follower.raft().member());
        let progress = peer.and_then(|peer| peer.progress);
        progress.map_or(Index::ZERO, |progress| progress.matched.min(leader.raft().commit()))
    }

    fn leading_term(&self) -> Option<Term> {
        Some(self.hosts[self.leader()?].peer.as_ref()?.raft().term())
    }
}
