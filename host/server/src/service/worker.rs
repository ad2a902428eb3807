//! Connects a replica's [`Pipeline`] with its node.

use std::io;
use std::path::Path;

use coracle::internal::{NodeInternals, RaftInternals};
use coracle::{Index, Storage, Ticks};

use super::Replica;
use super::backend::Position;
use super::pipeline::Pipeline;
use crate::environment::Job;
use crate::platform::HostNode;
use crate::worker::{Stored, Worker};

#[derive(Default)]
pub struct ServiceWorker {
    /// It is dropped before the node, which may wait for other threads.
    pub _at_end: Option<Box<dyn Send>>,
}

impl Worker<Replica> for ServiceWorker {
    fn open(
        &self,
        replica: &mut Replica,
        directory: Option<&Path>,
        stored: Stored<'_>,
    ) -> io::Result<()> {
        let schema = *replica.schema();
        let pipeline =
            replica.pipeline.get_or_insert_with(|| Box::new(Pipeline::new(schema, None)));
        let Some(backend) = &mut pipeline.backend else { return Ok(()) };
        backend.open(directory, stored).map_err(not_started)
    }

    fn resume(&self, node: &mut HostNode<Replica>) -> io::Result<()> {
        if node.machine_mut().backend().is_none() {
            return Ok(());
        }
        node.approve_recruit(None);
        // This takes the responses that the database has stored, and executes nothing.
        node.replay_loaded().map_err(not_started)?;
        let owner = node.raft().member().incarnation;
        let backend = node.machine_mut().backend();
        backend.map_or(Ok(()), |backend| backend.resume(owner)).map_err(not_started)
    }

    fn collect(&self, replica: &mut Replica, now: Ticks) -> io::Result<()> {
        let Some(pipeline) = &mut replica.pipeline else { return Ok(()) };
        pipeline.collect(&mut replica.state, now).map_err(|why| stop(replica, why))
    }

    fn has_results(&self, replica: &Replica) -> bool {
        replica.pipeline.as_ref().is_some_and(|pipeline| pipeline.has_results())
    }

    fn on_compared(&self, replica: &mut Replica, differs: bool) {
        replica.backend().into_iter().for_each(|backend| backend.on_compared(differs));
    }

    fn next_job(
        &self,
        node: &mut HostNode<Replica>,
        last: Option<Index>,
    ) -> io::Result<Option<Job>> {
        if !node.machine().pipeline.as_ref().is_some_and(|pipeline| pipeline.is_at_rest()) {
            return Ok(None);
        }
        if node.machine().pipeline.as_ref().is_some_and(|pipeline| pipeline.is_importing()) {
            return import(node);
        }
        let is_due = is_checkpoint_due(node);
        node.resume_snapshot(is_due);

        let owner = node.raft().member().incarnation;
        let Replica { pipeline: Some(pipeline), state, .. } = node.machine_mut() else {
            return Ok(None);
        };
        let pause = pipeline.backend.as_ref().and_then(|backend| backend.pauses_at());
        let is_at_pause = pause.is_some() && !pipeline.has_commands(pause);
        if let Some(task) =
            pipeline.backend.as_mut().and_then(|it| it.maintenance_task(is_at_pause))
        {
            return Ok(Some(pipeline.start(state, Some(task), Some(Index::ZERO))));
        }
        let last = last.into_iter().chain(pause).min();
        let is_wanted = pipeline.backend.as_ref().is_some_and(|it| it.wants_transaction());
        let is_blocked = pipeline.backend.as_ref().is_some_and(|it| it.is_blocked());
        if is_blocked || !is_wanted && !pipeline.has_commands(last) {
            return Ok(None);
        }
        let task = pipeline.backend.as_mut().map(|backend| backend.transaction(owner, false));
        Ok(Some(pipeline.start(state, task, last)))
    }
}

/// The import begins once a crash would find the leader's snapshot, and so repeat the import.
fn import(node: &mut HostNode<Replica>) -> io::Result<Option<Job>> {
    if node.raft().is_installing() {
        return Ok(None);
    }
    let (owner, base) = (node.raft().member().incarnation, node.raft().base().index);
    let Some(mut pipeline) = node.machine_mut().pipeline.take() else { return Ok(None) };
    let task = pipeline.backend.as_mut().map(|backend| backend.import(owner, base, node.storage()));
    let replica = node.machine_mut();
    let pipeline = replica.pipeline.insert(pipeline);
    match task.transpose() {
        Ok(task) => Ok(Some(pipeline.start(&mut replica.state, task, Some(Index::ZERO)))),
        Err(why) => Err(stop(replica, why)),
    }
}

fn is_checkpoint_due(node: &mut HostNode<Replica>) -> bool {
    let raft = node.raft();
    let now = node.machine().pipeline.as_ref().map_or(Ticks(0), |pipeline| pipeline.now());
    let position = Position {
        now,
        applied: raft.applied(),
        log: raft.sizes().log,
        is_log_long: node.storage().keeps_long_log(),
        is_sending: raft.is_sending_snapshot(),
        is_advancing: raft.is_transfer_advancing(),
        chunks_sent: raft.counters().chunks_sent,
        chunks_for_all: raft.configuration().members.len() as u64
            * node.storage().saved_bytes().div_ceil(CHUNK_BYTES),
    };
    node.machine_mut().backend().is_some_and(|backend| backend.is_checkpoint_due(&position))
}

fn stop(replica: &Replica, why: String) -> io::Error {
    replica.fail(why.clone());
    io::Error::other(why)
}

fn not_started(why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("not started: {why}"))
}

/// Less than a chunk holds on a usual path.
const CHUNK_BYTES: u64 = 1024;
