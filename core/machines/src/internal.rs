//! What only coracle's own packages need. It may change in any release.

pub use crate::store::room::{LOCK_MARKER, is_lock_key};
pub use crate::store::rules::{deadline, is_listed};
pub use crate::store::takeover::{Takeover, lease_limit};
