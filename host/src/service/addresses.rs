//! Adds, extends, announces and removes virtual addresses.
//!
//! Linux calls the first IPv4 address of a subnet primary. It uses that one as the source of new
//! connections, and by default deletes all others with it. A virtual address becomes primary if it is
//! there before the machine's own, as after a restart of the network.

use std::fs;
use std::io::{self, Error};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use coracle_service::{Address, Deadlines};
use coracle_store::lock::now;
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, sendto, socket};

use super::interfaces::{self, Interface};
use super::netlink;
use crate::hold::guard::Fuse;

/// The virtual addresses that this machine has.
pub struct Addresses {
    active: Vec<Active>,
    /// Those of all services on this machine.
    movable: Vec<IpAddr>,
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
    /// Starts without any. All addresses but the `movable` ones count as the machine's own.
    pub const fn new(movable: Vec<IpAddr>) -> Self {
        Self { active: Vec::new(), movable, packets: None }
    }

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
            delete(address.ip(), address.prefix(), &active.interface.name)?;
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
            protect_others(address.ip(), &active.interface.name).map_err(named)?;
            let mut all = interfaces::all()?.into_iter();
            let current = all.find(|it| it.name == active.interface.name);
            let must_yield = current.as_ref().is_some_and(|it| it.precedes(address, &self.movable));
            if now < active.expires
                && current.is_some_and(|it| it.prefix_of(address.ip()).is_none())
            {
                log::warn!("{address} was removed by another program, and is added again");
                (active.since, active.announcements) = (now, 0);
            }
            Fuse::before(grant.before, || {
                if must_yield {
                    delete(address.ip(), address.prefix(), &active.interface.name)?;
                }
                netlink::set(address.ip(), address.prefix(), active.index, grant.seconds)
                    .map_err(named)?;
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
            delete(address.ip(), prefix, &interface.name)?;
        }
    }
    Ok(())
}

/// Makes sure that the end of this address takes no other with it, whatever ends it.
fn protect_others(ip: IpAddr, interface: &str) -> io::Result<()> {
    let setting = format!("/proc/sys/net/ipv4/conf/{interface}/promote_secondaries");
    // Each change wakes the network managers.
    if ip.is_ipv6() || fs::read(setting).is_ok_and(|value| value == b"1\n") {
        return Ok(());
    }
    netlink::promote_secondaries(if_nametoindex(interface)?)
}

fn delete(ip: IpAddr, prefix: u8, interface: &str) -> io::Result<()> {
    let is_gone = |error: &Error| {
        matches!(
            error.raw_os_error().map(Errno::from_raw),
            Some(Errno::EADDRNOTAVAIL | Errno::ENODEV | Errno::ENXIO)
        )
    };
    let delete = || netlink::delete(ip, prefix, if_nametoindex(interface)?);
    match protect_others(ip, interface).and_then(|()| delete()) {
        Err(error) if !is_gone(&error) => {
            Err(Error::other(format!("{ip} cannot be removed: {error}")))
        }
        Ok(()) | Err(_) => Ok(()),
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
