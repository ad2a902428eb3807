//! Moves requests and replies that exceed one datagram between a client and a member.
//!
//! A client offers an upload, waits for the leader's grant, and sends the parts within a window. A
//! long reply stays at the member, and the client fetches its pieces. All of this travels in the
//! padding of a request to open a session. Every version therefore routes it to the leader, and one
//! that does not know it answers with a session, which the client takes as a refusal.

mod client;
mod flight;
#[cfg(test)]
mod tests;

use coracle::internal::message::{Answer, Message, Reply, Request, Want};
use coracle::internal::wire::{self, ClientRoute, HEADER_BYTES, Header, Route};
use coracle::{NodeId, Seal, SessionId};
use serde::{Deserialize, Serialize};

use crate::datagram::seal::FastChecksum;
use crate::datagram::{HINTS, HINTS_AFTER, STEP};
use crate::limits::DATAGRAM_BYTES;

pub use client::{LongClient, MAX_SINGLE_COMMAND, TooLong};
pub use flight::BOUNDS;

/// A session, and the sequence number of one of its commands.
pub type CommandId = (SessionId, u64);

/// What the padding of a request says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extension<'a> {
    None,
    /// The client can fetch a long reply. Its command must not precede `after` in the log.
    Hints {
        after: Option<CommandId>,
    },
    /// A step of a transfer, and the bytes that follow it.
    Step(Step, &'a [u8]),
}

/// A client's message in a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Offer(Offer),
    Part {
        serial: u32,
        index: u32,
    },
    Fetch {
        serial: u32,
        index: u32,
    },
    /// The client no longer needs this reply.
    Release {
        serial: u32,
    },
    /// This many commands of a [stream](crate::stream) follow.
    Bundle {
        session: SessionId,
        count: u8,
    },
}

/// Announces a long request, or asks how far it has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The number of the client's first offer of this request.
    pub id: u64,
    pub bytes: u32,
    /// `None` for a query.
    pub command: Option<CommandId>,
    pub after: Option<CommandId>,
}

/// A member's message in a transfer. `moved` grows while the leader appends long commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferReply {
    /// The upload must wait for its turn.
    Queued { moved: u64 },
    /// The parts before `upto` have arrived. A bitmap of those from `upto` on follows.
    Granted { serial: u32, window: u16, upto: u32 },
    /// The whole request has arrived, and the reply will follow.
    Complete { moved: u64 },
    /// The request exceeds `limit`, which is low because of the member `by`.
    Refused { limit: u32, by: Option<NodeId> },
    /// A piece of a reply of `bytes` follows.
    Piece { serial: u32, index: u32, bytes: u32 },
    /// The member does not hold this transfer.
    Gone { serial: u32 },
    /// A [receipt](crate::stream::Receipt), and any replies to the commands of that stream follow.
    Bundle { missing: u64 },
}

impl<'a> Extension<'a> {
    #[inline]
    pub fn read(request: &Request<'a>) -> Self {
        match (request.padding.split_first(), request.want) {
            (Some((&STEP, rest)), Want::Open) => postcard::take_from_bytes(rest)
                .map_or(Self::None, |(step, bytes)| Self::Step(step, bytes)),
            (Some((&HINTS, _)), _) => Self::Hints { after: None },
            (Some((&HINTS_AFTER, rest)), _) => {
                Self::Hints { after: postcard::from_bytes(rest).ok() }
            }
            _ => Self::None,
        }
    }
}

impl Step {
    /// Writes a request. It has the full size, since its reply may, unless there is no reply.
    pub fn write<'b>(
        self,
        header: &Header,
        bytes: &[u8],
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let length = if matches!(self, Self::Release { .. }) { 0 } else { FULL_BYTES };
        self.write_padded(header, bytes, length, buffer)
    }

    /// Writes a request of at least `length` bytes.
    pub fn write_padded<'b>(
        self,
        header: &Header,
        bytes: &[u8],
        length: usize,
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let mut padding = [0; STEP_BYTES];
        let head = postcard::to_slice(&(STEP, self), &mut padding).ok()?.len();
        padding.get_mut(head..head + bytes.len())?.copy_from_slice(bytes);
        let length = length.saturating_sub(FULL_BYTES - STEP_BYTES).max(head + bytes.len());
        let request = Request { want: Want::Open, padding: padding.get(..length)? };
        encode(header, &Message::Request(request), buffer)
    }
}

impl TransferReply {
    pub fn read<'a>(answer: &Answer<'a>) -> Option<(Self, &'a [u8])> {
        let Answer::Peers { first: u8::MAX, total: 0, peers } = *answer else { return None };
        postcard::take_from_bytes(peers).ok()
    }

    pub fn write<'b>(self, to: Echo, bytes: &[u8], buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let mut page = [0; DATAGRAM_BYTES as usize];
        let head = postcard::to_slice(&self, &mut page).ok()?.len();
        page.get_mut(head..head + bytes.len())?.copy_from_slice(bytes);
        let peers = &page[..head + bytes.len()];
        to.write(Answer::Peers { first: u8::MAX, total: 0, peers }, buffer)
    }
}

/// The request that a reply answers, and the node that sends it.
#[derive(Clone, Copy, Debug)]
pub struct Echo {
    pub route: ClientRoute,
    pub number: u64,
    pub from: NodeId,
}

impl Echo {
    /// Splits a reply into its addressing and its answer.
    pub fn read(datagram: &[u8]) -> Option<(Self, Answer<'_>)> {
        match wire::decode(datagram, &FastChecksum).ok()? {
            (Header { route: Route::Client(route), .. }, Message::Reply(reply)) => {
                Some((Self { route, number: reply.echo, from: reply.from }, reply.answer))
            }
            _ => None,
        }
    }

    pub fn write<'b>(self, answer: Answer<'_>, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let header = Header { number: self.number, route: Route::Client(self.route) };
        let reply = Reply { echo: self.number, from: self.from, answer };
        encode(&header, &Message::Reply(reply), buffer)
    }
}

/// Writes a request again with hints in its padding, which grows if they need that.
fn with_hints<'b>(
    header: &Header,
    request: &Request<'_>,
    after: Option<CommandId>,
    buffer: &'b mut [u8],
) -> Option<&'b [u8]> {
    let mut padding = [0; DATAGRAM_BYTES as usize];
    let hints = match after {
        Some(after) => postcard::to_slice(&(HINTS_AFTER, after), &mut padding),
        None => postcard::to_slice(&HINTS, &mut padding),
    };
    let length = hints.ok()?.len().max(request.padding.len());
    let request = Request { want: request.want, padding: padding.get(..length)? };
    encode(header, &Message::Request(request), buffer)
}

fn encode<'b>(header: &Header, message: &Message<'_>, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
    let length = wire::encode(header, message, &FastChecksum, buffer)?;
    buffer.get(..length)
}

/// The range of one part or piece within `total` bytes.
pub fn part_range(index: usize, total: usize) -> std::ops::Range<usize> {
    let start = index.saturating_mul(PART_BYTES).min(total);
    start..total.min(start + PART_BYTES)
}

/// A request of this length may get a long reply. Padding cannot always reach 1,200 bytes exactly.
pub const FULL_BYTES: usize = DATAGRAM_BYTES as usize - 1;
/// The payload of a part or piece.
pub const PART_BYTES: usize = 1120;
/// The parts that the bitmap of a report covers.
pub const SPAN: usize = 256;
/// The most parts or pieces in flight.
pub const WINDOW: usize = 64;

/// The padding of a step: all but the header, route, variant, length prefix and seal.
pub const STEP_BYTES: usize = FULL_BYTES - (HEADER_BYTES + 24 + 1 + 2 + FastChecksum::BYTES);
