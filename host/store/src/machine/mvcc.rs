//! The store as a keyspace with ranges and revisions, which is what etcd's API needs.
//!
//! A revision is a [version](crate::Store::version). Keys that are empty or start with a zero byte
//! are in no range.
//!
//! From its first [`Command`] on, a store tracks when each key was created and how often it was set,
//! and its history keeps the record that each change replaced. Older keys count as set once.

mod apply;
mod command;
mod past;
mod removals;
mod view;

pub(super) use apply::{Receipts, Tracking};
pub(super) use command::is_granted;
pub use command::{
    Command, Compare, KeyRange, MIN_SPAN, Step, Target, encode_release, encode_renewal,
    encode_time_left,
};
pub use past::{Past, Revision, RevisionError, Update};
pub(super) use removals::Removals;
pub use view::{Item, Outcome, Receipt, View};

#[cfg(test)]
mod tests;
