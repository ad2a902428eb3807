//! openraft's side: three members on TCP, set up for speed.
//!
//! openraft leaves the [`network`], the [`log`] and the state [`machine`] to its user. These do no
//! more than a turn needs, and each omission favours openraft. There are no sessions, so a retry
//! would apply a command twice. There are no checksums, and no code reads a log back from its file.
//! A snapshot is a shallow clone, which is never stored. Tracing is compiled out, and the clients
//! call `client_write` on the leader's own runtime, so they need no thread of their own.
//!
//! The better runtime depends on the load, so there are two sides: a thread for each member, and
//! one pool for all. In the pool, a message may reach another member without waking a thread.

mod frames;
mod log;
mod machine;
mod network;
mod types;

use std::collections::BTreeMap;
use std::future::pending;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use openraft::{Config, ServerState, SnapshotPolicy};
use tokio::runtime::{Builder, Handle};

use crate::Result;
use crate::load::{Load, Outcome, Side};
use log::Log;
use machine::{Machine, Raft};
use network::Network;
use types::Node;

/// Measures `client_write` on the leader.
pub fn run(side: Side, load: Load, directory: Option<&Path>) -> Result<Outcome> {
    let runtimes = if side == Side::OpenraftPool {
        let pool = keep(Builder::new_multi_thread())?;
        [pool.clone(), pool.clone(), pool]
    } else {
        let single = || keep(Builder::new_current_thread());
        [single()?, single()?, single()?]
    };
    let config = Arc::new(config(load).validate()?);
    let (mut members, mut nodes) = (Vec::new(), BTreeMap::new());
    for (id, runtime) in (1..).zip(&runtimes) {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        nodes.insert(id, Node { address: listener.local_addr()?.to_string() });
        let log = Log::new(directory.map(|directory| directory.join(id.to_string())).as_deref())?;
        let start = Raft::new(id, Arc::clone(&config), Network, log, Machine::default());
        let member = runtime.block_on(start)?;
        runtime.spawn(network::serve(listener, member.clone()));
        members.push(member);
    }
    runtimes[0].block_on(async {
        // The clients borrow it for the rest of the process, so that a command clones no handle.
        let leader: &Raft = Box::leak(Box::new(members[0].clone()));
        leader.initialize(nodes).await?;
        leader.wait(None).state(ServerState::Leader, "the election").await?;
        for member in &members {
            member.wait(None).applied_index_at_least(Some(1), "the leader's first entry").await?;
        }
        let send = move |put| async move { leader.client_write(put).await.is_ok() };
        let read = async |index: usize| machine::tally(&members[index]).await;
        load.run(send, read).await
    })
}

/// Builds a runtime that runs until the process ends.
fn keep(mut builder: Builder) -> Result<Handle> {
    let runtime = builder.enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::spawn(move || runtime.block_on(pending::<()>()));
    Ok(handle)
}

/// The defaults, except for the sizes of batches and for timeouts.
fn config(load: Load) -> Config {
    let batch = (BATCH_BYTES / load.bytes.max(1) as u64).clamp(1, BATCH_ENTRIES);
    Config {
        // No stall may cause an election.
        heartbeat_interval: 500,
        election_timeout_min: 30_000,
        election_timeout_max: 60_000,
        install_snapshot_timeout: 30_000,
        max_payload_entries: batch,
        // A short log stays in the processor's caches, and in pages that are already mapped.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(batch),
        max_in_snapshot_log_to_keep: batch.max(2 * u64::from(load.clients)),
        ..Config::default()
    }
}

const BATCH_BYTES: u64 = 1 << 20;
const BATCH_ENTRIES: u64 = 4096;
