//! Injects network faults between a node and its socket.
//!
//! Each direction of each peer link can be cut, and can drop, duplicate or delay datagrams. All
//! other addresses count as clients and share one link. A seed determines the fate of each
//! datagram. A node without faults pays one branch per datagram.
//!
//! Faults are set on the command line, or by [`Order`]s while the node runs ([`Control`]). The same
//! channel carries the node's traffic reports.

mod arguments;
mod control;
mod counts;
mod order;
mod pace;
#[cfg(feature = "http")]
mod report;

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chacha20::ChaCha8Rng;
use coracle::{NodeId, Ticks};
use coracle_server::internal::{Filter, Way, duration};
use rand_core::{Rng, SeedableRng};

pub use arguments::{FAULTS, FaultArguments, RandomFaults};
pub use control::{Control, NodeReply, Orders, bind_controlled};
pub use counts::Counts;
pub use order::{Delay, Fault, Order, OrderError, Probability, Targets, to_line};
pub use pace::{Pace, SLOWDOWN};
#[cfg(feature = "http")]
pub use report::read_report;

/// A node's faults, shared between its datagram filter and the code that changes them.
#[derive(Clone)]
pub struct SharedFaults {
    faults: Arc<Mutex<Faults>>,
    /// Whether the controlling process wants the [`Counts`].
    reports_counts: bool,
    /// Observes datagrams while reporting is on.
    #[cfg(feature = "http")]
    pub tap: coracle_http::internal::Tap,
}

impl SharedFaults {
    fn new(faults: Faults, reports_counts: bool) -> Self {
        Self {
            faults: Arc::new(Mutex::new(faults)),
            reports_counts,
            #[cfg(feature = "http")]
            tap: coracle_http::internal::Tap::default(),
        }
    }

    fn get(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(not(feature = "http"))]
    const fn report(&self, _is_wanted: bool) {}
}

impl Filter for SharedFaults {
    fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8], now: Ticks) -> bool {
        self.get().admits(way, other, datagram, now)
    }

    fn next_due(&mut self, way: Way, now: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
        self.get().next_due(way, now).map(|delayed| (delayed.other, delayed.datagram))
    }

    fn deadline(&self) -> Option<Ticks> {
        self.get().deadline()
    }
}

/// The faults of one node.
pub struct Faults {
    peers: Vec<(Peer, Link)>,
    clients: Link,
    pace: Pace,
    random: ChaCha8Rng,
    incoming: BinaryHeap<Delayed>,
    outgoing: BinaryHeap<Delayed>,
    /// The sequence number of the next held datagram.
    number: u64,
    counts: Counts,
}

/// Another node, identified by its source address.
#[derive(Clone, Copy)]
pub struct Peer {
    id: NodeId,
    address: SocketAddr,
}

/// A delayed datagram.
#[derive(Debug, PartialEq, Eq)]
struct Delayed {
    due: Ticks,
    /// Preserves arrival order among datagrams that are due together.
    number: u64,
    /// The destination or the source.
    other: SocketAddr,
    datagram: Vec<u8>,
}

/// Both directions of a link.
#[derive(Clone, Copy, Default)]
struct Link {
    incoming: Rule,
    outgoing: Rule,
}

/// The faults in one direction.
#[derive(Clone, Copy, Default)]
struct Rule {
    is_cut: bool,
    loss: Probability,
    duplicate: Probability,
    delay: Delay,
}

impl Faults {
    /// Creates fault-free links to these peers.
    pub fn new(seed: u64, peers: &[Peer]) -> Self {
        let link = Link::default();
        let peers = peers.iter().map(|peer| (*peer, link)).collect();
        let random = ChaCha8Rng::seed_from_u64(seed);
        let (incoming, outgoing) = (BinaryHeap::new(), BinaryHeap::new());
        Self {
            peers,
            clients: link,
            pace: Pace::Normal,
            random,
            incoming,
            outgoing,
            number: 0,
            counts: Counts::default(),
        }
    }

    /// Sets or clears faults. Orders that concern the node itself are ignored.
    ///
    /// # Errors
    /// If an order names an unknown peer. No order is applied then.
    pub fn apply(&mut self, orders: &[Order]) -> Result<(), OrderError> {
        let mut added = Vec::new();
        for order in orders {
            if let Order::Meet(id, _) = order {
                added.push(*id);
            }
            if let Order::Set { targets: Targets::Nodes(ids), .. } = order {
                let is_known = |id: NodeId| self.peers.iter().any(|(peer, _)| peer.id == id);
                let is_unknown = |id: &&NodeId| !is_known(**id) && !added.contains(*id);
                if let Some(id) = ids.iter().find(is_unknown) {
                    return Err(OrderError::NoPeer(*id));
                }
            }
        }
        for order in orders {
            match order {
                Order::Pause
                | Order::Resume
                | Order::Leave
                | Order::Report(_)
                | Order::Propose(_) => {}
                Order::Pace(pace) => self.pace = *pace,
                Order::Heal => {
                    self.clients = Link::default();
                    self.peers.iter_mut().for_each(|(_, link)| *link = Link::default());
                }
                Order::Meet(id, address) => self.meet(Peer { id: *id, address: *address }),
                Order::Set { fault, targets, way } => self.set(*fault, targets, *way),
            }
        }
        Ok(())
    }

    /// Adds or moves a peer, replacing any other peer at its address.
    fn meet(&mut self, new: Peer) {
        self.peers.retain(|(peer, _)| peer.address != new.address || peer.id == new.id);
        match self.peers.iter_mut().find(|(peer, _)| peer.id == new.id) {
            Some((peer, _)) => peer.address = new.address,
            None => self.peers.push((new, Link::default())),
        }
    }

    fn set(&mut self, fault: Fault, targets: &Targets, way: Option<Way>) {
        if *targets == Targets::Clients {
            return self.clients.set(fault, way);
        }
        for (peer, link) in &mut self.peers {
            let is_target = match targets {
                Targets::Peers => true,
                Targets::Nodes(ids) => ids.contains(&peer.id),
                Targets::Clients => false,
            };
            if is_target {
                link.set(fault, way);
            }
        }
    }

    /// Whether a datagram passes now. If not, it is dropped or held until it is due. A duplicate
    /// may be held in either case.
    pub fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8], now: Ticks) -> bool {
        let rule = *self.rule(way, other);
        self.count(way, other, |counts| &mut counts.sent);
        if rule.is_cut {
            self.count(way, other, |counts| &mut counts.cut);
            return false;
        }
        if self.happens(rule.loss) {
            self.count(way, other, |counts| &mut counts.lost);
            return false;
        }
        // At the receiver, so that a datagram in flight outlives its sender.
        let is_from_peer = way == Way::In && self.is_peer(other);
        let travel = if is_from_peer { self.pace.travel_time() } else { Ticks(0) };
        if self.happens(rule.duplicate) {
            self.count(way, other, |counts| &mut counts.duplicated);
            let due = now.plus(self.random_delay(rule.delay)).plus(travel);
            self.hold(way, other, datagram, due);
        }
        let delay = self.random_delay(rule.delay).plus(travel);
        if delay > Ticks(0) {
            self.hold(way, other, datagram, now.plus(delay));
        }
        delay == Ticks(0)
    }

    /// Removes the next held datagram that is due, dropping those whose link has since been cut.
    fn next_due(&mut self, way: Way, now: Ticks) -> Option<Delayed> {
        loop {
            let delayed = match way {
                Way::In => &mut self.incoming,
                Way::Out => &mut self.outgoing,
            };
            if delayed.peek()?.due > now {
                return None;
            }
            let next = delayed.pop()?;
            if !self.rule(way, next.other).is_cut {
                return Some(next);
            }
            self.count(way, next.other, |counts| &mut counts.cut);
        }
    }

    /// When the next held datagram is due.
    pub fn deadline(&self) -> Option<Ticks> {
        let heaps = [&self.incoming, &self.outgoing];
        heaps.into_iter().filter_map(|delayed| Some(delayed.peek()?.due)).min()
    }

    fn rule(&self, way: Way, other: SocketAddr) -> &Rule {
        let peer = self.peers.iter().find(|(peer, _)| peer.address == other);
        let link = peer.map_or(&self.clients, |(_, link)| link);
        match way {
            Way::In => &link.incoming,
            Way::Out => &link.outgoing,
        }
    }

    /// Counts a datagram, if this node sends it to a peer.
    fn count(&mut self, way: Way, other: SocketAddr, counter: fn(&mut Counts) -> &mut u64) {
        if way == Way::Out && self.is_peer(other) {
            *counter(&mut self.counts) += 1;
        }
    }

    fn is_peer(&self, address: SocketAddr) -> bool {
        self.peers.iter().any(|(peer, _)| peer.address == address)
    }

    fn happens(&mut self, probability: Probability) -> bool {
        // A disabled fault draws no random number, so it does not shift the others' sequence.
        !probability.is_zero() && probability.covers(self.random.next_u32())
    }

    fn random_delay(&mut self, delay: Delay) -> Ticks {
        let [shortest, longest] = [delay.shortest, delay.longest].map(duration::micros);
        let choices = longest.saturating_sub(shortest).saturating_add(1);
        let jitter = if choices == 1 { 0 } else { self.random.next_u64() % choices };
        Ticks(shortest.saturating_add(jitter))
    }

    fn hold(&mut self, way: Way, other: SocketAddr, datagram: &[u8], due: Ticks) {
        let delayed = match way {
            Way::In => &mut self.incoming,
            Way::Out => &mut self.outgoing,
        };
        // A full queue drops new datagrams, as a router's would.
        if delayed.len() < MAX_DELAYED {
            let number = self.number;
            self.number = self.number.wrapping_add(1);
            delayed.push(Delayed { due, number, other, datagram: datagram.to_vec() });
        } else {
            self.count(way, other, |counts| &mut counts.lost);
        }
    }
}

impl Link {
    fn set(&mut self, fault: Fault, way: Option<Way>) {
        match way {
            Some(Way::In) => self.incoming.set(fault),
            Some(Way::Out) => self.outgoing.set(fault),
            None => {
                self.incoming.set(fault);
                self.outgoing.set(fault);
            }
        }
    }
}

impl Rule {
    const fn set(&mut self, fault: Fault) {
        match fault {
            Fault::Cut => self.is_cut = true,
            Fault::Join => self.is_cut = false,
            Fault::Loss(probability) => self.loss = probability,
            Fault::Duplicate(probability) => self.duplicate = probability,
            Fault::Delay(delay) => self.delay = delay,
        }
    }
}

/// Reversed, so that the heap yields the earliest datagram first.
impl Ord for Delayed {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.due, other.number).cmp(&(self.due, self.number))
    }
}

impl PartialOrd for Delayed {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The capacity of each direction's queue.
const MAX_DELAYED: usize = 4096;

#[cfg(test)]
mod tests;
