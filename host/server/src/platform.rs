//! The types of a member on a host, and of its clients.

use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::{
    Buffers, Client, ClientOptions, ClusterId, Node, Platform, Raft, Server, Slot, Source,
    StateMachine, Ticks,
};
use coracle_disk::{Recovered, StartError};
use getrandom::SysRng;
use rand_core::SeedableRng;

use crate::datagram::Endpoint;
use crate::datagram::seal::FastChecksum;
use crate::limits::{DATAGRAM_BYTES, MAX_NODES, MAX_PENDING, MAX_SESSIONS};
use crate::storage::HostStorage;

/// The platform types of a member on a host, for any state machine `M`.
pub struct Host<M>(PhantomData<M>);

impl<M: StateMachine> Platform for Host<M> {
    type Memory = Memory;
    type Random = ChaCha8Rng;
    type Seal = FastChecksum;
    type Storage = HostStorage;
    type Machine = M;
    type Address = Endpoint;
}

/// The log of a member on a host.
pub type Memory = Buffers<Box<[u8]>, Box<[Slot]>>;

pub type HostRaft = Raft<Memory, ChaCha8Rng, FastChecksum, MAX_NODES>;

/// A member on a host, without its socket and its clock.
pub type HostNode<M> =
    Node<Host<M>, MAX_NODES, { MAX_SESSIONS as usize }, { MAX_PENDING as usize }>;

/// A client on a host, without its socket and its clock.
pub type HostClient =
    Client<SocketAddr, FastChecksum, ChaCha8Rng, MAX_NODES, { DATAGRAM_BYTES as usize }>;

/// A state machine that can run on its own thread: any that is `Send` and `'static`, with a `Send`
/// response.
pub trait ThreadMachine: StateMachine<Response: Send> + Send + 'static {}

impl<M: StateMachine<Response: Send> + Send + 'static> ThreadMachine for M {}

/// Restores the directory's snapshot, if there is one, and replays a long log. Returns whether the
/// state machine has read all of the snapshot.
pub fn restore_stored<M: StateMachine>(
    node: &mut HostNode<M>,
    recovered: Recovered,
) -> io::Result<bool> {
    let mut snapshot = node.storage().stored_snapshot(&recovered)?;
    let replay = node.storage().prepare_replay(recovered);
    if let Some(rejected) = snapshot.take_if(|reader| node.restore(reader).is_err()) {
        return Err(io::Error::other(rejected.into_error()));
    }
    match replay.map(|replay| replay.apply(node)) {
        Some(Err(StartError::Raft { error, .. })) => {
            Err(io::Error::other(format!("not started: {error}")))
        }
        Some(Err(error)) => Err(io::Error::other(error)),
        Some(Ok(())) | None => Ok(snapshot.is_none_or(|reader| reader.left() == Some(0))),
    }
}

/// Creates a client of these servers. It starts with the first.
///
/// # Errors
/// If there is no server, or one is listed twice.
pub fn client(servers: &[Server<SocketAddr>]) -> io::Result<Box<HostClient>> {
    forked_client(servers, &mut random()?)
}

/// Like [`client`], with a range of retry delays in microseconds.
///
/// # Errors
/// As [`client`], and if the range is invalid.
pub fn patient_client(
    servers: &[Server<SocketAddr>],
    retry_min: Ticks,
    retry_max: Ticks,
) -> io::Result<Box<HostClient>> {
    seeded_client(servers, retry_min, retry_max, random()?)
}

/// Like [`patient_client`], but with the caller's random generator.
pub fn seeded_client(
    servers: &[Server<SocketAddr>],
    retry_min: Ticks,
    retry_max: Ticks,
    random: ChaCha8Rng,
) -> io::Result<Box<HostClient>> {
    let options =
        ClientOptions { cluster: CLUSTER, retry_min, retry_max, datagram: DATAGRAM_BYTES };
    let client = Client::new(options, servers, random, FastChecksum);
    client.map(Box::new).map_err(|error| io::Error::other(format!("no client: {error:?}")))
}

/// Like [`client`], but with a generator that is seeded from `random`.
pub fn forked_client(
    servers: &[Server<SocketAddr>],
    random: &mut ChaCha8Rng,
) -> io::Result<Box<HostClient>> {
    seeded_client(servers, RETRY.0, RETRY.1, ChaCha8Rng::from_rng(random))
}

/// A client's usual shortest and longest retry timeouts.
pub const RETRY: (Ticks, Ticks) = (Ticks(20_000), Ticks(200_000));

/// Converts a duration to the microseconds in which a host counts.
pub fn ticks(duration: Duration) -> Ticks {
    u64::try_from(duration.as_micros()).map_or(Ticks::NEVER, Ticks)
}

/// Creates a generator with a seed from the system.
pub fn random() -> io::Result<ChaCha8Rng> {
    let random = ChaCha8Rng::try_from_rng(&mut SysRng);
    random.map_err(|error| io::Error::other(format!("no random numbers: {error}")))
}

/// The cluster id of all servers. Clusters are told apart by their lists of node ids.
pub const CLUSTER: ClusterId = ClusterId::DEFAULT;
