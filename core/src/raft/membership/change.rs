//! Membership changes by joint consensus (thesis 4.3). One mechanism handles any set of changes.
//!
//! A change that keeps the same voters takes one entry. Any other takes two: first a joint
//! configuration, which needs a majority of both the old and the new voters, then the new
//! configuration, which the current leader appends once the joint one commits. A new voter is a
//! learner until it has caught up.

use heapless::Vec;
use rand_core::Rng;

use crate::admin::{Change, ChangeError};
use crate::configuration::{
    Address, Configuration, Member, MembersBuffer, Part, smallest_log, sort_members,
    voters_are_valid,
};
use crate::log::{ENTRY_OVERHEAD_MAX, Memory, Tag};
use crate::raft::Raft;
use crate::raft::invariant::Violation;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::sizes::MIN_STATED_DATAGRAM;
use crate::status::count;
use crate::types::{EntryId, Index, MemberId, NodeId};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Starts a membership change that applies all `changes` together, and returns its first entry.
    /// Pass that to [`change_is_done`](Self::change_is_done) to track completion.
    ///
    /// # Errors
    /// [`ChangeError`]: nothing has changed.
    pub fn change(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        if self.is_poisoned() {
            return Err(ChangeError::Failed);
        }
        let Role::Leader(leader) = &self.role else {
            return Err(ChangeError::NotLeader(self.leader()));
        };
        if self.commit < leader.term_start || leader.transfer.is_some() {
            return Err(ChangeError::NotReady);
        }
        if self.is_changing() {
            return Err(ChangeError::InProgress);
        }
        let mut changed = Configuration::default();
        changed.copy_from(&self.configuration);
        let members = &mut changed.members;
        for change in changes {
            self.apply_change(members, *change)?;
        }
        if *members == self.configuration.members {
            return Err(ChangeError::NothingToDo);
        }
        match voters_are_valid(members) {
            (false, _) => return Err(ChangeError::LastVoter),
            (true, false) => return Err(ChangeError::TooManyWitnesses),
            (true, true) => {}
        }
        #[cfg(feature = "alloc")]
        if self.bars_small_members
            && members
                .iter()
                .any(|it| it.may_be_small() && self.configuration.find(it.member).is_none())
        {
            self.is_small_member_waiting = true;
            return Err(ChangeError::NotReady);
        }
        count(&mut self.counters.changes);
        self.append_configuration(members)
    }

    /// Whether the change that started with `entry` is complete, meaning that the new configuration
    /// is committed. `None` if the entry was overwritten, so the change did not happen.
    #[must_use]
    pub fn change_is_done(&self, entry: EntryId) -> Option<bool> {
        let is_there = entry.index < self.log.base().index
            || self.log.term_at(entry.index) == Some(entry.term);
        let is_settled = !self.quorums.is_joint && self.configuration.index <= self.commit;
        is_there.then_some(is_settled && self.commit >= entry.index)
    }

    /// Whether the latest configuration is joint or uncommitted.
    #[must_use]
    pub(crate) fn is_changing(&self) -> bool {
        self.quorums.is_joint || self.configuration.index > self.commit
    }

    fn apply_change(
        &self,
        members: &mut Vec<Member, N>,
        change: Change,
    ) -> Result<(), ChangeError> {
        match change {
            Change::Add { member, sizes, address, is_voter } => {
                let part = if is_voter { Part::Recruit } else { Part::Learner };
                self.add(members, Member { member, sizes, part, address })
            }
            Change::Remove(id) => {
                let before = members.len();
                drop_non_voters(members, id);
                let mut is_found = members.len() < before;
                for member in members.iter_mut().filter(|member| member.member.id == id) {
                    member.part = Part::Outgoing;
                    is_found = true;
                }
                is_found.then_some(()).ok_or(ChangeError::UnknownMember)
            }
            Change::Promote(id) => {
                let has_vote =
                    |member: &&Member| member.member.id == id && member.part == Part::Voter;
                let waits = |listed: &Member| {
                    listed.member.id == id && matches!(listed.part, Part::Learner | Part::Recruit)
                };
                // A voter demoted during its replacement is a learner next to its successor.
                let waiting = members.iter_mut().filter(|listed| waits(listed));
                let recruit = waiting.max_by_key(|listed| listed.part == Part::Recruit);
                let Some(recruit) = recruit else {
                    let found = members.iter().find(has_vote);
                    return Err(
                        found.map_or(ChangeError::UnknownMember, |_| ChangeError::NothingToDo)
                    );
                };
                // It stays a recruit until a committed entry lists it, and it has caught up.
                let is_listed = self.configuration.find(recruit.member).is_some();
                if !is_listed || !self.is_in_step(recruit.member) || !self.is_approved(recruit) {
                    recruit.part = Part::Recruit;
                    return Ok(());
                }
                recruit.part = Part::Incoming;
                members.retain(|listed| !waits(listed));
                for member in members.iter_mut().filter(|m| m.member.id == id) {
                    if member.part.is_in_old_half() {
                        member.part = Part::Outgoing;
                    }
                }
                Ok(())
            }
            Change::Demote(id) => {
                // If the id has two incarnations, choose the voter.
                let of_id = |member: &&mut Member| member.member.id == id;
                let has_vote = |member: &&mut Member| of_id(member) && member.part == Part::Voter;
                let found = match members.iter_mut().find(has_vote) {
                    Some(voter) => Some(voter),
                    None => members.iter_mut().find(of_id),
                };
                let member = found.ok_or(ChangeError::UnknownMember)?;
                match member.part {
                    Part::Voter => member.part = Part::Demoted,
                    Part::Recruit => member.part = Part::Learner,
                    Part::Learner | Part::Incoming | Part::Outgoing | Part::Demoted => {
                        return Err(ChangeError::NothingToDo);
                    }
                }
                Ok(())
            }
        }
    }

    fn add(&self, members: &mut Vec<Member, N>, member: Member) -> Result<(), ChangeError> {
        if !member.member.has_incarnation() {
            return Err(ChangeError::UnknownMember);
        }
        if let Some(named) = members.iter_mut().find(|named| named.member == member.member) {
            if named.address == member.address || member.address == Address::EMPTY {
                return Err(ChangeError::AlreadyMember);
            }
            named.address = member.address;
            return Ok(());
        }
        let least = match member.is_witness() {
            true => MIN_STATED_DATAGRAM,
            false => self.configuration.smallest_datagram().unwrap_or(0),
        };
        if member.sizes.datagram < least {
            return Err(ChangeError::DatagramTooSmall { least });
        }
        // A third incarnation of an id displaces the second, which has no vote yet.
        let id = member.member.id;
        drop_non_voters(members, id);
        // If another incarnation stays, it must be a voter, and the new one its recruit.
        let mut others = members.iter().filter(|named| named.member.id == id);
        if others.any(|named| match named.part {
            Part::Outgoing => false,
            Part::Voter => member.part == Part::Learner,
            Part::Learner | Part::Recruit | Part::Incoming | Part::Demoted => true,
        }) {
            return Err(ChangeError::AlreadyMember);
        }
        let capacity = u8::try_from(N).unwrap_or(u8::MAX);
        members.push(member).map_err(|_| ChangeError::TooManyMembers { capacity })?;
        sort_members(members);
        Ok(())
    }

    /// Whether a learner lacks only the entries in flight. Under steady load it is always one round
    /// trip behind.
    fn is_in_step(&self, member: MemberId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let place = self.peer_of(member);
        place.is_some_and(|peer| {
            if self.is_witness_at(peer) {
                return self.has_answered_lately(peer);
            }
            let has_all = leader.progress.get(peer).is_some_and(|progress| {
                progress.matched > Index::ZERO && progress.next > self.last_sendable_index(peer)
            });
            has_all && self.keeps_up(peer, self.options.window_bytes)
        })
    }

    /// Appends a configuration, which takes effect immediately.
    fn append_configuration(&mut self, members: &[Member]) -> Result<EntryId, ChangeError> {
        // Consecutive quorums overlap only if the old half equals the current voters.
        let present =
            self.configuration.members.iter().filter(|listed| listed.part.is_in_new_half());
        let old_half = members.iter().filter(|listed| listed.part.is_in_old_half());
        if !present.map(|listed| listed.member).eq(old_half.map(|listed| listed.member)) {
            self.poison(Violation::Configuration);
            return Err(ChangeError::Failed);
        }
        let entry = self.log_members(members)?;
        self.adopt_configuration();
        self.pending_sends = self.pending_sends.union(self.followers);
        Ok(entry)
    }

    /// Writes a configuration entry into the log. Kept out of line, because its buffer is large.
    #[inline(never)]
    fn log_members(&mut self, members: &[Member]) -> Result<EntryId, ChangeError> {
        let capacity = u8::try_from(N).unwrap_or(u8::MAX);
        let mut space = MembersBuffer::<N>::new();
        let bytes = space.encode(members).unwrap_or_default();
        if bytes.is_empty() || bytes.len().saturating_add(ENTRY_OVERHEAD_MAX) > self.entry_limit {
            return Err(ChangeError::TooManyMembers { capacity });
        }
        // The existing entries must also fit the new members' logs.
        let before = self.log.capacity();
        self.log.limit(smallest_log(members).map_or(before, |after| after.min(before)));
        let has_room = self.log.capacity() == before || self.log.leaves_reserve();
        let tag = Tag::members(members.iter().any(Member::is_witness));
        let append = || self.log.append(self.hard.term, tag, bytes).ok();
        let Some(entry) = has_room.then(append).flatten() else {
            self.log.limit(before);
            count(&mut self.counters.log_full);
            self.log.mark_full();
            return Err(ChangeError::LogFull);
        };
        Ok(entry)
    }

    /// Moves the configuration forward, on each heartbeat and after a commit. The leader leaves a
    /// joint configuration, promotes recruits that have caught up, drops displaced ones, and
    /// resigns if it has lost its vote.
    pub(in crate::raft) fn advance_configuration(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        if self.configuration.index > self.commit || self.commit < leader.term_start {
            return;
        }
        if self.quorums.is_joint {
            return self.finalize_members(None);
        }
        if !self.quorums.new.has_us {
            return self.resign();
        }
        if self.never_leads {
            self.offer_leadership();
        }
        let recruits =
            || self.configuration.members.iter().filter(|listed| listed.part == Part::Recruit);
        if recruits().next().is_none() {
            return;
        }
        #[cfg(feature = "alloc")]
        for recruit in recruits() {
            if let Some(peer) = self.unconfirmed_peer(recruit)
                && self.is_in_step(recruit.member)
            {
                self.unconfirmed_recruits.insert(peer);
            }
        }
        let is_ready = |listed: &&Member| {
            self.is_in_step(listed.member) && self.may_vote(listed) && self.is_approved(listed)
        };
        if let Some(id) = recruits().find(is_ready).map(|listed| listed.member.id) {
            let _entry = self.change(&[Change::Promote(id)]);
        } else if let Some(gone) =
            recruits().find(|listed| self.is_displaced(listed)).map(|listed| listed.member)
        {
            self.finalize_members(Some(gone));
        }
    }

    /// From now on, promotes no server but this one.
    #[cfg(feature = "alloc")]
    pub(crate) const fn approve(&mut self, recruit: Option<MemberId>) {
        self.approval = Some(recruit);
    }

    #[cfg(feature = "alloc")]
    fn is_approved(&self, recruit: &Member) -> bool {
        let is_wanted = self.approval.is_none_or(|it| it == Some(recruit.member));
        recruit.is_witness() || is_wanted && self.unconfirmed_peer(recruit).is_none()
    }

    #[cfg(not(feature = "alloc"))]
    const fn is_approved(&self, _: &Member) -> bool {
        true
    }

    /// Whether witnesses remain a minority once this recruit votes. If not, it waits for more
    /// servers, and must not block their promotion.
    fn may_vote(&self, recruit: &Member) -> bool {
        let stays =
            |listed: &&Member| listed.part == Part::Voter && listed.member.id != recruit.member.id;
        let voters = self.configuration.members.iter().filter(stays);
        let witnesses = voters.clone().filter(|listed| listed.is_witness()).count();
        !recruit.is_witness() || 2 * witnesses < voters.count()
    }

    /// Appends the configuration that follows a joint one, or the current one without `gone`.
    fn finalize_members(&mut self, gone: Option<MemberId>) {
        let mut members = Vec::<Member, N>::new();
        for member in &self.configuration.members {
            if let Some(part) = member.part.afterwards()
                && Some(member.member) != gone
            {
                // Cannot fail: both have the same capacity.
                let _room = members.push(Member { part, ..*member });
            }
        }
        // If the log is full, a later call retries.
        let _entry = self.append_configuration(&members);
    }
}

/// Drops the incarnations of `id` that currently have no vote. A voter stays in the old half,
/// whatever earlier changes in the same call did to it.
fn drop_non_voters<const N: usize>(members: &mut Vec<Member, N>, id: NodeId) {
    members.retain(|named| named.member.id != id || named.part.is_in_old_half());
}
