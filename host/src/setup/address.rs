//! Chooses the address at which the other machines reach this one.

use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use coracle_server::address::listen_address;
use coracle_server::internal::address::normalize;

use crate::os::{self, IsTerminal, UdpSocket};
use crate::settings::config_file::reach::{is_forwarded, misleads};
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::machines::{fits, with_host_name};
use crate::text::print::complain;

/// The value of `--address` or `--listen`, of which either part may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressSpec {
    host: Option<String>,
    port: Option<u16>,
}

/// This machine's address, and a socket bound to the local port behind it.
#[derive(Debug)]
pub struct Bound {
    /// As it is written in the configuration file.
    pub text: String,
    pub address: SocketAddr,
    /// Where the node listens, if a router forwards `address` there.
    pub listen: Option<String>,
    pub socket: UdpSocket,
}

impl Bound {
    /// The entry of a machine at this address.
    pub fn machine(&self, name: String, id: u32, witness: bool) -> Machine {
        let (address, typed) = (self.address.to_string(), with_host_name(&self.text));
        Machine { name, id, address, witness, typed }
    }

    /// The options for `[node]` that this address needs.
    pub fn options(&self) -> Vec<(String, String)> {
        let Some(listen) = &self.listen else { return Vec::new() };
        let is_implied = fits(&self.text, listen) || is_forwarded(&self.text, listen);
        let is_implied = is_implied || is_own_name(&self.text);
        let advertise = (!is_implied).then_some(("advertise", &self.text));
        let all = [("listen", listen)].into_iter().chain(advertise);
        all.map(|(key, value)| (key.to_owned(), value.clone())).collect()
    }
}

/// Parses `HOST:PORT`, `HOST` or `:PORT`.
pub fn parse(text: &str) -> Result<AddressSpec, String> {
    if let Ok(ip) = text.parse::<Ipv6Addr>() {
        return Ok(AddressSpec { host: Some(format!("[{ip}]")), port: None });
    }
    let whole = normalize(text).map_err(|error| error.to_string())?;
    let (host, port) = whole.rsplit_once(':').unwrap_or_default();
    let has_port = text.contains(&format!(":{port}")) && !text.trim_end().ends_with(']');
    Ok(AddressSpec {
        host: Some(host.to_owned()).filter(|host| !host.is_empty()),
        port: port.parse().ok().filter(|_| has_port),
    })
}

impl AddressSpec {
    /// Whether a host was given.
    pub const fn has_host(&self) -> bool {
        self.host.is_some()
    }

    /// Whether this `HOST:PORT` has the parts that were given.
    pub fn is(&self, address: &str) -> bool {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        self.host.as_ref().is_none_or(|own| own == host)
            && self.port.is_none_or(|own| port.parse() == Ok(own))
    }

    /// The whole address. `detect` provides the host if none was given.
    fn complete(
        &self,
        port: u16,
        detect: impl FnOnce() -> io::Result<IpAddr>,
    ) -> io::Result<String> {
        let port = self.port.unwrap_or(port);
        match &self.host {
            Some(host) => Ok(format!("{host}:{port}")),
            None => Ok(SocketAddr::new(detect()?, port).to_string()),
        }
    }

    /// Binds this address, or `listen` if a router forwards it there. `server` is one of the cluster to
    /// join. If a router lies in between, a public address outside this machine's networks is taken to be
    /// forwarded. Any other that it lacks is more likely mistyped.
    pub fn bind(&self, listen: Option<&Self>, server: Option<SocketAddr>) -> io::Result<Bound> {
        let text = self.complete(PORT, || server.map_or_else(choose_own, source_address_to))?;
        let address = listen_address(&text)?;
        let forwarded = |listen: &Self| {
            bind(&text, Some(&listen.complete(address.port(), || Ok(wildcard(address)))?), server)
        };
        if let Some(listen) = listen {
            return forwarded(listen);
        }
        let is_routed = server.is_some_and(is_remote);
        match bind(&text, None, server) {
            Err(error)
                if error.kind() == ErrorKind::AddrNotAvailable
                    && is_routed
                    && !is_private(address.ip())
                    && is_remote(address) =>
            {
                complain(format_args!(
                    "This machine does not have the address {}, so a router must forward UDP port {} to the \
                     same port here.",
                    address.ip(),
                    address.port()
                ));
                forwarded(&Self::default())
            }
            Ok(bound) if is_routed && is_private(bound.address.ip()) => {
                complain(format_args!(
                    "The servers are in another network, and must reach this machine at its private address \
                     {}. Behind NAT, it needs its public IP address as --address.",
                    bound.address.ip()
                ));
                Ok(bound)
            }
            bound => bound,
        }
    }
}

/// Binds the address of a machine that is set up.
pub fn bind_own(file: &ConfigFile, own: &Machine) -> io::Result<Bound> {
    let address = listen_address(&own.address)?;
    // Its node also listens on all interfaces if its name resolves to a loopback address here.
    let all_interfaces = misleads(&own.address, address)
        .map(|_| SocketAddr::new(wildcard(address), address.port()).to_string());
    open(&own.address, address, file.option("listen").or(all_interfaces.as_deref()))
}

/// Binds an address, or `listen` in its place, to show that it is this machine's and free. `server` is one
/// of the cluster to join.
pub fn bind(text: &str, listen: Option<&str>, server: Option<SocketAddr>) -> io::Result<Bound> {
    let address = listen_address(text)?;
    if let Some(why) = misleads(text, address) {
        let Some(real) = real_address(address, listen, server)? else {
            let why = format!("{why}; correct /etc/hosts, or {}", alternatives());
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        };
        let all_interfaces = SocketAddr::new(wildcard(address), address.port()).to_string();
        let bound = open(text, real, listen.or(Some(&all_interfaces)))?;
        return Ok(Bound { listen: listen.map(str::to_owned), ..bound });
    }
    if address.ip().is_unspecified() || address.ip().is_multicast() {
        let why = format!("others cannot send to {text}; {}", alternatives());
        return Err(io::Error::new(ErrorKind::InvalidInput, why));
    }
    open(text, address, listen)
}

/// The address that other machines resolve for a name that Debian maps to loopback here, if that is
/// unambiguous.
fn real_address(
    found: SocketAddr,
    listen: Option<&str>,
    server: Option<SocketAddr>,
) -> io::Result<Option<SocketAddr>> {
    let local = listen.map(listen_address).transpose()?;
    // The node widens no other address to all interfaces, and another port means NAT.
    if found.ip() != DEBIAN_HOST_IP || local.is_some_and(|it| it.port() != found.port()) {
        return Ok(None);
    }
    let given = local.map(|it| it.ip()).filter(|ip| !ip.is_unspecified() && *ip != DEBIAN_HOST_IP);
    let ip = match (given, server) {
        (Some(ip), _) => Some(ip),
        (None, Some(server)) => Some(source_address_to(server)?),
        (None, None) => match reachable_addresses()?.as_slice() {
            [(_, only)] => Some(*only),
            _ => None,
        },
    };
    Ok(ip.filter(IpAddr::is_ipv4).map(|ip| SocketAddr::new(ip, found.port())))
}

/// Whether this is a name that Debian maps to a loopback address here.
pub fn is_own_name(text: &str) -> bool {
    listen_address(text).is_ok_and(|it| it.ip() == DEBIAN_HOST_IP && misleads(text, it).is_some())
}

/// The addresses at which others may reach this machine if its name resolves to loopback, as on
/// Debian. Otherwise none.
pub fn fallback_addresses(file: &ConfigFile) -> io::Result<Vec<SocketAddr>> {
    let Some(own) = file.own().filter(|own| is_own_name(&own.address)) else {
        return Ok(Vec::new());
    };
    let local = listen_address(file.option("listen").unwrap_or(&own.address))?;
    if !local.ip().is_unspecified() && local.ip() != DEBIAN_HOST_IP {
        return Ok(vec![local]);
    }
    let all = reachable_addresses()?.into_iter().filter(|(_, ip)| ip.is_ipv4());
    Ok(all.map(|(_, ip)| SocketAddr::new(ip, local.port())).collect())
}

fn open(text: &str, address: SocketAddr, listen: Option<&str>) -> io::Result<Bound> {
    let local = listen.map_or(Ok(address), listen_address)?;
    if local.is_ipv4() != address.is_ipv4() {
        let why = format!("{text} cannot lead to {local}: use IPv4 or IPv6 for both");
        return Err(io::Error::new(ErrorKind::InvalidInput, why));
    }
    let socket = UdpSocket::bind(local).map_err(|error| {
        let (ip, port) = (local.ip(), local.port());
        let missing = format!("this machine does not have the address {ip}");
        let why = match error.kind() {
            ErrorKind::AddrNotAvailable if listen.is_some() => {
                format!("{missing}; pass --listen :{port} for all interfaces")
            }
            ErrorKind::AddrNotAvailable => format!(
                "{missing}. If a router forwards it here, add --listen :{port}; otherwise {}",
                alternatives()
            ),
            ErrorKind::AddrInUse => format!(
                "UDP port {port} of {ip} is in use: stop what uses it, or choose another with {} :PORT",
                if listen.is_some() { "--listen" } else { "--address" }
            ),
            _ => format!("{local}: {error}"),
        };
        io::Error::new(error.kind(), why)
    })?;
    Ok(Bound { text: text.to_owned(), address, listen: listen.map(str::to_owned), socket })
}

/// Whether an address is of a range for local networks and VPNs.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..=127, ..]),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

/// This machine's address on the route to another. Nothing is sent.
fn source_address_to(other: SocketAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind((wildcard(other), 0))?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}

/// All interfaces, in the family of this address.
fn wildcard(like: SocketAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

/// Whether an address is known to be outside all networks of this machine.
pub fn is_remote(other: SocketAddr) -> bool {
    let is_outside = |all: Vec<Interface>| !all.iter().any(|it| it.contains(other.ip()));
    !other.ip().is_loopback() && interfaces().is_ok_and(is_outside)
}

/// This machine's only address. Among several, the operator chooses: the default route often leads
/// to a public network, and the cluster to a private one.
fn choose_own() -> io::Result<IpAddr> {
    let all = reachable_addresses()?;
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
    match reachable_addresses() {
        Ok(all) if !all.is_empty() => choices(&all),
        Ok(_) | Err(_) => "pass --address with an address of this machine".to_owned(),
    }
}

fn choices(all: &[(String, IpAddr)]) -> String {
    let all: Vec<String> =
        all.iter().map(|(interface, ip)| format!("{ip} ({interface})")).collect();
    format!("pass --address with {}", all.join(" or "))
}

fn reachable_addresses() -> io::Result<Vec<(String, IpAddr)>> {
    Ok(candidates(interfaces()?.into_iter().map(|it| (it.name, it.ip)).collect()))
}

/// The addresses that other machines may reach: the IPv4 ones, or else the IPv6 ones.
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

/// An address of a network interface.
struct Interface {
    name: String,
    ip: IpAddr,
    mask: IpAddr,
}

impl Interface {
    fn contains(&self, other: IpAddr) -> bool {
        match (self.ip, self.mask, other) {
            (IpAddr::V4(ip), IpAddr::V4(mask), IpAddr::V4(other)) => ip & mask == other & mask,
            (IpAddr::V6(ip), IpAddr::V6(mask), IpAddr::V6(other)) => ip & mask == other & mask,
            _ => false,
        }
    }
}

/// The addresses of the interfaces that are up and have a carrier.
#[cfg(linux)]
fn interfaces() -> io::Result<Vec<Interface>> {
    use nix::net::if_::InterfaceFlags;
    let ip = |address: nix::sys::socket::SockaddrStorage| {
        let ipv4 = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        ipv4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
    };
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|it| {
        let address = it.address.filter(|_| it.flags.contains(InterfaceFlags::IFF_RUNNING))?;
        Some(Interface { name: it.interface_name, ip: ip(address)?, mask: ip(it.netmask?)? })
    });
    Ok(all.collect())
}

#[cfg(not(linux))]
fn interfaces() -> io::Result<Vec<Interface>> {
    Err(io::Error::other("only Linux lists its addresses; pass --address HOST"))
}

const PORT: u16 = 9000;
/// What Debian maps a machine's own name to. A node with such a name listens on all interfaces.
const DEBIAN_HOST_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));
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
            assert_eq!(
                parse(text),
                Ok(AddressSpec { host: host.map(str::to_owned), port }),
                "{text}"
            );
        }
        for wrong in ["", "9000", "10.0.0.1/24", "a:0"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_addresses_that_other_machines_may_reach_are_offered() {
        let reachable_addresses = |all: &[(&str, &str)]| {
            let all = all.iter().map(|(name, ip)| ((*name).to_owned(), ip.parse().unwrap()));
            choices(&candidates(all.collect()))
        };
        let useless = [("lo", "127.0.0.1"), ("docker0", "172.17.0.1"), ("eth0", "fe80::1")];
        let ipv6_only = [&useless[..], &[("eth0", "fd00::1"), ("eth1", "169.254.0.1")]].concat();
        assert_eq!(reachable_addresses(&ipv6_only), "pass --address with fd00::1 (eth0)");
        let both = [&ipv6_only[..], &[("eth0", "10.0.0.1"), ("br0", "10.1.0.1")]].concat();
        assert_eq!(
            reachable_addresses(&both),
            "pass --address with 10.0.0.1 (eth0) or 10.1.0.1 (br0)"
        );
    }

    #[test]
    fn addresses_of_local_networks_and_vpns_are_private() {
        let is_private = |text: &str| is_private(text.parse().unwrap());
        assert!(
            ["172.16.2.22", "100.64.0.33", "100.127.0.1", "fd00::1"].into_iter().all(is_private)
        );
        assert!(!["203.0.113.7", "100.128.0.1", "2001:db8::1"].into_iter().any(is_private));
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
