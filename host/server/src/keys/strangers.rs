//! Logs the sources of datagrams with a wrong or missing key. This common mistake would otherwise
//! look like silence.

use std::net::SocketAddr;

use coracle::{Refused, Ticks};
use log::warn;

/// The addresses that were logged recently, each with its mistake.
#[derive(Default)]
pub struct Strangers {
    logged: Vec<Stranger>,
    /// The last address that has sent as a member with another key, and when.
    member: Option<(SocketAddr, Ticks)>,
}

struct Stranger {
    address: SocketAddr,
    mistake: Mistake,
    logged_at: Ticks,
    seen_at: Ticks,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    OtherKey,
    Plain,
    Forged,
    Sealed,
}

impl Strangers {
    /// Handles a refused datagram, given the name of this node's key.
    pub fn on_refused(&mut self, from: SocketAddr, refused: Refused, own: u8, now: Ticks) {
        match refused {
            Refused::OtherKey(name) if self.is_new(from, Mistake::OtherKey, now) => warn!(
                "datagrams from {from} are sealed with key {name}, and this node has key {own}: they are \
                 dropped"
            ),
            Refused::Plain if self.is_new(from, Mistake::Plain, now) => warn!(
                "datagrams from {from} are not sealed, and are dropped: it needs the key file of this cluster"
            ),
            Refused::Forged if self.is_new(from, Mistake::Forged, now) => warn!(
                "datagrams from {from} cannot be opened, and are dropped: they are meant for a member that \
                 had this address before, or sealed with a different key that also has the number {own}"
            ),
            _ => {}
        }
    }

    /// Handles a sealed datagram at a node without a key.
    pub fn on_sealed(&mut self, from: SocketAddr, now: Ticks) {
        if self.is_new(from, Mistake::Sealed, now) {
            warn!("datagrams from {from} are sealed, and this node has no key: they are dropped");
        }
    }

    /// The addresses that have sent with a wrong or missing key after this time.
    pub fn seen_after(&self, time: Ticks) -> impl Iterator<Item = SocketAddr> {
        self.logged.iter().filter(move |it| it.seen_at > time).map(|it| it.address)
    }

    /// Notes a sender with another key that takes this node for a member of its cluster.
    pub const fn on_member(&mut self, from: SocketAddr, now: Ticks) {
        self.member = Some((from, now));
    }

    /// The last such sender, if it has sent after this time.
    pub fn member_after(&self, time: Ticks) -> Option<SocketAddr> {
        self.member.filter(|(_, at)| *at > time).map(|(address, _)| address)
    }

    /// Whether this mistake was not logged for this address within the last minute. A flood of
    /// addresses is not logged.
    fn is_new(&mut self, from: SocketAddr, mistake: Mistake, now: Ticks) -> bool {
        self.logged.retain(|it| now.since(it.logged_at) < PAUSE);
        if let Some(known) =
            self.logged.iter_mut().find(|it| (it.address, it.mistake) == (from, mistake))
        {
            known.seen_at = now;
            return false;
        }
        let is_new = self.logged.len() < MAX_STRANGERS;
        if is_new {
            self.logged.push(Stranger { address: from, mistake, logged_at: now, seen_at: now });
        }
        is_new
    }
}

/// Whether a datagram starts like an envelope or a handshake. A plain one starts with its version,
/// 1.
pub const fn is_sealed(datagram: &[u8]) -> bool {
    matches!(datagram, [2..=5, ..])
}

/// Whether it has a member's scope or, if it is plain, a member's form. Clients use neither (see WIRE.md).
#[must_use]
pub const fn is_of_member(datagram: &[u8]) -> bool {
    is_sealed(datagram) && matches!(datagram, [_, 0..64, ..]) || matches!(datagram, [1, 0..128, ..])
}

const PAUSE: Ticks = Ticks(60_000_000);
const MAX_STRANGERS: usize = 32;
