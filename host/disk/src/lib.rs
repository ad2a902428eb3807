//! A storage for nodes on hosts, in a directory.
//!
//! [`Disk`] is a [`coracle::Storage`] that writes on a thread of its own, so that a slow disk does
//! not keep a node from sending heartbeats. Snapshots of the node's own state are written on one
//! more thread, so that they delay no acknowledgement. Those of a leader are gathered in memory, and
//! written when they are complete. Beneath it [`Medium`] does one thing at a time, and when a call
//! returns its data is durable. Beneath that are [`Files`]: a real [`Directory`], or the imitation of
//! a test. `format` describes every record.
//!
//! It promises that everything that was acknowledged is there after a crash of the process or of
//! the machine. If something is missing or damaged, the node refuses to start, and says which file
//! is wrong and where. What was never acknowledged may be there or not.
//!
//! # Example
//!
//! [`Disk::start_node`] starts a node from its directory, whatever that holds. Here a cluster of one takes a
//! command, and has its state again when it is started the next time.
//!
//! ```
//! use std::hash::{BuildHasher, Hasher, RandomState};
//! use std::path::Path;
//! use std::thread;
//! use std::time::{Duration, Instant};
//!
//! use coracle::{
//!     Array, BadSnapshot, Checksum, ClusterId, Full, Node, NodeId, Options, Platform, RandomFn, Sink,
//!     Source, StateMachine, Ticks, Timing,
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
mod disk;
mod end;
mod entry;
mod error;
mod files;
mod format;
mod gathered;
mod later;
mod log;
mod medium;
mod names;
mod options;
mod plan;
mod recovered;
mod saving;
mod scan;
mod set_aside;
mod slots;
mod snapshot;
mod start;
mod stepper;
mod sums;
mod witness;
mod writer;

pub use ballot::{Ballot, Ballots};
pub use disk::{Disk, News};
pub use entry::{Stored, walk};
pub use error::{Damage, DiskError, RaftError, StartError};
pub use files::{Directory, File, Files, ReadOnly};
pub use format::{Identity, VERSION};
pub use later::Later;
pub use medium::{Batch, Medium};
pub use options::Options;
pub use plan::Plan;
pub use recovered::{Kept, Recovered, Summary};
pub use set_aside::set_aside;
pub use snapshot::SnapshotReader;
pub use stepper::Stepper;
pub use witness::WitnessDisk;
