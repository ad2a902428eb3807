//! Leadership transfer (thesis 3.10): the leader brings a voter up to date and tells it to campaign
//! at once, without waiting for its election timeout and without a pre-vote.

use rand_core::Rng;

use super::Raft;
use super::link::Link;
use super::role::Role;
use crate::admin::TransferError;
use crate::log::Memory;
use crate::message::{Message, TimeoutNow};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{NodeId, Ticks};

/// A transfer under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    /// The link of the successor.
    pub(crate) peer: usize,
    /// When it has failed: proposals are taken again.
    pub(crate) ends_at: Ticks,
    /// Whether it was told since the last heartbeat.
    is_told: bool,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Transfers leadership to this voter, or to the one that has most of the log, and returns its
    /// id. The node takes no proposals until the other one leads, or until the shortest election
    /// timeout has passed, or three broadcast times if that is longer.
    ///
    /// # Errors
    /// [`TransferError`]: nothing has changed.
    pub fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        if self.is_poisoned() {
            return Err(TransferError::Failed);
        }
        let Role::Leader(leader) = &self.role else {
            return Err(TransferError::NotLeader(self.leader()));
        };
        if leader.transfer.is_some() || self.is_changing() {
            return Err(TransferError::InProgress);
        }
        let peer = match to {
            None => self.best_successor().ok_or(TransferError::Unreachable)?,
            Some(id) => {
                let links = self.links.iter().enumerate();
                let mut named = links.filter(|(_, link)| link.id == id && link.is_named);
                let is_voter = |(peer, _): &(usize, &Link)| self.quorums.new.peers.contains(*peer);
                if named.clone().next().is_none() {
                    return Err(TransferError::UnknownMember);
                }
                // Of two incarnations of one id the one that votes is meant.
                let (peer, _) = named.find(is_voter).ok_or(TransferError::NotAVoter)?;
                if self.is_witness_at(peer) {
                    return Err(TransferError::Witness);
                }
                if !self.can_succeed(peer) {
                    return Err(TransferError::Unreachable);
                }
                peer
            }
        };
        self.begin_transfer(peer, Ticks(0));
        Ok(self.id_of(peer))
    }

    /// From now on this node never stands for election, though it votes: for a slow or distant server. If it has
    /// formed the cluster it leads until another voter can.
    ///
    /// What it alone holds beside a lost leader it lends to the next one, so its log is of use. A transfer to it
    /// fails. In a cluster whose other voters are all gone, nobody leads.
    pub const fn never_lead(&mut self) {
        self.never_leads = true;
    }

    /// Whether leadership is being handed over: no proposal is taken meanwhile.
    #[inline]
    pub(super) fn is_transferring(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.transfer.is_some())
    }

    /// The successor gets `to_catch_up` more than usual, for storing what it lacks.
    pub(super) fn begin_transfer(&mut self, peer: usize, to_catch_up: Ticks) {
        count(&mut self.counters.transfers);
        self.end_lease();
        let ends_at = self.succession_deadline().plus(to_catch_up);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.transfer = Some(Transfer { peer, ends_at, is_told: false });
        self.sends.insert(peer);
        self.arm(ends_at);
    }

    /// By when an order to stand that leaves now has arrived, and the votes, and the successor's first append.
    fn succession_deadline(&self) -> Ticks {
        self.now.plus(self.options.timing.election_min.max(self.broadcast.times(3)))
    }

    /// Whether this voter was heard lately and lacks nothing but what is on its way.
    fn can_succeed(&self, peer: usize) -> bool {
        self.keeps_up(peer, self.options.window_bytes)
    }

    /// The voter that has most of the log, of those that can succeed us.
    pub(super) fn best_successor(&self) -> Option<usize> {
        let Role::Leader(leader) = &self.role else { return None };
        let voters = (0..self.links.len()).filter(|peer| self.quorums.new.peers.contains(*peer));
        let able = voters.filter(|peer| self.can_succeed(*peer));
        able.max_by_key(|peer| leader.progress.get(*peer).map(|progress| progress.matched))
    }

    /// Whether this peer is to be told to stand, now that it has the whole log.
    #[inline]
    pub(super) fn owes_timeout_now(&self, peer: usize) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let Some(transfer) = leader.transfer else { return false };
        let has_all = leader
            .progress
            .get(peer)
            .is_some_and(|progress| progress.matched == self.log.last().index);
        transfer.peer == peer && !transfer.is_told && has_all
    }

    /// Writes it. The number of its datagram tells a late copy from it: so no append follows at once, which
    /// might overtake it.
    pub(super) fn write_timeout_now(&mut self, peer: usize, buffer: &mut [u8]) -> Option<usize> {
        // It has caught up: if it does not stand, commands wait no longer than in any transfer.
        let deadline = self.succession_deadline();
        self.arm(deadline);
        if let Role::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.is_told = true;
            transfer.ends_at = transfer.ends_at.min(deadline);
            if let Some(progress) = leader.progress.get_mut(peer) {
                progress.beat = false;
            }
        }
        let message = Message::TimeoutNow(TimeoutNow { term: self.hard.term });
        self.seal(peer, &message, buffer)
    }

    /// A heartbeat is due: a successor that does not campaign yet is told again.
    pub(super) fn repeat_timeout_now(&mut self) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.is_told = false;
            self.sends.insert(transfer.peer);
        }
    }

    /// The transfer has taken too long: we lead on, unless we are no voter any more.
    pub(super) fn on_transfer_time(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        let is_over = leader.transfer.is_some_and(|transfer| self.now >= transfer.ends_at);
        if !is_over {
            return;
        }
        leader.transfer = None;
        count(&mut self.counters.transfers_failed);
        if !self.quorums.new.has_us {
            self.become_follower(self.hard.term, None);
        }
    }

    /// The committed configuration gives us no vote: another node has to lead.
    pub(super) fn resign(&mut self) {
        if self.is_transferring() {
            return;
        }
        match self.best_successor() {
            Some(peer) => self.begin_transfer(peer, Ticks(0)),
            None => self.become_follower(self.hard.term, None),
        }
    }

    /// Our leader tells us to stand. What left before its latest append is old news.
    pub(super) fn on_timeout_now(&mut self, peer: usize, number: u64) {
        if !self.hear_leader(peer) {
            return count(&mut self.counters.impossible);
        }
        let Role::Follower(follower) = &self.role else { return };
        if number <= follower.newest || !self.quorums.new.has_us || self.never_leads {
            return self.count_stale();
        }
        self.become_candidate(true);
    }
}
