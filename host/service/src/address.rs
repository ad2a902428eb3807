//! Virtual addresses, and the frames that announce them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A unicast address with its prefix length, such as `10.0.0.100/24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address {
    ip: IpAddr,
    prefix: u8,
}

impl Address {
    /// The address itself.
    #[must_use]
    pub const fn ip(&self) -> IpAddr {
        self.ip
    }

    /// The length of its network prefix, in bits.
    #[must_use]
    pub const fn prefix(&self) -> u8 {
        self.prefix
    }

    /// The Ethernet frame that tells neighbours that `mac` has this address: a gratuitous ARP
    /// request, or an unsolicited neighbour advertisement.
    #[must_use]
    pub fn announcement(&self, mac: [u8; 6]) -> Vec<u8> {
        self.frame(mac, OVERRIDE)
    }

    /// Like [`announcement`](Self::announcement), for an interface that forwards IPv6. Hosts delete
    /// their routes through a neighbour whose advertisement lacks the router flag.
    #[must_use]
    pub fn router_announcement(&self, mac: [u8; 6]) -> Vec<u8> {
        self.frame(mac, ROUTER | OVERRIDE)
    }

    fn frame(&self, mac: [u8; 6], flags: u8) -> Vec<u8> {
        match self.ip {
            IpAddr::V4(ip) => gratuitous_arp(ip, mac),
            IpAddr::V6(ip) => neighbour_advertisement(ip, mac, flags),
        }
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (ip, prefix) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let ip: IpAddr = ip.parse().map_err(|_| {
            format!("{text:?} is not an address: write 10.0.0.100/24 or fd00::100/64")
        })?;
        let (typical, bits) = if ip.is_ipv4() { (24, 32) } else { (64, 128) };
        let prefix =
            prefix.ok_or_else(|| format!("{ip} needs a prefix length, such as {ip}/{typical}"))?;
        let prefix = prefix.parse().ok().filter(|prefix| (1..=bits).contains(prefix));
        let prefix =
            prefix.ok_or_else(|| format!("the prefix length of {ip} must be 1 to {bits}"))?;
        if ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() || ip == Ipv4Addr::BROADCAST
        {
            return Err(format!("{ip} cannot move between machines: use a unicast address"));
        }
        Ok(Self { ip, prefix })
    }
}

impl TryFrom<String> for Address {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)
    }
}

/// RFC 5227, section 2.3.
fn gratuitous_arp(ip: Ipv4Addr, mac: [u8; 6]) -> Vec<u8> {
    let (ip, request) = (ip.octets(), [0, 1, 8, 0, 6, 4, 0, 1]);
    [&[0xff; 6][..], &mac, &[8, 6], &request, &mac, &ip, &[0; 6], &ip].concat()
}

/// RFC 4861, section 7.2.6: to all nodes.
fn neighbour_advertisement(ip: Ipv6Addr, mac: [u8; 6], flags: u8) -> Vec<u8> {
    let (ip, all_nodes) = (ip.octets(), Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets());
    let mut message = [&[136, 0, 0, 0, flags, 0, 0, 0][..], &ip, &[2, 1], &mac].concat();
    let sum = checksum(&[&ip[..], &all_nodes, &[0, 32, 0, 58], &message].concat());
    message[2..4].copy_from_slice(&sum);
    let header = [0x60, 0, 0, 0, 0, 32, 58, 255];
    [&[0x33, 0x33, 0, 0, 0, 1][..], &mac, &[0x86, 0xdd], &header, &ip, &all_nodes, &message]
        .concat()
}

/// RFC 1071, for an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let sum = bytes.as_chunks::<2>().0.iter().fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    });
    (!sum).to_be_bytes()
}

const ROUTER: u8 = 0x80;
const OVERRIDE: u8 = 0x20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_unicast_and_has_a_prefix_length() {
        for text in ["10.0.0.100/24", "10.0.0.100/32", "fd00::100/128"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
        for (text, part) in [
            ("10.0.0.100", "such as 10.0.0.100/24"),
            ("10.0.0.100/33", "must be 1 to 32"),
            ("fd00::1/0", "must be 1 to 128"),
            ("shop/24", "is not an address"),
            ("127.0.0.2/8", "unicast"),
            ("ff02::1/64", "unicast"),
        ] {
            assert!(text.parse::<Address>().unwrap_err().contains(part), "{text}");
        }
    }

    #[test]
    fn only_a_router_sets_the_router_flag() {
        let address: Address = "fe80::1/64".parse().unwrap();
        let frames = [address.announcement([2; 6]), address.router_announcement([2; 6])];
        assert_eq!(frames.each_ref().map(|frame| frame[58]), [0x20, 0xa0]);
        for frame in frames {
            let summed = [&frame[22..54], &[0, 32, 0, 58], &frame[54..]].concat();
            assert_eq!(checksum(&summed), [0, 0]);
        }
    }

    #[test]
    fn the_checksum_is_that_of_rfc_1071() {
        assert_eq!(checksum(&[0, 1, 0xf2, 3, 0xf4, 0xf5, 0xf6, 0xf7]), [0x22, 0x0d]);
    }
}
