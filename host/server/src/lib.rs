//! Runs a state machine of yours as a member of a coracle cluster, over UDP.
//!
//! ```no_run
//! # use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
//! # use serde::{Deserialize, Serialize};
//! # #[derive(Default)] struct Locks;
//! # #[derive(Serialize, Deserialize)] enum Change<'a> { Acquire { lock: &'a str, owner: u32 } }
//! # impl StateMachine for Locks {
//! #     type Command<'a> = Change<'a>; type Response = bool;
//! #     type Query = String; type Answer<'a> = Option<u32>;
//! #     fn apply(&mut self, _: Change<'_>) -> bool { true }
//! #     fn query(&self, _: &String) -> Option<u32> { None }
//! #     fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> { Ok(()) }
//! #     fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> { Ok(()) }
//! # }
//! use coracle_server::Server;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Server::new(Locks::default())
//!     .id(1)
//!     .listen("10.0.0.1:7000")
//!     .peer(2, "10.0.0.2:7000")
//!     .peer(3, "10.0.0.3:7000")
//!     .data_dir("/var/lib/locks")
//!     .start()?;
//! let granted = node.command(&Change::Acquire { lock: "door", owner: 7 })?; // on any member, once
//! let holder = node.query(&"door".to_owned())?; // linearizable, from this member's copy
//! # Ok(()) }
//! ```
//!
//! `Locks` is a [`coracle::StateMachine`]: it applies commands, answers queries, and writes its state into
//! snapshots, for which [`snapshot`] has two functions. Whole programs are in `examples/`: `locks`, the same
//! with tokio in `async`, and `killed`, whose leader dies and comes back.
//!
//! # Threads
//!
//! | thread | what it does |
//! |---|---|
//! | `member ID` | everything: the protocol, the state machine, the socket |
//! | `disk` | writes and syncs, where there is a [`data_dir`](Server::data_dir) |
//! | `snapshot` | writes a snapshot, to the disk or into memory, and ends |
//! | `names` | resolves one name, and ends |
//! | `keys` | looks whether the file of keys has changed, where there is one |
//!
//! The state machine runs on the member's thread, and so do the functions that are given to
//! [`Handle::read`], [`Handle::watch`] and [`Pending::then`]. None of them may block: a leader that sends
//! no heartbeats is replaced.
//!
//! [`Server::start`] waits for the socket, the directory and, for a member that joins, for its cluster;
//! not for the other members. [`Handle::command`], [`Handle::query`] and [`Handle::read`] wait for their
//! outcome, 10 seconds at most unless [`Server::patience`] says otherwise. The same operations with
//! `begin_` return at once: their [`Pending`] can be awaited in any runtime, or calls a function.
//!
//! # Two servers and a third vote
//!
//! [`Server::witness`] is a member without a state machine and without a log: a vote on a third machine, however
//! small that is.
//!
//! # Failures
//!
//! An operation that fails says either that nothing happened or that the outcome is unknown, and never
//! leaves that open: see [`Failure`].
//!
//! A state machine that **panics** ends its member. Operations under way fail, [`Handle::wait`] says why,
//! and the process goes on. What was committed is safe; but the command that caused the panic is in the
//! log, so the member panics again when it is started again, and so do all others. Have it answer with an
//! error instead: a state machine must carry out or refuse every command that can be decoded.
//!
//! When a majority is permanently lost, [`recover`] starts a new cluster from the directory of one stopped
//! member. Offer it in your own program: `coracle recover` knows only the state machine of `coracle node`.
//!
//! # Your own event loop
//!
//! [`Server::open`] returns the member as [`Steps`], which a program drives from its own loop.
//! [`Server::member`] returns it as a [`Member`] without any I/O, for a simulator.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

pub mod address;
mod clock;
mod entries;
mod environment;
mod event_loop;
mod failure;
mod filter;
mod handle;
mod keyring;
pub mod limits;
mod member;
mod pending;
mod platform;
mod reload;
mod report;
mod request;
mod roster;
mod seal;
mod sealing;
mod seen;
mod server;
mod session;
mod settings;
pub mod snapshot;
mod socket;
mod span;
mod steps;
mod storage;
mod strangers;
mod survivor;
mod system;
mod timer;
mod traffic;
mod unsent;
mod view;
mod witness;
pub mod words;

pub use entries::{Describe, content};
pub use environment::{Environment, Network, Outbox};
pub use event_loop::bind;
pub use failure::Failure;
pub use filter::{Filter, Way};
pub use handle::{End, Handle};
pub use keyring::Keyring;
pub use member::{Member, Questions};
pub use pending::Pending;
pub use platform::{CLUSTER, Host, HostClient, HostNode, ThreadMachine, client, patient_client};
#[doc(hidden)] // For the files of `coracle-http`.
pub use reload::FileWatch;
pub use reload::Staleness;
pub use report::{Listing, Report, Warning};
pub use roster::{Naming, Peer, Roster, servers_on};
pub use seal::FastChecksum;
pub use sealing::{Addressee, ClientSealing, Sealing, Transmit};
pub use seen::Seen;
pub use server::Server;
pub use session::{
    Cause, InEpoch, MemberList, Session, Transport, decode_token, found_error, system_clock,
};
#[doc(hidden)] // For the clients of `coracle bench`.
pub use socket::Socket;
pub use socket::{Endpoint, enlarge_buffers};
pub use span::Span;
pub use steps::Steps;
pub use storage::{HostStorage, members};
pub use survivor::{Recovery, Restore, recover, survivor};
pub use traffic::{Counted, Traffic};
pub use view::View;
pub use witness::{Anything, Witness};
