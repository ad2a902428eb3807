//! Parses, resolves and encodes addresses.

mod family;
pub(crate) mod list;
mod lookup;
mod notation;
mod own;
pub(crate) mod roster;

use std::io::{self, Error, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{Address, Server};
use log::warn;

use crate::environment::Network;
use crate::limits::MAX_NODES;
pub(crate) use lookup::Lookup;
use notation::bare;
pub(crate) use notation::split;
pub use notation::{DEFAULT_PORT, normalize};
pub(crate) use own::{OWN_NAME, Own};

/// The IPv4 loopback address with this port.
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

fn loopback_v6(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv6Addr::LOCALHOST, port))
}

/// The address at which this machine reaches its own listener: loopback for a wildcard.
#[must_use]
pub fn from_here(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

/// Resolves the address to listen on, in any form that [`normalize`] accepts. IPv4 is preferred, so
/// that all nodes choose the same address.
///
/// # Errors
/// If it does not resolve. The error contains the name.
pub fn listen_address(name: &str) -> io::Result<SocketAddr> {
    match split(name)? {
        ("", port) => Ok((Ipv4Addr::UNSPECIFIED, port).into()),
        _ => preferred(name, &look_up(name)?),
    }
}

/// Resolves a server for a client. If the name has both families, IPv6 is used only if a node
/// answers there and not on IPv4.
///
/// # Errors
/// If it does not resolve. The error contains the name.
pub fn any_address(name: &str) -> io::Result<SocketAddr> {
    let found = in_one_family(&[name])?;
    found.first().copied().ok_or_else(|| none_found(name))
}

/// Resolves a name in the address family of the socket at `own`.
///
/// # Errors
/// If it has no such address. The error contains the name.
pub fn address_like(name: &str, own: SocketAddr) -> io::Result<SocketAddr> {
    reached_from(name, &look_up_other(name)?, own)
}

/// Like [`reached_from`], but keeps the `present` address if the name still has it.
pub(crate) fn address_among(
    name: &str,
    found: &[SocketAddr],
    own: SocketAddr,
    present: Option<SocketAddr>,
) -> io::Result<SocketAddr> {
    present
        .filter(|present| found.contains(present))
        .map_or_else(|| reached_from(name, found, own), Ok)
}

/// Resolves an address that is written in numbers, which needs no name server.
pub(crate) fn numeric(name: &str) -> Option<io::Result<Vec<SocketAddr>>> {
    bare(name).parse::<SocketAddr>().is_ok().then(|| look_up_other(name))
}

/// Picks the address that a socket at `own` can reach.
pub(crate) fn reached_from(
    name: &str,
    found: &[SocketAddr],
    own: SocketAddr,
) -> io::Result<SocketAddr> {
    of_family(found, own.is_ipv4()).ok_or_else(|| {
        let family = if own.is_ipv4() { "IPv4" } else { "IPv6" };
        let why = format!("{name} has no {family} address, so it cannot be reached from {own}");
        Error::new(ErrorKind::InvalidInput, why)
    })
}

fn of_family(addresses: &[SocketAddr], is_ipv4: bool) -> Option<SocketAddr> {
    addresses.iter().find(|address| address.is_ipv4() == is_ipv4).copied()
}

pub(crate) fn preferred(name: &str, addresses: &[SocketAddr]) -> io::Result<SocketAddr> {
    let ipv4 = of_family(addresses, true);
    ipv4.or_else(|| addresses.first().copied()).ok_or_else(|| none_found(name))
}

fn none_found(name: &str) -> Error {
    Error::other(format!("{name}: no address found"))
}

/// Resolves servers in one address family, since a client has one socket. Names that do not resolve
/// are skipped with a warning, unless none does.
fn in_one_family(names: &[&str]) -> io::Result<Vec<SocketAddr>> {
    let mut found = resolve_in_time(names, LOOKUP_LIMIT)?;
    if found.len() < names.len() {
        let deadline = Instant::now() + LOOKUP_LIMIT;
        while found.len() < names.len() && Instant::now() < deadline && !answers(&found) {
            // An unresolved name may be the only server that runs.
            thread::sleep(PAUSE);
            if let Ok(again) = resolve_in_time(names, PAUSE)
                && again.len() > found.len()
            {
                found = again;
            }
        }
        for name in names.iter().filter(|name| found.iter().all(|(other, _)| other != *name)) {
            warn!("the server {name} was not found; the other servers are asked");
        }
    }
    let all = |is_ipv4| {
        found.iter().map(|(_, it)| of_family(it, is_ipv4)).collect::<Option<Vec<SocketAddr>>>()
    };
    match (all(true), all(false)) {
        (Some(ipv4), Some(ipv6)) => Ok(one_of(ipv4, ipv6)),
        (Some(all), None) | (None, Some(all)) => Ok(all),
        (None, None) => {
            let first = found.first().map(|(name, addresses)| preferred(name, addresses));
            let first = first.unwrap_or_else(|| Err(none_found("")))?;
            found.iter().map(|(name, addresses)| reached_from(name, addresses, first)).collect()
        }
    }
}

/// The names that resolve in time, with their addresses. If none does, waits for the first.
///
/// # Errors
/// If none resolves, or one is malformed.
fn resolve_in_time<'a>(
    names: &[&'a str],
    patience: Duration,
) -> io::Result<Vec<(&'a str, Vec<SocketAddr>)>> {
    let mut lookup = Lookup::begin(names);
    lookup.wait(patience);
    lookup.wait_for_any();
    let (mut all, mut missing) = (Vec::with_capacity(names.len()), None);
    for (name, found) in names.iter().zip(lookup.found) {
        match found {
            Ok(addresses) => all.push((*name, addresses)),
            Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(error),
            Err(error) => missing = missing.or(Some(error)),
        }
    }
    match missing {
        Some(error) if all.is_empty() => Err(error),
        Some(_) | None => Ok(all),
    }
}

/// Whether a node answers at one of these addresses.
fn answers(found: &[(&str, Vec<SocketAddr>)]) -> bool {
    let addresses: Vec<SocketAddr> = found.iter().flat_map(|(_, all)| all).copied().collect();
    family::answers_on_ipv6_only(&[], &addresses)
}

/// The listed servers that resolve in time, in the address family of `own`.
pub(crate) fn known_servers(list: &str, own: SocketAddr, network: &dyn Network) -> Vec<SocketAddr> {
    let names: Vec<&str> = names_of(list).take(MAX_NODES).collect();
    let found = network.resolve_others(&names).into_iter().flatten();
    found.filter_map(|addresses| of_family(&addresses, own.is_ipv4())).collect()
}

fn one_of(ipv4: Vec<SocketAddr>, ipv6: Vec<SocketAddr>) -> Vec<SocketAddr> {
    if family::answers_on_ipv6_only(&ipv4, &ipv6) { ipv6 } else { ipv4 }
}

/// Resolves another node's name. `localhost` has both families, whatever the resolver says.
pub(crate) fn look_up_other(name: &str) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = look_up(name)?;
    let (host, port) = split(name)?;
    if host.is_empty() || host.eq_ignore_ascii_case("localhost") {
        for own in [loopback(port), loopback_v6(port)] {
            if of_family(&addresses, own.is_ipv4()).is_none() {
                addresses.push(own);
            }
        }
    }
    Ok(addresses)
}

/// Fails with `InvalidInput` for a malformed address, and `AddrNotAvailable` for a name that may
/// resolve later.
fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = split(name)?;
    if host.is_empty() {
        return Ok(vec![loopback(port)]);
    }
    let later = |error| not_found(name, &error, cfg!(target_env = "musl"));
    Ok(format!("{host}:{port}").to_socket_addrs().map_err(later)?.collect())
}

/// musl has its own resolver, so a name may fail here that other programs on this machine find.
fn not_found(name: &str, error: &Error, is_musl: bool) -> Error {
    let hint = " (this static program ignores nsswitch.conf, and with it mDNS: the name must be in \
                /etc/hosts or DNS)";
    let why = format!("{}: {error}{}", bare(name), if is_musl { hint } else { "" });
    Error::new(ErrorKind::AddrNotAvailable, why)
}

/// The servers on these ports of this machine, in the family in which they answer.
pub fn local_servers(ports: impl Iterator<Item = u16> + Clone) -> Vec<Server<SocketAddr>> {
    let found = one_of(ports.clone().map(loopback).collect(), ports.map(loopback_v6).collect());
    found.into_iter().map(server).collect()
}

/// Resolves addresses that are separated by commas, semicolons or spaces, all in one family. Errors
/// start with `origin`, the option or variable that lists them.
///
/// A name that does not resolve is skipped with a warning.
///
/// # Errors
/// If an entry is empty, malformed or repeated, or none resolves.
pub fn look_up_servers(origin: &str, names: &str) -> io::Result<Vec<Server<SocketAddr>>> {
    parse_servers(names).map_err(|error| Error::new(error.kind(), format!("{origin}: {error}")))
}

/// Splits a list of servers, and refuses empty or repeated entries.
pub(crate) fn server_names(list: &str) -> io::Result<Vec<&str>> {
    let names: Vec<&str> = names_of(list).collect();
    if let Some(at) = names.iter().position(|name| name.is_empty()) {
        let entry = at + 1;
        return Err(Error::other(format!(
            "entry {entry} of {list:?} is empty: each must have the form HOST:PORT"
        )));
    }
    if names.len() > MAX_NODES {
        return Err(Error::other(format!("there are more than {MAX_NODES} servers")));
    }
    let is_repeated = |(at, name): (usize, &&str)| names.iter().take(at).any(|it| it == name);
    if let Some((_, twice)) = names.iter().enumerate().find(|&name| is_repeated(name)) {
        return Err(Error::other(format!("the server {twice} is given twice")));
    }
    Ok(names)
}

fn parse_servers(list: &str) -> io::Result<Vec<Server<SocketAddr>>> {
    let names = server_names(list)?;
    let mut servers: Vec<Server<SocketAddr>> = Vec::with_capacity(names.len());
    for address in in_one_family(&names)? {
        // Two names of one server: one may be out of date.
        if servers.iter().all(|other| other.address != address) {
            servers.push(server(address));
        }
    }
    Ok(servers)
}

/// The entries of a list; an empty one is between two commas. A trailing comma is ignored.
fn names_of(list: &str) -> impl Iterator<Item = &str> {
    let entries = bare(list).strip_suffix([',', ';']).unwrap_or(list);
    entries.split([',', ';']).map(bare).flat_map(|entry| match entry {
        "" => vec![""],
        entry => entry.split_whitespace().map(bare).collect(),
    })
}

/// A server whose id is not known yet.
pub const fn server(address: SocketAddr) -> Server<SocketAddr> {
    Server { address, id: None }
}

/// Encodes an address for the member list: 4 or 16 bytes of IP, then the port, big-endian.
pub fn encode(address: SocketAddr) -> Address {
    let port = address.port().to_be_bytes();
    let bytes: Vec<u8> = match address.ip() {
        IpAddr::V4(ip) => ip.octets().into_iter().chain(port).collect(),
        IpAddr::V6(ip) => ip.octets().into_iter().chain(port).collect(),
    };
    Address::new(&bytes).unwrap_or(Address::EMPTY)
}

/// Decodes a member's address; `None` if it is empty or cannot be sent to.
pub fn place(address: &Address) -> Option<SocketAddr> {
    let (ip, port) = address.as_bytes().split_last_chunk::<2>()?;
    let ip = match ip.len() {
        4 => IpAddr::from(<[u8; 4]>::try_from(ip).ok()?),
        16 => IpAddr::from(<[u8; 16]>::try_from(ip).ok()?),
        _ => return None,
    };
    let port = u16::from_be_bytes(*port);
    (port != 0 && !ip.is_unspecified() && !ip.is_multicast()).then(|| SocketAddr::new(ip, port))
}

/// How long to wait for a name once another has resolved.
const LOOKUP_LIMIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    #[test]
    fn a_static_program_says_where_it_looks_for_names() {
        let message =
            |is_musl| not_found("a.local:7", &Error::other("Try again"), is_musl).to_string();
        assert_eq!(message(false), "a.local:7: Try again");
        assert!(
            message(true)
                .starts_with("a.local:7: Try again (this static program ignores nsswitch.conf")
        );
    }

    #[test]
    fn an_address_is_read_as_it_was_written() {
        for (text, bytes) in [("127.0.0.1:258", 6), ("[2001:db8::1]:65535", 18)] {
            let address: SocketAddr = text.parse().unwrap();
            let encoded = encode(address);
            assert_eq!(encoded.as_bytes().len(), bytes);
            assert_eq!(place(&encoded), Some(address));
        }
        assert_eq!(encode("127.0.0.1:258".parse().unwrap()).as_bytes(), [127, 0, 0, 1, 1, 2]);
    }

    #[test]
    fn what_nobody_can_send_to_is_no_address() {
        for bytes in [&[][..], &[1], &[127, 0, 0, 1, 1], &[127, 0, 0, 1, 1, 2, 3], &[9; 17]] {
            assert_eq!(place(&Address::new(bytes).unwrap()), None, "{bytes:?}");
        }
        for text in ["127.0.0.1:0", "0.0.0.0:7", "224.0.0.1:7", "[::]:7", "[ff02::1]:7"] {
            assert_eq!(place(&encode(text.parse().unwrap())), None, "{text}");
        }
    }

    fn addresses(names: &str) -> Result<Vec<String>, String> {
        let servers = parse_servers(names).map_err(|error| error.to_string())?;
        Ok(servers.iter().map(|server| server.address.to_string()).collect())
    }

    #[test]
    fn servers_are_separated_by_commas() {
        let expected = ["127.0.0.1:1", "127.0.0.2:2"].map(str::to_owned);
        for names in [
            "127.0.0.1:1, 127.0.0.2:2",
            "127.0.0.1:1;127.0.0.2:2",
            ":1,udp://127.0.0.2:2, ",
            "127.0.0.1:1 127.0.0.2:2\n",
            "\"127.0.0.1:1,127.0.0.2:2\"",
            "'127.0.0.1:1', '127.0.0.2:2'",
            "\u{feff}127.0.0.1:1,127.0.0.2:2\u{200b}",
        ] {
            assert_eq!(addresses(names), Ok(expected.clone().into()), "{names}");
        }
        assert_eq!(addresses("[::1]:1"), Ok(vec!["[::1]:1".to_owned()]));
    }

    #[test]
    fn a_missing_host_is_every_interface_only_for_a_listener() {
        assert_eq!(listen_address(":8080").unwrap().to_string(), "0.0.0.0:8080");
        assert_eq!(address_like(":8080", loopback(1)).unwrap(), loopback(8080));
        assert_eq!(address_like(":8080", loopback_v6(1)).unwrap(), loopback_v6(8080));
        assert_eq!(listen_address("127.0.0.1").unwrap(), loopback(DEFAULT_PORT));
    }

    /// Answers every datagram, at a port that is closed in the other family.
    fn node(at: IpAddr) -> u16 {
        let socket = UdpSocket::bind((at, 0)).unwrap();
        let port = socket.local_addr().unwrap().port();
        thread::spawn(move || {
            while let Ok((_, from)) = socket.recv_from(&mut [0; 2048]) {
                socket.send_to(&[0], from).unwrap();
            }
        });
        port
    }

    #[test]
    fn a_name_of_both_families_means_the_one_in_which_a_node_answers() {
        let (ipv4, ipv6) = (Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into());
        let (first, second, third) = (node(ipv4), node(ipv6), node(ipv6));
        let start = coracle_udp::Stopwatch::start();
        assert_eq!(any_address(&format!("localhost:{first}")).unwrap(), loopback(first));
        assert_eq!(any_address(&format!("LocalHost:{second}")).unwrap(), loopback_v6(second));
        assert_eq!(
            addresses(&format!("localhost:{third},[::1]:{second}")),
            Ok([third, second].map(|port| loopback_v6(port).to_string()).into())
        );
        let free = UdpSocket::bind((ipv4, 0)).unwrap().local_addr().unwrap().port();
        assert_eq!(any_address(&format!("localhost:{free}")).unwrap(), loopback(free));
        assert!(start.elapsed() < Duration::from_secs(1), "a closed port is not waited for");
        let held = UdpSocket::bind((ipv4, 0)).unwrap().local_addr().unwrap().port();
        assert_eq!(local_servers([held, second].into_iter())[1].address, loopback_v6(second));
    }

    #[test]
    fn servers_that_are_none_say_why() {
        for (names, why) in [
            ("", "entry 1 of \"\" is empty: each must have the form HOST:PORT"),
            ("127.0.0.1:1, ,127.0.0.1:2", "entry 2 of \"127.0.0.1:1, ,127.0.0.1:2\" is empty"),
            ("127.0.0.1:x", "127.0.0.1:x: the port must be a number from 1 to 65535"),
            ("http://127.0.0.1:1", "http://127.0.0.1:1: it must have the form HOST:PORT"),
            ("127.0.0.1:1,127.0.0.1:1", "the server 127.0.0.1:1 is given twice"),
            ("127.0.0.1:1,[::1]:1", "[::1]:1 has no IPv4 address"),
        ] {
            let error = addresses(names).unwrap_err();
            assert!(error.starts_with(why), "{names}: {error}");
        }
        let error = look_up_servers("here", "127.0.0.1:1,,").unwrap_err().to_string();
        assert!(error.starts_with("here: entry 2 of \"127.0.0.1:1,,\" is empty"), "{error}");
        let many: Vec<String> = (1..=33).map(|port| format!("127.0.0.1:{port}")).collect();
        assert!(addresses(&many.join(",")).unwrap_err().contains("more than 32"));
        assert_eq!(addresses(&many[..32].join(",")).map(|all| all.len()), Ok(32));
    }
}
