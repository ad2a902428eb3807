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
    /// The virtual addresses of all services on this machine.
    movable: Vec<IpAddr>,
    /// Kept open, because closing a packet socket blocks for milliseconds.
    packets: Option<OwnedFd>,
}

struct Active {
    address: Address,
    interface: Interface,
    /// When the kernel removes it.
    expires: Duration,
    /// The announcements sent since neighbours may have lost track of it, and when the next is due.
    announcements: (usize, Duration),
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
        let (expires, announcements) = (Duration::ZERO, ANNOUNCE_NOW);
        self.active.push(Active { address, interface, expires, announcements });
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
            if now + lifetime < active.expires + (lifetime / 4).min(MAX_EXTENSION_STEP) {
                continue;
            }
            let with_context = |error| Error::other(format!("{address} cannot be added: {error}"));
            protect_secondaries(address.ip(), &active.interface.name).map_err(with_context)?;
            let mut all = interfaces::all()?.into_iter();
            let current = all.find(|it| it.name == active.interface.name);
            let must_readd =
                current.as_ref().is_some_and(|it| it.is_primary(address, &self.movable));
            if let Some(current) = current {
                let is_gone = current.prefix_of(address.ip()).is_none();
                if is_gone && now < active.expires {
                    log::warn!("{address} was removed by another program, and is added again");
                }
                let link = |it: &Interface| (it.ethernet, it.has_carrier);
                if is_gone || link(&current) != link(&active.interface) {
                    active.announcements = ANNOUNCE_NOW;
                }
                active.interface = current;
            }
            let index = if_nametoindex(active.interface.name.as_str())
                .map_err(|it| with_context(it.into()))?;
            Fuse::before(grant.before, || {
                if must_readd {
                    delete(address.ip(), address.prefix(), &active.interface.name)?;
                }
                netlink::set(address.ip(), address.prefix(), index, grant.seconds)
                    .map_err(with_context)?;
                active.expires = now + lifetime;
                let (count, due) = active.announcements;
                if due <= now {
                    let pause = ANNOUNCE_PAUSES[count.min(ANNOUNCE_PAUSES.len() - 1)];
                    active.announcements = (count + 1, now + Duration::from_secs(pause));
                    announce(&mut self.packets, active).map_err(with_context)?;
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

/// Keeps the kernel from deleting other addresses with this one, however it is removed.
fn protect_secondaries(ip: IpAddr, interface: &str) -> io::Result<()> {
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
    match protect_secondaries(ip, interface).and_then(|()| delete()) {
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
    let forwarding = format!("/proc/sys/net/ipv6/conf/{}/forwarding", active.interface.name);
    let frame = match active.address.ip().is_ipv6() && fs::read(forwarding)? != b"0\n" {
        true => active.address.router_announcement(mac),
        false => active.address.announcement(mac),
    };
    if let Err(error) = sendto(packets.as_raw_fd(), &frame, &link, MsgFlags::empty()) {
        // It will be repeated, and neighbours also retry on their own.
        log::warn!("{} was not announced: {error}", active.address);
    }
    Ok(())
}

/// Seconds after each announcement. A switch may drop the first frames, or forget them later.
const ANNOUNCE_PAUSES: [u64; 5] = [0, 0, 1, 4, 30];
const ANNOUNCE_NOW: (usize, Duration) = (0, Duration::ZERO);
/// A lifetime is extended once that gains a quarter of it, or this much.
const MAX_EXTENSION_STEP: Duration = Duration::from_secs(1);
