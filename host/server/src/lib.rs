//! Runs your service or state machine as a member of a coracle cluster, over UDP.
//!
//! ```no_run
//! # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! # struct Locks { owners: std::collections::BTreeMap<String, u32> }
//! use coracle_server::{Server, Service};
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
//! let node = Server::service(Locks::default()).id(1).members(members).data_dir("locks").start()?;
//! let granted = node.command(("door".into(), 7)).await?; // on any member, once
//! let holder = node.read(|locks| locks.owners.get("door").copied()).await?; // linearizable
//! # Ok(()) }
//! ```
//!
//! Start with [`Service`], which takes ordinary serde types, and [`Remote`] for its clients. The package
//! `coracle-testing` simulates it. `examples/` has complete programs: `locks`, its tokio variant `async`,
//! and `killed`, whose leader dies and restarts.
//!
//! [`Server::new`] runs a [`coracle::StateMachine`] instead, which can borrow its commands, use timers and
//! run on a microcontroller too. It writes its own [`snapshot`]s, and asks for the guards that a service
//! always has: [`Server::name`], [`Server::constructor`] and [`Server::compare_snapshots`].
//!
//! # Threads
//!
//! | thread | what it does |
//! |---|---|
//! | `member ID` | everything: the protocol, the state machine, the socket |
//! | `disk` | writes and syncs, if there is a [`data_dir`](Server::data_dir) |
//! | `snapshot` | writes one snapshot, to the disk or into memory |
//! | `digest` | computes one digest of the state |
//! | `operator` | runs one change of the leader or the members, for a [`ServiceHandle`] |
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
//! see [`Failure`].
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
//! [`Server::member`] returns it as a [`Member`] without any I/O, for a simulator.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

pub mod address;
mod clock;
mod digest;
mod entries;
mod environment;
mod event_loop;
mod failure;
mod fault;
mod filter;
mod handle;
mod hash;
mod inbox;
mod inquiry;
mod keyring;
pub mod limits;
mod list;
mod member;
mod name;
mod pending;
mod platform;
mod probe;
mod reload;
mod report;
mod request;
mod roster;
mod seal;
mod sealing;
mod seen;
mod server;
pub mod service;
mod session;
mod settings;
pub mod snapshot;
mod socket;
mod span;
mod steps;
mod storage;
mod strangers;
mod submission;
mod survivor;
mod system;
mod timer;
mod traffic;
mod transfer;
mod unsent;
mod verifier;
mod view;
mod witness;
pub mod words;

pub use entries::{Describe, content};
pub use environment::{Environment, Network, Outbox};
pub use event_loop::bind;
pub use failure::Failure;
pub use filter::{Filter, Way};
pub use handle::{End, Handle};
pub use inbox::Inbox;
pub use keyring::Keyring;
pub use member::{Member, Questions};
pub use pending::Pending;
pub use platform::{CLUSTER, Host, HostClient, HostNode, ThreadMachine, client, patient_client};
#[doc(hidden)] // For the files of `coracle-http`.
pub use reload::FileWatch;
pub use reload::Staleness;
pub use report::{Listing, Report, Versions, Warning};
pub use roster::{Naming, Peer, Roster, servers_on};
pub use seal::FastChecksum;
pub use sealing::{Addressee, ClientSealing, Sealing, Transmit};
pub use seen::Seen;
pub use server::Server;
pub use service::{Remote, Service, ServiceHandle};
pub use session::{
    Cause, InEpoch, MemberList, Session, Transport, decode_token, found_error, system_clock,
};
#[doc(hidden)] // For the clients of `coracle bench`.
pub use socket::Socket;
pub use socket::{Endpoint, enlarge_buffers};
pub use span::Span;
pub use steps::Steps;
pub use storage::{HostStorage, members};
pub use submission::{Submission, Submitted};
pub use survivor::{Recovery, Restore, recover, survivor};
pub use traffic::{Counted, Traffic};
pub use view::View;
pub use witness::{Anything, Witness};
