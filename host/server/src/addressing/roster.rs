//! A member's initial nodes and addresses.

use std::io::{self, Error, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};

use coracle::{NodeId, Server};
use log::{info, warn};

use crate::addressing::{OWN_NAME, listen_address, loopback, preferred, reached_from, split};
use crate::environment::Network;

/// A member's initial nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Roster {
    /// This node.
    pub id: NodeId,
    /// The address it listens on.
    pub listen: SocketAddr,
    /// The other nodes, in the order given.
    pub others: Vec<Peer>,
    /// How nodes are named in messages.
    pub naming: Naming,
    /// The name that gave `listen`, if it may resolve to another address later.
    pub(crate) own_name: Option<String>,
}

/// Another node and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// Its id.
    pub id: NodeId,
    /// Its address as written; `None` if the id implies it.
    pub name: Option<String>,
    /// Its resolved address; `None` until the name resolves.
    pub address: Option<SocketAddr>,
}

/// How nodes are named in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Naming {
    /// By their ports on this machine, which are their ids too.
    Port,
    /// By an id that is unrelated to the address.
    Id,
}

impl Roster {
    /// The nodes on these ports of this machine, with their ports as their ids.
    pub fn of_ports(own: u16, others: &[u16]) -> Self {
        let peer = |port: &u16| {
            let (id, address) = (id_of_port(*port), Some(loopback(*port)));
            Peer { id, name: None, address }
        };
        Self {
            id: id_of_port(own),
            listen: loopback(own),
            others: others.iter().map(peer).collect(),
            naming: Naming::Port,
            own_name: None,
        }
    }

    /// Like [`look_up`](Self::look_up), on any network.
    pub(crate) fn resolve(
        id: NodeId,
        own: &str,
        others: &[(NodeId, String)],
        network: &dyn Network,
    ) -> io::Result<Self> {
        let listen = match split(own)? {
            ("", _) => listen_address(own)?,
            _ => preferred(own, &network.resolve_own(own)?)?,
        };
        let names: Vec<&str> = others.iter().map(|(_, name)| name.as_str()).collect();
        let found = network.resolve_others(&names);
        let peer = |((id, name), found): (&(NodeId, String), io::Result<Vec<SocketAddr>>)| {
            let address = match found.and_then(|found| reached_from(name, &found, listen)) {
                Ok(address) => Some(address),
                Err(error) if error.kind() == ErrorKind::InvalidInput => {
                    return Err(Error::new(error.kind(), format!("node {id}: {error}")));
                }
                Err(error) => {
                    warn!("node {id} was not found; its name will be looked up again: {error}");
                    None
                }
            };
            Ok(Peer { id: *id, name: Some(name.clone()), address })
        };
        let others = others.iter().zip(found).map(peer).collect::<io::Result<Vec<_>>>()?;
        let listen = reachable(own, listen, &others);
        let may_move = !is_stable_name(own) && is_external(listen);
        let own_name = may_move.then(|| own.to_owned());
        let mut roster = Self { id, listen, others, naming: Naming::Id, own_name };
        roster.check(own).map_err(Error::other)?;
        Ok(roster)
    }

    /// Refuses two nodes at one address, unless a stale name could explain it: that name is
    /// resolved again later. The core checks the ids.
    fn check(&mut self, own: &str) -> Result<(), String> {
        let mut taken = vec![(self.id, self.listen, is_stable_name(own))];
        for peer in &mut self.others {
            let (id, Some(address)) = (peer.id, peer.address) else { continue };
            let is_certain = peer.name.as_deref().is_some_and(is_stable_name);
            let Some((other, _, is_other_certain)) = taken.iter().find(|(_, at, _)| *at == address)
            else {
                taken.push((id, address, is_certain));
                continue;
            };
            if is_certain && *is_other_certain {
                return Err(format!("nodes {other} and {id} cannot both be at {address}"));
            }
            warn!(
                "the names of nodes {other} and {id} both mean {address} now; they will be looked up again"
            );
            if !is_certain {
                peer.address = None;
            }
        }
        Ok(())
    }

    /// The address of another node.
    pub fn address(&self, id: NodeId) -> Option<SocketAddr> {
        self.others.iter().find(|peer| peer.id == id)?.address
    }

    /// Formats a node for messages: its id, and its address unless the id implies it.
    pub fn name(&self, id: NodeId) -> String {
        self.name_at(id, self.address(id))
    }

    /// Like [`name`](Self::name), for a node that is now at this address.
    pub(crate) fn name_at(&self, id: NodeId, address: Option<SocketAddr>) -> String {
        match (self.naming, address) {
            (Naming::Port, Some(address)) if self.address(id) != Some(address) => {
                format!("{id} ({address})")
            }
            (Naming::Id, Some(address)) => format!("{id} ({address})"),
            (Naming::Id, None) | (Naming::Port, _) => id.to_string(),
        }
    }
}

/// The servers on these ports of this machine, with their ports as their ids.
pub fn servers_on(ports: &[u16]) -> Vec<Server<SocketAddr>> {
    let server = |port: &u16| Server { address: loopback(*port), id: Some(id_of_port(*port)) };
    ports.iter().map(server).collect()
}

/// The address to listen on. Other machines know this one by its name, but under another address than the
/// loopback one that Debian gives it here, so the node listens on all interfaces.
fn reachable(name: &str, listen: SocketAddr, others: &[Peer]) -> SocketAddr {
    let is_local = |peer: &Peer| peer.address.is_some_and(|address| address.ip().is_loopback());
    let is_one_machine = !others.is_empty() && others.iter().all(is_local);
    if listen.ip() != OWN_NAME || is_stable_name(name) || is_one_machine {
        return listen;
    }
    info!("{name} means {listen} on this machine only, so the node listens on all interfaces");
    SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), listen.port())
}

/// Whether this is one specific address that other machines may reach.
pub fn is_external(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    !ip.is_loopback() && !ip.is_unspecified()
}

/// Whether this name always resolves to the same address.
fn is_stable_name(name: &str) -> bool {
    split(name).is_ok_and(|(host, port)| {
        let is_local = host.is_empty() || host.eq_ignore_ascii_case("localhost");
        is_local || format!("{host}:{port}").parse::<SocketAddr>().is_ok()
    })
}

fn id_of_port(port: u16) -> NodeId {
    NodeId(u32::from(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_up(listen: &str, others: &[(u32, &str)]) -> Result<Roster, String> {
        let named = |(id, name): &(u32, &str)| (NodeId(*id), (*name).to_owned());
        let others: Vec<_> = others.iter().map(named).collect();
        Roster::look_up(NodeId(0), listen, &others).map_err(|error| error.to_string())
    }

    #[test]
    fn a_port_is_an_id_and_an_address() {
        let roster = Roster::of_ports(8001, &[8003, 8002]);
        assert_eq!(roster.id, NodeId(8001));
        assert_eq!(roster.address(NodeId(8002)), Some(loopback(8002)));
        assert_eq!(roster.address(NodeId(8001)), None);
        assert_eq!(roster.name(NodeId(8002)), "8002");
        let ids: Vec<_> = roster.others.iter().map(|peer| peer.id).collect();
        assert_eq!(ids, [8003, 8002].map(NodeId));
    }

    #[test]
    fn an_id_says_nothing_about_the_address() {
        let roster = look_up("127.0.0.1:7000", &[(7, "127.0.0.2:7000"), (9, "10.0.0.1:1")]);
        let roster = roster.unwrap();
        assert_eq!(roster.address(NodeId(7)), Some("127.0.0.2:7000".parse().unwrap()));
        assert_eq!(roster.name(NodeId(9)), "9 (10.0.0.1:1)");
    }

    #[test]
    fn names_of_machines_and_both_families_are_looked_up() {
        assert!(look_up("localhost:7000", &[(1, "localhost:7001")]).is_ok());
        let roster = look_up("[::1]:7000", &[(1, "[::2]:7000")]).unwrap();
        assert_eq!(roster.listen, "[::1]:7000".parse().unwrap());
        let error = look_up("[::1]:7000", &[(1, "127.0.0.1:7000")]).unwrap_err();
        assert!(error.starts_with("node 1: 127.0.0.1:7000 has no IPv6 address"), "{error}");
    }

    #[test]
    fn what_is_no_address_says_so() {
        for name in ["9000", "127.0.0.1:", "127.0.0.1:0", "127.0.0.1:65536", "::1"] {
            let error = look_up(name, &[]).unwrap_err();
            assert!(error.starts_with(&format!("{name}: ")), "{error}");
        }
        let error = look_up("127.0.0.1:1", &[(2, "")]).unwrap_err();
        assert_eq!(error, "node 2: an address is empty: it must have the form HOST:PORT");
    }

    #[test]
    fn two_nodes_are_not_at_one_address() {
        let error = look_up("127.0.0.1:1", &[(1, "127.0.0.1:2"), (2, "127.0.0.1:2")]).unwrap_err();
        assert_eq!(error, "nodes 1 and 2 cannot both be at 127.0.0.1:2");
        let error = look_up("127.0.0.1:1", &[(1, "localhost:1")]).unwrap_err();
        assert_eq!(error, "nodes 0 and 1 cannot both be at 127.0.0.1:1");
    }
}
