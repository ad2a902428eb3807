//! Leases, and what a leader remembers of them: when their clients were heard last.

use coracle::Time;

use super::{Obstacle, SmallStore, records::Life, wide};
use crate::{
    machine::Refusal,
    store::{LOCK_PREFIX, LeaseId, List, MAX_LEASES, MIN_LEASE},
};

/// A lease.
pub(super) struct Lease {
    pub(super) id: LeaseId,
    /// In milliseconds.
    pub(super) span: u64,
    /// When it ends if its client is not heard before. Only leaders count on this and the fields below.
    ends: Time,
    /// Its end is proposed: it is too late to renew it.
    is_ending: bool,
    /// A place in line for a lock is proposed under it, and may not be applied yet.
    is_protected: bool,
}

impl Lease {
    pub(super) const fn new(id: LeaseId, span: u64, now: Time) -> Self {
        Self { id, span, ends: now.plus(span), is_ending: false, is_protected: false }
    }

    fn is_silent(&self, now: Time) -> bool {
        !self.is_ending && self.ends <= now
    }
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    pub(super) fn begin_lease(&mut self, span: u64) -> Result<(), Obstacle> {
        if span < MIN_LEASE {
            return Err(Refusal::SpanTooShort.into());
        }
        let leases = self.leases.len();
        if leases >= MAX_LEASES || wide(leases) >= self.capacity.keys {
            return Err(Refusal::TooManyLeases.into());
        }
        let lease = Lease::new(LeaseId(self.moment.index.0), span, self.moment.time);
        self.leases.push(lease).map_err(|_| Obstacle::NoRoom)
    }

    /// Ends a lease and its keys, and says whether it was there.
    pub(super) fn end_lease(&mut self, lease: LeaseId) -> bool {
        let was_there = self.has_lease(lease);
        if was_there {
            self.leases.retain(|other| other.id != lease);
            self.end_keys_of(lease);
        }
        was_there
    }

    pub(super) fn has_lease(&self, lease: LeaseId) -> bool {
        self.leases.iter().any(|other| other.id == lease)
    }

    /// Keeps clients from releasing a lease.
    pub(super) fn protect(&mut self, lease: LeaseId) {
        if let Some(lease) = self.leases.iter_mut().find(|other| other.id == lease) {
            lease.is_protected = true;
        }
    }

    /// Whether a place in line for a lock exists under this lease, or is proposed.
    pub(super) fn is_of_a_lock(&self, lease: LeaseId) -> bool {
        self.leases.iter().any(|other| other.id == lease && other.is_protected)
            || self.records.iter().any(|(key, record, _)| {
                record.life == Life::Lease(lease.0) && key.starts_with(LOCK_PREFIX)
            })
    }

    /// The span of a lease that goes on.
    pub(super) fn span(&self, lease: LeaseId) -> Option<u64> {
        let found = self.leases.iter().find(|other| other.id == lease);
        found.filter(|lease| !lease.is_ending).map(|lease| lease.span)
    }

    /// A client has renewed its lease. False if that comes too late.
    pub(super) fn hear(&mut self, lease: LeaseId, now: Time) -> bool {
        let Some(lease) = self.leases.iter_mut().find(|other| other.id == lease) else {
            return true;
        };
        if lease.is_ending {
            return false;
        }
        lease.ends = now.plus(lease.span);
        true
    }

    /// A leader begins: it cannot know who was silent before.
    pub(super) fn hear_all(&mut self, now: Time) {
        for lease in &mut self.leases {
            (lease.ends, lease.is_ending) = (now.plus(lease.span), false);
        }
    }

    /// When the first lease, or the first key, ends.
    pub(super) fn first_end(&self) -> Option<Time> {
        let leases = self.leases.iter().filter(|lease| !lease.is_ending).map(|lease| lease.ends);
        leases.chain(self.records.first_deadline().map(Time)).min()
    }

    /// Some of the leases that were silent for too long. They cannot be renewed from now on.
    pub(super) fn take_silent(&mut self, now: Time) -> Option<List<'_, LeaseId>> {
        let silent = self.leases.iter_mut().filter(|lease| lease.is_silent(now));
        let silent = silent.take(ENDED_AT_ONCE).map(|lease| {
            lease.is_ending = true;
            lease.id
        });
        List::write(silent, &mut self.errand)
    }
}

/// More leases end at the next entries.
pub(super) const ENDED_AT_ONCE: usize = 8;

/// The longest number in postcard.
pub(super) const VARINT_BYTES: usize = 10;
