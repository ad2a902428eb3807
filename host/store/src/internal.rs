//! What only coracle's own packages need. It may change in any release.

pub use crate::answers::event_position;
pub use crate::backup::imported_backup;
pub use crate::client::transport::{
    CommandError, Committed, Renewal, Request, Transport, complete,
};
pub use crate::client::{Entries, Entry, Reader, Resources, Span, operations, resources};
pub use crate::local::{LocalMember, LocalWatch};
pub use crate::lock::claim::{Claim, ParseClaimError};
pub use crate::lock::contender::Next;
pub use crate::lock::keys::is_lock_name;
pub use crate::lock::lines::release_places;
pub use crate::lock::opening::open_locks;
pub use crate::lock::question::Question;
pub use crate::lock::waiter::{Lookout, Waiter};
pub use crate::machine::{Key, SnapshotProgress, StoreSettings, mvcc};
pub use crate::numbers::{DISTANT, lease_id, lease_index};
pub use crate::watch_index::WatchIndex;

/// Commands as bytes, for programs that submit them themselves.
pub mod direct {
    pub use crate::direct::*;
}

/// The health of a whole cluster.
pub mod health {
    pub use crate::health::*;
}

/// The replicated integer.
pub mod integer {
    pub use crate::integer::*;
}

/// The JSON of the command line and HTTP.
pub mod json {
    pub use crate::json::*;
}

/// The memory that a store's limit takes.
pub mod memory {
    pub use crate::memory::*;
}
