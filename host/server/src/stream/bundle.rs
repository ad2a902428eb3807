//! The datagrams of a stream. They travel like the steps of a [transfer](crate::transfer).

use std::ops::Range;

use coracle::internal::message::{Answer, Request, Want};
use coracle::internal::wire::{ClientRoute, Header, Route};
use coracle::internal::{Grant, lane_client, lane_of};
use coracle::{ClientId, ClientRequest, ClusterId, SessionId};
use serde::{Deserialize, Serialize};

use crate::limits::DATAGRAM_BYTES;
use crate::platform::CLUSTER;
use crate::transfer::{CommandId, Echo, FULL_BYTES, STEP_BYTES, Step, TransferReply};

/// A bundle that is being filled.
pub struct Bundle {
    grant: Grant,
    items: Vec<u8>,
    count: u8,
    /// The length that covers the replies, which must not exceed the requests.
    charge: usize,
}

/// One command in a bundle, or a fragment of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item<'a> {
    pub sequence: u64,
    /// The number of the request that it stands for, and how long the reply may be.
    pub number: u64,
    pub reply_bytes: u16,
    pub after: Option<CommandId>,
    pub fragment: Option<Fragment>,
    #[serde(serialize_with = "as_bytes")]
    pub command: &'a [u8],
}

/// A piece of a command that exceeds a datagram. Without bytes, it only asks for the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fragment {
    pub index: u8,
    /// The length of the command.
    pub total: u32,
}

/// Which bundles have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub newest: u64,
    /// A bitmap of those that have not, among the newest and the 63 before it.
    missing: u64,
}

/// The requests in a bundle, each with its item. They end at the first that is malformed or
/// not paid for.
pub struct Requests<'a> {
    route: ClientRoute,
    session: SessionId,
    items: &'a [u8],
    count: u8,
    length: usize,
    charge: usize,
}

/// The replies in a datagram from the leader.
pub struct Replies<'a> {
    pub receipt: Receipt,
    echo: Echo,
    items: &'a [u8],
}

impl Bundle {
    pub const fn new(grant: Grant) -> Self {
        Self { grant, items: Vec::new(), count: 0, charge: BUNDLE_CHARGE }
    }

    pub const fn grant(&self) -> Grant {
        self.grant
    }

    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether it holds commands, and another of their mean size would fit.
    pub fn has_room(&self) -> bool {
        let mean = |total: usize| total.checked_div(self.count.into());
        let means = mean(self.charge - BUNDLE_CHARGE).zip(mean(self.items.len()));
        means.is_some_and(|(charge, bytes)| self.has_room_for(charge, bytes))
    }

    pub const fn fits(&self, item: &Item<'_>) -> bool {
        self.is_empty() || self.has_room_for(item.charge(), item.command.len())
    }

    const fn has_room_for(&self, charge: usize, bytes: usize) -> bool {
        self.charge + charge <= FULL_BYTES && self.items.len() + bytes <= ITEMS_BYTES
    }

    pub fn push(&mut self, item: &Item<'_>) {
        let _appending_cannot_fail = postcard::to_extend(item, &mut self.items);
        (self.count, self.charge) = (self.count + 1, self.charge + item.charge());
    }

    /// Writes the datagram and empties the bundle, unless it is empty.
    pub fn take<'b>(&mut self, number: u64, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let count = Some(std::mem::take(&mut self.count)).filter(|count| *count > 0)?;
        let length = std::mem::replace(&mut self.charge, BUNDLE_CHARGE).min(FULL_BYTES);
        let Grant { client, epoch, session } = self.grant;
        let route = ClientRoute { cluster: CLUSTER, epoch, client: stream_client(client) };
        let header = Header { number, route: Route::Client(route) };
        let datagram =
            Step::Bundle { session, count }.write_padded(&header, &self.items, length, buffer);
        self.items.clear();
        datagram
    }
}

impl<'a> Item<'a> {
    /// The request that it stands for in this session.
    pub fn request(&self, grant: Grant, cluster: ClusterId) -> ClientRequest<'a> {
        let Self { sequence, number, reply_bytes, command, .. } = *self;
        let client = lane_client(grant.client, lane_of(sequence));
        let want = Want::Command { session: grant.session, sequence, command };
        ClientRequest {
            route: ClientRoute { cluster, epoch: grant.epoch, client },
            number,
            request: Request { want, padding: &[] },
            length: reply_bytes.into(),
        }
    }

    const fn charge(&self) -> usize {
        self.reply_bytes as usize + ITEM_CHARGE
    }
}

impl Fragment {
    /// A bitmap of the fragments of a command with this length.
    pub fn all(total: usize) -> u64 {
        let count = u32::try_from(total.div_ceil(FRAGMENT_BYTES)).unwrap_or(u32::MAX);
        !u64::MAX.unbounded_shl(count)
    }

    /// Its place in the command.
    pub fn range(self) -> Range<usize> {
        let start = (usize::from(self.index) * FRAGMENT_BYTES).min(self.total as usize);
        start..(start + FRAGMENT_BYTES).min(self.total as usize)
    }

    fn may_have(self, bytes: usize) -> bool {
        self.total as usize <= MAX_FRAGMENTED_BYTES && (bytes == 0 || bytes == self.range().len())
    }
}

impl Receipt {
    pub const NONE: Self = Self { newest: 0, missing: u64::MAX };

    pub fn add(&mut self, number: u64) {
        if number > self.newest {
            let step = u32::try_from(number - self.newest).unwrap_or(u32::MAX);
            // Those that were skipped are missing.
            self.missing = !((!self.missing).unbounded_shl(step) | 1);
            self.newest = number;
        } else {
            self.missing &= !self.bit(number);
        }
    }

    pub fn has(self, number: u64) -> bool {
        !self.missing & self.bit(number) != 0
    }

    fn bit(self, number: u64) -> u64 {
        let age = self.newest.checked_sub(number).and_then(|age| u32::try_from(age).ok());
        age.map_or(0, |age| 1_u64.unbounded_shl(age))
    }
}

impl<'a> Requests<'a> {
    /// `items` follow a [`Step::Bundle`] in this request.
    pub const fn new(
        outer: &ClientRequest<'_>,
        session: SessionId,
        count: u8,
        items: &'a [u8],
    ) -> Self {
        Self {
            route: outer.route,
            session,
            items,
            count,
            length: outer.length,
            charge: BUNDLE_CHARGE,
        }
    }
}

impl<'a> Iterator for Requests<'a> {
    type Item = (ClientRequest<'a>, Item<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        let item: Item<'a>;
        (item, self.items) = postcard::take_from_bytes(self.items).ok()?;
        let is_first = self.charge == BUNDLE_CHARGE && item.reply_bytes <= MAX_REPLY_BYTES;
        self.charge += item.charge();
        if self.charge > self.length && !(is_first && self.length >= FULL_BYTES) {
            return None;
        }
        let ClientRoute { cluster, epoch, client } = self.route;
        let grant = Grant { client: owner(client), epoch, session: self.session };
        let is_valid = item.fragment.is_none_or(|it| it.may_have(item.command.len()));
        is_valid.then(|| (item.request(grant, cluster), item))
    }
}

impl<'a> Replies<'a> {
    pub fn read(echo: Echo, answer: &Answer<'a>) -> Option<Self> {
        match TransferReply::read(answer)? {
            (TransferReply::Bundle { missing }, items) => {
                Some(Self { receipt: Receipt { newest: echo.number, missing }, echo, items })
            }
            _ => None,
        }
    }

    /// Appends a reply to those in `items`. The caller checks that they fit a datagram.
    pub fn append(items: &mut Vec<u8>, lane: u16, number: u64, answer: Answer<'_>) {
        let _appending_cannot_fail = postcard::to_extend(&(lane, number, answer), items);
    }

    pub fn write<'b>(
        to: Echo,
        receipt: Receipt,
        items: &[u8],
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let to = Echo { number: receipt.newest, ..to };
        TransferReply::Bundle { missing: receipt.missing }.write(to, items, buffer)
    }
}

impl<'a> Iterator for Replies<'a> {
    type Item = (Echo, Answer<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (lane, number, answer);
        ((lane, number, answer), self.items) = postcard::take_from_bytes(self.items).ok()?;
        let client = lane_client(owner(self.echo.route.client), lane);
        Some((
            Echo { route: ClientRoute { client, ..self.echo.route }, number, ..self.echo },
            answer,
        ))
    }
}

/// The id under which the client of a wide session sends its bundles.
pub const fn stream_client(owner: ClientId) -> ClientId {
    ClientId(owner.0.wrapping_add(1))
}

pub const fn owner(stream: ClientId) -> ClientId {
    ClientId(stream.0.wrapping_sub(1))
}

fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// What a receipt costs, and what a reply may cost more in a bundle than by itself.
const BUNDLE_CHARGE: usize = 80;
const ITEM_CHARGE: usize = 24;
/// A longer reply may not fit a bundle.
pub const MAX_REPLY_BYTES: u16 = DATAGRAM_BYTES - 64;
/// The room for items, less the longest fields of the step and of the last item.
const ITEMS_BYTES: usize = STEP_BYTES - 13 - 49;
/// A longer command needs a transfer. The bitmap of its fragments would exceed a word.
pub const MAX_FRAGMENTED_BYTES: usize = 64 * FRAGMENT_BYTES;
const FRAGMENT_BYTES: usize = 1088;
/// The room for replies in one datagram.
pub const REPLIES_BYTES: usize = DATAGRAM_BYTES as usize - 80;
