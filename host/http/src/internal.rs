//! What only coracle's own packages need. It may change in any release.

pub use crate::batcher::Batcher;
pub use crate::budget::Reservation;
pub use crate::gateway::{
    Busy, Connections, Ending, Grant, Lack, Lane, Lasting, Peer, Protocol, Stream, monitor_token,
    operator_token, read_chain, read_key, token,
};
pub use crate::scene::{Actor, Fate, Scene};
pub use crate::sightings::{Report, Sightings, Tap};

/// The routes of the homework's integer.
pub mod integer {
    pub use crate::integer::*;
}
