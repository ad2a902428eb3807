//! The payload of a status reply, in the order of `WIRE.md`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::encode::derived;
use crate::machine::FixedMemory;
use crate::status::{
    Condition, Counters, Crowding, Limits, RoleName, SpareKeys, StaleCredentials, Status, Upgrade,
};
#[cfg(feature = "alloc")]
use crate::status::{DatabaseAlarms, Outsiders};
use crate::types::{EntryId, Epoch, Index, MemberId, NodeId, Term, Ticks};
use crate::version::Version;

impl Status {
    /// Decodes the status in a reply. Returns `None` if the bytes are not one. Later versions may
    /// append fields, which are ignored.
    #[must_use]
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (_, rest) = postcard::take_from_bytes::<Brief<Counters>>(bytes).ok()?;
        let brief: Brief<Counters> = derived(bytes.get(..bytes.len().checked_sub(rest.len())?)?)?;
        let mut status = brief.into_status();
        if !rest.is_empty() {
            let (details, _) = postcard::take_from_bytes::<Details>(rest).ok()?;
            details.add_to(&mut status);
        }
        Some(status)
    }

    /// The payload, with the details if the request has asked for them.
    pub(crate) fn payload(&self, with_details: bool) -> impl Serialize {
        (Brief::of(self), Trailing(with_details.then(|| Details::of(self))))
    }
}

/// What every request gets. The writer borrows the counters, which are most of it.
#[derive(Serialize, Deserialize)]
struct Brief<C> {
    member: MemberId,
    epoch: Epoch,
    role: RoleName,
    condition: Condition,
    term: Term,
    leader: Option<NodeId>,
    commit: Index,
    applied: Index,
    base: EntryId,
    last: EntryId,
    durable: Index,
    log_bytes: u32,
    log_capacity: u32,
    limits: Limits,
    members: u8,
    expected: u8,
    answered: u8,
    counters: C,
}

#[derive(Serialize, Deserialize)]
struct Details {
    is_durable: bool,
    is_full: bool,
    unwritten_for: Ticks,
    leaderless_for: Ticks,
    full_for: Ticks,
    key: u8,
    /// Zeros if the state machine has only one level.
    upgrade: Upgrade,
    is_witness: bool,
    copies: Option<u8>,
    least_copies: u8,
    crowding: Crowding,
    /// A small witness leaves this out if it has no room.
    host: Trailing<Host>,
}

#[derive(Serialize, Deserialize)]
struct Host {
    has_stale_keys: bool,
    has_stale_tokens: bool,
    has_stale_certificate: bool,
    date: Option<u64>,
    other_cluster: Option<NodeId>,
    rolled_back: Option<NodeId>,
    server: Server,
    version: [u8; 3],
    /// From here on, empty fields at the end are left out.
    rest: Trailing<(Option<FixedMemory>, Trailing<Keys>)>,
}

#[derive(Serialize, Deserialize)]
struct Keys {
    spare: SpareKeys,
    #[cfg(feature = "alloc")]
    rare: Trailing<Rare>,
}

#[cfg(feature = "alloc")]
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Rare {
    outsiders: Outsiders,
    never_leads: bool,
    applying: Trailing<Applying>,
}

#[cfg(feature = "alloc")]
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Applying {
    stalled_for: Option<Ticks>,
    database: DatabaseAlarms,
    has_wide_sessions: Trailing<bool>,
}

/// What only a server has.
#[derive(Default, Serialize, Deserialize)]
struct Server {
    /// Zero without a certificate.
    certificate_expires: u64,
    diverged_from: Option<NodeId>,
    has_bad_snapshot: bool,
}

impl<'s> Brief<&'s Counters> {
    const fn of(status: &'s Status) -> Self {
        Self {
            member: status.member,
            epoch: status.epoch,
            role: status.role,
            condition: status.condition,
            term: status.term,
            leader: status.leader,
            commit: status.commit,
            applied: status.applied,
            base: status.base,
            last: status.last,
            durable: status.durable,
            log_bytes: status.log_bytes,
            log_capacity: status.log_capacity,
            limits: status.limits,
            members: status.members,
            expected: status.expected,
            answered: status.answered,
            counters: &status.counters,
        }
    }
}

impl Brief<Counters> {
    fn into_status(self) -> Status {
        Status {
            member: self.member,
            epoch: self.epoch,
            role: self.role,
            condition: self.condition,
            term: self.term,
            leader: self.leader,
            commit: self.commit,
            applied: self.applied,
            base: self.base,
            last: self.last,
            durable: self.durable,
            log_bytes: self.log_bytes,
            log_capacity: self.log_capacity,
            limits: self.limits,
            members: self.members,
            expected: self.expected,
            answered: self.answered,
            counters: self.counters,
            version: Version::UNREPORTED,
            ..Status::default()
        }
    }
}

impl Details {
    fn of(status: &Status) -> Self {
        Self {
            is_durable: status.is_durable,
            is_full: status.is_full,
            unwritten_for: status.unwritten_for,
            leaderless_for: status.leaderless_for,
            full_for: status.full_for,
            key: status.key,
            upgrade: status.upgrade.unwrap_or_default(),
            is_witness: status.is_witness,
            copies: status.copies,
            least_copies: status.least_copies,
            crowding: status.crowding,
            host: Trailing(Some(Host::of(status))),
        }
    }

    fn add_to(self, status: &mut Status) {
        status.is_durable = self.is_durable;
        status.is_full = self.is_full;
        status.unwritten_for = self.unwritten_for;
        status.leaderless_for = self.leaderless_for;
        status.full_for = self.full_for;
        status.key = self.key;
        status.upgrade = Some(self.upgrade).filter(|upgrade| upgrade.known > 0);
        status.is_witness = self.is_witness;
        status.copies = self.copies;
        status.least_copies = self.least_copies;
        status.crowding = self.crowding;
        if let Some(host) = self.host.0 {
            host.add_to(status);
        }
    }
}

impl Host {
    fn of(status: &Status) -> Self {
        let keys = status.spare_keys.map(|spare| Keys {
            spare,
            #[cfg(feature = "alloc")]
            rare: Trailing::unless_default(Rare {
                outsiders: status.outsiders,
                never_leads: status.never_leads,
                applying: Trailing::unless_default(Applying {
                    stalled_for: status.apply_stalled_for,
                    database: status.database,
                    has_wide_sessions: Trailing::unless_default(status.has_wide_sessions),
                }),
            }),
        });
        let has_rest = status.fixed_memory.is_some() || keys.is_some();
        Self {
            has_stale_keys: status.stale.keys,
            has_stale_tokens: status.stale.tokens,
            has_stale_certificate: status.stale.certificate,
            date: status.date,
            other_cluster: status.other_cluster,
            rolled_back: status.rolled_back,
            server: cfg_select! {
                feature = "alloc" => Server {
                    certificate_expires: status.stale.certificate_expires.unwrap_or(0),
                    diverged_from: status.diverged_from,
                    has_bad_snapshot: status.has_bad_snapshot,
                },
                _ => Server::default(),
            },
            version: status.version.numbers(),
            rest: Trailing(has_rest.then_some((status.fixed_memory, Trailing(keys)))),
        }
    }

    fn add_to(self, status: &mut Status) {
        status.stale = StaleCredentials {
            keys: self.has_stale_keys,
            tokens: self.has_stale_tokens,
            certificate: self.has_stale_certificate,
            #[cfg(feature = "alloc")]
            certificate_expires: Some(self.server.certificate_expires).filter(|date| *date > 0),
        };
        status.date = self.date;
        status.other_cluster = self.other_cluster;
        status.rolled_back = self.rolled_back;
        status.version = Version::new(self.version);
        let (fixed_memory, Trailing(keys)) = self.rest.0.unwrap_or((None, Trailing(None)));
        status.fixed_memory = fixed_memory;
        status.spare_keys = keys.as_ref().map(|keys| keys.spare);
        #[cfg(feature = "alloc")]
        {
            status.diverged_from = self.server.diverged_from;
            status.has_bad_snapshot = self.server.has_bad_snapshot;
            let rare = keys.and_then(|keys| keys.rare.0).unwrap_or_default();
            (status.outsiders, status.never_leads) = (rare.outsiders, rare.never_leads);
            let applying = rare.applying.0.unwrap_or_default();
            (status.apply_stalled_for, status.database) = (applying.stalled_for, applying.database);
            status.has_wide_sessions = applying.has_wide_sessions.0.unwrap_or_default();
        }
    }
}

/// The last field of a message, which takes no bytes when absent.
#[derive(Default, PartialEq)]
struct Trailing<T>(Option<T>);

#[cfg(feature = "alloc")]
impl<T: Default + PartialEq> Trailing<T> {
    fn unless_default(value: T) -> Self {
        Self(Some(value).filter(|value| *value != T::default()))
    }
}

impl<T: Serialize> Serialize for Trailing<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(value) => value.serialize(serializer),
            None => serializer.serialize_unit(),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Trailing<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(T::deserialize(deserializer).ok()))
    }
}

#[cfg(test)]
mod tests {
    extern crate std;

    use std::vec::Vec;

    use super::*;

    #[test]
    fn the_details_have_the_bytes_of_the_specification() {
        let status = Status {
            is_durable: true,
            unwritten_for: Ticks(2),
            leaderless_for: Ticks(3),
            full_for: Ticks(4),
            key: 5,
            upgrade: Some(Upgrade { level: 2, known: 4, waits_for: None, epoch_milliseconds: 6 }),
            copies: Some(1),
            least_copies: 2,
            crowding: Crowding { times: 7, last: None },
            stale: StaleCredentials { tokens: true, ..StaleCredentials::default() },
            date: Some(8),
            other_cluster: Some(NodeId(9)),
            version: Version::new([1, 200, 3]),
            fixed_memory: Some(FixedMemory { items: 10, bytes: 11 }),
            spare_keys: Some(SpareKeys([12, 0, 0])),
            ..Status::default()
        };
        let details: [&[u8]; _] = [
            &[1, 0, 2, 3, 4, 5],
            &[2, 4, 0, 6],
            &[0, 1, 1, 2],
            &[7, 0],
            &[0, 1, 0, 1, 8, 1, 9, 0],
            &[0, 0, 0],
            &[1, 200, 3],
            &[1, 10, 11],
            &[12, 0, 0],
        ];
        let bytes = [encode(&status, false), details.concat()].concat();
        assert_eq!(encode(&status, true), bytes);
        assert_eq!(Status::decode(&bytes), Some(status));
    }

    #[cfg(feature = "alloc")]
    #[test]
    fn alarms_of_the_state_machine_follow_the_outsiders() {
        let quiet = Status { spare_keys: Some(SpareKeys::default()), ..Status::default() };
        let database = DatabaseAlarms { is_space_low: true, ..DatabaseAlarms::default() };
        let status = Status { apply_stalled_for: Some(Ticks(9)), database, ..quiet };
        let bytes = [&encode(&quiet, true)[..], &[0; 5], &[1, 9], &[0, 0, 0, 1, 0]].concat();
        assert_eq!(encode(&status, true), bytes);
        assert_eq!(Status::decode(&bytes), Some(status));
    }

    #[cfg(feature = "alloc")]
    #[test]
    fn wide_sessions_come_last() {
        let plain = Status { spare_keys: Some(SpareKeys::default()), ..Status::default() };
        let status = Status { has_wide_sessions: true, ..plain };
        let bytes = [&encode(&plain, true)[..], &[0; 11], &[1]].concat();
        assert_eq!(encode(&status, true), bytes);
        assert_eq!(Status::decode(&bytes), Some(status));
    }

    #[test]
    fn the_fields_of_a_later_version_are_ignored() {
        let status = Status { is_full: true, ..Status::default() };
        // No fixed memory, spare keys or outsiders, and then something new.
        let later = [&encode(&status, true)[..], &[0; 9], &[7]].concat();
        let expected = Status { spare_keys: Some(SpareKeys::default()), ..status };
        assert_eq!(Status::decode(&later), Some(expected));
    }

    #[test]
    fn a_status_that_ends_before_the_version_is_that_of_the_first_release() {
        let (brief, whole) = (encode(&Status::default(), false), encode(&Status::default(), true));
        for details in [0, 15, 21, 22, 24] {
            let status = Status::decode(&whole[..brief.len() + details]).unwrap();
            assert_eq!(status.version.numbers(), [0, 1, 0], "{details} bytes");
        }
        assert_eq!(Status::decode(&whole).unwrap().version, Version::CURRENT);
        assert_eq!(Status::decode(&brief[..brief.len() - 1]), None);
    }

    fn encode(status: &Status, with_details: bool) -> Vec<u8> {
        postcard::to_slice(&status.payload(with_details), &mut [0; 300]).unwrap().to_vec()
    }
}
