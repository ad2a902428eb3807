//! Finds free ports for the nodes.

use std::io;
use std::net::SocketAddr;

use coracle_server::internal::address::loopback;

use crate::os::{self, UdpSocket};

/// A free port. On Linux, other clusters skip it until this is dropped.
///
/// Two clusters that chose the same port would have nodes with the same ids talk to each other.
pub struct Port {
    pub address: SocketAddr,
    _claim: os::PortClaim,
}

impl Port {
    fn claim(number: u16) -> io::Result<Self> {
        // The claim comes first, because our probe could make the owner's node fail to bind.
        let _claim = os::claim_port(number)?;
        Ok(Self { address: UdpSocket::bind(loopback(number))?.local_addr()?, _claim })
    }
}

/// Claims the first free ports from `base`, excluding those of stopped nodes.
pub fn free_ports(count: usize, base: u16, excluded: &[u16]) -> io::Result<Vec<Port>> {
    let numbers = (base..=u16::MAX).filter(|number| !excluded.contains(number));
    let ports: Vec<_> = numbers.filter_map(|number| Port::claim(number).ok()).take(count).collect();
    if ports.len() < count {
        let why = format!("not started: fewer than {count} UDP ports are free at or above {base}");
        return Err(io::Error::other(why));
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_port_is_skipped_before_its_node_binds_it() {
        let base = 50051;
        let ports = [(); 2].map(|()| free_ports(1, base, &[]).unwrap().remove(0));
        assert_eq!(ports.each_ref().map(|port| port.address.port()), [base, base + 1]);
    }
}
