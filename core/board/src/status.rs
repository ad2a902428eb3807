//! The answer to `status`. It has neither keys nor the Wi-Fi password.

use core::fmt::{self, Display, Write};
use core::net::Ipv4Addr;

use crate::settings::{FixedAddress, Settings};

/// The state of the network interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// The state of the cable or the Wi-Fi connection.
    pub link: Link,
    /// The current address, if there is one.
    pub ip: Option<Ipv4Addr>,
    /// The MAC address, for DHCP reservations.
    pub mac: [u8; 6],
}

/// The state of the cable or the Wi-Fi connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// Connected.
    Up,
    /// Not connected, or still connecting.
    #[default]
    Down,
    /// No access point has the Wi-Fi name.
    NotFound,
    /// The access point rejected the password.
    WrongPassword,
    /// Joining the Wi-Fi network failed for another reason.
    Failed,
}

/// Writes one line of an answer.
pub(crate) fn field(out: &mut dyn Write, name: &str, value: &dyn Display) -> fmt::Result {
    write!(out, "# {name}: {value}\r\n")
}

/// Like [`field`], with `none` for a missing value.
pub(crate) fn optional(
    out: &mut dyn Write,
    name: &str,
    value: Option<impl Display>,
) -> fmt::Result {
    match value {
        Some(value) => field(out, name, &value),
        None => field(out, name, &"none"),
    }
}

pub(crate) fn network(out: &mut dyn Write, network: &Network) -> fmt::Result {
    let link = match network.link {
        Link::Up => "up",
        Link::Down => "down",
        Link::NotFound => "Wi-Fi network not found",
        Link::WrongPassword => "Wi-Fi password rejected",
        Link::Failed => "Wi-Fi connection failed",
    };
    field(out, "link", &link)?;
    optional(out, "ip", network.ip)?;
    let [a, b, c, d, e, f] = network.mac;
    field(out, "mac", &format_args!("{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}"))
}

pub(crate) fn settings(out: &mut dyn Write, settings: &Settings, has_wifi: bool) -> fmt::Result {
    optional(out, "id", Some(settings.id.0).filter(|id| *id != 0))?;
    list(out, "members", &settings.members, |out, (id, at)| write!(out, "{}={at}", id.0))?;
    field(out, "join", &yes_or_no(settings.is_joining))?;
    match settings.address {
        None => field(out, "address", &"dhcp"),
        Some(FixedAddress { ip, prefix, gateway: None }) => {
            field(out, "address", &format_args!("{ip}/{prefix}"))
        }
        Some(FixedAddress { ip, prefix, gateway: Some(gateway) }) => {
            field(out, "address", &format_args!("{ip}/{prefix} {gateway}"))
        }
    }?;
    field(out, "port", &settings.port)?;
    if has_wifi {
        field(out, "wifi", &settings.wifi.name)?;
        optional(out, "password", (!settings.wifi.password.is_empty()).then_some("set"))?;
    }
    list(out, "keys", &settings.keys, |out, key| match key.name() {
        0 => out.write_str("plain"),
        name => write!(out, "{name}"),
    })?;
    list(out, "timing", &settings.timing, |out, span| write!(out, "{span}"))?;
    field(out, "pause", &settings.pause)
}

pub(crate) const fn yes_or_no(is_so: bool) -> &'static str {
    if is_so { "yes" } else { "no" }
}

fn list<T>(
    out: &mut dyn Write,
    name: &str,
    items: &[T],
    show: impl Fn(&mut dyn Write, &T) -> fmt::Result,
) -> fmt::Result {
    write!(out, "# {name}:")?;
    for item in items {
        out.write_char(' ')?;
        show(out, item)?;
    }
    out.write_str(if items.is_empty() { " none\r\n" } else { "\r\n" })
}
