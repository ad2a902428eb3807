//! A model of the protocol that keeps a cluster without storage safe.
//!
//! [`rules`] models one process over an abstract Raft. [`world`] holds all processes and a network
//! that keeps every message and delivers any of them at any time, any number of times. [`walk`] and
//! [`search`] choose the steps, and [`invariants`] checks each. [`mistakes`] lists the bugs that
//! must be found. Not modelled: pre-vote, quorum checks, leases, snapshots and time.
//!
//! [`sealed`] is a separate model, of sealed datagrams.

pub mod invariants;
pub mod message;
pub mod mistakes;
pub mod rules;
pub mod sealed;
pub mod search;
pub mod walk;
pub mod world;
