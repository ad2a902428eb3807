//! Endpoints on a cluster's network that are not `Node`s.

use std::collections::VecDeque;

use coracle::{NodeId, Platform};

use super::cluster::Nodes;
use super::network::Packet;

impl<P: Platform, const ROOM: usize, const SESSIONS: usize, const PENDING: usize>
    Nodes<P, ROOM, SESSIONS, PENDING>
{
    /// Attaches an endpoint that the test drives itself: a witness in a node's place, or a client.
    pub fn attach(&mut self, place: usize) {
        self.inboxes.insert(place, VecDeque::new());
    }

    /// Sends a datagram from an attached endpoint.
    pub fn send(&mut self, from: usize, to: NodeId, datagram: &[u8]) {
        self.network.send(self.now, from, to, datagram);
    }

    /// Takes the next datagram that has arrived at an attached endpoint.
    pub fn receive(&mut self, place: usize) -> Option<Packet> {
        self.inboxes.get_mut(&place).expect("it is attached").pop_front()
    }
}
