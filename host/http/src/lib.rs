//! An HTTP API for a coracle cluster: the store, locks, probes, metrics and a live page.
//!
//! **This crate is part of the `coracle` program.** Other programs may rely on [`Gateway::start`] with
//! its [`Settings`], and on a [`Backend`]'s `session` and `member`. The other methods may change in any
//! release.
//!
//! A [`Gateway`] serves HTTP on its own thread, next to a node or a local cluster. If its
//! [`Backend`] provides a [member](Backend::member), the store's requests go straight to it.
//! Otherwise the gateway uses sessions, like any other client. Either way, no HTTP client can delay
//! a node.
//!
//! ```no_run
//! use std::io;
//! use std::net::SocketAddr;
//! use std::sync::Arc;
//!
//! use coracle::Server;
//! use coracle_http::{Backend, Gateway, Settings};
//! use coracle_server::Session;
//!
//! /// The member at this address.
//! struct Member(SocketAddr);
//!
//! impl Backend for Member {
//!     fn session(&self) -> io::Result<Session> {
//!         Session::new(&[Server { address: self.0, id: None }])
//!     }
//! }
//!
//! fn main() -> io::Result<()> {
//!     let settings = Settings::new(SocketAddr::from(([127, 0, 0, 1], 0)));
//!     let gateway = Gateway::start(&settings, Arc::new(Member(([127, 0, 0, 1], 9000).into())))?;
//!     println!("{}", gateway.link());
//!     Ok(())
//! }
//! ```
//!
//! [`Settings`] has the tokens and the certificate. Off loopback, a gateway needs both, or tokens and
//! [`plain`](Settings::plain).
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod backend;
mod batcher;
mod budget;
mod clients;
mod expiry;
mod gateway;
mod integer;
#[doc(hidden)]
pub mod internal;
mod live;
mod reply;
mod routes;
mod scene;
mod sightings;
#[cfg(test)]
mod simulation;

pub use backend::Backend;
pub use gateway::{Certificate, Gateway, Settings, Tokens};
