//! What only coracle's own packages need. It may change in any release.

#[cfg(feature = "service")]
mod services;

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, SystemTime};

use chacha20::ChaCha8Rng;
use coracle::internal::forward;
use coracle::{EntryId, Epoch, Index, NodeId, ProposeError, StateMachine, Status};
use coracle_disk::{DiskError, Files};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use crate::addressing::roster::{Naming, Peer, Roster};
pub use crate::datagram::Endpoint;
pub use crate::datagram::filter::{Filter, Way};
pub use crate::datagram::seal::FastChecksum;
pub use crate::datagram::seen::Seen;
pub use crate::datagram::traffic::{Counted, Traffic};
pub use crate::environment::{Environment, Job, Network, Outbox};
pub use crate::failure::refusals::found_error;
pub use crate::failure::unknown_answer;
pub use crate::handle::admission::{Admission, Admitted, Class, Overload};
pub use crate::handle::submission::{Submission, Submitted};
pub use crate::keys::refusals::{CertificateFault, Refusals};
pub use crate::keys::reload::{FileWatch, Staleness};
pub use crate::keys::sealing::{Addressee, ClientSealing, Sealing, Transmit};
pub use crate::keys::strangers::is_of_member;
pub use crate::lineage::{Lineage, Superseded};
pub use crate::member::inbox::Inbox;
pub use crate::member::{Member, contradicted_by, time_to_hear};
pub use crate::platform::{CLUSTER, Host, HostClient, client, patient_client, restore_stored};
pub use crate::report::diagnosis::{Diagnosis, Urgency};
pub use crate::report::warnings::outdated;
pub use crate::report::{Elsewhere, accepted_keys};
pub use crate::session::{Courier, Delivery, InEpoch, Transport};
pub use crate::settings::Founding;
pub use crate::settings::choices::Lack;
pub use crate::shell::clock::system_clock;
pub use crate::shell::event_loop::bind;
pub use crate::shell::socket::{Socket, enlarge_buffers, is_undelivered};
pub use crate::shell::speed::TimeScale;
pub use crate::storage::{HostStorage, STAGING, members};
pub use crate::survivor::{Recovery, forget_stop, move_up, survivor};
pub use crate::text::entries::{Describe, content};
pub use crate::text::{duration, unicode};
pub use crate::witness::Anything;
use crate::*;
#[cfg(feature = "service")]
pub use services::*;

/// Addresses of sockets and members.
pub mod address {
    pub use crate::addressing::*;
}

/// A database's files.
pub mod databases {
    pub use crate::database_files::backup::{Header, header, is_backup};
    pub use crate::database_files::database_bytes;
}

/// Postcard.
pub mod encoding {
    pub use crate::encoding::*;
}

/// The capacities of a member.
pub mod limits {
    pub use crate::limits::*;
}

/// Messages as text.
pub mod words {
    pub use crate::words::*;
}

forward! {
    /// What the program and the simulators set on a [`Server`].
    pub trait ServerInternals[M: ThreadMachine];
    impl[M: ThreadMachine] ServerInternals<M> for Server<M> {
        fn check_choices(self: Self, listen: Option<SocketAddr>) -> io::Result<()>;
        fn check_founding(self: Self, roster: &Roster) -> io::Result<()>;
        fn describe(self: Self, describe: Describe) -> Self;
        fn filter(self: Self, filter: impl Filter + Send + 'static) -> Self;
        fn founding(self: Self, founding: Founding) -> Self;
        fn member(self: Self, environment: Box<dyn Environment>, seed: [u8; 32]) -> io::Result<Member<M>>;
        fn observe(self: Self, observer: impl FnMut(&Seen<'_>) + Send + 'static) -> Self;
        fn private(self: Self) -> Self;
        fn roster(self: Self, roster: Roster) -> Self;
    }
}

forward! {
    /// What the store and its gateways need from a [`Handle`].
    pub trait HandleInternals[M: ThreadMachine];
    impl[M: ThreadMachine] HandleInternals<M> for Handle<M> {
        fn admission(self: &Self) -> Arc<Admission>;
        fn begin_is_far_behind(self: &Self) -> Pending<bool>;
        fn begin_look[T: Send + 'static](self: &Self, look: impl FnOnce(&HostNode<M>) -> T + Send + 'static) -> Pending<T>;
        fn begin_read_node[T: Send + 'static](self: &Self, look: impl FnOnce(&HostNode<M>) -> T + Send + 'static) -> Pending<T>;
        fn begin_read_node_within[T: Send + 'static](self: &Self, limit: Duration, look: impl FnOnce(&HostNode<M>) -> T + Send + 'static) -> Pending<T>;
        fn begin_renewal_within(self: &Self, limit: Duration, query: Vec<u8>) -> Pending<Submitted<Vec<u8>>>;
        fn deferring(self: &Self, on_queued: Waker) -> Self;
        fn submit(self: &Self, submission: Submission) -> Pending<Submitted<M::Response>>;
    }
}

forward! {
    /// What the local cluster needs from [`Steps`].
    pub trait StepsInternals[M: ThreadMachine];
    impl[M: ThreadMachine] StepsInternals<M> for Steps<M> {
        fn propose(self: &mut Self, command: &M::Command<'_>) -> Result<EntryId, ProposeError>;
        fn set_speed(self: &mut Self, ticks_per_millisecond: u32);
        fn set_wall_clock(self: &mut Self, clock: fn() -> SystemTime);
        fn staleness(self: &Self) -> &Staleness;
        fn traffic(self: &Self) -> &Traffic;
    }
}

forward! {
    /// What the store and the program need from a [`Session`].
    pub trait SessionInternals[];
    impl[] SessionInternals for Session {
        fn ancestors(self: &Self, limit: Duration) -> Option<Vec<Epoch>>;
        fn answered_by(self: &Self) -> Option<NodeId>;
        fn ask[T](self: &mut Self, query: &impl Serialize, take: impl Fn(&[u8]) -> Option<T>) -> Result<Option<T>, Failure>;
        fn change_in[R: DeserializeOwned](self: &mut Self, epoch: Epoch, command: impl AsRef<[u8]>) -> Result<InEpoch<R>, Failure>;
        fn check_newcomer(self: &mut Self, status: &Status, address: SocketAddr) -> Result<(), Failure>;
        fn delay_retries(self: &mut Self, delay: Duration);
        fn expect_brief_answers(self: &mut Self, is_brief: bool);
        fn has_given_up(self: &Self) -> bool;
        fn limit_refusals(self: &mut Self, limit: Duration);
        fn members_at(self: &mut Self, place: usize) -> Result<MemberList, Failure>;
        fn needs_upgrade(self: &mut Self) -> Result<bool, Failure>;
        fn now(self: &Self) -> Duration;
        fn on_progress(self: &mut Self, callback: impl FnMut(usize, usize) + Send + Sync + UnwindSafe + RefUnwindSafe + 'static);
        fn open_without_copies(self: &mut Self);
        fn pace(self: &mut Self, shortest: Duration, longest: Duration);
        fn prefer(self: &mut Self, server: SocketAddr);
        fn query_epoch(self: &Self) -> Option<Epoch>;
        fn random(self: &mut Self) -> u64;
        fn read_index(self: &Self) -> Index;
        fn refused_length(self: &Self) -> Option<usize>;
        fn require_store(self: &mut Self);
        fn scale_limits(self: &mut Self, factor: u32);
        fn sleep(self: &mut Self, duration: Duration);
        fn status_of_any_server(self: &mut Self) -> Result<Status, Failure>;
        fn statuses_at(self: &Self, addresses: impl IntoIterator<Item = SocketAddr>, limit: Duration) -> Vec<(SocketAddr, Status)>;
        fn token_instead(self: &Self, substitute: &[u8]) -> Option<String>;
        fn try_change[R: DeserializeOwned](self: &mut Self, command: impl AsRef<[u8]>) -> Result<Option<(EntryId, R)>, Failure>;
        fn upgrade(self: &mut Self) -> Result<(), Failure>;
        fn waits_for_vote(self: &mut Self, id: NodeId) -> bool;
        fn was_busy(self: &Self) -> bool;
        fn with_servers(self: &Self, servers: &[coracle::Server<SocketAddr>]) -> io::Result<Self>;
        fn with_transport(servers: &[coracle::Server<SocketAddr>], keys: Option<&Keyring>, transport: Box<dyn Transport>) -> io::Result<Self>;
    }
}

forward! {
    /// What `health` needs from a [`Cause`].
    pub trait CauseInternals[];
    impl[] CauseInternals for Cause {
        fn diagnosis(self: &Self) -> Diagnosis;
        fn of(members: &[coracle::Member], statuses: &[Status]) -> Option<Self>;
        fn other_faults(self: &Self, statuses: &[Status]) -> String;
    }
}

forward! {
    /// What `health` needs from a [`Warning`].
    pub trait WarningInternals[];
    impl[] WarningInternals for Warning {
        fn diagnosis(self: &Self) -> Diagnosis;
    }
}

forward! {
    /// What `coracle restore` and the simulators need from a [`Restore`].
    pub trait RestoreInternals[];
    impl[] RestoreInternals for Restore {
        fn date(self: Self, date: SystemTime) -> Self;
        fn discard_staged(path: &Path) -> io::Result<()>;
        fn exact(self: Self) -> Self;
        fn seed(self: Self, seed: [u8; 32]) -> Self;
        fn superseding(self: Self, ancestors: Vec<Epoch>, machines: Vec<String>) -> Self;
        fn write_files[M: StateMachine, F: Files + Sync](self: &Self, open: impl Fn() -> Result<F, DiskError>, random: ChaCha8Rng, machine: M, last: EntryId) -> Result<EntryId, Box<dyn Error>>;
    }
}
