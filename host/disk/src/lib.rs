//! Durable storage in a directory, for nodes on hosts.
//!
//! [`Disk`] implements [`coracle::Storage`] with a writer thread, so that a slow disk does not
//! delay heartbeats. The node's own snapshots are written on a further thread, so that they do not
//! delay acknowledgements. So is a leader's snapshot, as its pieces arrive.
//! Below that, [`Medium`] is synchronous: data is durable when a call returns. It runs on
//! [`Files`], which is a real [`Directory`] or a test's simulation. The manual's page on
//! storage defines every record.
//!
//! Acknowledged data survives a crash of the process or of the machine; unacknowledged data may or
//! may not. If anything is missing or damaged, the node refuses to start, and reports the file and
//! the offset.
//!
//! # Example
//!
//! [`Disk::start_node`] starts a node from its directory, whether that is empty or not. Here a
//! single-node cluster applies a command, and recovers its state after a restart.
//!
//! ```
//! use std::hash::{BuildHasher, Hasher, RandomState};
//! use std::path::Path;
//! use std::thread;
//! use std::time::{Duration, Instant};
//!
//! use coracle::{
//!     Array, BadSnapshot, Checksum, ClusterId, Full, Node, NodeId, Options, Platform, RandomFn,
//!     Sink, Source, StateMachine, Ticks, Timing,
//! };
//! use coracle_disk::{Directory, Disk, StartError};
//!
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Command<'a> = u64;
//!     type Response = u64;
//!     type Query = ();
//!     type Answer<'a> = u64;
//!
//!     fn apply(&mut self, number: u64) -> u64 {
//!         self.0 = self.0.wrapping_add(number);
//!         self.0
//!     }
//!
//!     fn query(&self, (): &()) -> u64 {
//!         self.0
//!     }
//!
//!     fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
//!         sink.write(&self.0.to_le_bytes())
//!     }
//!
//!     fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
//!         let mut bytes = [0; 8];
//!         source.read(&mut bytes)?;
//!         self.0 = u64::from_le_bytes(bytes);
//!         Ok(())
//!     }
//! }
//!
//! struct Server;
//!
//! impl Platform for Server {
//!     type Memory = Array<8192, 256>;
//!     type Random = RandomFn<fn() -> u64>;
//!     type Seal = Checksum;
//!     type Storage = Disk<Directory>;
//!     type Machine = Sum;
//!     type Address = std::net::SocketAddr;
//! }
//!
//! type Member = Node<Server, 4, 16, 16>;
//!
//! fn random() -> u64 {
//!     RandomState::new().build_hasher().finish()
//! }
//!
//! fn start(path: &Path) -> Result<Member, StartError> {
//!     let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(10)));
//!     let others = []; // in a cluster of three: `[NodeId(2), NodeId(3)]`
//!     let parts = (Array::zeroed(), RandomFn(random as fn() -> u64), Checksum);
//!     let driver = thread::current();
//!     Disk::start_node(path, (&options, &others), parts, Sum(0), move || driver.unpark())
//! }
//!
//! /// A real driver also receives datagrams, and sends those that `poll` returns.
//! fn run_until(member: &mut Member, began: Instant, is_so: impl Fn(&mut Member) -> bool) {
//!     while !is_so(member) {
//!         Disk::tell_node(member).unwrap();
//!         member.tell_time(Ticks(began.elapsed().as_millis() as u64));
//!         while let Some(_event) = member.poll(&mut [0; 1200]).unwrap() {}
//!         thread::park_timeout(Duration::from_millis(1));
//!     }
//! }
//!
//! # let path = std::env::temp_dir().join(format!("coracle-disk-example-{}", std::process::id()));
//! # let path = path.as_path();
//! let began = Instant::now();
//! let mut member = start(path)?;
//! run_until(&mut member, began, |member| member.propose(&5).is_ok()); // as soon as it leads
//! run_until(&mut member, began, |member| member.machine().query(&()) == 5);
//! drop(member);
//!
//! let mut member = start(path)?;
//! run_until(&mut member, began, |member| member.machine().query(&()) == 5);
//! # drop(member);
//! # std::fs::remove_dir_all(path).unwrap();
//! # Ok::<(), StartError>(())
//! ```
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod ahead;
mod ballot;
mod catalog;
mod disk;
mod end;
mod entries;
mod entry;
mod error;
mod files;
mod format;
mod growth;
#[doc(hidden)]
pub mod internal;
mod label;
mod later;
mod log;
mod medium;
mod names;
mod options;
mod plan;
mod recovered;
mod replay;
mod retention;
mod saving;
mod scan;
mod set_aside;
mod slots;
mod snapshot;
mod spool;
mod staged;
mod start;
mod stepper;
mod sums;
mod system;
mod witness;
mod writer;

pub use disk::{Disk, News};
pub use error::{Damage, DiskError, RaftError, StartError};
pub use files::{Directory, File, Files};
pub use format::Identity;
pub use later::Later;
pub use medium::{Batch, Medium};
pub use options::Options;
pub use plan::Plan;
pub use recovered::{Kept, Recovered, Summary};
pub use snapshot::SnapshotReader;
