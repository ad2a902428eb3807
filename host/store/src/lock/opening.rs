//! Opens the locks of a cluster that has no predecessor.

use std::time::{SystemTime, UNIX_EPOCH};

use super::in_line::DATE_BITS;
use super::keys::{MARKER, Marker};
use crate::client::operations;
use crate::client::transport::complete;
use crate::{Change, Client, StoreError};

/// Lets a new cluster grant locks at once. Normally it first waits for
/// [`DEFAULT_HOLD`](super::DEFAULT_HOLD), until the locks of an earlier epoch have expired. Tokens start
/// from `date`.
///
/// **Call this only for a cluster that has just been created with a new key**, so that no holder
/// can have relied on an earlier one. It has no effect if locks have ever been granted from this
/// store, as after a recovery. Spans above `DEFAULT_HOLD` still wait.
///
/// # Errors
/// If the cluster does not take the change.
pub fn open_locks(client: &mut Client, date: SystemTime) -> Result<(), StoreError> {
    let epoch = complete(operations::need_versions(client))?;
    let date = date.duration_since(UNIX_EPOCH).unwrap_or_default();
    let marker = Marker { epoch, base: date.as_secs().saturating_mul(1 << DATE_BITS) };
    match client.step(&Change::new().if_absent(MARKER).set(MARKER, marker.encode())) {
        Ok(_) | Err(StoreError::Unmet { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
