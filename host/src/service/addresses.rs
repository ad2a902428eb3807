//! Adds, extends, announces and removes virtual addresses.

use std::io::{self, Error};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use coracle_service::{Address, Deadlines};
use coracle_store::lock::now;
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::address::{
    AddressAttribute, AddressHeaderFlags, AddressMessage, CacheInfo,
};
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, sendto, socket,
};

use super::interfaces::{self, Interface};
use crate::hold::guard::Fuse;

/// The virtual addresses that this machine has.
#[derive(Default)]
pub struct Addresses {
    active: Vec<Active>,
    /// Kept open, because closing a packet socket blocks for milliseconds.
    packets: Option<OwnedFd>,
}

struct Active {
    address: Address,
    interface: Interface,
    index: u32,
    since: Duration,
    /// When the kernel removes it.
    expires: Duration,
    announcements: usize,
}

impl Addresses {
    /// Adds an address. If too little of the lock's validity is left, the next renewal adds it.
    pub fn add(
        &mut self,
        address: Address,
        interface: Option<&str>,
        deadlines: Option<Deadlines>,
    ) -> io::Result<()> {
        let all = interfaces::all()?;
        let interface = interfaces::choose(&all, address, interface).map_err(Error::other)?.clone();
        let (index, since) = (if_nametoindex(interface.name.as_str())?, now());
        let expires = Duration::ZERO;
        self.active.push(Active { address, interface, index, since, expires, announcements: 0 });
        self.extend(deadlines)
    }

    /// Removes an address, whoever has added it.
    pub fn remove(&mut self, address: Address) -> io::Result<()> {
        for active in self.active.extract_if(.., |it| it.address == address).collect::<Vec<_>>() {
            delete(address.ip(), address.prefix(), active.index)?;
        }
        clear(address)
    }

    /// Extends the lifetimes as far as the lock allows, and repeats the announcements.
    pub fn extend(&mut self, deadlines: Option<Deadlines>) -> io::Result<()> {
        for active in &mut self.active {
            let (now, address) = (now(), active.address);
            let Some(grant) = deadlines.and_then(|it| it.lifetime(now)) else { break };
            let lifetime = Duration::from_secs(grant.seconds.into());
            if now + lifetime < active.expires + (lifetime / 4).min(LONGEST_PAUSE) {
                continue;
            }
            let named = |error| Error::other(format!("{address} cannot be added: {error}"));
            Fuse::before(grant.before, || {
                set(address, active.index, grant.seconds).map_err(named)?;
                active.expires = now + lifetime;
                let due = ANNOUNCE_AFTER.get(active.announcements);
                if due.is_some_and(|seconds| active.since + Duration::from_secs(*seconds) <= now) {
                    active.announcements += 1;
                    announce(&mut self.packets, active).map_err(named)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Removes an address from all interfaces.
pub fn clear(address: Address) -> io::Result<()> {
    for interface in interfaces::all()? {
        if let Some(prefix) = interface.prefix_of(address.ip()) {
            delete(address.ip(), prefix, if_nametoindex(interface.name.as_str())?)?;
        }
    }
    Ok(())
}

fn set(address: Address, index: u32, seconds: u32) -> io::Result<()> {
    let mut message = message(address.ip(), address.prefix(), index);
    let mut lifetimes = CacheInfo::default();
    lifetimes.ifa_valid = seconds;
    if address.ip().is_ipv6() {
        // The lock rules out duplicates. The address stays deprecated, so that the machine's own
        // connections do not use it as their source.
        message.header.flags = AddressHeaderFlags::Nodad;
    } else {
        lifetimes.ifa_preferred = seconds;
    }
    message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
    request(RouteNetlinkMessage::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE)
}

fn delete(ip: IpAddr, prefix: u8, index: u32) -> io::Result<()> {
    let is_gone = |error: &Error| {
        matches!(
            error.raw_os_error().map(Errno::from_raw),
            Some(Errno::EADDRNOTAVAIL | Errno::ENODEV | Errno::ENXIO)
        )
    };
    match request(RouteNetlinkMessage::DelAddress(message(ip, prefix, index)), 0) {
        Err(error) if !is_gone(&error) => {
            Err(Error::other(format!("{ip} cannot be removed: {error}")))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn message(ip: IpAddr, prefix: u8, index: u32) -> AddressMessage {
    use netlink_packet_route::AddressFamily::{Inet, Inet6};
    let mut message = AddressMessage::default();
    message.header.family = if ip.is_ipv4() { Inet } else { Inet6 };
    (message.header.prefix_len, message.header.index) = (prefix, index);
    message.attributes = vec![AddressAttribute::Local(ip), AddressAttribute::Address(ip)];
    message
}

/// Sends a request to the kernel, which carries it out before the call returns.
fn request(body: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
    let mut message = NetlinkMessage::from(body);
    message.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    let protocol = SockProtocol::NetlinkRoute;
    let netlink = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(netlink.as_raw_fd(), &bytes, MsgFlags::empty())?;
    let mut answer = [0; 4096];
    let length = recv(netlink.as_raw_fd(), &mut answer, MsgFlags::empty())?;
    let answer = NetlinkMessage::<RouteNetlinkMessage>::deserialize(&answer[..length]);
    match answer.map_err(Error::other)?.payload {
        NetlinkPayload::Error(error) => error.code.map_or(Ok(()), |_| Err(error.to_io())),
        _ => Err(Error::other("the kernel has not acknowledged the request")),
    }
}

fn announce(packets: &mut Option<OwnedFd>, active: &Active) -> io::Result<()> {
    let Some((link, mac)) = active.interface.ethernet.and_then(|it| Some((it, it.addr()?))) else {
        return Ok(());
    };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let packets = match packets {
        Some(packets) => packets,
        None => packets.insert(socket(AddressFamily::Packet, SockType::Raw, flags, None)?),
    };
    let frame = active.address.announcement(mac);
    if let Err(error) = sendto(packets.as_raw_fd(), &frame, &link, MsgFlags::empty()) {
        // It is repeated, and neighbours ask again by themselves.
        log::warn!("{} was not announced: {error}", active.address);
    }
    Ok(())
}

/// Seconds after the start. A switch may drop the first frames.
const ANNOUNCE_AFTER: [u64; 5] = [0, 0, 1, 3, 8];
/// A lifetime is extended once that gains a quarter of it, or this much.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
