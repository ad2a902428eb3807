//! Datagrams in sealed envelopes, as in a cluster with a key.

use core::{net::SocketAddrV4, ops::Range};

use coracle::{
    Address, Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, Key, MEETING_BYTES, NodeId,
    Opened, Ticks,
};

use crate::{emulated, network::Network, peers::Peers};

/// The largest datagram, as on the servers.
pub const DATAGRAM: u16 = 1200;

/// Room for a datagram in its envelope.
pub type Buffer = [u8; DATAGRAM as usize + ENVELOPE_BYTES];

/// With nothing in it.
pub const EMPTY: Buffer = [0; DATAGRAM as usize + ENVELOPE_BYTES];

/// The network and its envelope. With [`Key::Plain`], nothing is sealed.
pub struct Sealed {
    network: Network,
    peers: Peers,
    /// Room for 4 members, and for 8 clients within ten seconds.
    envelope: Envelope<SocketAddrV4, 4, 8>,
    outgoing: Buffer,
}

impl Sealed {
    /// For one start of this member: its salt is never used again. Time is counted in milliseconds, and
    /// `heartbeat` is that of the cluster.
    pub fn new(network: Network, peers: Peers, (id, key): (NodeId, Key), heartbeat: Ticks) -> Self {
        let envelope = Envelope::new(&[key], emulated::random(), Some(id), heartbeat);
        let envelope = envelope.unwrap_or_else(|error| emulated::end(error));
        Self { network, peers, envelope, outgoing: EMPTY }
    }

    /// The name of the key, for the status.
    pub fn key_name(&self) -> u8 {
        self.envelope.key_name()
    }

    /// Sets the milliseconds since the start.
    pub fn tell_time(&mut self, milliseconds: u64) {
        self.network.tell_time(milliseconds);
        self.envelope.tell_time(Ticks(milliseconds));
    }

    /// A received datagram: its source, and its range in the buffer. The range is empty if it held
    /// nothing for the member.
    pub fn receive(&mut self, into: &mut Buffer) -> Option<(SocketAddrV4, Range<usize>)> {
        let (from, length) = self.network.receive(into)?;
        let text = match self.envelope.open(from, &mut into[..length]) {
            Ok(Opened::Datagram(text)) => text,
            Ok(Opened::Answer { length, .. }) => {
                self.network.send(from, &into[..length]);
                0..0
            }
            Ok(Opened::Met(_)) | Err(_) => 0..0,
        };
        Some((from, text))
    }

    /// Records the source of a valid datagram from this member.
    pub fn hear(&mut self, id: NodeId, from: SocketAddrV4) {
        self.peers.hear(id, from);
    }

    /// Sends a datagram. Before the handshake it is dropped, and the protocol retransmits it.
    pub fn send(&mut self, to: Destination<SocketAddrV4>, datagram: &[u8]) {
        let (to, at) = match to {
            Destination::Peer(id, stated) => {
                (Destination::Peer(id, Address::EMPTY), self.peers.locate(id, &stated))
            }
            Destination::Client(at) => (to, Some(at)),
        };
        let Some(at) = at else { return };
        let mut greeting = [0; MEETING_BYTES];
        if self.envelope.greet(to, &mut greeting) {
            self.network.send(at, &greeting);
        }
        self.outgoing[ENVELOPE_FRONT..][..datagram.len()].copy_from_slice(datagram);
        if let Some(sealed) = self.envelope.seal(to, &mut self.outgoing, datagram.len()) {
            self.network.send(at, &self.outgoing[sealed]);
        }
    }
}
