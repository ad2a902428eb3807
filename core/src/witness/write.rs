//! Outgoing datagrams, which are encoded on demand, directly into the caller's buffer.

use rand_core::Rng;

use super::servers::PendingReply;
use super::{Client, Witness};
use crate::configuration::Address;
use crate::destination::Destination;
use crate::message::{
    AppendOutcome, AppendReply, BootReply, HELLO_PADDING, Hello, HelloReply, Lend, VoteReply,
};
use crate::raft::VoteDecision;
use crate::seal::Seal;
use crate::sizes::Sizes;
use crate::status::SpareKeys;
use crate::types::{EntryId, Epoch, HardState, Incarnation};
use crate::version::Version;
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, ClientRoute, Header, Route};

/// The maximum size of a reply to a client: header, seal, and either 18 bytes that name the leader
/// or a status.
pub(super) const fn client_answer_max(want: u8) -> usize {
    wire::HEADER_BYTES + 24 + 4 + if want == STATUS { 18 + 128 } else { 18 }
}

/// The variants of [`Want`](crate::message::Want) that any node answers itself: status and peers.
/// All others are for the leader.
const STATUS: u8 = 3;
const PEERS: u8 = 4;

/// The bytes that follow the last entry in a minimal [`Status`](crate::Status). All but three are
/// zero.
const REST: usize = 74;
const IS_STORED: usize = 59;
const KEY: usize = 64;
const IS_WITNESS: usize = 69;
/// The rest of the status: nine empty fields, and the version.
const VERSION: [u8; 12] = {
    let [major, minor, patch] = Version::CURRENT.numbers();
    [0, 0, 0, 0, 0, 0, 0, 0, 0, major, minor, patch]
};

impl<A: Copy, R: Rng, S: Seal, const N: usize> Witness<A, R, S, N> {
    /// Writes the next datagram, if there is one.
    pub(super) fn write_next(&mut self, buffer: &mut [u8]) -> Option<(Destination<A>, usize)> {
        if let Some(grant) = self.promise.take()
            && let Some(leader) = self.leader.and_then(|place| self.servers.get(place))
        {
            let (to, route) = (Destination::Peer(leader.id, Address::EMPTY), self.route(leader));
            let write = |writer: &mut Writer<'_>| body::write_promise(&grant, writer);
            return Some((to, self.seal(route, Kind::Promise, buffer, write)?));
        }
        for place in 0..self.servers.len() {
            let server = self.servers.get_mut(place)?;
            let (id, pending) = (server.id, server.pending.take());
            let length = match pending {
                Some(pending) => self.write_answer(place, pending, buffer),
                None if core::mem::take(&mut server.is_asked) => {
                    let route = self.route_outside(id, Incarnation(0), Epoch(0));
                    self.write_hello(route, buffer)
                }
                None => None,
            };
            if let Some(length) = length {
                return Some((Destination::Peer(id, Address::EMPTY), length));
            }
        }
        let client = self.client.take()?;
        let length = self.write_client_answer(&client, buffer)?;
        Some((Destination::Client(client.from), length))
    }

    fn seal(
        &mut self,
        route: Route,
        kind: Kind,
        buffer: &mut [u8],
        write: impl FnOnce(&mut Writer<'_>) -> Option<()>,
    ) -> Option<usize> {
        self.number = self.number.saturating_add(1);
        wire::encode_with(&Header { number: self.number, route }, kind, &self.seal, buffer, write)
    }

    fn write_hello(&mut self, route: Route, buffer: &mut [u8]) -> Option<usize> {
        let (nonce, ids, sizes) = (self.rounds.nonce, self.ids, self.sizes());
        let hello = Hello { nonce, ids, sizes, padding: [0; HELLO_PADDING] };
        self.seal(route, Kind::Hello, buffer, |writer| writer.postcard(&hello))
    }

    const fn sizes(&self) -> Sizes {
        Sizes::witness(self.options.datagram)
    }

    /// Writes a pending reply, which reflects the current state.
    fn write_answer(
        &mut self,
        place: usize,
        pending: PendingReply,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let server = self.servers.get(place)?;
        let term = self.hard.term;
        let inside = self.route(server);
        let outside = |to, epoch| self.route_outside(server.id, to, epoch);
        let vote = |VoteDecision { request_term, granted }| VoteReply {
            term,
            asked: request_term,
            granted,
        };
        let (route, kind, reply) = match pending {
            PendingReply::Hello { to, nonce, same_ids } => {
                let (standing, sizes) = (self.standing(same_ids), self.sizes());
                let reply = HelloReply { nonce, standing, sizes, address: self.options.address };
                let route = outside(to, Epoch(0));
                return self
                    .seal(route, Kind::HelloReply, buffer, |writer| writer.postcard(&reply));
            }
            PendingReply::Boot { to, epoch, accepted } => {
                let route = outside(to, Epoch(0));
                let reply = BootReply { epoch, accepted };
                return self.seal(route, Kind::BootReply, buffer, |writer| writer.postcard(&reply));
            }
            PendingReply::Matched { echo, original } => {
                if original != 0 {
                    self.queue_reply(place, PendingReply::Matched { echo, original: 0 });
                }
                let matched = self.voter().acknowledged();
                return self.write_append_reply(
                    inside,
                    if original == 0 { echo } else { original },
                    AppendOutcome::Matched(matched),
                    buffer,
                );
            }
            PendingReply::Stale { echo } => {
                return self.write_append_reply(inside, echo, AppendOutcome::Stale, buffer);
            }
            // As with `Raft`, a heartbeat since the request withdraws the offer.
            PendingReply::Lend(_) if self.hears_leader() => return None,
            PendingReply::Lend(ask) => {
                let lend = Lend { term: ask.term, last: ask.last, prev: None, run: &[] };
                return self
                    .seal(inside, Kind::Lend, buffer, |writer| body::write_lend(&lend, writer));
            }
            PendingReply::BlankPreVote { to, epoch, request } => {
                (outside(to, epoch), Kind::PreVoteReply, vote(request))
            }
            PendingReply::PreVote(request) => (inside, Kind::PreVoteReply, vote(request)),
            PendingReply::Vote(request) => (inside, Kind::VoteReply, vote(request)),
        };
        self.seal(route, kind, buffer, |writer| body::write_vote_reply(&reply, writer))
    }

    fn write_append_reply(
        &mut self,
        route: Route,
        echo: u64,
        outcome: AppendOutcome,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let reply = AppendReply { term: self.hard.term, echo, outcome };
        let write = |writer: &mut Writer<'_>| body::write_append_reply(&reply, writer);
        self.seal(route, Kind::AppendReply, buffer, write)
    }

    /// Replies to a client with `NotLeader`, a minimal status that names the leader, or an empty
    /// page of peers.
    fn write_client_answer(&mut self, client: &Client<A>, buffer: &mut [u8]) -> Option<usize> {
        let (id, leader, epoch) = (self.options.id, self.leader(), self.hard.epoch);
        let route = Route::Client(ClientRoute { epoch, ..client.route });
        let (HardState { incarnation, term, .. }, is_stored) = (self.hard, self.is_stored);
        let (key, spare_keys) = (self.key, self.spare_keys);
        // A longer entry id could make the status's length exceed one byte.
        let seen = if term.0 >> 28 == 0 { self.seen } else { EntryId::default() };
        self.seal(route, Kind::Reply, buffer, |writer| {
            writer.varint(client.number)?;
            writer.varint(u64::from(id.0))?;
            if client.want == PEERS {
                return writer.put(&[9, 0, 0, 0]);
            }
            let status = if client.want == STATUS {
                writer.byte(3)?;
                let length = writer.array::<1>()?;
                let from = writer.written();
                writer.varint(u64::from(id.0))?;
                writer.put(&incarnation.0.to_le_bytes())?;
                writer.put(&epoch.0.to_le_bytes())?;
                // A ready follower, or a blank node.
                let is_in = u8::from(epoch.0 > 0);
                writer.put(&[is_in, 2 * is_in])?;
                writer.varint(term.0)?;
                Some((length, from))
            } else {
                writer.byte(4)?;
                None
            };
            writer.byte(u8::from(leader.is_some()))?;
            if let Some(leader) = leader {
                writer.varint(u64::from(leader.0))?;
            }
            if let Some((length, from)) = status {
                // The commit index, the applied index and the base.
                writer.put(&[0; 4])?;
                writer.varint(seen.term.0)?;
                writer.varint(seen.index.0)?;
                let rest = writer.array::<REST>()?;
                *rest = [0; REST];
                *rest.get_mut(IS_STORED)? = u8::from(is_stored);
                *rest.get_mut(KEY)? = key;
                *rest.get_mut(IS_WITNESS)? = 1;
                // The length must fit one byte. Only huge ids together with a huge index prevent
                // that.
                if writer.written().wrapping_sub(from) < 128 - VERSION.len() {
                    writer.put(&VERSION)?;
                    if let Some(SpareKeys([a, b, c])) = spare_keys
                        && writer.written().wrapping_sub(from) < 128 - 4
                    {
                        // It has no fixed memory.
                        writer.put(&[0, a, b, c])?;
                    }
                }
                let [bytes, ..] = writer.written().wrapping_sub(from).to_le_bytes();
                *length = [bytes];
            }
            Some(())
        })
    }
}
