//! What an operator configures.

use core::net::{Ipv4Addr, SocketAddrV4};

use coracle::{Key, NodeId, Ticks, Timing};
use heapless::{String, Vec};

/// A board's settings. It is not `Debug`, because it holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    /// The member id; zero until it is set.
    pub id: NodeId,
    /// The other members.
    pub members: Vec<(NodeId, SocketAddrV4), MAX_OTHERS>,
    /// Whether the board waits to be added, instead of forming a cluster with `members`.
    pub is_joining: bool,
    /// The board's address, or `None` for DHCP.
    pub address: Option<FixedAddress>,
    /// The UDP port.
    pub port: u16,
    /// The Wi-Fi network.
    pub wifi: Wifi,
    /// Member keys and `plain`, in the order of a key file.
    pub keys: Vec<Key, { MAX_SECRETS + 1 }>,
    /// The heartbeat and the shortest and longest election timeout, in milliseconds.
    pub timing: [u16; 3],
    /// The minimum interval between flash writes for commands, in milliseconds.
    pub pause: u16,
}

/// A static IPv4 configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FixedAddress {
    /// The board's address.
    pub ip: Ipv4Addr,
    /// The network's prefix length, from 1 to 30.
    pub prefix: u8,
    /// The router to other networks.
    pub gateway: Option<Ipv4Addr>,
}

/// Wi-Fi credentials.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Wifi {
    /// The network's name.
    pub name: String<NAME_BYTES>,
    /// The passphrase; empty for an open network.
    pub password: String<PASSWORD_BYTES>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            id: NodeId(0),
            members: Vec::new(),
            is_joining: false,
            address: None,
            port: 9000,
            wifi: Wifi::default(),
            keys: Vec::new(),
            timing: [50, 150, 300],
            pause: 0,
        }
    }
}

impl Settings {
    /// Checks that the settings are complete and consistent.
    pub(crate) fn check(&self, has_wifi: bool) -> Result<(), &'static str> {
        let is_unreachable = |to: &SocketAddrV4| {
            self.address.is_some_and(|own| own.gateway.is_none() && !own.contains(*to.ip()))
        };
        let is_own = |to: &SocketAddrV4| self.address.is_some_and(|own| own.ip == *to.ip());
        Err(if self.id == NodeId(0) {
            "set the id first"
        } else if self.members.is_empty() {
            "set the members first"
        } else if self.keys.is_empty() {
            "set the keys first; `keys plain` uses none"
        } else if has_wifi && self.wifi.name.is_empty() {
            "set the Wi-Fi network first"
        } else if self.members.iter().any(|(id, at)| *id == self.id || is_own(at)) {
            "another member has the board's id or address"
        } else if self.members.iter().any(|(_, at)| is_unreachable(at)) {
            "a member is outside the board's network: add a gateway to the address"
        } else {
            return Ok(());
        })
    }

    /// The protocol's timeouts. A tick is a millisecond.
    pub(crate) fn timeouts(&self) -> Timing {
        let [heartbeat, election_min, election_max] = self.timing.map(|it| Ticks(it.into()));
        Timing { election_min, election_max, ..Timing::from_heartbeat(heartbeat) }
    }
}

impl FixedAddress {
    /// Whether `other` is a host on the same network.
    pub(crate) fn contains(&self, other: Ipv4Addr) -> bool {
        let hosts = u32::MAX.checked_shr(self.prefix.into()).unwrap_or(0);
        let host = other.to_bits() & hosts;
        (self.ip.to_bits() ^ other.to_bits()) & !hosts == 0 && host != 0 && host != hosts
    }
}

/// These limits let the settings fit one flash record, which is replaced atomically.
pub(crate) const MAX_OTHERS: usize = 4;
pub(crate) const MAX_SECRETS: usize = 2;
pub(crate) const NAME_BYTES: usize = 32;
pub(crate) const PASSWORD_BYTES: usize = 63;
