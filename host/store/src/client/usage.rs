//! How full the store is.

use coracle_machines::store::{Answer, Query};
use serde::Serialize;

use super::{Client, StoreError};

/// The store's contents and capacity. Locks count, but can exceed the capacity by their reserve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Usage {
    /// The number of keys.
    pub keys: u64,
    /// The number of keys at which new ones are refused.
    pub max_keys: u64,
    /// The bytes of keys and values, plus four for each key.
    pub bytes: u64,
    /// The number of bytes beyond which writes are refused.
    pub max_bytes: u64,
    /// The number of leases.
    pub leases: u64,
}

impl Client {
    /// Reads how full the store is. This writes nothing and does not raise the cluster's level.
    ///
    /// # Errors
    /// If no node answers, and [`StoreError::OldMember`] if the one that does is too old.
    pub fn usage(&mut self) -> Result<Usage, StoreError> {
        self.ask(&Query::Usage, |answer| {
            let Answer::Usage { used, capacity, leases } = answer else { return None };
            let (max_keys, max_bytes) = (capacity.keys, capacity.bytes);
            Some(Usage { keys: used.keys, max_keys, bytes: used.bytes, max_bytes, leases })
        })
    }
}
