//! Encodes requests, padded to the length of the longest expected reply.

use rand_core::Rng;

use super::{Active, Client, ClientEvent, Due, Kind, Session};
use crate::message::{Admin, Want};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{Epoch, Ticks};
use crate::wire::body::Kind as Body;
use crate::wire::{self, ClientRoute, HEADER_BYTES, Header, MAX_NUMBER, PaddingHint, Route};

/// The request that the operation needs next.
#[derive(Clone, Copy, Debug)]
pub(super) enum NextRequest {
    Open,
    Check(Session),
    Command(Session),
    Query,
    Status,
    Peers(u8),
    Admin(Admin),
}

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// A command without a session opens one first.
    pub(super) const fn next_request(&self, kind: Kind) -> NextRequest {
        match (kind, self.session) {
            (Kind::Command, None) => NextRequest::Open,
            #[cfg(feature = "alloc")]
            (Kind::Open(_), None) => NextRequest::Open,
            #[cfg(feature = "alloc")]
            (Kind::Open(_), Some(session)) => NextRequest::Check(session),
            (Kind::Command, Some(session)) if session.is_doubted => NextRequest::Check(session),
            (Kind::Command, Some(session)) => NextRequest::Command(session),
            (Kind::Query, _) => NextRequest::Query,
            (Kind::Status(_), _) => NextRequest::Status,
            (Kind::Peers(_, first), _) => NextRequest::Peers(first),
            (Kind::Admin(_, admin, _), _) => NextRequest::Admin(admin),
        }
    }

    /// Once the datagram numbers are exhausted, this sends nothing and only waits for replies in
    /// flight.
    pub(super) fn poll_send<'b>(
        &mut self,
        mut active: Active,
        buffer: &'b mut [u8],
    ) -> Option<ClientEvent<'b, A>> {
        if self.number >= MAX_NUMBER {
            active.due = Due::Answer(Ticks::NEVER);
            self.phase = super::Phase::Active(active);
            return None;
        }
        // Once a copy of a command is sent, the end of its session would leave its outcome unknown.
        if let Some(session) = &mut self.session
            && active.kind == Kind::Command
            && self.number < active.first
        {
            session.is_doubted = self.now.since(session.used_at) > self.options.retry_max;
            session.used_at = session.used_at.min(self.now);
        }
        let number = self.number.saturating_add(1);
        let to = self.servers.get(active.kind.server().unwrap_or(self.target))?.address;
        let Some(length) = self.write(active.kind, number, buffer) else {
            count(&mut self.counters.short_buffers);
            return None;
        };
        let datagram = buffer.get(..length)?;
        self.number = number;
        count(&mut self.counters.sent);
        active.sent_bytes = length;
        self.asked_at = self.now;
        active.due = Due::Answer(self.now.plus(self.reply_timeout(active.attempt)));
        self.phase = super::Phase::Active(active);
        Some(ClientEvent::Send { to, datagram })
    }

    fn write(&self, kind: Kind, number: u64, buffer: &mut [u8]) -> Option<usize> {
        let content = self.bytes.get(..self.length)?;
        let (without_copies, opens) = (self.opens_without_copies, kind.opens());
        let (want, room, hint) = match self.next_request(kind) {
            NextRequest::Open => {
                let hint = PaddingHint::Open { without_copies, kind: opens.unwrap_or(0) };
                (Want::Open, self.command_room, hint)
            }
            NextRequest::Check(Session { id: session, .. }) => {
                let hint = PaddingHint::Check { session, wants_wide: opens.is_some() };
                (Want::Status, CHECK_BYTES + S::BYTES, hint)
            }
            NextRequest::Command(Session { id: session, sequence, .. }) => {
                let want = Want::Command { session, sequence, command: content };
                (want, self.command_room, PaddingHint::None)
            }
            NextRequest::Query => {
                (Want::Query { query: content }, self.query_room, PaddingHint::None)
            }
            NextRequest::Status => (Want::Status, self.query_room, PaddingHint::More),
            NextRequest::Peers(first) => {
                (Want::Peers { first }, self.query_room, PaddingHint::None)
            }
            NextRequest::Admin(admin) => {
                let hint = if let Kind::Admin(.., hint) = kind { hint } else { PaddingHint::None };
                (Want::Admin(admin), self.query_room, hint)
            }
        };
        self.write_request(number, &want, room, hint, buffer)
    }

    /// Writes a request that is padded to `room` bytes, with a hint.
    pub(super) fn write_request(
        &self,
        number: u64,
        want: &Want<'_>,
        room: usize,
        hint: PaddingHint,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let route = ClientRoute {
            cluster: self.options.cluster,
            epoch: self.session.map_or(Epoch(0), |session| session.epoch),
            client: self.id,
        };
        let header = Header { number, route: Route::Client(route) };
        let longest = usize::from(self.options.datagram);
        write(&header, want, hint, Room { wanted: room, longest }, &self.seal, buffer)
    }
}

/// The target and maximum length of a request, in bytes.
#[derive(Clone, Copy, Debug)]
struct Room {
    wanted: usize,
    longest: usize,
}

/// Equivalent to `wire::encode`, but needs no slice of zeros for the padding.
fn write<S: Seal>(
    header: &Header,
    want: &Want<'_>,
    hint: PaddingHint,
    room: Room,
    seal: &S,
    buffer: &mut [u8],
) -> Option<usize> {
    wire::encode_with(header, Body::Request, seal, buffer, |writer| {
        writer.postcard(want)?;
        let unpadded = writer.written().saturating_add(NO_PADDING_BYTES).saturating_add(S::BYTES);
        let longest = room.longest.saturating_sub(unpadded);
        let zeros = zeros(room.wanted.saturating_sub(unpadded), longest);
        writer.varint(u64::try_from(zeros).ok()?)?;
        for byte in hint.bytes().into_iter().chain(core::iter::repeat(0)).take(zeros) {
            writer.byte(byte)?;
        }
        Some(())
    })
}

/// The number of zeros that lengthen a request by `missing` bytes, and never by more than
/// `longest`.
///
/// The length prefix takes a second byte from 128 zeros on, and a third from 16,384. Two lengths
/// are therefore unreachable. For those the result is one byte longer, or one shorter if that is
/// not allowed.
pub(super) const fn zeros(missing: usize, longest: usize) -> usize {
    match missing {
        0x80 if longest > missing => 0x80,
        0x4001 if longest > missing => 0x4000,
        0..0x80 => missing,
        0x80..=0x4000 => missing.saturating_sub(1),
        _ => missing.saturating_sub(2),
    }
}

/// The longest reply to a command with a short response. The reply to an open is shorter.
pub(super) const fn command_room(seal_bytes: usize) -> usize {
    let reply = NUMBER_BYTES + NODE_BYTES + TAG_BYTES;
    HEADER_BYTES + ROUTE_BYTES + reply + 2 * VARINT_BYTES + 1 + SHORT_RESPONSE_BYTES + seal_bytes
}

/// The maximum size of a command's datagram without the command.
pub(super) const fn command_bytes(seal_bytes: usize) -> usize {
    query_bytes(seal_bytes) + 2 * VARINT_BYTES
}

/// The maximum size of a query's datagram without the query.
pub(super) const fn query_bytes(seal_bytes: usize) -> usize {
    HEADER_BYTES + ROUTE_BYTES + TAG_BYTES + LENGTH_BYTES + NO_PADDING_BYTES + seal_bytes
}

/// The longest reply to the check of a session, without its seal. No status is that short, so a node
/// that does not know the check refuses it.
pub(super) const CHECK_BYTES: usize =
    HEADER_BYTES + ROUTE_BYTES + NUMBER_BYTES + NODE_BYTES + TAG_BYTES + VARINT_BYTES;

/// The initial padded length of a query. A server says if it needs more.
pub(super) const QUERY_ROOM: usize = 256;

/// Cluster, epoch and client.
const ROUTE_BYTES: usize = 24;
/// The longest 48-bit, 32-bit, 64-bit and 16-bit numbers as varints.
const NUMBER_BYTES: usize = 7;
const NODE_BYTES: usize = 5;
const VARINT_BYTES: usize = 10;
const LENGTH_BYTES: usize = 3;
/// An enum's discriminant.
const TAG_BYTES: usize = 1;
/// The length prefix of an empty padding.
const NO_PADDING_BYTES: usize = 1;
/// A longer response makes the server ask for a longer request.
const SHORT_RESPONSE_BYTES: usize = 64;
