//! The commands that inspect, change, back up and recover a cluster.

pub mod backup;
mod confirmation;
mod contents;
pub mod health;
#[cfg(feature = "etcd")]
pub mod import;
pub mod inspect;
pub mod member;
pub mod recover;
pub mod restore;
pub mod resume;
pub mod status;
pub mod upgrade;
