//! Runs your service or state machine as a member of a coracle cluster, over UDP.
//!
//! ```no_run
//! # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! # struct Locks { owners: std::collections::BTreeMap<String, u32> }
//! use coracle_server::{Keyring, Server, Service};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! impl Service for Locks { // any state with Clone, Serialize and Deserialize
//!     const NAME: &str = "locks";
//!     type Command = (String, u32);
//!     type Response = bool;
//!     fn apply(&mut self, (lock, owner): (String, u32)) -> bool {
//!         *self.owners.entry(lock).or_insert(owner) == owner
//!     }
//! }
//! let members = "1=10.0.0.1:7000,2=10.0.0.2:7000,3=10.0.0.3:7000";
//! let server = Server::service(Locks::default()).id(1).members(members).data_dir("locks");
//! let node = server.keys(Keyring::open("cluster.key")?).start()?; // from `coracle key new`
//! let granted = node.command(("door".into(), 7)).await?; // on any member, once
//! let holder = node.read(|locks| locks.owners.get("door").copied()).await?; // linearizable
//! # Ok(()) }
//! ```
//!
//! Start with [`Service`], which takes ordinary serde types, and [`Remote`] for its clients. The package
//! `coracle-testing` simulates it. `examples/` has complete programs: `locks`, its tokio variant `async`,
//! and `killed`, whose leader dies and restarts.
//!
//! A [`Database`] keeps the state in a store of your own, such as SQLite, instead of in memory.
//!
//! [`Server::new`] runs a [`coracle::StateMachine`] instead, which can borrow its commands, use timers and
//! run on a microcontroller too. It writes its own [`snapshot`]s, and asks for the guards that a service
//! always has: [`Server::name`], [`Server::constructor`] and [`Server::compare_snapshots`]. If that is all you
//! need, `default-features = false` leaves out the feature `service`, and with it `Service` and `Database`.
//!
//! # Which client to use
//!
//! | the cluster runs | in a member's process | in another process |
//! |---|---|---|
//! | your [`Service`] | [`ServiceHandle`] | [`Remote`] |
//! | your [`Database`] | [`DatabaseHandle`] | [`database::Remote`] |
//! | your [`coracle::StateMachine`] | [`Handle`] | [`Session`], which blocks |
//! | the store of `coracle node` | `coracle_store::Client`, which blocks | the same |
//! | any state machine, and you do the I/O | [`coracle::Caller`] | [`coracle::MachineClient`], or [`coracle::Client`] for plain bytes |
//!
//! All of them retry, and a retried command takes effect once. Those in the last row need neither
//! `std` nor a heap. A [`Session`] also reads a cluster's status and changes its members.
//!
//! # Threads
//!
//! | thread | what it does |
//! |---|---|
//! | `member ID` | everything: the protocol, the state machine, the socket |
//! | `apply` | executes the commands of a [`Database`], or of a [slow](service::Builder::slow) service |
//! | `backup` | writes one [backup](DatabaseHandle::backup) of a database |
//! | `disk` | writes and syncs, if there is a [`data_dir`](Server::data_dir) |
//! | `snapshot` | writes one snapshot, to the disk or into memory |
//! | `staging`, `reading`, `closing` | write a leader's snapshot, read for a follower that lags, and free a large file |
//! | `digest` | computes one digest of the state |
//! | `operator` | runs one change of the leader or the members, or one [`Handle::compact`] |
//! | `names` | resolves one name |
//! | `keys` | watches the key file, if there is one |
//!
//! The state machine runs on the member's thread, as do the callbacks passed to [`Handle::read`],
//! [`Handle::watch`] and [`Pending::then`]. None of them may block: a leader that sends no
//! heartbeats is replaced. Waiting there for the member itself fails at once.
//!
//! [`Server::start`] waits for the socket, the directory and, when joining, the cluster's first
//! answer. It does not wait for the other members. [`Handle::command`], [`Handle::query`] and
//! [`Handle::read`] block for at most 10 seconds, or for [`Server::patience`]. Their `begin_`
//! variants return a [`Pending`] at once, which any runtime can await, or which takes a callback.
//!
//! # Two servers and a third vote
//!
//! [`Server::witness`] is a member without a state machine or a log. It adds a vote on a third
//! machine, which can be very small.
//!
//! # Failures
//!
//! A failed operation always states either that nothing happened or that its outcome is unknown:
//! see [`Failure`]. [`Failure::reason`] gives the cause.
//!
//! A **panic** in the state machine ends its member. Pending operations fail, [`Handle::wait`]
//! returns the reason, and the process continues. Committed data is safe. But the command that
//! caused the panic is in the log, so the member panics again after a restart, as do all the
//! others. Return an error instead: a state machine must execute or refuse every command that can
//! be decoded.
//!
//! When a majority is permanently lost, [`recover`] starts a new cluster from the directory of one stopped
//! member. Offer it in your own program: `coracle recover` knows only the state machine of `coracle node`.
//!
//! # Your own event loop
//!
//! [`Server::open`] returns the member as [`Steps`], which a program drives from its own loop.
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![cfg_attr(
    not(feature = "service"),
    allow(dead_code, unused_imports, reason = "the member has hooks that only services use")
)]

mod addressing;
#[cfg(feature = "service")]
pub mod database;
mod database_files;
mod datagram;
mod encoding;
mod environment;
mod failure;
mod guards;
mod handle;
mod inquiry;
#[doc(hidden)]
pub mod internal;
mod keys;
mod limits;
mod lineage;
mod member;
mod platform;
mod reply;
mod report;
mod server;
#[cfg(feature = "service")]
pub mod service;
mod session;
mod settings;
mod shell;
pub mod snapshot;
mod storage;
mod stream;
mod survivor;
mod text;
mod transfer;
mod witness;
mod words;
mod worker;

pub use addressing::roster::servers_on;
/// The core, for the types that this crate returns, such as [`coracle::Status`].
pub use coracle;
#[cfg(feature = "service")]
pub use database::{Database, DatabaseHandle};
pub use failure::{Failure, Reason, Why};
pub use handle::leadership::Leadership;
pub use handle::pending::Pending;
pub use handle::view::View;
pub use handle::{End, Handle};
pub use keys::keyring::Keyring;
pub use member::Questions;
#[doc(no_inline)]
pub use monitoring::*;
pub use platform::{HostNode, ThreadMachine};
pub use server::Server;
#[cfg(feature = "service")]
pub use service::{Remote, Service, ServiceHandle};
pub use session::Session;
pub use shell::steps::Steps;
pub use survivor::{Restore, recover, resume};
pub use text::token::decode as decode_token;
pub use witness::Witness;

/// Socket addresses from text.
pub mod address {
    pub use crate::addressing::{any_address, listen_address, server};
}

/// What a [`Session`] learns about a cluster. These types can be imported from the root too.
pub mod monitoring {
    pub use crate::inquiry::cause::Cause;
    pub use crate::report::{Listing, MemberList, Report, Versions, Warning};
}
