//! The network interfaces and routes of this machine.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use std::{io, thread};

use log::warn;

use crate::addressing::{Lookup, look_up_other};
use crate::environment::Network;

/// The operating system's network.
pub struct SystemNetwork;

impl Network for SystemNetwork {
    /// Retries for a while: the machine may have booted before its name server.
    fn resolve_own(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let deadline = Instant::now() + OWN_NAME_TIMEOUT;
        let mut has_warned = false;
        loop {
            match look_up_other(name) {
                Err(error)
                    if error.kind() != io::ErrorKind::InvalidInput && Instant::now() < deadline =>
                {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!("{error}; trying for {} s", OWN_NAME_TIMEOUT.as_secs());
                    }
                    thread::sleep(RETRY_INTERVAL);
                }
                found => return found,
            }
        }
    }

    fn resolve_others(&self, names: &[&str]) -> Vec<io::Result<Vec<SocketAddr>>> {
        let mut lookup = Lookup::begin(names);
        lookup.wait(OTHER_NAMES_TIMEOUT);
        lookup.found
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        UdpSocket::bind((ip, 0)).is_ok()
    }

    /// Connecting a UDP socket sends nothing.
    fn route(&self, bound: IpAddr, to: SocketAddr) -> Option<IpAddr> {
        let socket = UdpSocket::bind((bound, 0)).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified())
    }
}

const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(5);
/// Short, because these names are resolved again later.
const OTHER_NAMES_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
