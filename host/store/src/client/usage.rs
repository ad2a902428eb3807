//! How full the store is.

use coracle_machines::store::{Answer, Capacity, Query};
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

/// What one node can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resources {
    /// The bytes of memory that it may use, if it knows.
    pub memory: Option<u64>,
    /// The capacity that applies when it leads.
    pub configured: Capacity,
}

impl Client {
    /// Reads how full the store is. This writes nothing and does not raise the cluster's level.
    ///
    /// # Errors
    /// If no node answers.
    pub fn usage(&mut self) -> Result<Usage, StoreError> {
        self.ask(&<Query>::Usage, |answer| {
            let Answer::Usage { used, capacity, leases } = answer else { return None };
            let (max_keys, max_bytes) = (capacity.keys, capacity.bytes);
            Some(Usage { keys: used.keys, max_keys, bytes: used.bytes, max_bytes, leases })
        })
    }
}

/// Reads what the node that answers can hold. To choose the node, give the session one server.
///
/// # Errors
/// If no node answers, and [`StoreError::Unsupported`] if the one that does is a board.
pub fn resources(client: &mut Client) -> Result<Resources, StoreError> {
    let resources = client.ask(&<Query>::Memory, |answer| match answer {
        Answer::Memory { bytes, configured } => {
            Some(Some(Resources { memory: Some(bytes).filter(|bytes| *bytes > 0), configured }))
        }
        Answer::Lease(None) => Some(None),
        _ => None,
    })?;
    resources.ok_or(StoreError::Unsupported)
}
