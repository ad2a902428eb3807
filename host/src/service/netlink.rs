//! The rtnetlink(7) requests that add and delete an address, and `sock_diag` for Unix sockets.

use std::io::{self, Error};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};

use netlink_packet_core::{
    DefaultNla, Emitable, ErrorBuffer, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE,
    NLM_F_REQUEST, NetlinkBuffer, NetlinkHeader, Nla, NlasIterator,
};
use nix::libc::{
    AF_INET, AF_INET6, AF_UNIX, IFA_ADDRESS, IFA_CACHEINFO, IFA_F_NODAD, IFA_LOCAL, IFLA_AF_SPEC,
    RT_SCOPE_UNIVERSE, RTM_DELADDR, RTM_NEWADDR, RTM_SETLINK,
};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

/// Adds an address to the interface with this index, or replaces its lifetime.
pub fn set(ip: IpAddr, prefix: u8, index: u32, seconds: u32) -> io::Result<()> {
    // The lock rules out duplicates. An IPv6 address stays deprecated, so that the machine's own
    // connections do not use it as their source.
    let (flags, preferred) = if ip.is_ipv6() { (IFA_F_NODAD, 0) } else { (0, seconds) };
    let mut body = message(ip, prefix, index, flags)?;
    let lifetimes = [preferred, seconds, 0, 0].map(u32::to_ne_bytes).concat();
    append(&mut body, IFA_CACHEINFO, lifetimes)?;
    request(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, &body)
}

pub fn delete(ip: IpAddr, prefix: u8, index: u32) -> io::Result<()> {
    request(RTM_DELADDR, 0, &message(ip, prefix, index, 0)?)
}

/// Sets `promote_secondaries` on an interface. Unlike `/proc/sys`, this works in containers too.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the constant fits")]
pub fn promote_secondaries(index: u32) -> io::Result<()> {
    let (mut kind, mut value) = (IPV4_DEVCONF_PROMOTE_SECONDARIES, 1_u32.to_ne_bytes().to_vec());
    for outer in [IFLA_INET_CONF, AF_INET as u16, IFLA_AF_SPEC] {
        let mut nested = Vec::new();
        append(&mut nested, kind, value)?;
        (kind, value) = (outer, nested);
    }
    // An `ifinfomsg` that changes no flags.
    let mut body = [0, index, 0, 0].map(u32::to_ne_bytes).concat();
    append(&mut body, kind, value)?;
    request(RTM_SETLINK, 0, &body)
}

/// A server's end of a connection between two Unix sockets.
#[derive(PartialEq, Eq)]
pub struct Accepted {
    pub inode: u32,
    /// The address on which the server listens.
    pub address: Vec<u8>,
    /// The inode of the client's end.
    pub peer: u32,
}

/// Lists the accepted Unix sockets of this network namespace.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the constant fits")]
pub fn accepted_sockets() -> io::Result<Vec<Accepted>> {
    // A `unix_diag_req` for all established sockets.
    let fields = [1 << TCP_ESTABLISHED, 0, UDIAG_SHOW_NAME | UDIAG_SHOW_PEER, 0, 0];
    let body =
        [[AF_UNIX as u8, 0, 0, 0].as_slice(), &fields.map(u32::to_ne_bytes).concat()].concat();
    let netlink = submit(SockProtocol::NetlinkSockDiag, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &body)?;
    let (mut all, mut buffer) = (Vec::new(), vec![0; 32 << 10]);
    loop {
        let length = recv(netlink.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            let message = NetlinkBuffer::new(rest).map_err(Error::other)?;
            match message.message_type() {
                // The end of a dump has an error code too.
                NLMSG_DONE | NLMSG_ERROR => return outcome(&message).map(|()| all),
                _ => all.extend(accepted(message.payload())),
            }
            rest = rest.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Decodes a `unix_diag_msg` with its attributes. A client's end has no address.
fn accepted(message: &[u8]) -> Option<Accepted> {
    let number = |bytes: &[u8]| Some(u32::from_ne_bytes(*bytes.first_chunk()?));
    let attribute = |kind| {
        let mut attributes = NlasIterator::new(message.get(16..)?).ok()?;
        attributes.find(|it| it.kind_bare() == kind).map(|it| it.value().to_vec())
    };
    Some(Accepted {
        inode: number(message.get(4..)?)?,
        address: attribute(UNIX_DIAG_NAME)?,
        peer: number(&attribute(UNIX_DIAG_PEER)?)?,
    })
}

/// Encodes an `ifaddrmsg` and the address.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the constants fit")]
fn message(ip: IpAddr, prefix: u8, index: u32, flags: u32) -> io::Result<Vec<u8>> {
    let (family, octets) = match ip {
        IpAddr::V4(ip) => (AF_INET, ip.octets().to_vec()),
        IpAddr::V6(ip) => (AF_INET6, ip.octets().to_vec()),
    };
    let mut body = vec![family as u8, prefix, flags as u8, RT_SCOPE_UNIVERSE];
    body.extend(index.to_ne_bytes());
    append(&mut body, IFA_LOCAL, octets.clone())?;
    append(&mut body, IFA_ADDRESS, octets)?;
    Ok(body)
}

/// Appends an attribute.
fn append(bytes: &mut Vec<u8>, kind: u16, value: Vec<u8>) -> io::Result<()> {
    DefaultNla::new(kind, value).emit(bytes).map_err(Error::other)
}

/// Sends a request to the kernel, which carries it out before the call returns.
fn request(kind: u16, flags: u16, body: &[u8]) -> io::Result<()> {
    let netlink = submit(SockProtocol::NetlinkRoute, kind, NLM_F_ACK | flags, body)?;
    let mut answer = [0; 4096];
    let length = recv(netlink.as_raw_fd(), &mut answer, MsgFlags::empty())?;
    let answer = NetlinkBuffer::new(&answer[..length]).map_err(Error::other)?;
    if answer.message_type() != NLMSG_ERROR {
        return Err(Error::other("the kernel has not acknowledged the request"));
    }
    outcome(&answer)
}

/// Returns the socket on which the answer arrives.
fn submit(protocol: SockProtocol, kind: u16, flags: u16, body: &[u8]) -> io::Result<OwnedFd> {
    let mut header = NetlinkHeader::default();
    (header.message_type, header.flags) = (kind, NLM_F_REQUEST | flags);
    header.length = u32::try_from(NetlinkHeader::LEN + body.len()).map_err(Error::other)?;
    let mut bytes = Vec::new();
    header.emit(&mut bytes).map_err(Error::other)?;
    bytes.extend(body);
    let netlink = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(netlink.as_raw_fd(), &bytes, MsgFlags::empty())?;
    Ok(netlink)
}

fn outcome(message: &NetlinkBuffer<&[u8]>) -> io::Result<()> {
    match ErrorBuffer::new(message.payload(), message.flags()).map_err(Error::other)?.code() {
        0 => Ok(()),
        code => Err(Error::from_raw_os_error(-code)),
    }
}

// From linux/netlink.h.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
// From linux/if_link.h and linux/ip.h.
const IFLA_INET_CONF: u16 = 1;
const IPV4_DEVCONF_PROMOTE_SECONDARIES: u16 = 20;
// From linux/sock_diag.h and linux/unix_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_ESTABLISHED: u32 = 1;
const UDIAG_SHOW_NAME: u32 = 1;
const UDIAG_SHOW_PEER: u32 = 4;
const UNIX_DIAG_NAME: u16 = 0;
const UNIX_DIAG_PEER: u16 = 2;
