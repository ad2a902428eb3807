//! What etcd's API reads from a store.

use std::sync::{Arc, PoisonError};

use super::command::{MIN_LEASE_ID, external, granted};
use super::{Archive, Receipt, View};
use crate::Store;

/// A [`Store`] as a keyspace with ranges and revisions.
pub trait Keyspace {
    /// The keys as they are now.
    #[must_use]
    fn view(&self) -> View;

    /// The ids of the leases from [`Grant`](super::Command::Grant).
    #[must_use]
    fn granted_leases(&self) -> Vec<i64>;

    /// The duration in milliseconds and the keys of a lease from [`Grant`](super::Command::Grant).
    #[must_use]
    fn granted_lease(&self, id: i64) -> Option<(u64, impl Iterator<Item = &Arc<[u8]>>)>;

    /// Whether the store tracks revisions, and a watch could start at the present one. If not, commit
    /// any [`Command`](super::Command) first.
    #[must_use]
    fn has_revisions(&self) -> bool;

    /// The keys and the history as they are now.
    #[must_use]
    fn archive(&self) -> Archive;

    /// Whether the cluster has reached level 4.
    #[must_use]
    fn has_level_4(&self) -> bool;

    /// Fills `receipt` when this store applies the transaction with this tag, which should be random.
    /// It stays empty if the store receives a snapshot instead.
    fn expect(&self, tag: u64, receipt: &Receipt);
}

impl Keyspace for Store {
    fn view(&self) -> View {
        View { map: self.records.map().clone(), origin: self.origin }
    }

    fn granted_leases(&self) -> Vec<i64> {
        self.records.leases().range(granted(MIN_LEASE_ID)..).map(|(id, _)| external(*id)).collect()
    }

    fn granted_lease(&self, id: i64) -> Option<(u64, impl Iterator<Item = &Arc<[u8]>>)> {
        self.records.leases().get(&granted(id)).map(|lease| (lease.terms.span, lease.keys.iter()))
    }

    fn has_revisions(&self) -> bool {
        self.tracking.is_some() && self.oldest_change() <= self.version()
    }

    fn archive(&self) -> Archive {
        Archive {
            view: self.view(),
            version: self.version(),
            tracking: self.tracking,
            timeline: self.history.timeline().clone(),
            oldest: self.oldest_change(),
            removals: self.removals.clone(),
        }
    }

    fn has_level_4(&self) -> bool {
        self.now().level >= 4
    }

    fn expect(&self, tag: u64, receipt: &Receipt) {
        let mut receipts = self.receipts.0.lock().unwrap_or_else(PoisonError::into_inner);
        if receipts.len() == receipts.capacity() {
            receipts.retain(|_, receipt| receipt.strong_count() > 0);
        }
        receipts.insert(tag, Arc::downgrade(receipt));
    }
}
