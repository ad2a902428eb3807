//! Parses the console's commands. No error repeats its input, which may be a secret.

use core::net::{Ipv4Addr, SocketAddrV4};
use core::num::{NonZeroU16, NonZeroU32};

use coracle::{Key, NodeId};
use heapless::Vec;

use crate::settings::{FixedAddress, MAX_OTHERS, MAX_SECRETS, Settings, Wifi};

/// What the board must do for a line.
pub(crate) enum Command {
    /// Nothing more: the line changed the draft.
    Edited,
    Hello(u32),
    Help,
    Status,
    Save,
    Discard,
    Erase,
}

type Parsed<T> = Result<T, &'static str>;

/// Parses a line. A setting is written to `draft`, which an error leaves unchanged.
pub(crate) fn parse(line: &str, draft: &mut Settings, has_wifi: bool) -> Parsed<Command> {
    // Wi-Fi names and passwords may start or end with spaces.
    let (word, exact) = line.split_once(' ').unwrap_or((line, ""));
    match (word, exact.trim()) {
        ("help", "") => return Ok(Command::Help),
        ("status", "") => return Ok(Command::Status),
        ("save", "") => return Ok(Command::Save),
        ("discard", "") => return Ok(Command::Discard),
        ("erase", "") => return Ok(Command::Erase),
        ("help" | "status" | "save" | "discard" | "erase", _) => {
            return Err("this command takes no arguments");
        }
        ("hello", text) => return text.parse().map(Command::Hello).or(Err("write: hello NUMBER")),
        ("id", text) => {
            let id: NonZeroU32 = text.parse().or(Err("the id must be from 1 to 4294967295"))?;
            draft.id = NodeId(id.get());
        }
        ("members", text) => draft.members = members(text)?,
        ("join", text @ ("yes" | "no")) => draft.is_joining = text == "yes",
        ("join", _) => return Err("write: join yes, or join no"),
        ("address", "dhcp") => draft.address = None,
        ("address", text) => draft.address = Some(address(text)?),
        ("port", text) => {
            let port: NonZeroU16 = text.parse().or(Err("the port must be from 1 to 65535"))?;
            draft.port = port.get();
        }
        ("wifi" | "password", _) if !has_wifi => return Err("this board has no Wi-Fi"),
        ("wifi", _) => {
            let name = exact.try_into().ok().filter(|_| !exact.is_empty());
            let name = name.ok_or("a Wi-Fi name has 1 to 32 bytes")?;
            // The old password must not be offered to another network.
            draft.wifi = Wifi { name, ..Wifi::default() };
        }
        ("password", _) => {
            let password = exact.try_into().ok().filter(|_| !(1..8).contains(&exact.len()));
            draft.wifi.password = password.ok_or("a Wi-Fi password has 8 to 63 bytes")?;
        }
        ("keys", text) => draft.keys = keys(text)?,
        ("timing", text) => draft.timing = timing(text)?,
        ("pause", text) => draft.pause = text.parse().or(Err("the pause must be 0 to 65535 ms"))?,
        _ => return Err("unknown command; type help"),
    }
    Ok(Command::Edited)
}

fn members(text: &str) -> Parsed<Vec<(NodeId, SocketAddrV4), MAX_OTHERS>> {
    const FORM: &str = "write: members ID=IP:PORT ID=IP:PORT, with IPv4 addresses";
    let mut members = Vec::<(NodeId, SocketAddrV4), MAX_OTHERS>::new();
    for word in text.split_ascii_whitespace() {
        let (id, at) = word.split_once('=').ok_or(FORM)?;
        let id = NodeId(id.parse().or(Err(FORM))?);
        let at: SocketAddrV4 = at.parse().or(Err(FORM))?;
        if !is_host(*at.ip()) || at.port() == 0 {
            return Err("the board cannot reach a member at a loopback, multicast or zero address");
        }
        if members.iter().any(|other| other.0 == id || other.1 == at) {
            return Err("two members have the same id or address");
        }
        members.push((id, at)).or(Err("a board takes up to 4 other members"))?;
    }
    if members.is_empty() { Err(FORM) } else { Ok(members) }
}

fn address(text: &str) -> Parsed<FixedAddress> {
    const FORM: &str = "write: address dhcp, or address IP/PREFIX [GATEWAY]";
    let (network, gateway) = text.split_once(' ').map_or((text, None), |(a, b)| (a, Some(b)));
    let (ip, prefix) = network.split_once('/').ok_or(FORM)?;
    let address = FixedAddress {
        ip: ip.parse().or(Err(FORM))?,
        prefix: prefix.parse().or(Err(FORM))?,
        gateway: gateway.map(|it| it.trim().parse()).transpose().or(Err(FORM))?,
    };
    if !(1..=30).contains(&address.prefix) {
        return Err("the prefix length must be from 1 to 30");
    }
    if !is_host(address.ip) || !address.contains(address.ip) {
        return Err("that is not the address of a host");
    }
    if address.gateway.is_some_and(|it| !address.contains(it) || !is_host(it) || it == address.ip) {
        return Err("the gateway must be another host on the board's network");
    }
    Ok(address)
}

const fn is_host(ip: Ipv4Addr) -> bool {
    !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast())
}

/// Parses the lines of a key file, joined by spaces.
fn keys(text: &str) -> Parsed<Vec<Key, { MAX_SECRETS + 1 }>> {
    const FORM: &str = "write: keys member HEX, with the 64 digits of the key file, or keys plain";
    const TOO_MANY: &str = "a board takes up to 2 keys, and plain";
    let mut keys = Vec::<Key, { MAX_SECRETS + 1 }>::new();
    let mut words = text.split_ascii_whitespace();
    while let Some(word) = words.next() {
        let key = match word {
            "plain" => Key::Plain,
            "member" => Key::Member(words.next().and_then(secret).ok_or(FORM)?),
            "operator" | "client" => return Err("a board needs the member key"),
            _ => return Err(FORM),
        };
        keys.push(key).or(Err(TOO_MANY))?;
    }
    if keys.is_empty() {
        return Err(FORM);
    }
    if keys.iter().filter(|key| **key != Key::Plain).count() > MAX_SECRETS {
        return Err(TOO_MANY);
    }
    Key::check_all(&keys, true).or(Err("two keys are the same, or have the same name"))?;
    Ok(keys)
}

fn secret(text: &str) -> Option<[u8; 32]> {
    let mut digits = text.chars().map(|digit| digit.to_digit(16));
    let mut secret = [0; 32];
    for byte in &mut secret {
        *byte = u8::try_from(digits.next()?? << 4 | digits.next()??).ok()?;
    }
    digits.next().is_none().then_some(secret)
}

fn timing(text: &str) -> Parsed<[u16; 3]> {
    let mut numbers = text.split_ascii_whitespace().map(|word| word.parse::<u16>().ok());
    match [numbers.next(), numbers.next(), numbers.next(), numbers.next()] {
        [Some(Some(beat)), Some(Some(min)), Some(Some(max)), None]
            if 0 < beat && beat < min && min <= max =>
        {
            Ok([beat, min, max])
        }
        _ => Err("write: timing HEARTBEAT MIN MAX, ascending from 1 to 65535 ms"),
    }
}

/// The answer to `help`.
pub(crate) const HELP: &str = "\
status: shows the state and the saved settings
id NUMBER: the board's member id
members ID=IP:PORT ...: the servers
join yes|no: wait to be added to a running cluster, or form a new one
address dhcp|IP/PREFIX [GATEWAY]: the board's IPv4 address
port NUMBER: its UDP port
wifi NAME: the Wi-Fi network; clears the password
password TEXT: the Wi-Fi password
keys member HEX|plain ...: the lines of the key file
timing HEARTBEAT MIN MAX: the servers' heartbeat and election timeouts, in ms
pause MS: the minimum interval between flash writes for commands
save: stores and applies the changes
discard: drops the changes
erase: erases the settings and the vote";
