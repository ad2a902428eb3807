//! Chooses the address at which the other machines reach this one.

use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use coracle_server::address::{listen_address, normalize};

use crate::os::{self, IsTerminal, UdpSocket};

/// The value of `--address`, of which either part may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    host: Option<String>,
    port: Option<u16>,
}

/// An address of this machine whose port was free.
#[derive(Debug)]
pub struct Bound {
    /// As it is written in the configuration file.
    pub text: String,
    pub address: SocketAddr,
    pub socket: UdpSocket,
}

/// Parses `HOST:PORT`, `HOST` or `:PORT`.
pub fn parse(text: &str) -> Result<Wanted, String> {
    if let Ok(ip) = text.parse::<Ipv6Addr>() {
        return Ok(Wanted { host: Some(format!("[{ip}]")), port: None });
    }
    let whole = normalize(text).map_err(|error| error.to_string())?;
    let (host, port) = whole.rsplit_once(':').unwrap_or_default();
    let has_port = text.contains(&format!(":{port}")) && !text.trim_end().ends_with(']');
    Ok(Wanted {
        host: Some(host.to_owned()).filter(|host| !host.is_empty()),
        port: port.parse().ok().filter(|_| has_port),
    })
}

impl Wanted {
    /// Whether this `HOST:PORT` has the parts that were given.
    pub fn is(&self, address: &str) -> bool {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        self.host.as_ref().is_none_or(|own| own == host)
            && self.port.is_none_or(|own| port.parse() == Ok(own))
    }

    /// Binds the address. `detect` provides the host if none was given.
    pub fn bind(&self, detect: impl FnOnce() -> io::Result<IpAddr>) -> io::Result<Bound> {
        let port = self.port.unwrap_or(PORT);
        match &self.host {
            Some(host) => bind(&format!("{host}:{port}")),
            None => bind(&SocketAddr::new(detect()?, port).to_string()),
        }
    }
}

/// Binds an address, to show that it is this machine's and free.
pub fn bind(text: &str) -> io::Result<Bound> {
    let address = listen_address(text)?;
    let fail = |kind, why: &str| io::Error::new(kind, format!("{why}; {}", alternatives()));
    if let Some(why) = misleads(text, address) {
        return Err(fail(ErrorKind::InvalidInput, &why));
    }
    if address.ip().is_unspecified() || address.ip().is_multicast() {
        return Err(fail(ErrorKind::InvalidInput, &format!("others cannot send to {text}")));
    }
    let socket = UdpSocket::bind(address).map_err(|error| match error.kind() {
        kind @ ErrorKind::AddrNotAvailable => {
            fail(kind, &format!("this machine does not have the address {}", address.ip()))
        }
        kind @ ErrorKind::AddrInUse => io::Error::new(
            kind,
            format!(
                "UDP port {} of {} is in use: stop what uses it, or choose another with --address :PORT",
                address.port(),
                address.ip()
            ),
        ),
        kind => io::Error::new(kind, format!("{text}: {error}")),
    })?;
    Ok(Bound { text: text.to_owned(), address, socket })
}

/// Explains if a host name means a loopback address here, as Debian's 127.0.1.1 does.
pub fn misleads(text: &str, found: SocketAddr) -> Option<String> {
    let (host, _) = text.rsplit_once(':')?;
    let is_meant = host.eq_ignore_ascii_case("localhost") || text.parse::<SocketAddr>().is_ok();
    (found.ip().is_loopback() && !is_meant).then(|| {
        format!("{host} resolves to {} here, which other machines cannot reach", found.ip())
    })
}

/// This machine's address on the route to another. Nothing is sent.
pub fn toward(other: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}

/// This machine's only address. Among several, the operator chooses: the default route often leads
/// to a public network, and the cluster to a private one.
pub fn only() -> io::Result<IpAddr> {
    let all = candidates(interfaces()?);
    match all.as_slice() {
        [] => Err(io::Error::other("this machine has no network address; pass --address HOST")),
        [(_, only)] => Ok(*only),
        _ if os::stdin().is_terminal() => ask(&all),
        _ => {
            Err(io::Error::other(format!("this machine has several addresses; {}", choices(&all))))
        }
    }
}

fn ask(all: &[(String, IpAddr)]) -> io::Result<IpAddr> {
    let mut terminal = os::stderr();
    for (number, (interface, ip)) in (1..).zip(all) {
        writeln!(terminal, "  {number}  {ip} ({interface})")?;
    }
    write!(terminal, "Which address do the other machines reach? [1-{}] ", all.len())?;
    let mut answer = String::new();
    os::stdin().read_line(&mut answer)?;
    let is_chosen = |number: usize, ip: &IpAddr| {
        [number.to_string(), ip.to_string()].iter().any(|it| it == answer.trim())
    };
    let chosen = (1..).zip(all).find(|(number, (_, ip))| is_chosen(*number, ip));
    chosen.map(|(_, (_, ip))| *ip).ok_or_else(|| io::Error::other("no address was chosen"))
}

fn alternatives() -> String {
    match interfaces().map(candidates) {
        Ok(all) if !all.is_empty() => choices(&all),
        Ok(_) | Err(_) => "pass --address with an address of this machine".to_owned(),
    }
}

fn choices(all: &[(String, IpAddr)]) -> String {
    let all: Vec<String> =
        all.iter().map(|(interface, ip)| format!("{ip} ({interface})")).collect();
    format!("pass --address with {}", all.join(" or "))
}

/// The addresses that other machines may reach: those of IPv4, or else those of IPv6.
fn candidates(mut all: Vec<(String, IpAddr)>) -> Vec<(String, IpAddr)> {
    all.retain(|(interface, ip)| {
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        !ip.is_loopback()
            && !is_link_local
            && !LOCAL_BRIDGES.iter().any(|prefix| interface.starts_with(prefix))
    });
    if all.iter().any(|(_, ip)| ip.is_ipv4()) {
        all.retain(|(_, ip)| ip.is_ipv4());
    }
    all
}

/// The addresses of the interfaces that are up and have a carrier.
#[cfg(target_os = "linux")]
fn interfaces() -> io::Result<Vec<(String, IpAddr)>> {
    use nix::net::if_::InterfaceFlags;
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|it| {
        let address = it.address.filter(|_| it.flags.contains(InterfaceFlags::IFF_RUNNING))?;
        let older = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        let ip = older.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))?;
        Some((it.interface_name, ip))
    });
    Ok(all.collect())
}

#[cfg(not(target_os = "linux"))]
fn interfaces() -> io::Result<Vec<(String, IpAddr)>> {
    Err(io::Error::other("only Linux lists its addresses; pass --address HOST"))
}

const PORT: u16 = 9000;
/// Interfaces that lead only to this machine's containers and virtual machines.
const LOCAL_BRIDGES: [&str; 7] = ["docker", "podman", "virbr", "lxcbr", "lxdbr", "incusbr", "cni"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_part_of_an_address_may_be_missing() {
        for (text, host, port) in [
            ("10.0.0.1", Some("10.0.0.1"), None),
            ("10.0.0.1:50051", Some("10.0.0.1"), Some(50051)),
            ("a.example:7", Some("a.example"), Some(7)),
            (":7", None, Some(7)),
            ("fd00::1", Some("[fd00::1]"), None),
            ("[fd00::1]", Some("[fd00::1]"), None),
            ("[fd00::1]:7", Some("[fd00::1]"), Some(7)),
        ] {
            assert_eq!(parse(text), Ok(Wanted { host: host.map(str::to_owned), port }), "{text}");
        }
        for wrong in ["", "9000", "10.0.0.1/24", "a:0"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_addresses_that_other_machines_may_reach_are_offered() {
        let offered = |all: &[(&str, &str)]| {
            let all = all.iter().map(|(name, ip)| ((*name).to_owned(), ip.parse().unwrap()));
            choices(&candidates(all.collect()))
        };
        let useless = [("lo", "127.0.0.1"), ("docker0", "172.17.0.1"), ("eth0", "fe80::1")];
        let newer = [&useless[..], &[("eth0", "fd00::1"), ("eth1", "169.254.0.1")]].concat();
        assert_eq!(offered(&newer), "pass --address with fd00::1 (eth0)");
        let both = [&newer[..], &[("eth0", "10.0.0.1"), ("br0", "10.1.0.1")]].concat();
        assert_eq!(offered(&both), "pass --address with 10.0.0.1 (eth0) or 10.1.0.1 (br0)");
    }

    #[test]
    fn a_host_name_must_not_mean_the_loopback_interface() {
        let misleads = |text, found: &str| misleads(text, found.parse().unwrap());
        assert!(misleads("a:7", "127.0.1.1:7").unwrap().starts_with("a resolves to 127.0.1.1"));
        assert_eq!(misleads("a:7", "10.0.0.1:7"), None);
        assert_eq!(misleads("localhost:7", "127.0.0.1:7"), None);
        assert_eq!(misleads("127.0.1.1:7", "127.0.1.1:7"), None);
    }
}
