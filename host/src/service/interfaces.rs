//! The machine's network interfaces, and which of them gets a virtual address.

use std::io;
use std::net::IpAddr;

use coracle_service::{Address, Definition};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, SockaddrStorage};

/// A network interface.
#[derive(Clone, Debug)]
pub struct Interface {
    pub name: String,
    pub has_carrier: bool,
    /// Its hardware address, if it is an Ethernet.
    pub ethernet: Option<LinkAddr>,
    /// Its addresses, with their prefix lengths.
    addresses: Vec<(IpAddr, u32)>,
}

impl Interface {
    /// The prefix length with which it has this address, if it does.
    pub fn prefix_of(&self, ip: IpAddr) -> Option<u8> {
        self.addresses.iter().find(|(own, _)| *own == ip).and_then(|it| it.1.try_into().ok())
    }

    /// Whether this IPv4 address is the primary one of a subnet in which the machine has its own.
    pub fn is_primary(&self, address: Address, movable: &[IpAddr]) -> bool {
        let (ip, prefix) = (address.ip(), u32::from(address.prefix()));
        // The kernel lists a primary address before its secondary ones.
        let mut subnet = self.addresses.iter().filter(|(other, length)| {
            other.is_ipv4()
                && *length == prefix
                && (bits(*other) ^ bits(ip)).leading_zeros() >= prefix
        });
        subnet.next().is_some_and(|first| first.0 == ip)
            && subnet.any(|it| !movable.contains(&it.0))
    }

    /// The length of the longest prefix that another of its addresses shares with this one.
    fn subnet_of(&self, ip: IpAddr) -> Option<u32> {
        let others =
            self.addresses.iter().filter(|it| it.0 != ip && it.0.is_ipv4() == ip.is_ipv4());
        let in_subnet =
            others.filter(|(own, prefix)| (bits(*own) ^ bits(ip)).leading_zeros() >= *prefix);
        in_subnet.map(|(_, prefix)| *prefix).max()
    }
}

/// Lists the interfaces.
pub fn all() -> io::Result<Vec<Interface>> {
    let mut all = Vec::<Interface>::new();
    for entry in getifaddrs()? {
        // An IPv4 address may have a label, such as eth0:1.
        let name = entry.interface_name.split(':').next().unwrap_or_default();
        let index = all.iter().position(|it| it.name == name).unwrap_or_else(|| {
            let has_carrier =
                entry.flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_LOWER_UP);
            all.push(Interface {
                name: name.into(),
                has_carrier,
                ethernet: None,
                addresses: vec![],
            });
            all.len() - 1
        });
        let link = entry.address.as_ref().and_then(SockaddrStorage::as_link_addr);
        if let Some(link) = link.filter(|link| link.hatype() == nix::libc::ARPHRD_ETHER) {
            all[index].ethernet = Some(*link);
        }
        let [address, mask] = [entry.address, entry.netmask].map(|it| ip_of(&it?));
        all[index].addresses.extend(address.zip(mask.map(|mask| bits(mask).leading_ones())));
    }
    Ok(all)
}

/// The interface for an address: the named one, or else the one in its subnet.
pub fn choose<'a>(
    all: &'a [Interface],
    address: Address,
    name: Option<&str>,
) -> Result<&'a Interface, String> {
    let ip = address.ip();
    if let Some(name) = name {
        let named = all.iter().find(|it| it.name == name);
        return named.ok_or_else(|| format!("there is no interface {name}"));
    }
    let in_subnet = all.iter().filter_map(|it| Some(((it.subnet_of(ip)?, it.has_carrier), it)));
    let best = in_subnet.rev().max_by_key(|(rank, _)| *rank).map(|(_, interface)| interface);
    best.ok_or_else(|| format!("no interface is in the subnet of {ip}: name one with --interface"))
}

/// Why an address of this service may land on the wrong network, if so.
pub fn misplaced(all: &[Interface], definition: &Definition) -> Option<String> {
    let is_shared = definition.addresses().count() > 1
        && definition.interface.as_ref().is_some_and(|names| !names.contains(' '));
    definition.addresses().find_map(|address| {
        let ip = address.ip();
        let in_subnet = all.iter().filter(|it| it.subnet_of(ip).is_some());
        let in_subnet: Vec<_> = in_subnet.map(|it| it.name.as_str()).collect();
        let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        match (definition.interface_of(address), in_subnet.as_slice()) {
            (Some(name), [other, ..]) if is_shared && !in_subnet.contains(&name) => Some(format!(
                "{ip} would go to {name}, although {other} is in its subnet: give --interface once \
                 for each address"
            )),
            (None, [one, other, ..]) if is_link_local => {
                Some(format!("{ip} could go to {one} or {other}: name one with --interface"))
            }
            _ => None,
        }
    })
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
}

/// The bits of an address, left-aligned.
fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u128::from(ip.to_bits()) << 96,
        IpAddr::V6(ip) => ip.to_bits(),
    }
}
