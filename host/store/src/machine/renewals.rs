//! The leader's lease timers, which are neither logged nor snapshotted.

use std::collections::{BTreeMap, BTreeSet};

use coracle::{Term, Time};
use coracle_machines::internal::Takeover;
use coracle_machines::store::LeaseId;

use super::records::Terms;

/// When each lease expires without another renewal.
///
/// Every node keeps this, but only the leader's copy matters.
#[derive(Clone, Debug, Default)]
pub(super) struct Renewals {
    /// The deadline of each lease.
    ends: BTreeMap<LeaseId, u64>,
    by_end: BTreeSet<(u64, LeaseId)>,
    /// Leases whose expiry is proposed. They cannot be renewed until that is decided.
    ending: Vec<LeaseId>,
    /// A place in line for a lock is proposed under them, and may not be applied yet.
    protected: BTreeSet<LeaseId>,
    /// When this node became leader. All leases count as renewed then.
    led_since: u64,
    pub(super) takeover: Takeover,
    /// Leases that were renewed, and whose limit has yet to be lifted.
    unconfirmed: BTreeSet<LeaseId>,
}

impl Renewals {
    /// Restarts all timers, up to their limits: a new leader does not know of earlier renewals.
    pub(super) fn lead(
        &mut self,
        term: Term,
        now: Time,
        leases: impl Iterator<Item = (LeaseId, Terms)> + Clone,
    ) {
        let needs_doubt = leases.clone().any(|(_, terms)| terms.limit.is_none());
        if !self.takeover.begin(term, needs_doubt) {
            self.unconfirmed.clear();
        }
        self.led_since = now.0;
        self.ending.clear();
        let ends = leases.map(|(lease, Terms { span, limit, .. })| {
            let (full, limit) =
                (now.plus(span), limit.filter(|_| !self.unconfirmed.contains(&lease)));
            (lease, limit.map_or(full, |limit| limit.min(full)).0)
        });
        self.ends = ends.collect();
        self.by_end = self.ends.iter().map(|(lease, end)| (*end, *lease)).collect();
    }

    /// Records a renewal. Returns false if it cannot be answered until its confirmation is applied.
    pub(super) fn renew(&mut self, lease: LeaseId, terms: Terms, now: Time) -> bool {
        self.restart_timer(lease, terms.span, now.0);
        if self.takeover.needs_confirmation(terms.limit) {
            self.unconfirmed.insert(lease);
        }
        self.takeover.accepts(terms.limit, terms.span, now)
    }

    /// The milliseconds until a lease expires.
    pub(super) fn left(&self, lease: LeaseId, now: Time) -> Option<u64> {
        self.ends.get(&lease).map(|end| Time(*end).since(now))
    }

    /// Whether a doubt or a confirmation has to be logged.
    pub(super) fn has_unlogged(&self) -> bool {
        self.takeover.is_pending() || !self.unconfirmed.is_empty()
    }

    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = LeaseId> {
        self.unconfirmed.iter().copied()
    }

    pub(super) fn confirm(&mut self, lease: LeaseId) {
        self.unconfirmed.remove(&lease);
    }

    /// Restarts a lease's timer. A new leader may apply a grant long after its timestamp.
    pub(super) fn restart_timer(&mut self, lease: LeaseId, span: u64, now: u64) {
        let end = now.max(self.led_since).saturating_add(span);
        if let Some(old) = self.ends.insert(lease, end) {
            self.by_end.remove(&(old, lease));
        }
        self.by_end.insert((end, lease));
    }

    /// Drops a lease that has ended.
    pub(super) fn forget(&mut self, lease: LeaseId) {
        if let Some(end) = self.ends.remove(&lease) {
            self.by_end.remove(&(end, lease));
        }
        self.ending.retain(|other| *other != lease);
        self.protected.remove(&lease);
        self.unconfirmed.remove(&lease);
    }

    /// Prevents clients from revoking a lease, if it exists.
    pub(super) fn protect(&mut self, lease: LeaseId) {
        if self.ends.contains_key(&lease) {
            self.protected.insert(lease);
        }
    }

    pub(super) fn is_protected(&self, lease: LeaseId) -> bool {
        self.protected.contains(&lease)
    }

    pub(super) fn is_ending(&self, lease: LeaseId) -> bool {
        self.ending.contains(&lease)
    }

    /// When the next lease expires; zero if an expiry has to be proposed again.
    pub(super) fn next(&self) -> Option<u64> {
        if self.ending.is_empty() { self.by_end.first().map(|(end, _)| *end) } else { Some(0) }
    }

    /// The batch of leases to expire now, which can no longer be renewed.
    pub(super) fn end(&mut self, now: u64, is_enough: impl Fn(&[LeaseId]) -> bool) -> &[LeaseId] {
        if self.ending.is_empty() {
            for (_, lease) in self.by_end.iter().take_while(|(end, _)| *end <= now) {
                self.ending.push(*lease);
                if is_enough(&self.ending) {
                    break;
                }
            }
        }
        &self.ending
    }
}
