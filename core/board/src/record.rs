//! The stored form of the settings. Numbers are little-endian, and unused bytes are zero.
//!
//! ```text
//! version: 1 | id: 4 | is joining: 1 | port: 2 | timing: 3 x 2 | pause: 2
//! prefix, or zero for DHCP: 1 | address: 4 | gateway: 4
//! count: 1 | for each member: id: 4, address: 4, port: 2
//! count: 1 | for each key: 0 for plain, or 1 and a secret: 32
//! length: 1 | Wi-Fi name | length: 1 | Wi-Fi password
//! ```

use core::net::{Ipv4Addr, SocketAddrV4};

use coracle::{Key, NodeId};
use heapless::{String, Vec};

use crate::settings::{
    FixedAddress, MAX_OTHERS, MAX_SECRETS, NAME_BYTES, PASSWORD_BYTES, Settings, Wifi,
};

pub(crate) type Record = [u8; RECORD_BYTES];

pub(crate) fn encode(settings: &Settings) -> Record {
    const {
        let lists = (1 + MAX_OTHERS * 10) + (2 + MAX_SECRETS * 33);
        assert!(25 + lists + 2 + NAME_BYTES + PASSWORD_BYTES <= RECORD_BYTES);
    }
    let mut record = [0; RECORD_BYTES];
    let mut rest = record.iter_mut();
    let mut put = |bytes: &[u8]| bytes.iter().zip(&mut rest).for_each(|(from, to)| *to = *from);
    let short = |length: usize| [length.to_le_bytes()[0]];
    put(&[VERSION]);
    put(&settings.id.0.to_le_bytes());
    put(&[settings.is_joining.into()]);
    put(&settings.port.to_le_bytes());
    settings.timing.iter().for_each(|span| put(&span.to_le_bytes()));
    put(&settings.pause.to_le_bytes());
    match settings.address {
        None => put(&[0; 9]),
        Some(FixedAddress { ip, prefix, gateway }) => {
            put(&[prefix]);
            put(&ip.octets());
            put(&gateway.unwrap_or(Ipv4Addr::UNSPECIFIED).octets());
        }
    }
    put(&short(settings.members.len()));
    for (id, at) in &settings.members {
        put(&id.0.to_le_bytes());
        put(&at.ip().octets());
        put(&at.port().to_le_bytes());
    }
    put(&short(settings.keys.len()));
    for key in &settings.keys {
        if let Key::Member(secret) = key {
            put(&[1]);
            put(secret);
        } else {
            put(&[0]);
        }
    }
    for text in [settings.wifi.name.as_str(), settings.wifi.password.as_str()] {
        put(&short(text.len()));
        put(text.as_bytes());
    }
    record
}

/// Returns `None` for a record of another version.
pub(crate) fn decode(record: &Record) -> Option<Settings> {
    let mut reader = Reader(record);
    if reader.byte()? != VERSION {
        return None;
    }
    let (id, is_joining, port) = (reader.id()?, reader.byte()? != 0, reader.number()?);
    let timing = [reader.number()?, reader.number()?, reader.number()?];
    let pause = reader.number()?;
    let (prefix, ip, gateway) = (reader.byte()?, reader.ip()?, reader.ip()?);
    let gateway = Some(gateway).filter(|it| !it.is_unspecified());
    let address = (prefix != 0).then_some(FixedAddress { ip, prefix, gateway });
    let mut members = Vec::new();
    for _ in 0..reader.byte()? {
        members.push((reader.id()?, SocketAddrV4::new(reader.ip()?, reader.number()?))).ok()?;
    }
    let mut keys = Vec::new();
    for _ in 0..reader.byte()? {
        let key = match reader.byte()? {
            0 => Key::Plain,
            1 => Key::Member(reader.take()?),
            _ => return None,
        };
        keys.push(key).ok()?;
    }
    let wifi = Wifi { name: reader.text()?, password: reader.text()? };
    Some(Settings { id, members, is_joining, address, port, wifi, keys, timing, pause })
}

struct Reader<'r>(&'r [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.take().map(u8::from_le_bytes)
    }

    fn number(&mut self) -> Option<u16> {
        self.take().map(u16::from_le_bytes)
    }

    fn id(&mut self) -> Option<NodeId> {
        self.take().map(u32::from_le_bytes).map(NodeId)
    }

    fn ip(&mut self) -> Option<Ipv4Addr> {
        self.take::<4>().map(Ipv4Addr::from)
    }

    fn text<const N: usize>(&mut self) -> Option<String<N>> {
        let length = usize::from(self.byte()?);
        str::from_utf8(self.0.split_off(..length)?).ok()?.try_into().ok()
    }
}

/// The longest record that `LastRecord` takes. The length is part of the format.
pub(crate) const RECORD_BYTES: usize = 252;
const VERSION: u8 = 1;
