//! What the signals between hosts need from the protocol.

use rand_core::Rng;

use crate::configuration::{Member, Part};
use crate::log::Memory;
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::types::{Index, MemberId, Term, Ticks};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Queues a heartbeat if it would raise this follower's commit index above `announced`, and
    /// returns the new index. While entries are in flight, their acknowledgement comes first.
    pub(crate) fn announce_commit(&mut self, peer: usize, announced: Index) -> Option<Index> {
        let Role::Leader(leader) = &mut self.role else { return None };
        let progress = leader.progress.get_mut(peer).filter(|_| self.followers.contains(peer))?;
        let commit = self.commit.min(progress.matched);
        if commit <= announced || progress.has_in_flight() {
            return None;
        }
        progress.is_heartbeat_due = true;
        self.pending_sends.insert(peer);
        Some(commit)
    }

    /// Marks a new incarnation as one that applies long commands.
    pub(crate) fn mark_long_commands(&mut self) {
        let is_new = matches!(self.role, Role::Blank(_)) && self.now == Ticks(0);
        if is_new && !self.durability.is_hard_submitted() {
            self.hard.incarnation = self.hard.incarnation.with_long_commands();
        }
    }

    /// While this is set, a member that [may be small](crate::Member::may_be_small) is not added.
    pub(crate) const fn bar_small_members(&mut self, is_barred: bool) {
        self.bars_small_members = is_barred;
    }

    /// Lets boards catch up from this node only while it leads in this term.
    pub(crate) const fn serve_small_members_in(&mut self, term: Term) {
        self.fits_small_members_in = Some(term);
    }

    /// The members that may be boards, and may not have caught up since they were added.
    pub(crate) fn small_newcomers(&self) -> impl Iterator<Item = MemberId> {
        let is_new = |it: &&Member| matches!(it.part, Part::Learner | Part::Recruit);
        let members = self.configuration.members.iter().filter(is_new);
        members.filter(|it| it.may_be_small()).map(|it| it.member)
    }

    /// Whether this follower must not be sent anything from before our term yet.
    pub(in crate::raft) fn is_held_back(&self, peer: usize) -> bool {
        self.fits_small_members_in.is_some_and(|term| term != self.hard.term)
            && self.small_newcomers().any(|member| self.peer_of(member) == Some(peer))
    }

    /// The entry that has removed this follower, if it may be a board. Later states need not fit it.
    pub(in crate::raft) fn small_removal(&self, peer: usize) -> Option<Index> {
        let link = self.links.get(peer).filter(|link| !link.is_listed)?;
        link.small_until.filter(|_| self.fits_small_members_in.is_some())
    }

    /// Whether a board was refused since the last `take_small_member`.
    pub(crate) const fn is_small_member_waiting(&self) -> bool {
        self.is_small_member_waiting
    }

    pub(crate) fn take_small_member(&mut self) -> bool {
        core::mem::take(&mut self.is_small_member_waiting)
    }

    /// While this is set, a server gets no vote until it has confirmed that it applies wide sessions.
    /// One that does not would catch up, and then stop.
    pub(crate) const fn need_wide_recruits(&mut self, is_needed: bool) {
        self.needs_wide_recruits = is_needed;
    }

    /// The link of a recruit that lacks this confirmation.
    pub(in crate::raft) fn unconfirmed_peer(&self, recruit: &Member) -> Option<usize> {
        let is_needed = self.needs_wide_recruits && !recruit.is_witness();
        let peer = self.peer_of(recruit.member).filter(|_| is_needed)?;
        (self.links.get(peer)?.wide_incarnation != recruit.member.incarnation).then_some(peer)
    }

    pub(crate) fn has_unconfirmed_recruits(&self) -> bool {
        self.unconfirmed_recruits != PeerSet::EMPTY
    }

    /// The recruits to ask for it.
    pub(crate) const fn take_unconfirmed_recruits(&mut self) -> PeerSet {
        core::mem::replace(&mut self.unconfirmed_recruits, PeerSet::EMPTY)
    }

    pub(crate) fn confirm_wide(&mut self, member: MemberId) {
        if let Some(link) = self.peer_of(member).and_then(|peer| self.links.get_mut(peer)) {
            link.wide_incarnation = member.incarnation;
            self.advance_configuration();
        }
    }

    /// How many bytes of entries may be in flight to one follower.
    pub(crate) const fn window_bytes(&self) -> usize {
        self.options.window_bytes
    }
}
