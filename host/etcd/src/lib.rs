//! etcd's v3 API for a coracle cluster: keys, watches, leases, locks, elections and the member list,
//! over gRPC and JSON on one port.
//!
//! **This crate is part of the `coracle` program.** Only [`start`] with its [`Options`] is meant for other
//! programs. All else is internal, and may change in any release.
//!
//! It only translates. Everything that is replicated is in the store's `mvcc` module.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use coracle_etcd::Options;
//! use coracle_http::Settings;
//! use coracle_machines::Number;
//! use coracle_server::Server;
//! use coracle_store::{STANDARD_CAPACITY, Store};
//!
//! # fn main() -> std::io::Result<()> {
//! let store = Store::new(Number::default(), STANDARD_CAPACITY);
//! let member = Server::new(store).id(1).listen("127.0.0.1:9000").data_dir("data").start()?;
//!
//! let settings = Settings::new(([127, 0, 0, 1], 2379).into());
//! let options = Options::new("http://127.0.0.1:2379".to_owned(), Duration::from_millis(300));
//! let _api = coracle_etcd::start(&settings, member.clone(), options)?;
//! member.wait()?;
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod authority;
mod cluster;
mod connection;
#[cfg(test)]
mod costs;
mod election;
mod error;
mod fairness;
mod feed;
mod grpc;
mod health;
pub mod import;
mod json;
mod kv;
mod lease;
mod member;
mod messages;
mod methods;
#[cfg(test)]
mod overload;
mod quota;
mod range;
mod search;
mod share;
#[cfg(test)]
mod simulation;
mod stream;
mod transaction;
mod turns;
mod watch;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coracle_http::internal::{Batcher, Stream};
use coracle_http::{Gateway, Settings};
use coracle_server::Handle;
use coracle_store::Store;

use member::EtcdApi;

/// The [`command_bytes`](coracle_server::Server::command_bytes) that the longest key and value need.
pub const COMMAND_BYTES: usize = coracle_store::internal::mvcc::MAX_VALUE_BYTES + (64 << 10);

/// What the API needs to know about its member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The URL that clients find in the member list.
    pub url: String,
    /// The cluster's longest election timeout.
    pub election_timeout: Duration,
    /// The interval of progress notifications, for watches that ask for them. It must not be zero.
    pub progress_interval: Duration,
    /// Whether to raise the cluster to level 4 now, rather than at the first request that needs it.
    pub raises_level: bool,
}

impl Options {
    /// Creates options with these values, and progress notifications every minute.
    #[must_use]
    pub const fn new(url: String, election_timeout: Duration) -> Self {
        Self {
            url,
            election_timeout,
            progress_interval: Duration::from_secs(60),
            raises_level: false,
        }
    }
}

/// Serves the API for a member on a thread of its own, until the result is dropped. This raises the
/// cluster to level 3.
///
/// # Errors
/// As for [`Gateway::start`].
pub fn start(settings: &Settings, member: Handle<Store>, options: Options) -> io::Result<Gateway> {
    if options.progress_interval.is_zero() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the progress interval is zero"));
    }
    let batcher = Batcher::new(&member);
    let member = Arc::new(EtcdApi::new(batcher.handle().clone(), options));
    let gateway = Gateway::with_protocol(settings, Arc::<EtcdApi>::clone(&member))?;
    gateway.spawn(batcher.run());
    gateway.spawn(Arc::clone(&member).track_leader());
    gateway.spawn(Arc::clone(&member).warn_of_space());
    if member.options.raises_level {
        gateway.spawn(Arc::clone(&member).keep_level_4());
    }
    gateway.spawn(member.advertise());
    Ok(gateway)
}
