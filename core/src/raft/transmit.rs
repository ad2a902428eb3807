//! Outgoing datagrams, which are encoded on demand, directly into the caller's buffer.

use rand_core::Rng;

use super::Raft;
use super::election::vote::VoteDecision;
use super::invariant::{Violation, invariant};
use super::link::PendingReply;
use super::replication::append::append_overhead;
use super::role::Role;
use crate::log::Memory;
use crate::message::{
    AppendOutcome, AppendReply, BootReply, ChunkOutcome, ChunkReply, HelloReply, Message,
    ReadReply, VoteReply,
};
use crate::seal::Seal;
use crate::sizes::{LogSize, Sizes};
use crate::types::{Epoch, Incarnation, Index};
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, Header, MAX_NUMBER, Route};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Writes the request that is due to a peer, which depends on our role.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn encode_request(&mut self, peer: usize, buffer: &mut [u8]) -> Option<usize> {
        match &self.role {
            Role::Leader(leader)
                if leader.transfer.is_some() && self.should_send_timeout_now(peer) =>
            {
                self.encode_timeout_now(peer, buffer)
            }
            Role::Leader(leader) if leader.promise_requests.contains(peer) => {
                self.encode_promise_request(peer, buffer)
            }
            Role::Leader(_) => self.encode_append(peer, buffer),
            Role::PreCandidate(_) | Role::Candidate(_) => self.encode_vote_request(peer, buffer),
            Role::Blank(_) => self.encode_hello(peer, buffer),
            Role::Follower(follower) if follower.promise.is_some() => {
                self.encode_promise_grant(peer, buffer)
            }
            Role::Follower(_) => self.encode_read_request(peer, buffer),
        }
    }

    /// Seals a message to a peer in the epoch.
    pub(super) fn seal(
        &mut self,
        peer: usize,
        message: &Message<'_>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let route = self.route(self.links.get(peer)?);
        self.seal_to(peer, route, message, buffer)
    }

    /// Seals a message that exists only in the tagged form, unless the peer does not know our tag
    /// yet.
    pub(crate) fn seal_tagged(
        &mut self,
        peer: usize,
        message: &Message<'_>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        self.links.get(peer).filter(|link| link.knows_tag)?;
        self.seal(peer, message, buffer)
    }

    /// Seals a message to the incarnation `to` of a peer that may be outside the epoch.
    #[inline(never)]
    pub(super) fn seal_outside(
        &mut self,
        peer: usize,
        to: Incarnation,
        epoch: Epoch,
        message: &Message<'_>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let route = self.route_outside(self.links.get(peer)?.id, to, epoch);
        self.seal_to(peer, route, message, buffer)
    }

    /// Seals a message with the link's next datagram number.
    pub(super) fn seal_to(
        &mut self,
        peer: usize,
        route: Route,
        message: &Message<'_>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let number = self.next_number(peer)?;
        let write = |writer: &mut Writer<'_>| body::write_to_peer(message, writer);
        wire::encode_with(&Header { number, route }, message.kind(), &self.seal, buffer, write)
    }

    /// Seals a body of this kind to a peer in the epoch.
    pub(super) fn seal_body(
        &mut self,
        peer: usize,
        kind: Kind,
        buffer: &mut [u8],
        write: impl FnOnce(&mut Writer<'_>) -> Option<()>,
    ) -> Option<usize> {
        let number = self.next_number(peer)?;
        let route = self.route(self.links.get(peer)?);
        wire::encode_with(&Header { number, route }, kind, &self.seal, buffer, write)
    }

    /// Seals an append reply. This is on the path of every command.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    fn seal_append_reply(
        &mut self,
        peer: usize,
        reply: &AppendReply,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let write = |writer: &mut Writer<'_>| body::write_append_reply(reply, writer);
        self.seal_body(peer, Kind::AppendReply, buffer, write)
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn next_number(&mut self, peer: usize) -> Option<u64> {
        let link = self.links.get_mut(peer)?;
        link.number = link.number.saturating_add(1);
        let number = link.number;
        invariant!(self, number <= MAX_NUMBER, Violation::NumbersExhausted);
        (number <= MAX_NUMBER).then_some(number)
    }

    /// Writes a peer's pending reply. Replies within the epoch reflect the current state.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn encode_reply(&mut self, peer: usize, buffer: &mut [u8]) -> Option<usize> {
        self.pending_replies.remove(peer);
        let link = self.links.get_mut(peer)?;
        let pending = link.pending_reply.take()?;
        let term = self.hard.term;
        let vote = |VoteDecision { request_term, granted }| VoteReply {
            term,
            asked: request_term,
            granted,
        };
        let append = |echo, outcome| AppendReply { term, echo, outcome };
        let message = match pending {
            PendingReply::Hello { to, nonce, same_ids } => {
                let standing = self.hello_standing(same_ids);
                let sizes = self.sizes();
                let address = self.options.address;
                let reply = HelloReply { nonce, standing, sizes, address };
                return self.seal_outside(peer, to, Epoch(0), &Message::HelloReply(reply), buffer);
            }
            PendingReply::HelloRequest { to, nonce } => {
                return self.seal_outside(peer, to, Epoch(0), &self.hello(nonce), buffer);
            }
            PendingReply::Boot { to, epoch, accepted } => {
                let reply = BootReply { epoch, accepted };
                return self.seal_outside(peer, to, Epoch(0), &Message::BootReply(reply), buffer);
            }
            PendingReply::BlankPreVote { to, epoch, request } => {
                let reply = Message::PreVoteReply(vote(request));
                return self.seal_outside(peer, to, epoch, &reply, buffer);
            }
            PendingReply::PreVote(request) => Message::PreVoteReply(vote(request)),
            PendingReply::Vote(request) => Message::VoteReply(vote(request)),
            PendingReply::Matched { echo, original, .. } => {
                // Figure 2: entries are stored before they are acknowledged.
                let appended = self.matched_with_leader();
                let durable = self.durability.durable_last();
                if original != 0 || appended > durable {
                    // The retransmission is answered next, and the rest as it becomes durable.
                    let awaited_index = if original == 0 { durable.next() } else { Index::ZERO };
                    let rest = PendingReply::Matched { echo, awaited_index, original: 0 };
                    self.queue_reply(peer, rest);
                }
                let matched = appended.min(durable);
                let known = self.commit.min(matched);
                let outcome = if self.leader_lags(known) {
                    AppendOutcome::Committed { matched, committed: known }
                } else {
                    AppendOutcome::Matched(matched)
                };
                let reply = append(if original == 0 { echo } else { original }, outcome);
                return self.seal_append_reply(peer, &reply, buffer);
            }
            PendingReply::Mismatch { echo, hint } => {
                let reply = append(echo, AppendOutcome::Mismatch(hint));
                return self.seal_append_reply(peer, &reply, buffer);
            }
            PendingReply::Stale { echo } => {
                let reply = append(echo, AppendOutcome::Stale);
                return self.seal_append_reply(peer, &reply, buffer);
            }
            PendingReply::Chunk { echo, last, upto, taken } => {
                let outcome = ChunkOutcome::Taken { upto, taken };
                Message::ChunkReply(ChunkReply { term, echo, last, outcome })
            }
            PendingReply::ChunkRefused { echo, last } => {
                let outcome = ChunkOutcome::TooLarge;
                Message::ChunkReply(ChunkReply { term, echo, last, outcome })
            }
            PendingReply::Ask { at } => return self.write_ask(peer, at, buffer),
            PendingReply::Lend(ask) => return self.write_lend(peer, ask, buffer),
            PendingReply::Reminder => return self.encode_reminder(peer, buffer),
            PendingReply::Read { echo, nonce, index } => {
                Message::ReadReply(ReadReply { term, echo, nonce, index })
            }
        };
        self.seal(peer, &message, buffer)
    }

    /// Whether the leader's commit index is below `known`. It may have restarted, and with a full
    /// log it could not commit again unless we tell it.
    fn leader_lags(&self, known: Index) -> bool {
        matches!(&self.role, Role::Follower(follower) if follower.leader_commit < known)
    }

    /// The sizes that this node announces when it asks to be added. The datagram size is capped so
    /// that its entries fit the log.
    #[must_use]
    #[inline(never)]
    pub fn sizes(&self) -> Sizes {
        let log = self.log.memory_capacity();
        let room = log.largest_entry().saturating_add(append_overhead::<S>());
        if self.is_witness {
            return Sizes::witness(self.options.datagram);
        }
        let datagram = self.options.datagram.min(u16::try_from(room).unwrap_or(u16::MAX));
        Sizes { datagram, log: LogSize::new(log.bytes, log.slots) }
    }
}
