//! The store as a keyspace with ranges and revisions, which is what etcd's API needs.
//!
//! A revision is a [version](crate::Store::version). Keys that are empty or start with a zero byte
//! are in no range.
//!
//! At level 4, which [`Command::Raise`] reaches, these commands take longer keys and values and
//! negative lease ids, and they leave the last of the store's bytes to keys that grow a little.
//!
//! From its first [`Command`] on, a store tracks when each key was created and how often it was set,
//! and its history keeps the record that each change replaced. Older keys count as set once.

mod apply;
mod command;
mod import;
mod keyspace;
mod past;
mod removals;
mod view;

pub(super) use apply::{Receipts, Tracking};
pub use command::{
    Command, Compare, KeyRange, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_LEASE_ID, MIN_SPAN, Step,
    Target, encode_release, encode_renewal, encode_time_left,
};
pub(super) use command::{RAISE, is_granted};
pub use import::{Foreign, Import, Lifetime, Misfit};
pub use keyspace::Keyspace;
pub use past::{Archive, Past, Revision, RevisionError, Update};
pub(super) use removals::Removals;
pub use view::{Item, Outcome, Receipt, View};

#[cfg(test)]
mod tests;
