//! The keys, and the indexes for their expiry.

use std::collections::{BTreeMap, BTreeSet};

use coracle::Time;
use coracle_machines::internal::lease_limit;
use coracle_machines::store::{KEY_OVERHEAD, LeaseId};

use super::map::{Bytes, Map};

/// All keys in order, indexed by deadline and by lease.
#[derive(Clone, Debug, Default)]
pub(super) struct Records {
    map: Map<Record>,
    /// The bytes of keys and values, plus four per key.
    bytes: u64,
    /// The keys with a TTL, by deadline.
    deadlines: BTreeSet<(u64, Bytes)>,
    leases: BTreeMap<LeaseId, Lease>,
    /// The leases that have a limit, ordered by it.
    limits: BTreeSet<(Time, LeaseId)>,
}

/// A key's value and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(super) value: Bytes,
    /// The entry that set it; zero if that was before level 2.
    pub(super) version: u64,
    pub(super) end: End,
    /// The entry that created it, and how often it was set since. Unless the store tracks these,
    /// they are `version` and 1.
    pub(super) created: u64,
    pub(super) count: u64,
}

/// When a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Never,
    /// At this time.
    At(u64),
    /// With this lease.
    With(LeaseId),
}

/// The replicated state of a lease.
#[derive(Clone, Debug, Default)]
pub(super) struct Lease {
    pub(super) terms: Terms,
    pub(super) keys: BTreeSet<Bytes>,
}

/// How long a lease lasts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Terms {
    /// In milliseconds from each renewal.
    pub(super) span: u64,
    /// The time beyond which a new leader does not extend it.
    pub(super) limit: Option<Time>,
    /// The entry that granted it, unless its id is that index.
    pub(super) began: Option<u64>,
}

impl Record {
    /// Its version, in a store that reached level 2 at `origin`.
    pub(super) const fn version_from(&self, origin: u64) -> u64 {
        if self.version == 0 { origin } else { self.version }
    }
}

impl Records {
    pub(super) const fn map(&self) -> &Map<Record> {
        &self.map
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Record> {
        self.map.get(key)
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn leases(&self) -> &BTreeMap<LeaseId, Lease> {
        &self.leases
    }

    /// Sets a key, and returns its previous record. Its lease must exist.
    pub(super) fn set(&mut self, key: &Bytes, record: Record) -> Option<Record> {
        let end = record.end;
        self.bytes += record_bytes(key.len(), record.value.len());
        let old = self.map.insert(key.clone(), record);
        if let Some(old) = &old {
            self.unlink(key, old);
        }
        match end {
            End::Never => {}
            End::At(time) => {
                self.deadlines.insert((time, key.clone()));
            }
            End::With(lease) => {
                self.leases.entry(lease).or_default().keys.insert(key.clone());
            }
        }
        old
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Option<(Bytes, Record)> {
        let (key, old) = self.map.remove(key)?;
        self.unlink(&key, &old);
        Some((key, old))
    }

    /// The earliest deadline of a key, and the key.
    pub(super) fn first_deadline(&self) -> Option<&(u64, Bytes)> {
        self.deadlines.first()
    }

    pub(super) fn begin_lease(&mut self, lease: LeaseId, terms: Terms) {
        self.leases.entry(lease).or_default().terms = terms;
        self.limits.extend(terms.limit.map(|limit| (limit, lease)));
    }

    /// The earliest limit of a lease.
    pub(super) fn first_limit(&self) -> Option<Time> {
        self.limits.first().map(|(limit, _)| *limit)
    }

    /// Gives a limit to every lease that has none.
    pub(super) fn doubt(&mut self, now: Time) {
        for (id, Lease { terms, .. }) in &mut self.leases {
            let limit = *terms.limit.get_or_insert(lease_limit(now, terms.span));
            self.limits.insert((limit, *id));
        }
    }

    pub(super) fn lift_limit(&mut self, id: LeaseId) {
        if let Some(limit) = self.leases.get_mut(&id).and_then(|lease| lease.terms.limit.take()) {
            self.limits.remove(&(limit, id));
        }
    }

    /// Deletes a lease and its keys, and returns them in order.
    pub(super) fn end_lease(&mut self, lease: LeaseId) -> Option<Vec<(Bytes, Record)>> {
        self.lift_limit(lease);
        let Lease { keys, .. } = self.leases.remove(&lease)?;
        Some(keys.iter().filter_map(|key| self.delete(key)).collect())
    }

    fn unlink(&mut self, key: &Bytes, old: &Record) {
        self.bytes -= record_bytes(key.len(), old.value.len());
        match old.end {
            End::Never => {}
            End::At(time) => {
                self.deadlines.remove(&(time, key.clone()));
            }
            End::With(lease) => {
                if let Some(lease) = self.leases.get_mut(&lease) {
                    lease.keys.remove(key);
                }
            }
        }
    }
}

/// The bytes that a key counts against the capacity.
pub(super) const fn record_bytes(key: usize, value: usize) -> u64 {
    (KEY_OVERHEAD + key + value) as u64
}
