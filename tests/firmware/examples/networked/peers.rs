//! The addresses of the other members.

use core::net::{Ipv4Addr, SocketAddrV4};

use coracle::{Address, NodeId};
use heapless::Vec;

/// The other members, and where each was heard last.
pub struct Peers(pub Vec<(NodeId, SocketAddrV4), 4>);

impl Peers {
    /// The address of this member. The log has the addresses of members that joined later.
    pub fn locate(&self, id: NodeId, stated: &Address) -> Option<SocketAddrV4> {
        let known = self.0.iter().find(|(known, _)| *known == id);
        known.map(|(_, address)| *address).or_else(|| read(stated))
    }

    /// Records the source of a valid datagram from this member.
    pub fn hear(&mut self, id: NodeId, from: SocketAddrV4) {
        match self.0.iter_mut().find(|(known, _)| *known == id) {
            Some((_, address)) => *address = from,
            None => {
                // If the table is full, the log's address is used.
                let _room = self.0.push((id, from));
            }
        }
    }
}

/// An address as the log stores it: an IPv4 address and a port.
pub fn write(address: SocketAddrV4) -> Address {
    let ([a, b, c, d], [high, low]) = (address.ip().octets(), address.port().to_be_bytes());
    Address::new(&[a, b, c, d, high, low]).unwrap_or(Address::EMPTY)
}

fn read(address: &Address) -> Option<SocketAddrV4> {
    let [a, b, c, d, high, low] = *address.as_bytes() else { return None };
    let ip = Ipv4Addr::new(a, b, c, d);
    // The host of an emulated board is at this address of the board's network.
    let ip = if ip.is_loopback() { Ipv4Addr::new(10, 0, 2, 2) } else { ip };
    Some(SocketAddrV4::new(ip, u16::from_be_bytes([high, low])))
}
