//! Datagrams between members, sealed if there is a key.

use core::{
    net::{Ipv4Addr, SocketAddrV4},
    ops::Range,
};

use coracle::{
    Address, Destination, ENVELOPE_FRONT, Envelope, Key, MEETING_BYTES, NodeId, Opened, SpareKeys,
    Ticks,
};
use defmt::unwrap;
use embassy_futures::yield_now;
use embassy_net::{Config, Ipv4Cidr, Stack, StaticConfigV4};
use heapless::Vec;
use static_cell::ConstStaticCell;

use crate::{
    settings::{self, ticks},
    sockets::{Buffer, Sockets},
};

/// The embassy-net configuration for this member.
pub fn config(id: NodeId) -> Config {
    let address = Ipv4Cidr::new(*own_address(id).ip(), settings::NETWORK_BITS);
    Config::ipv4_static(StaticConfigV4 { address, gateway: None, dns_servers: Vec::new() })
}

/// A MAC address that is unique on the network.
pub fn card_address(id: NodeId) -> [u8; 6] {
    let [a, b, c, d] = own_address(id).ip().octets();
    // The 2 marks it as locally administered.
    [2, 0, a, b, c, d]
}

/// The address and the port of this member.
pub fn own_address(id: NodeId) -> SocketAddrV4 {
    unwrap!(known(id))
}

/// A member's address in the form that the log stores.
pub fn stated(id: NodeId) -> Address {
    let address = own_address(id);
    let ([a, b, c, d], [high, low]) = (address.ip().octets(), address.port().to_be_bytes());
    unwrap!(Address::new(&[a, b, c, d, high, low]))
}

/// Looks up a member in `settings.rs`.
fn known(id: NodeId) -> Option<SocketAddrV4> {
    let member = settings::MEMBERS.iter().find(|(member, _)| *member == id);
    member.map(|(_, ip)| SocketAddrV4::new(*ip, settings::PORT))
}

/// Decodes the logged address of a member that joined later.
fn read(stated: &Address) -> Option<SocketAddrV4> {
    let [a, b, c, d, high, low] = *stated.as_bytes() else { return None };
    Some(SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low])))
}

/// A member's sockets and its envelope.
pub struct Network {
    sockets: Sockets,
    /// Capacity for 4 members, and 4 clients per 100 heartbeats.
    envelope: Envelope<SocketAddrV4, 4, 4>,
    outgoing: &'static mut Buffer,
}

impl Network {
    /// Opens the sockets. The salt must be freshly random on every boot.
    pub fn new(stack: Stack<'static>, id: NodeId, key: Key, salt: [u8; 16]) -> Self {
        static OUTGOING: ConstStaticCell<Buffer> = ConstStaticCell::new([0; _]);

        let envelope = Envelope::new(&[key], salt, Some(id), ticks(settings::HEARTBEAT));
        Self {
            sockets: Sockets::new(stack, settings::PORT),
            envelope: unwrap!(envelope.ok()),
            outgoing: OUTGOING.take(),
        }
    }

    /// The name of the sealing key, or zero.
    pub fn key_name(&self) -> u8 {
        self.envelope.key_name()
    }

    /// The other keys that open datagrams.
    pub fn spare_keys(&self) -> SpareKeys {
        self.envelope.spare_keys()
    }

    /// Sets the current time.
    pub fn tell_time(&mut self, now: Ticks) {
        self.envelope.tell_time(now);
    }

    /// Waits for a datagram, and returns its source and its range in the buffer. Cancel-safe.
    pub async fn receive(&mut self, into: &mut Buffer) -> (SocketAddrV4, Range<usize>) {
        loop {
            let (from, length) = self.sockets.receive(into).await;
            match self.envelope.open(from, &mut into[..length]) {
                Ok(Opened::Datagram(text)) => return (from, text),
                Ok(Opened::Answer { length, .. }) => self.sockets.send(from, &into[..length]),
                // A completed handshake, or a refused datagram.
                Ok(Opened::Met(_)) | Err(_) => {}
            }
        }
    }

    /// Sends a datagram or drops it; the protocol retransmits.
    pub async fn send(&mut self, to: Destination<SocketAddrV4>, datagram: &[u8]) {
        let (to, at) = match to {
            Destination::Peer(id, stated) => {
                (Destination::Peer(id, Address::EMPTY), known(id).or_else(|| read(&stated)))
            }
            Destination::Client(at) => (to, Some(at)),
        };
        let Some(at) = at else { return };
        let mut greeting = [0; MEETING_BYTES];
        if self.envelope.greet(to, &mut greeting) {
            self.sockets.send(at, &greeting);
        }
        self.outgoing[ENVELOPE_FRONT..][..datagram.len()].copy_from_slice(datagram);
        if let Some(sealed) = self.envelope.seal(to, self.outgoing, datagram.len()) {
            self.sockets.send(at, &self.outgoing[sealed]);
        }
        // Let the network task drain the socket.
        yield_now().await;
    }
}

/// This image's member id. Call it in a `const`, so that a missing id fails the build.
pub const fn own_id() -> NodeId {
    let Some(digits) = settings::MEMBER else {
        core::panic!("say which member this image is for, as in: MEMBER=1 cargo nucleo")
    };
    match u32::from_str_radix(digits, 10) {
        Ok(id) => NodeId(id),
        Err(_) => core::panic!("MEMBER must be a number"),
    }
}

/// This image's key. Call it in a `const`, so that a missing or invalid one fails the build.
pub const fn own_key() -> Key {
    let digits = match (settings::KEY, settings::PLAIN) {
        (Some(line), _) => match line.as_bytes().trim_ascii() {
            [b'm', b'e', b'm', b'b', b'e', b'r', b' ', digits @ ..] | digits => digits,
        },
        (None, Some(plain)) if matches!(plain.as_bytes(), b"1") => return Key::Plain,
        (None, _) => core::panic!(
            "without a key, this member would obey anybody: set CORACLE_KEY to one from \
             `coracle key new`, or on a trusted network CORACLE_PLAIN=1"
        ),
    };
    assert!(digits.len() == 64, "CORACLE_KEY must have 64 hexadecimal digits");
    let mut secret = [0; 32];
    let mut at = 0;
    while at < secret.len() {
        secret[at] = digit(digits[2 * at]) << 4 | digit(digits[2 * at + 1]);
        at += 1;
    }
    Key::Member(secret)
}

const fn digit(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        b'a'..=b'f' => digit - b'a' + 10,
        b'A'..=b'F' => digit - b'A' + 10,
        _ => core::panic!("CORACLE_KEY must have hexadecimal digits only"),
    }
}
