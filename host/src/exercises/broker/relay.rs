//! Relays a member's datagrams through the broker, bypassing its socket.

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc;

use coracle::Ticks;
use coracle_server::internal::address::loopback;
use coracle_server::internal::limits::MAX_NODES;
use coracle_server::internal::{Filter, Roster, Way};
use data_encoding::BASE64;
use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;

use crate::local::cluster::in_order;

/// A filter between a member and its socket.
pub struct Relay {
    /// All node names. A name's position, counted from 1, is its id and its port.
    names: Vec<String>,
    own_name: String,
    contacts: Vec<Contact>,
    outgoing: Sender<Value>,
    arriving: mpsc::Receiver<(SocketAddr, Vec<u8>)>,
}

/// The input side for incoming datagrams.
pub struct Arrivals {
    names: Vec<String>,
    arriving: mpsc::SyncSender<(SocketAddr, Vec<u8>)>,
}

/// Traffic state for one other node.
#[derive(Clone, Default)]
struct Contact {
    last_heard: Option<Ticks>,
    sent: Option<Ticks>,
}

impl Relay {
    /// Creates the relay for the named node.
    ///
    /// # Errors
    /// If a name is repeated, or there are too many.
    pub fn new(
        own_name: &str,
        peers: &[String],
        outgoing: Sender<Value>,
    ) -> io::Result<(Self, Arrivals)> {
        let mut names: Vec<String> = [own_name].into_iter().map(str::to_owned).collect();
        names.extend(peers.iter().filter(|name| !name.is_empty()).cloned());
        // All nodes must derive the same ids, whatever order they were given the names in.
        names.sort_unstable();
        let names = in_order(names);
        if let Some([duplicate, _]) = names.array_windows().find(|[one, other]| one == other) {
            return Err(io::Error::other(format!("two nodes have the name {duplicate}")));
        }
        if names.len() > MAX_NODES {
            return Err(io::Error::other(format!("a cluster has at most {MAX_NODES} nodes")));
        }
        let (sender, arriving) = mpsc::sync_channel(QUEUE_CAPACITY);
        let arrivals = Arrivals { names: names.clone(), arriving: sender };
        let contacts = vec![Contact::default(); names.len()];
        Ok((Self { names, own_name: own_name.to_owned(), contacts, outgoing, arriving }, arrivals))
    }

    /// The nodes by id.
    pub fn roster(&self) -> Roster {
        let ports = (1..).zip(&self.names);
        let (own_name, others): (Vec<(u16, _)>, Vec<(u16, _)>) =
            ports.partition(|(_, name)| **name == self.own_name);
        let others: Vec<u16> = others.into_iter().map(|(port, _)| port).collect();
        Roster::of_ports(own_name.first().map_or(0, |(port, _)| *port), &others)
    }
}

impl Filter for Relay {
    fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8], now: Ticks) -> bool {
        if way == Way::Out
            && let Some(position) = position(other)
        {
            self.send(position, datagram, now);
        }
        false
    }

    fn next_due(&mut self, way: Way, now: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
        if way == Way::Out {
            return None;
        }
        let (from, datagram) = self.arriving.try_recv().ok()?;
        if let Some(contact) = position(from).and_then(|position| self.contacts.get_mut(position)) {
            contact.last_heard = Some(now);
        }
        Some((from, datagram))
    }

    fn deadline(&self) -> Option<Ticks> {
        None
    }
}

impl Relay {
    fn send(&mut self, position: usize, datagram: &[u8], now: Ticks) {
        let contact = self.contacts.get_mut(position).filter(|contact| contact.should_send(now));
        if let (Some(name), Some(contact)) = (self.names.get(position), contact) {
            contact.sent = Some(now);
            let data = BASE64.encode(datagram);
            let source = &self.own_name;
            let message =
                json!({ "type": "raft", "source": source, "destination": name, "data": data });
            // A slow broker drops datagrams, like any network.
            let _lost = self.outgoing.try_send(message);
        }
    }
}

impl Contact {
    /// Whether the node was heard recently.
    fn is_reachable(&self, now: Ticks) -> bool {
        self.last_heard.is_some_and(|last_heard| now.since(last_heard) < SILENCE)
    }

    /// Whether to send it another datagram. The broker queues messages to an isolated node and
    /// rescans them for every message, so a silent node gets few.
    fn should_send(&self, now: Ticks) -> bool {
        self.is_reachable(now) || self.sent.is_none_or(|sent| now.since(sent) >= PAUSE)
    }
}

/// The position in the names of the node with this address.
fn position(address: SocketAddr) -> Option<usize> {
    usize::from(address.port()).checked_sub(1)
}

impl Arrivals {
    /// Delivers a datagram from `source`. Returns whether it was accepted.
    pub fn put(&self, source: &str, data: &str) -> bool {
        let position = self.names.iter().position(|name| name == source);
        let port = position.and_then(|position| u16::try_from(position + 1).ok());
        let (Some(port), Ok(datagram)) = (port, BASE64.decode(data.as_bytes())) else {
            log::warn!("ignored an invalid datagram from {source:?}");
            return false;
        };
        self.arriving.try_send((loopback(port), datagram)).is_ok()
    }
}

const QUEUE_CAPACITY: usize = 1024;
const SILENCE: Ticks = Ticks(3_000_000);
const PAUSE: Ticks = Ticks(1_000_000);
