//! How a member that comes back without its data is replaced by its new incarnation.
//!
//! A node that has lost its data is another member: it must not count as the one that voted and
//! acknowledged. Its hellos reach the leader, which asks back with a nonce of its own, since a
//! hello may have been delayed. The answer shows that a blank incarnation runs where the
//! configuration names another one, which is silent. Then the leader adds the new one as a learner,
//! and once it has the log, a joint configuration moves the vote of the old one to it. If the entry
//! that added the new incarnation is lost together with its leader, it says hello again.
//!
//! A node that is started without the storage that it had is blank too, but its earlier incarnation
//! can still come back with everything that it has stored. So one that stores nothing does not take
//! the place of one that stores its state, unless an operator adds it.
//!
//! A member that was absent from a first start is named without an incarnation. Its first one joins
//! in the same way.

use rand_core::Rng;

use super::link::{Link, Owed, PeerSet};
use super::role::Role;
use super::{Raft, nonzero};
use crate::admin::{Change, ChangeError};
use crate::configuration::{Member, Part};
use crate::log::Memory;
use crate::message::{HelloReply, Standing};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{Incarnation, Index, MemberId, Nonce, Ticks};

/// What a leader has asked an incarnation that is not the one of the configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Question {
    member: MemberId,
    /// Only an answer with this is of now; zero when it was answered, and the incarnation cannot be
    /// taken in now.
    nonce: Nonce,
    /// When it may be asked again, and before the answer another one.
    pub(crate) again_at: Ticks,
    /// How long its answer is waited for.
    span: Ticks,
    /// The configuration then; what was asked under another says nothing of this one.
    configuration: Index,
}

impl Question {
    const fn is_answered(&self) -> bool {
        self.nonce.0 == 0
    }

    /// The content, for fingerprints.
    pub(crate) fn words(&self) -> [u64; 4] {
        let Self { member, nonce, again_at: _, span: _, configuration } = self;
        [u64::from(member.id.0), member.incarnation.0, nonce.0, configuration.0]
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Asks an incarnation that says hello whether it is there, if it might replace a member. It is
    /// told where we stand the next time that it asks.
    pub(super) fn question(&mut self, peer: usize, from: MemberId) -> bool {
        if self.part_to_replace(from).is_none() || self.would_forget(from) {
            return false;
        }
        let nonce = Nonce(nonzero(&mut self.random));
        let (now, configuration) = (self.now, self.configuration.index);
        let heartbeat = self.options.timing.heartbeat;
        let shortest = heartbeat.max(self.broadcast).times(2);
        let Role::Leader(leader) = &mut self.role else { return false };
        // Of two incarnations that say hello in turn each would void the question to the other; but
        // one that there is no room for must not keep the others out.
        let is_busy = |asked: Question| !asked.is_answered() || asked.member == from;
        if leader.question.is_some_and(|asked| now < asked.again_at && is_busy(asked)) {
            return false;
        }
        // An answer that did not come in time may take longer.
        let late = leader.question.filter(|asked| !asked.is_answered());
        let longest = heartbeat.times(LONGEST_WAIT).max(shortest.times(2));
        let span = late.map_or(shortest, |asked| asked.span.times(2).max(shortest).min(longest));
        let again_at = now.plus(span);
        leader.question = Some(Question { member: from, nonce, again_at, span, configuration });
        self.owe(peer, Owed::Question { to: from.incarnation, nonce });
        true
    }

    /// Takes an incarnation in that has answered our question: one that is blank, or that was taken
    /// into our epoch already.
    pub(super) fn on_question_answered(&mut self, from: MemberId, reply: &HelloReply) {
        let Role::Leader(leader) = &mut self.role else { return };
        let is_it = |asked: &Question| asked.member == from && asked.nonce == reply.nonce;
        let asked = leader.question.take_if(|asked| !asked.is_answered() && is_it(asked));
        // Under another configuration it is asked again, with its next hello.
        let Some(asked) = asked.filter(|it| it.configuration == self.configuration.index) else {
            return self.count_stale();
        };
        let may_enter = match reply.standing {
            Standing::Blank | Standing::FirstStart => true,
            Standing::In { epoch, .. } => epoch == self.hard.epoch,
            Standing::OtherIds => false,
        };
        let part = self.part_to_replace(asked.member).filter(|_| may_enter);
        let Some(part) = part else { return };
        let change = Change::Add {
            member: from,
            sizes: reply.sizes,
            address: reply.address,
            is_voter: part != Part::Learner,
        };
        if let Err(why) = self.change(&[change]) {
            if matches!(why, ChangeError::TooManyMembers { .. }) {
                count(&mut self.crowding.times);
                self.crowding.last = Some(from);
            }
            self.put_off(asked);
        }
    }

    /// Whether the incarnation that a recruit was to replace has come back at its address, so that the recruit
    /// runs no more. It would take a member's place for ever, and never say which commands it knows.
    pub(super) fn is_displaced(&self, recruit: &Member) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let there = || {
            let peers = self.links.iter().zip(&leader.progress);
            peers.filter(|(link, _)| {
                link.is_named && link.id == recruit.member.id && link.address == recruit.address
            })
        };
        let Some((_, own)) = there().find(|(link, _)| link.is(recruit.member)) else {
            return false;
        };
        let silence = self.options.timing.election_max.max(self.broadcast).times(2);
        leader.transfer.is_none() && there().any(|(_, it)| it.heard_at > own.heard_at.plus(silence))
    }

    /// Whether this incarnation stores nothing, and would take the place of one that stores its state.
    fn would_forget(&mut self, from: MemberId) -> bool {
        let is_replaced =
            |link: &&mut Link| link.id == from.id && link.is_named && link.incarnation.is_stored();
        let replaced = self.links.iter_mut().find(is_replaced);
        let Some(link) = replaced.filter(|_| !from.incarnation.is_stored()) else { return false };
        link.blank = from.incarnation;
        true
    }

    /// The incarnations that have come back without the storage that their nodes had, as far as this
    /// node has heard. A leader does not take them in by itself, and a blank node forms no cluster with
    /// them. What their nodes have stored is where it was: started with it, they continue.
    pub fn forgetful(&self) -> impl Iterator<Item = MemberId> + '_ {
        let members = self.links.iter().enumerate().map(|(peer, link)| {
            let incarnation = match &self.role {
                Role::Blank(_) => link.blank,
                Role::Leader(leader) => {
                    let heard_at = leader.progress.get(peer).map(|progress| progress.heard_at);
                    let silence = self.now.since(heard_at.unwrap_or(self.now));
                    let is_silent = silence >= self.options.timing.election_min;
                    if is_silent { link.blank } else { Incarnation(0) }
                }
                Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                    link.seen.incarnation
                }
            };
            MemberId { id: link.id, incarnation }
        });
        members.filter(|member| self.is_forgetful(*member))
    }

    /// Whether this incarnation stores nothing, and another one of its node is known that does.
    pub(super) fn is_forgetful(&self, member: MemberId) -> bool {
        let had_storage = |(peer, link): (usize, &Link)| {
            link.id == member.id
                && match &self.role {
                    Role::Blank(formation) => formation.stored.contains(peer),
                    Role::Follower(_)
                    | Role::PreCandidate(_)
                    | Role::Candidate(_)
                    | Role::Leader(_) => {
                        // A witness has no log that names anybody.
                        (link.is_named || self.is_witness) && link.incarnation.is_stored()
                    }
                }
        };
        member.has_incarnation()
            && !member.incarnation.is_stored()
            && self.configuration.find(member).is_none()
            && self.links.iter().enumerate().any(had_storage)
    }

    /// Whether this node is blank and stores nothing, while others store the state of a cluster. If it
    /// is a member that was started without its storage, that cluster does not take it in.
    #[must_use]
    pub fn lacks_storage(&self) -> bool {
        let Role::Blank(formation) = &self.role else { return false };
        !self.hard.incarnation.is_stored() && formation.stored != PeerSet::EMPTY
    }

    /// An incarnation that cannot be taken in now is asked again in an election timeout, if it says
    /// hello.
    fn put_off(&mut self, asked: Question) {
        let again_at = self.now.plus(self.options.timing.election_min);
        if let Role::Leader(leader) = &mut self.role {
            leader.question = Some(Question { nonce: Nonce(0), again_at, ..asked });
        }
    }

    /// Which part the silent incarnation has that this one would take the place of, if we lead and
    /// the configuration is settled.
    fn part_to_replace(&self, from: MemberId) -> Option<Part> {
        let Role::Leader(leader) = &self.role else { return None };
        let is_ready = self.commit >= leader.first && leader.transfer.is_none();
        if !is_ready || self.is_changing() || self.configuration.find(from).is_some() {
            return None;
        }
        let mut parts = None;
        for named in self.configuration.members.iter().filter(|it| it.member.id == from.id) {
            let peer = self.links.iter().position(|link| link.is(named.member))?;
            let silence = self.now.since(leader.progress.get(peer)?.heard_at);
            // One that was absent from the first start never ran, so there is no silence to wait for.
            if silence < self.options.timing.election_min && named.member.has_incarnation() {
                return None;
            }
            // Of two incarnations the one that votes is meant.
            parts = parts.max(Some(named.part));
        }
        let is_missed = parts.is_none() && self.takes_back && self.others.contains(&from.id);
        if is_missed { Some(Part::Voter) } else { parts }
    }
}

/// An answer is waited for no longer than this many heartbeats, unless the others are as far away: it may
/// have been lost.
const LONGEST_WAIT: u64 = 32;
