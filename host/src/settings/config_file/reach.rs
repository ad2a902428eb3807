//! Compares the addresses in the configuration file with those that this machine has.

use std::io::ErrorKind;
use std::net::SocketAddr;

use coracle_server::address::listen_address;
use coracle_server::internal::address::normalize;

use super::{ConfigFile, Machine};
use crate::os::UdpSocket;
use crate::settings::machines::{cache, fits};

/// Explains if a host name resolves to a loopback address here, as Debian's 127.0.1.1 does.
pub fn misleads(text: &str, found: SocketAddr) -> Option<String> {
    let (host, _) = text.rsplit_once(':')?;
    let is_intended = host.eq_ignore_ascii_case("localhost") || text.parse::<SocketAddr>().is_ok();
    (found.ip().is_loopback() && !is_intended).then(|| {
        format!("{host} resolves to {} here, which other machines cannot reach", found.ip())
    })
}

/// Whether no interface of this machine has this address.
pub fn is_absent(mut address: SocketAddr) -> bool {
    address.set_port(0);
    UdpSocket::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// Whether `listen` covers all interfaces and `address` is none of them, so that a router must
/// forward it.
pub fn is_forwarded(address: &str, listen: &str) -> bool {
    wildcard_port(listen).is_some() && listen_address(address).ok().is_none_or(is_absent)
}

fn wildcard_port(listen: &str) -> Option<u16> {
    let listen = normalize(listen).ok()?;
    let (host, port) = listen.rsplit_once(':')?;
    port.parse().ok().filter(|_| ["", "0.0.0.0", "[::]"].contains(&host))
}

/// Whether a node that listens on `listen` tells the others the address in its own line.
pub fn advertises(file: &ConfigFile, own: &Machine, listen: &str) -> bool {
    // An existing member may run with a wrong port in its line, which must then stay ignored.
    let is_listed_here = || {
        let members = cache::read(&file.data_dir).unwrap_or_default();
        let listed = members.iter().find(|it| it.id == own.id);
        let listed = listed.and_then(|it| it.address.parse::<SocketAddr>().ok());
        listed.is_some_and(|at| Some(at.port()) == wildcard_port(listen))
    };
    fits(&own.address, listen) || is_forwarded(&own.address, listen) && !is_listed_here()
}

/// The options for TCP listeners that the file has, with their addresses.
fn listeners(file: &ConfigFile) -> impl Iterator<Item = (&'static str, &str)> {
    ["http", "etcd"].into_iter().filter_map(|key| Some((key, file.option(key)?)))
}

/// Warnings about listeners whose address this machine lacks, or whose name does not resolve.
pub fn missing_listeners(file: &ConfigFile) -> impl Iterator<Item = String> {
    listeners(file).filter_map(|(key, address)| {
        let why = match listen_address(address) {
            Ok(found) if is_absent(found) => {
                format!("this machine does not have the address {}", found.ip())
            }
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => error.to_string(),
            Ok(_) | Err(_) => return None,
        };
        Some(format!("`{key}` cannot be served at {address}: {why}"))
    })
}

/// Warnings about listeners whose host name means a loopback address here.
pub fn local_listeners(file: &ConfigFile) -> impl Iterator<Item = String> {
    listeners(file).filter_map(|(key, address)| {
        let found = listen_address(address).ok()?;
        let why = misleads(&normalize(address).ok()?, found)?;
        Some(format!(
            "`{key}` serves only this machine: {why}. Write its IP address, or \":{}\" for all \
             interfaces, or correct /etc/hosts",
            found.port()
        ))
    })
}
