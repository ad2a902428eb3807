//! The leader's end of all streams.

use std::collections::BTreeMap;

use coracle::internal::wire;
use coracle::internal::{LANES, lane_client};
use coracle::{ClientId, Ticks};

use super::bundle::{REPLIES_BYTES, Receipt, Replies, owner};
use crate::datagram::Endpoint;
use crate::limits::{DATAGRAM_BYTES, MAX_SESSIONS};
use crate::transfer::{Echo, TransferReply};

/// Collects each stream's receipt and replies, until the round ends or they fill a datagram.
#[derive(Default)]
pub struct Streams {
    all: BTreeMap<ClientId, Peer>,
    /// The streams that are owed a datagram.
    due: Vec<ClientId>,
    sweep_at: Ticks,
}

struct Peer {
    at: Endpoint,
    echo: Echo,
    heard_at: Ticks,
    receipt: Receipt,
    /// The newest bundle that the last receipt has covered.
    confirmed: u64,
    /// A bitmap of the lanes whose last request came in a bundle, and has not been answered.
    awaited: Box<[u64; LANES as usize / 64]>,
    replies: Vec<u8>,
    is_due: bool,
}

pub type Sink<'a> = &'a mut dyn FnMut(Endpoint, &[u8]);

impl Streams {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Records the bundle that `echo` names. Returns false if there are too many streams.
    pub fn on_bundle(&mut self, at: Endpoint, echo: Echo, now: Ticks, send: Sink<'_>) -> bool {
        let id = echo.route.client;
        if self.all.len() >= MAX_SESSIONS.into() && !self.all.contains_key(&id) {
            return false;
        }
        let peer = self.all.entry(id).or_insert_with(|| Peer {
            at,
            echo,
            heard_at: now,
            receipt: Receipt::NONE,
            confirmed: 0,
            awaited: Box::new([0; _]),
            replies: Vec::new(),
            is_due: false,
        });
        // A receipt reaches back 64 bundles. Two cover each, in case one is lost.
        if peer.is_due && (peer.at != at || echo.number.saturating_sub(peer.confirmed) > 32) {
            peer.flush(send);
        }
        (peer.at, peer.echo, peer.heard_at) = (at, echo, now);
        peer.receipt.add(echo.number);
        if !std::mem::replace(&mut peer.is_due, true) {
            self.due.push(id);
        }
        true
    }

    /// Marks the reply to this client's request for bundling.
    pub fn expect(&mut self, client: ClientId) {
        if let Some((peer, lane)) = find(&mut self.all, client) {
            peer.awaited[usize::from(lane / 64)] |= 1 << (lane % 64);
        }
    }

    /// Takes a reply, if its request came in a bundle.
    pub fn collect(&mut self, at: Endpoint, reply: &[u8], send: Sink<'_>) -> bool {
        let found = wire::client_of(reply).and_then(|client| find(&mut self.all, client));
        let Some((peer, lane)) = found.filter(|(peer, _)| peer.at == at) else { return false };
        let (word, bit) = (&mut peer.awaited[usize::from(lane / 64)], 1 << (lane % 64));
        let is_awaited = *word & bit != 0;
        *word &= !bit;
        let Some((echo, answer)) = Echo::read(reply).filter(|_| is_awaited) else { return false };
        let before = peer.replies.len();
        Replies::append(&mut peer.replies, lane, echo.number, answer);
        if peer.replies.len() - before > REPLIES_BYTES || TransferReply::read(&answer).is_some() {
            peer.replies.truncate(before);
            return false;
        }
        let is_full = peer.replies.len() > REPLIES_BYTES;
        if peer.is_due && (is_full || peer.echo.route.epoch != echo.route.epoch) {
            let item = peer.replies.split_off(before);
            peer.flush(send);
            peer.replies.extend(item);
        }
        peer.echo.route.epoch = echo.route.epoch;
        if !std::mem::replace(&mut peer.is_due, true) {
            self.due.push(peer.echo.route.client);
        }
        true
    }

    /// Sends what has been collected, and forgets the streams that have fallen silent.
    pub fn flush(&mut self, now: Ticks, send: Sink<'_>) {
        for id in self.due.drain(..) {
            if let Some(peer) = self.all.get_mut(&id) {
                peer.flush(send);
                peer.is_due = false;
            }
        }
        if now >= self.sweep_at {
            self.sweep_at = now.plus(SILENCE);
            self.all.retain(|_, peer| now.since(peer.heard_at) < SILENCE);
        }
    }
}

impl Peer {
    fn flush(&mut self, send: Sink<'_>) {
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        if let Some(reply) = Replies::write(self.echo, self.receipt, &self.replies, &mut buffer) {
            send(self.at, reply);
        }
        self.replies.clear();
        self.confirmed = self.receipt.newest;
    }
}

/// The stream and the lane that a client belongs to.
fn find(all: &mut BTreeMap<ClientId, Peer>, client: ClientId) -> Option<(&mut Peer, u16)> {
    let (stream, peer) = all.range_mut(..client).next_back()?;
    let lane = client.0.wrapping_sub(lane_client(owner(*stream), 0).0);
    Some((peer, u16::try_from(lane).ok().filter(|lane| *lane < LANES)?))
}

const SILENCE: Ticks = Ticks(3_000_000);
