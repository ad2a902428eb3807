//! The HTTP side of a coracle cluster.
//!
//! A [`Gateway`] answers HTTP beside a node or a local cluster, in threads of its own: it speaks to the nodes as
//! any client does, by datagrams, so that nothing a browser does can hold up a node.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod backend;
mod clients;
mod gateway;
pub mod integer;
mod live;
mod reply;
mod routes;

pub use backend::Backend;
pub use gateway::{Certificate, Ending, Gateway, Settings, Tokens, operator_token, token};
pub use live::{Actor, Fate, Report, Scene, Sightings, Tap};
