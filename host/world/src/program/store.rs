//! The state machines of `coracle node`, and its commands that rewrite a directory.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::{Buffers, Node, NodeId, Options, Slot};
use coracle_disk::Identity;
use coracle_machines::Number;
use coracle_server::internal::address::encode;
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::internal::{CLUSTER, Environment, FastChecksum, RestoreInternals};
use coracle_server::{HostNode, Restore, Server};
use coracle_store::internal::StoreSettings as _;
use coracle_store::{Backup, Store, Watches};
use rand_core::SeedableRng;

use super::{DIRECTORY, Process, Spec, id_of, open, sized};
use crate::host::{Host, PORT};

type FirstLevel = coracle_machines::Machine<Box<[u8]>, Box<[coracle_machines::Slot]>>;

pub(super) fn start(
    spec: &Spec,
    host: Host,
    name: &dyn Fn(u32) -> String,
) -> io::Result<Box<dyn Process>> {
    let (capacity, net) = (spec.capacity, host.net.clone());
    let store = move || {
        let net = net.clone();
        let clock = move || Duration::from_micros(net.lock().now().0);
        // Simulated states are small, and should take the path of large ones.
        Store::new(Number::default(), capacity).simulated(clock).restoring_in_background(0, || ())
    };
    let server = sized(Server::new(store()), spec).waiting(Watches::default());
    open(server, store, spec, host, name)
}

pub(super) fn start_first_level(
    spec: &Spec,
    host: Host,
    name: &dyn Fn(u32) -> String,
) -> io::Result<Box<dyn Process>> {
    let first_level = || {
        let (arena, slots) = (vec![0; 1 << 16], vec![coracle_machines::Slot::EMPTY; 64]);
        FirstLevel::new(arena.into(), slots.into(), Number::default())
    };
    open(sized(Server::new(first_level()), spec), first_level, spec, host, name)
}

/// Founds a new cluster in a stopped server's directory, as `coracle recover` does.
pub(crate) fn recover(spec: &Spec, mut host: Host) -> io::Result<()> {
    let id = NodeId(id_of(host.place));
    let mut random = ChaCha8Rng::from_seed(host.net.lock().seed());
    let (storage, stored) =
        host.open_disk(Path::new(DIRECTORY), Identity::new(CLUSTER, id), &mut random)?;
    let address = encode(SocketAddr::new(host.ip.get(), PORT));
    let options =
        Options { datagram: DATAGRAM_BYTES, address, ..Options::new(CLUSTER, id, spec.timing) };
    let log = Buffers::new(
        vec![0; spec.log.0].into_boxed_slice(),
        vec![Slot::ZERO; spec.log.1].into_boxed_slice(),
    );
    let raft = storage.raft(&stored, &options, &[], (log, random, FastChecksum));
    let raft = raft.map_err(io::Error::other)?;
    let store = Store::new(Number::default(), spec.capacity);
    let mut node: Box<HostNode<Store>> = Box::new(Node::new(raft, storage, store));
    coracle_server::internal::restore_stored(&mut node, stored)?;
    node.found_alone().map(drop).map_err(|error| io::Error::other(error.to_string()))
}

/// Fills an empty directory from a backup, as `coracle restore` does.
pub(crate) fn restore(spec: &Spec, host: &Host, backup: &Backup) -> Result<(), Box<dyn Error>> {
    let random = ChaCha8Rng::from_seed(host.net.lock().seed());
    let store = backup.load(Store::new(Number::default(), spec.capacity))?;
    let restore = Restore::new(DIRECTORY, id_of(host.place)).log(spec.log.0, spec.log.1);
    let open = || Ok(host.disk.borrow().files.clone());
    restore.write_files(open, random, store, backup.last()).map(drop)
}
