//! The commands of a service on their way to another thread, and their responses on the way back.
//!
//! One job runs at a time. A state in memory travels with it, so between two jobs the replica is
//! like any other: it can be read, cloned and saved on the member's thread.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use coracle::{EntryId, Index, Ticks};

use super::backend::{Backend, COMPARE, Task};
use super::envelope::{Content, Reply};
use super::erased::{Schema, State};
use super::ledger::{Ledger, Subject};
use super::reading;
use super::run::{Queued, Run};
use crate::environment::Job;
use crate::guards::fault::caught;
use crate::guards::probe::Digest;

pub struct Pipeline {
    schema: Schema,
    /// The ledger after the rehearsed entries, which decides whether the next command is skipped.
    ledger: Ledger,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    running: Option<Running>,
    /// The responses that the node has not applied yet.
    responses: VecDeque<Reply>,
    /// Why no further command can be executed.
    failure: Option<String>,
    now: Ticks,
    /// Present if the state is a database.
    pub backend: Option<Box<dyn Backend>>,
}

struct Running {
    /// Its first command, and when that was rehearsed.
    first: Option<(Index, Ticks)>,
    last: Option<Index>,
    since: Ticks,
    finished: Arc<Mutex<Option<Finished>>>,
}

struct Finished {
    state: Option<Box<dyn State>>,
    /// The commands for which the job had no time.
    rest: VecDeque<Queued>,
    executed: Result<Vec<(EntryId, Reply)>, String>,
}

impl Pipeline {
    pub fn new(schema: Schema, backend: Option<Box<dyn Backend>>) -> Self {
        Self {
            schema,
            ledger: Ledger::default(),
            queue: VecDeque::new(),
            queued_bytes: 0,
            running: None,
            responses: VecDeque::new(),
            failure: None,
            now: Ticks(0),
            backend,
        }
    }

    /// Continues after a snapshot with this ledger.
    pub fn on_restored(&mut self, ledger: &Ledger) {
        self.ledger = ledger.clone();
    }

    pub fn has_room(&self) -> bool {
        self.failure.is_none()
            && self.queue.len() + self.responses.len() < MAX_QUEUED
            && self.queued_bytes < MAX_QUEUED_BYTES
    }

    /// Updates its ledger as the replica will update its own, and queues a command that takes
    /// effect.
    pub fn rehearse(&mut self, entry: EntryId, content: Content<'_>) {
        match content {
            Content::Command { shape, bytes } => {
                let shape = u64::from_le_bytes(shape);
                if self.ledger.refusal_of(shape, bytes).is_none() {
                    self.ledger.on_applied(shape);
                    self.push(entry, bytes);
                }
            }
            Content::Started { name, .. } if name != self.schema.name => {
                self.failure = Some(format!("its log belongs to the service {name:?}"));
            }
            Content::Started { member, build, .. } => _ = self.ledger.builds.insert(member, build),
            Content::ShapeVerdict { shape, refusal } => {
                if let Some(backend) = self.backend.as_mut().filter(|_| shape == COMPARE) {
                    backend.on_marker(entry.index);
                }
                self.ledger.on_verdict(Subject::Shape(shape), refusal);
            }
            Content::CommandVerdict { id, refusal } => {
                self.ledger.on_verdict(Subject::Command(id), refusal);
            }
        }
    }

    fn push(&mut self, entry: EntryId, bytes: &[u8]) {
        match self.backend.as_mut().map_or(Ok(None), |backend| backend.stored_response(entry)) {
            // Another build may have executed it.
            Ok(Some(response)) => match reading::check_command(&self.schema, bytes) {
                Ok(()) => self.responses.push_back(response),
                Err(why) => self.failure = Some(why),
            },
            Ok(None) => {
                self.queued_bytes += bytes.len();
                let (since, builds) = (self.now, self.ledger.hash_of_builds());
                self.queue.push_back(Queued { entry, bytes: bytes.to_vec(), since, builds });
            }
            Err(why) => self.failure = Some(why),
        }
    }

    /// After a failure nothing is left to wait for: the node applies the command, and stops.
    pub fn first_unexecuted(&self) -> Option<Index> {
        self.oldest().filter(|_| self.failure.is_none()).map(|(index, _)| index)
    }

    pub fn last_executing(&self) -> Option<Index> {
        self.running.as_ref()?.last
    }

    fn oldest(&self) -> Option<(Index, Ticks)> {
        let queued = self.queue.front().map(|command| (command.entry.index, command.since));
        self.running.as_ref().and_then(|running| running.first).or(queued)
    }

    /// The response to the command that the node applies now.
    pub fn take_response(&mut self) -> Result<Reply, String> {
        let missing =
            || self.failure.clone().unwrap_or_else(|| "a command was not executed".into());
        self.responses.pop_front().ok_or_else(missing)
    }

    /// Whether the state is that of the applied entries, and no job uses it.
    pub fn is_at_rest(&self) -> bool {
        self.running.is_none() && self.responses.is_empty() && self.failure.is_none()
    }

    /// The digest of a database, unless that is ahead of the applied entries.
    pub fn digest(&self) -> Option<Digest> {
        self.backend.as_ref().filter(|_| self.responses.is_empty()).map(|it| it.digest())
    }

    pub fn has_commands(&self, last: Option<Index>) -> bool {
        self.queue
            .front()
            .is_some_and(|command| last.is_none_or(|last| command.entry.index <= last))
    }

    /// Whether committed commands wait so long that clients should keep theirs.
    pub fn is_congested(&self) -> bool {
        self.oldest().is_some_and(|(_, since)| self.now.since(since) >= MAX_WAIT)
    }

    pub fn stalled_for(&self) -> Option<Ticks> {
        let span = self.now.since(self.running.as_ref()?.since);
        (span >= STALL && !self.is_importing()).then_some(span)
    }

    pub fn is_importing(&self) -> bool {
        self.backend.as_ref().is_some_and(|backend| backend.is_importing())
    }

    pub const fn now(&self) -> Ticks {
        self.now
    }

    /// Starts a job with the commands up to `last`. Without a backend's task, it borrows the state.
    pub fn start(
        &mut self,
        state: &mut Option<Box<dyn State>>,
        task: Option<Task>,
        last: Option<Index>,
    ) -> Job {
        let mut commands = VecDeque::new();
        while commands.len() < MAX_BATCH && self.has_commands(last) {
            commands.extend(self.queue.pop_front());
        }
        self.queued_bytes -= bytes_of(&commands);
        let finished = Arc::default();
        self.running = Some(Running {
            first: commands.front().map(|command| (command.entry.index, command.since)),
            last: commands.back().map(|command| command.entry.index),
            since: self.now,
            finished: Arc::clone(&finished),
        });
        let mut state = state.take_if(|_| task.is_none());
        Box::new(move |has_time| {
            let mut run = Run::new(commands, has_time);
            let outcome = caught(|| match (task, &mut state) {
                (Some(task), _) => task(&mut run),
                (None, Some(state)) => state.apply_run(&mut run).map_err(|why| why.to_string()),
                (None, None) => Err("the state is missing".to_owned()),
            });
            let outcome = outcome.unwrap_or_else(|why| Err(format!("it has panicked: {why}")));
            let Run { commands: rest, executed, .. } = run;
            let outcome = Finished { state, rest, executed: outcome.map(|()| executed) };
            *finished.lock().unwrap_or_else(PoisonError::into_inner) = Some(outcome);
        })
    }

    pub fn has_results(&self) -> bool {
        let is_done = |running: &Running| running.finished.lock().is_ok_and(|it| it.is_some());
        self.running.as_ref().is_some_and(is_done)
    }

    /// Takes the results of a job that has ended, and gives the state back.
    ///
    /// # Errors
    /// Why the member must stop.
    pub fn collect(
        &mut self,
        state: &mut Option<Box<dyn State>>,
        now: Ticks,
    ) -> Result<(), String> {
        self.now = now;
        self.backend.iter_mut().for_each(|backend| backend.tell_time(now));
        let finished = self.running.as_ref().and_then(|running| {
            let finished = running.finished.lock().unwrap_or_else(PoisonError::into_inner).take();
            finished.map(|finished| (finished, now.since(running.since)))
        });
        if let Some((Finished { state: returned, rest, executed }, took)) = finished {
            self.running = None;
            *state = returned.or(state.take());
            self.queued_bytes += bytes_of(&rest);
            rest.into_iter().rev().for_each(|command| self.queue.push_front(command));
            match executed {
                Ok(executed) => {
                    self.backend.iter_mut().for_each(|backend| backend.on_finished(took));
                    self.responses.extend(executed.into_iter().map(|(_, response)| response));
                }
                Err(why) => self.failure = Some(why),
            }
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

fn bytes_of(commands: &VecDeque<Queued>) -> usize {
    commands.iter().map(|command| command.bytes.len()).sum()
}

/// The log holds further commands, so these limits cost only the size of a batch.
const MAX_QUEUED: usize = 4096;
const MAX_QUEUED_BYTES: usize = 4 << 20;
const MAX_BATCH: usize = 1024;
const MAX_WAIT: Ticks = Ticks(2_000_000);
const STALL: Ticks = Ticks(5_000_000);
