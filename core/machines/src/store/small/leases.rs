//! Leases, and the timers that the leader keeps for them.

use coracle::Time;
use heapless::Vec;

use super::{ApplyError, SmallStore, records::Life, wide};
use crate::{
    machine::Refusal,
    store::{LOCK_PREFIX, LeaseId, List, MAX_LEASES, lease_limit, room::SMALL_RESERVE_KEYS},
};

/// All leases, ordered by id: `main`, followed by the reserve for locks once that is full.
pub(super) struct Leases<const COUNT: usize> {
    main: Vec<Lease, COUNT>,
    reserve: Vec<Lease, SMALL_RESERVE_KEYS>,
}

/// A lease.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) id: LeaseId,
    /// In milliseconds.
    pub(super) span: u64,
    /// The logged time beyond which a new leader does not extend it.
    pub(super) limit: Option<Time>,
    /// When it expires without a renewal. This and the fields below are not replicated.
    ends: Time,
    /// Its expiry is proposed, so it can no longer be renewed.
    is_ending: bool,
    /// A place in line for a lock is proposed under it, and may not be applied yet.
    is_protected: bool,
    /// It was renewed, and its limit has yet to be lifted.
    is_unconfirmed: bool,
}

impl Lease {
    pub(super) const fn new(id: LeaseId, span: u64, limit: Option<Time>, now: Time) -> Self {
        let ends = now.plus(span);
        Self { id, span, limit, ends, is_ending: false, is_protected: false, is_unconfirmed: false }
    }
}

impl<const COUNT: usize> Leases<COUNT> {
    pub(super) const fn new() -> Self {
        Self { main: Vec::new(), reserve: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        self.main.clear();
        self.reserve.clear();
    }

    pub(super) fn len(&self) -> usize {
        self.main.len().saturating_add(self.reserve.len())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.main.iter().chain(&self.reserve)
    }

    /// Appends a lease, and returns whether it fitted.
    #[must_use]
    pub(super) fn push(&mut self, lease: Lease) -> bool {
        self.main.push(lease).or_else(|lease| self.reserve.push(lease)).is_ok()
    }

    fn iter_mut(&mut self) -> impl Iterator<Item = &mut Lease> {
        self.main.iter_mut().chain(&mut self.reserve)
    }

    fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.iter().find(|lease| lease.id == id)
    }

    fn get_mut(&mut self, id: LeaseId) -> Option<&mut Lease> {
        self.iter_mut().find(|lease| lease.id == id)
    }

    fn remove(&mut self, id: LeaseId) {
        self.main.retain(|lease| lease.id != id);
        // The oldest lease of the reserve moves up, which keeps the order.
        self.reserve.retain(|lease| lease.id != id && self.main.push(*lease).is_err());
    }
}

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    /// Grants a lease, allowing `extra` more than the capacity does.
    pub(super) fn begin_lease(&mut self, span: u64, extra: u64) -> Result<(), ApplyError> {
        if wide(self.leases.len()) >= self.capacity.keys.min(wide(MAX_LEASES)).saturating_add(extra)
        {
            return Err(Refusal::TooManyLeases.into());
        }
        let lease = Lease::new(LeaseId(self.moment.index.0), span, None, self.moment.time);
        if self.leases.push(lease) { Ok(()) } else { Err(ApplyError::NoRoom) }
    }

    /// Deletes a lease and its keys, and returns whether it existed.
    pub(super) fn end_lease(&mut self, lease: LeaseId) -> bool {
        let was_there = self.has_lease(lease);
        if was_there {
            self.leases.remove(lease);
            self.end_keys_of(lease);
        }
        was_there
    }

    /// Gives a limit to every lease that has none.
    pub(super) fn doubt(&mut self) {
        for lease in self.leases.iter_mut() {
            lease.limit.get_or_insert(lease_limit(self.moment.time, lease.span));
        }
        self.takeover.finish();
    }

    /// Lifts a lease's limit.
    pub(super) fn confirm(&mut self, lease: LeaseId) {
        if let Some(lease) = self.leases.get_mut(lease) {
            (lease.limit, lease.is_unconfirmed) = (None, false);
        }
    }

    pub(super) fn has_lease(&self, lease: LeaseId) -> bool {
        self.leases.get(lease).is_some()
    }

    /// Prevents clients from revoking a lease.
    pub(super) fn protect(&mut self, lease: LeaseId) {
        if let Some(lease) = self.leases.get_mut(lease) {
            lease.is_protected = true;
        }
    }

    /// Whether a place in line for a lock exists under this lease, or is proposed.
    pub(super) fn is_of_a_lock(&self, lease: LeaseId) -> bool {
        self.leases.get(lease).is_some_and(|lease| lease.is_protected)
            || self.records.iter().any(|(key, record, _)| {
                record.life == Life::Lease(lease.0) && key.starts_with(LOCK_PREFIX)
            })
    }

    /// The span of a lease, if it is certain to last that long from now.
    pub(super) fn span(&self, lease: LeaseId) -> Option<u64> {
        let is_covered = |it: &&Lease| self.takeover.covers(it.limit, it.span, self.era.time());
        let found = self.leases.get(lease).filter(is_covered).filter(|_| !self.is_stranded(lease));
        found.filter(|lease| !lease.is_ending).map(|lease| lease.span)
    }

    /// Whether a lease can only expire, because its holder may rely on keys that a recovery has lost.
    fn is_stranded(&self, lease: LeaseId) -> bool {
        lease.predates_recovery(self.era.moment().index.0)
    }

    /// Records a renewal. Returns false if it cannot be answered yet.
    pub(super) fn record_renewal(&mut self, lease: LeaseId, now: Time) -> bool {
        let is_stranded = self.is_stranded(lease);
        let Some(lease) = self.leases.get_mut(lease).filter(|_| !is_stranded) else { return true };
        if lease.is_ending {
            return false;
        }
        lease.ends = now.plus(lease.span);
        lease.is_unconfirmed |= self.takeover.needs_confirmation(lease.limit);
        self.takeover.accepts(lease.limit, lease.span, now)
    }

    /// Restarts all timers, up to their limits: a new leader does not know of earlier renewals.
    pub(super) fn restart_timers(&mut self, now: Time) {
        let needs_doubt = self.leases.iter().any(|lease| lease.limit.is_none());
        let is_resumed = self.takeover.begin(self.era.leading_term(), needs_doubt);
        for lease in self.leases.iter_mut() {
            lease.is_unconfirmed &= is_resumed;
            let (full, limit) =
                (now.plus(lease.span), lease.limit.filter(|_| !lease.is_unconfirmed));
            (lease.ends, lease.is_ending) = (limit.map_or(full, |limit| limit.min(full)), false);
        }
    }

    pub(super) const fn needs_doubt(&self) -> bool {
        self.has_level_3() && self.takeover.is_pending()
    }

    pub(super) fn needs_confirmation(&self) -> bool {
        self.has_level_3() && self.leases.iter().any(|lease| lease.is_unconfirmed)
    }

    /// The next batch of leases to confirm.
    pub(super) fn unconfirmed(&mut self) -> Option<List<'_, LeaseId>> {
        let leases = self.leases.iter().filter(|lease| lease.is_unconfirmed);
        List::write(leases.take(LEASES_PER_ERRAND).map(|lease| lease.id), &mut self.errand)
    }

    /// When the first lease or key expires. An expiry stays due until it is applied, because the
    /// log may have been full.
    pub(super) fn first_end(&self) -> Option<Time> {
        let leases = self.leases.iter().map(|it| if it.is_ending { Time(0) } else { it.ends });
        leases.chain(self.records.first_deadline().map(Time)).min()
    }

    /// The next batch of expired leases, which can no longer be renewed. It stays the same until it
    /// is applied.
    pub(super) fn take_expired(&mut self, now: Time) -> Option<List<'_, LeaseId>> {
        if !self.leases.iter().any(|lease| lease.is_ending) {
            let silent = self.leases.iter_mut().filter(|lease| lease.ends <= now);
            silent.take(LEASES_PER_ERRAND).for_each(|lease| lease.is_ending = true);
        }
        let ending = self.leases.iter().filter(|lease| lease.is_ending);
        List::write(ending.map(|lease| lease.id), &mut self.errand)
    }
}

/// The most leases in one of the leader's own commands.
pub(super) const LEASES_PER_ERRAND: usize = 8;

/// The longest integer in postcard, in bytes.
pub(super) const VARINT_BYTES: usize = 10;
