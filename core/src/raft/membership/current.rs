//! The current configuration, derived from the log, and the links that it needs (thesis 4).
//!
//! The latest configuration in the log is the current one, committed or not. When it is truncated,
//! the one before it is current again. The configuration at the log's base is kept separately.

use rand_core::Rng;

use super::quorum::Quorums;
#[cfg(feature = "alloc")]
use crate::configuration::Part;
use crate::configuration::{Configuration, Member, Members, smallest_log};
use crate::log::{EntryKind, Memory};
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::link::Link;
use crate::raft::replication::append::append_overhead;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::types::{Index, MemberId, NodeId, Ticks};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Adopts the log's latest configuration, if it has changed.
    pub(in crate::raft) fn follow_configuration(&mut self) {
        let latest = self.log.last_configuration();
        if latest.unwrap_or(self.base_configuration.index) != self.configuration.index {
            self.adopt_configuration();
        }
    }

    /// Adopts the log's latest configuration, or the base's if the log has none.
    pub(in crate::raft) fn adopt_configuration(&mut self) {
        let mut latest = Configuration::default();
        self.load_configuration(self.log.last_configuration(), &mut latest);
        if latest != self.configuration {
            self.configuration = latest;
            // There may be space now. A node that is still waiting will ask again.
            self.crowding.last = None;
            self.apply_configuration();
        }
    }

    /// Loads the configuration in this entry, or else the base's. One that exceeds our capacity is
    /// loaded empty: we cannot count its votes, so we never lead.
    fn load_configuration(&self, index: Option<Index>, into: &mut Configuration<N>) {
        if let Some(entry) = index.and_then(|index| self.log.entry(index))
            && entry.kind == EntryKind::Configuration
            && let Some(members) = Members::parse(entry.data)
        {
            into.replace(entry.id.index, members);
        } else {
            into.copy_from(&self.base_configuration);
        }
    }

    /// This incarnation, as the current configuration lists it.
    #[inline(never)]
    pub(in crate::raft) fn listing(&self) -> Option<&Member> {
        self.configuration.find(self.member())
    }

    /// The configuration in effect at `index`, which must not be compacted.
    pub(in crate::raft) fn configuration_at(&self, index: Index) -> Configuration<N> {
        let mut configuration = Configuration::default();
        if self.configuration.index <= index {
            configuration.copy_from(&self.configuration);
        } else {
            self.load_configuration(self.log.configuration_at(index), &mut configuration);
        }
        configuration
    }

    /// Saves the configuration in effect at `base`, before the log is compacted to there.
    #[inline(never)]
    pub(in crate::raft) fn remember_base_configuration(&mut self, base: Index) {
        let at_base = self.configuration_at(base);
        if at_base.index != self.base_configuration.index {
            self.base_configuration = at_base;
        }
    }

    /// Updates the links and quorums from the configuration.
    #[inline(never)]
    fn apply_configuration(&mut self) {
        self.reset_inquiry();
        let us = self.member();
        let mut quorums = Quorums::default();
        let mut named = PeerSet::EMPTY;
        let mut witnesses = PeerSet::EMPTY;
        for link in &mut self.links {
            link.is_listed = false;
        }
        // Reserve existing links first, so that new members cannot take them.
        for member in self.configuration.members.iter().filter(|member| member.member.id != us.id) {
            if let Some(link) = self.links.iter_mut().find(|link| link.is(member.member)) {
                link.is_listed = true;
            }
        }
        for place in 0..self.configuration.members.len() {
            let Some(&member) = self.configuration.members.get(place) else { break };
            let new = member.part.is_in_new_half();
            let old = member.part.is_in_old_half();
            quorums.new.voters += usize::from(new);
            quorums.old.voters += usize::from(old);
            quorums.is_joint |= member.part.is_joint();
            if member.member == us {
                quorums.new.has_us = new;
                quorums.old.has_us = old;
                self.own_membership.on_listed(self.configuration.index);
                continue;
            }
            // Another incarnation of our own id is a different process, or dead, and cannot be
            // reached.
            if member.member.id == us.id {
                continue;
            }
            let Some(peer) = self.link_for(member.member) else { continue };
            self.set_peer_member(peer, member.member);
            if let Some(link) = self.links.get_mut(peer) {
                link.is_listed = true;
                link.sizes = member.sizes;
                link.address = member.address;
                link.leaves_at = Ticks::NEVER;
                #[cfg(feature = "alloc")]
                {
                    link.small_until = member.may_be_small().then_some(self.configuration.index);
                    // A voter has confirmed to some leader, or will before the switch.
                    if member.part == Part::Voter {
                        link.wide_incarnation = member.member.incarnation;
                    }
                }
            }
            named.insert(peer);
            // A new witness gets no probe, and would otherwise wait for the next heartbeat.
            if let Some(progress) = self.role.progress_mut(peer) {
                progress.is_heartbeat_due |= member.is_witness();
            }
            if member.is_witness() && (new || old) {
                witnesses.insert(peer);
            }
            if new {
                quorums.new.peers.insert(peer);
            }
            if old {
                quorums.old.peers.insert(peer);
            }
        }
        self.quorums = quorums;
        self.witnesses = witnesses;
        self.followers = named.union(self.leaving());
        self.reset_non_followers();
        self.apply_size_limits();
    }

    /// Limits the log and the entry size to what every voter can hold.
    pub(in crate::raft) fn apply_size_limits(&mut self) {
        let log = smallest_log(&self.configuration.members);
        self.log.limit(log.unwrap_or_else(|| self.log.memory_capacity()));
        // A leader that is removing itself is no longer listed, but must still send its entries.
        let smallest =
            self.configuration.smallest_datagram().unwrap_or(u16::MAX).min(self.options.datagram);
        let room = usize::from(smallest).saturating_sub(append_overhead::<S>());
        self.entry_limit = room.min(self.log.largest_entry());
    }

    /// The recently removed members, which keep receiving entries for a while to learn of their
    /// removal.
    fn leaving(&mut self) -> PeerSet {
        let mut leaving = PeerSet::EMPTY;
        let leaves_at = self.now.plus(self.options.timing.election_max.times(GRACE));
        for (peer, link) in self.links.iter_mut().enumerate().filter(|(_, link)| !link.is_listed) {
            if link.leaves_at == Ticks::NEVER {
                link.leaves_at = leaves_at.plus(self.latency.broadcast().times(4));
                #[cfg(feature = "alloc")]
                {
                    link.small_until = link.small_until.and(Some(self.configuration.index));
                }
            }
            if link.leaves_at > self.now {
                leaving.insert(peer);
            }
        }
        leaving
    }

    /// Stops replicating to removed members whose grace period has ended.
    pub(in crate::raft) fn drop_removed_followers(&mut self) {
        let index = self.configuration.index;
        for (peer, link) in self.links.iter_mut().enumerate().filter(|(_, link)| !link.is_listed) {
            // One that holds its removal needs only the commit, however slow others have been. It
            // cannot ask to come back while it hears us.
            if self
                .role
                .progress(peer)
                .is_some_and(|progress| progress.matched.min(self.commit) >= index)
            {
                let grace = self.options.timing.election_max.times(GRACE);
                link.leaves_at = link.leaves_at.min(self.now.plus(grace));
            }
            if link.leaves_at <= self.now {
                self.followers.remove(peer);
                self.pending_sends.remove(peer);
            }
        }
        self.reset_non_followers();
    }

    /// Ends the grace period of a removed member at once.
    #[cfg(feature = "alloc")]
    pub(in crate::raft) fn drop_follower(&mut self, peer: usize) {
        if let Some(link) = self.links.get_mut(peer) {
            link.leaves_at = self.now;
        }
        self.drop_removed_followers();
    }

    /// Resets the progress of peers that are not followers, so that nothing waits for them and they
    /// start afresh if they return.
    fn reset_non_followers(&mut self) {
        self.pending_chunks = self.pending_chunks.intersection(self.followers);
        for peer in 0..self.links.len() {
            if !self.followers.contains(peer) {
                self.reset_progress(peer);
            }
        }
    }

    /// Whether we may campaign. We may if our configuration gives us a vote. We also may if it is
    /// not known to be committed and the previous one gave us a vote, because we may be the only
    /// node that can complete the change (thesis 4.2.2).
    pub(in crate::raft) fn may_campaign(&self) -> bool {
        let index = self.configuration.index;
        if self.is_contradicted {
            return false;
        }
        if self.quorums.has_us() || index <= self.commit {
            return self.quorums.has_us();
        }
        let before = self.configuration_at(index.previous());
        let part = before.find(self.member()).map(|member| member.part);
        part.is_some_and(|part| part.is_in_new_half() || part.is_in_old_half())
    }

    /// Finds a link for `member`. In order of preference: its own, an unused one with its id, a new
    /// one, or a non-member's. `None` if all are in use.
    ///
    /// Our leader's link is the last resort. An old snapshot may list its earlier incarnation, and
    /// we would drop its datagrams until it introduces itself again.
    pub(in crate::raft) fn link_for(&mut self, member: MemberId) -> Option<usize> {
        let leader = match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Blank(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        };
        let is_unused = |link: &Link| link.id == member.id && !link.is_listed;
        let unused = self.links.iter().position(is_unused);
        let found = self.peer_of(member).or(unused.filter(|_| unused != leader));
        if found.is_some() {
            return found;
        }
        let added = self.links.len();
        if self.links.push(Link::new(member.id)).is_ok() {
            self.renew_link(added, member.id);
            self.reset_progress(added);
            return Some(added);
        }
        let mut places = self.links.iter().enumerate();
        let free = places.find(|(peer, link)| !link.is_listed && leader != Some(*peer));
        let Some((peer, _)) = free else { return unused };
        self.renew_link(peer, member.id);
        Some(peer)
    }

    /// Resets a link for `id`. Its numbering continues after everything this process has sent: a
    /// reply to an earlier datagram, possibly to the same incarnation, must not match a later one.
    #[inline(never)]
    fn renew_link(&mut self, peer: usize, id: NodeId) {
        let number = self.links.iter().map(|link| link.number).fold(0, u64::max);
        if let Some(link) = self.links.get_mut(peer) {
            *link = Link::new(id);
            link.number = number;
        }
    }

    /// Points the link at `member`, discarding any state that belonged to another member.
    pub(in crate::raft) fn set_peer_member(&mut self, peer: usize, member: MemberId) {
        let us = self.member();
        let cluster = self.options.cluster;
        let epoch = self.hard.epoch;
        let Some(link) = self.links.get(peer) else { return };
        let is_new = !link.is(member);
        if is_new && link.incarnation.0 != 0 {
            self.renew_link(peer, member.id);
        }
        let Some(link) = self.links.get_mut(peer) else { return };
        link.set_incarnation(cluster, epoch, us, member.incarnation);
        if is_new {
            self.pending_sends.remove(peer);
            self.pending_replies.remove(peer);
            link.pending_reply = None;
            self.forget_vote_of(peer);
            self.reset_progress(peer);
        }
    }

    /// Makes a leader forget this follower's progress.
    fn reset_progress(&mut self, peer: usize) {
        // Send the last entry as a probe, to find out what the follower lacks.
        let next = self.log.last().index.max(self.log.first());
        if let Role::Leader(leader) = &mut self.role {
            leader.track(peer, next, self.now);
        }
    }
}

/// How long a removed member keeps receiving entries on fast links, in election timeouts.
const GRACE: u64 = 2;
