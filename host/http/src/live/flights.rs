//! Matches the sending of each message with its receipt.

use std::collections::{HashMap, VecDeque};

use coracle::NodeId;
use serde::Serialize;

use crate::sightings::observation::{Kind, Observation};
use crate::sightings::portrait::FULL_SPEED;

/// A message, as it appears in the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Flight {
    /// `None` for a client.
    pub from: Option<u32>,
    pub to: Option<u32>,
    /// `None` if that end is not observed, or the message did not arrive.
    pub sent_us: Option<u64>,
    pub received_us: Option<u64>,
    /// Whether it is known not to have arrived.
    pub lost: bool,
    pub kind: Kind,
    pub term: Option<u64>,
    /// For a vote reply, whether the vote was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub granted: Option<bool>,
    pub text: String,
}

impl Flight {
    /// A message of which one end is known.
    pub fn new(own: NodeId, other: Option<NodeId>, observation: Observation) -> Self {
        let Observation { is_sent, at_us, kind, term, granted, text, .. } = observation;
        let (own, other) = (Some(own.0), other.map(|id| id.0));
        let (from, to) = if is_sent { (own, other) } else { (other, own) };
        let (sent_us, received_us) =
            if is_sent { (Some(at_us), None) } else { (None, Some(at_us)) };
        Self { from, to, sent_us, received_us, lost: false, kind, term, granted, text }
    }

    /// When it was first observed.
    pub fn at_us(&self) -> u64 {
        self.sent_us.or(self.received_us).unwrap_or(0)
    }
}

/// The messages in flight, and recent ones.
#[derive(Default)]
pub struct Flights {
    known: HashMap<Key, Flight>,
    /// Messages that may still be lost, and those that may still be duplicated, in sending order.
    open: VecDeque<(u64, Key)>,
    kept: VecDeque<(u64, Key)>,
    /// The time since which each node has reported everything it receives.
    observed_since: HashMap<NodeId, u64>,
    /// The last time at which the nodes' clocks stood still.
    frozen_us: u64,
    is_slow: bool,
}

/// The hash of the bytes, the sender and the receiver.
type Key = (u64, NodeId, NodeId);

impl Flights {
    /// Records that a node has reported everything it received since this time.
    pub fn observe_since(&mut self, node: NodeId, since_us: u64) {
        let known = self.observed_since.entry(node).or_default();
        *known = since_us.max(*known);
    }

    /// Records the speed of the nodes' clocks, on which a message's time in flight depends.
    pub const fn set_speed(&mut self, speed: u32, now_us: u64) {
        self.is_slow = speed < FULL_SPEED;
        if speed == 0 {
            self.frozen_us = now_us;
        }
    }

    /// Whether this much time has passed since a message was sent, not counting a freeze.
    fn is_older(&self, sent_us: u64, age_us: u64, now_us: u64) -> bool {
        let age_us = if self.is_slow { 2 * age_us } else { age_us };
        sent_us.max(self.frozen_us) + age_us < now_us
    }

    /// Records one end of a message. Returns the message if it can be reported now.
    pub fn on_datagram(
        &mut self,
        own: NodeId,
        other: Option<NodeId>,
        observation: Observation,
    ) -> Option<Flight> {
        let Observation { is_sent, at_us, hash, .. } = observation;
        let flight = Flight::new(own, other, observation);
        let Some(other) = other else { return Some(flight) };
        let (from, to) = if is_sent { (own, other) } else { (other, own) };
        let key = (hash, from, to);
        if is_sent {
            if !self.observed_since.contains_key(&to) {
                return Some(flight);
            }
            self.known.insert(key, flight);
            self.open.push_back((at_us, key));
            return None;
        }
        let Some(known) = self.known.get_mut(&key) else { return Some(flight) };
        // A duplicate is reported again.
        known.received_us = Some(at_us);
        known.lost = false;
        Some(known.clone())
    }

    /// Returns the messages that are now lost, and how many may have arrived unobserved.
    pub fn expire(&mut self, now_us: u64) -> (Vec<Flight>, u64) {
        let (mut lost, mut unobserved) = (Vec::new(), 0);
        while let Some((sent_us, key)) = self.open.front().copied()
            && (self.is_older(sent_us, LOST_AFTER_US, now_us) || self.open.len() > MAX_OPEN)
        {
            self.open.pop_front();
            self.kept.push_back((sent_us, key));
            let is_overdue = self.is_older(sent_us, LOST_AFTER_US, now_us);
            let Some(flight) = self.known.get_mut(&key) else { continue };
            if flight.received_us.is_some() {
                continue;
            }
            let is_sure = self.observed_since.get(&key.2).is_some_and(|since| *since <= sent_us);
            if is_sure && is_overdue {
                flight.lost = true;
                lost.push(flight.clone());
            } else {
                unobserved += 1;
            }
        }
        while let Some((sent_us, key)) = self.kept.front().copied()
            && (self.is_older(sent_us, FORGOTTEN_AFTER_US, now_us) || self.kept.len() > MAX_KEPT)
        {
            self.kept.pop_front();
            self.known.remove(&key);
        }
        (lost, unobserved)
    }
}

/// A message counts as lost after this time.
const LOST_AFTER_US: u64 = 1_000_000;
/// A paused node receives its queued datagrams late.
const FORGOTTEN_AFTER_US: u64 = 20_000_000;
const MAX_OPEN: usize = 8192;
const MAX_KEPT: usize = 4096;

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    fn observation(is_sent: bool, at_us: u64, hash: u64) -> Observation {
        let other = SocketAddr::from(([127, 0, 0, 1], 1));
        let (kind, text) = (Kind::Append, "heartbeat".to_owned());
        let (term, granted, pre_vote) = (Some(1), None, None);
        Observation { is_sent, at_us, other, hash, kind, term, granted, pre_vote, text }
    }

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    fn both_seen() -> Flights {
        let mut flights = Flights::default();
        flights.observe_since(ONE, 0);
        flights.observe_since(TWO, 0);
        flights
    }

    #[test]
    fn a_message_has_both_its_ends() {
        let mut flights = both_seen();
        assert_eq!(flights.on_datagram(ONE, Some(TWO), observation(true, 10, 7)), None);
        // Another message, of the same bytes: a client may send them to several nodes.
        let other = flights.on_datagram(ONE, Some(TWO), observation(false, 11, 7)).unwrap();
        assert_eq!((other.from, other.sent_us), (Some(2), None));
        let flight = flights.on_datagram(TWO, Some(ONE), observation(false, 15, 7)).unwrap();
        assert_eq!((flight.from, flight.to), (Some(1), Some(2)));
        assert_eq!((flight.sent_us, flight.received_us, flight.lost), (Some(10), Some(15), false));
        assert_eq!(flights.expire(u64::MAX / 2), (Vec::new(), 0));
    }

    #[test]
    fn what_does_not_arrive_is_lost_after_a_second_and_may_come_later() {
        let mut flights = both_seen();
        flights.on_datagram(ONE, Some(TWO), observation(true, 10, 7));
        assert_eq!(flights.expire(10 + LOST_AFTER_US), (Vec::new(), 0));
        let (lost, unobserved) = flights.expire(11 + LOST_AFTER_US);
        assert_eq!((lost.len(), lost[0].lost, lost[0].received_us, unobserved), (1, true, None, 0));
        let late = flights.on_datagram(TWO, Some(ONE), observation(false, 3_000_000, 7)).unwrap();
        assert_eq!((late.sent_us, late.lost), (Some(10), false));
        flights.expire(u64::MAX / 2);
        assert!(flights.known.is_empty() && flights.kept.is_empty());
    }

    #[test]
    fn nothing_is_called_lost_that_may_have_arrived_unseen() {
        let mut flights = both_seen();
        flights.on_datagram(ONE, Some(TWO), observation(true, 10, 7));
        flights.observe_since(TWO, 20);
        assert_eq!(flights.expire(u64::MAX / 2), (Vec::new(), 1));
        // Neither node 3 nor a client is observed.
        for other in [Some(NodeId(3)), None] {
            let flight = flights.on_datagram(ONE, other, observation(true, 10, 8)).unwrap();
            assert_eq!((flight.received_us, flight.lost), (None, false));
        }
    }

    #[test]
    fn nothing_is_lost_while_the_clocks_stand_still() {
        let mut flights = both_seen();
        flights.on_datagram(ONE, Some(TWO), observation(true, 10, 7));
        let thaw = 60 * LOST_AFTER_US;
        flights.set_speed(0, thaw);
        flights.set_speed(FULL_SPEED, thaw + 1);
        assert_eq!(flights.expire(thaw + LOST_AFTER_US), (Vec::new(), 0));
        assert_eq!(flights.expire(thaw + LOST_AFTER_US + 1).0.len(), 1);
    }

    #[test]
    fn memory_is_bounded() {
        let mut flights = both_seen();
        for hash in 0..30_000 {
            flights.on_datagram(ONE, Some(TWO), observation(true, 10, hash));
            flights.expire(20);
        }
        assert!(flights.known.len() <= MAX_OPEN + MAX_KEPT + 1, "{}", flights.known.len());
    }
}
