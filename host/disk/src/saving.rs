//! Writes snapshot files on a separate thread, so that log appends do not wait for them.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use crate::files::Files;
use crate::plan::{Outcome, Plan};
use crate::snapshot::Blocks;

/// A snapshot whose file is being written.
///
/// It holds the directory's files, which keeps the directory locked until its thread exits.
pub(crate) struct PendingSave<F: Files> {
    plan: Plan<F>,
    progress: Progress<F>,
}

enum Progress<F: Files> {
    OnThread(JoinHandle<Outcome<F>>),
    Deferred(Blocks),
    Done(Outcome<F>),
}

impl<F: Files> PendingSave<F> {
    /// Starts writing. `on_done` is dropped once [`end`](Self::end) no longer has to wait, even if
    /// the thread panics.
    pub(crate) fn begin(plan: Plan<F>, blocks: Blocks, on_done: impl Send + 'static) -> Self {
        let blocks = Arc::new(blocks);
        let for_thread = (plan.clone(), Arc::clone(&blocks));
        let thread = thread::Builder::new().name("snapshot".to_owned());
        let thread = thread.spawn(move || {
            let _on_done = on_done;
            write(&for_thread.0, &for_thread.1)
        });
        let progress = match thread {
            Ok(thread) => Progress::OnThread(thread),
            // Without a thread, write synchronously: slow, but safe.
            Err(_) => Progress::Done(write(&plan, &blocks)),
        };
        Self { plan, progress }
    }

    /// Like `begin`, but without a thread: nothing is written before `write_deferred` or `end`.
    pub(crate) const fn defer(plan: Plan<F>, blocks: Blocks) -> Self {
        Self { plan, progress: Progress::Deferred(blocks) }
    }

    pub(crate) const fn is_deferred(&self) -> bool {
        matches!(self.progress, Progress::Deferred(_))
    }

    pub(crate) fn write_deferred(&mut self) {
        if let Progress::Deferred(blocks) = &self.progress {
            self.progress = Progress::Done(write(&self.plan, blocks));
        }
    }

    /// Waits for the write to finish, and returns the plan and its outcome.
    pub(crate) fn end(self) -> (Plan<F>, Outcome<F>) {
        let outcome = match self.progress {
            Progress::Done(outcome) => outcome,
            Progress::Deferred(blocks) => write(&self.plan, &blocks),
            Progress::OnThread(thread) => thread.join().unwrap_or_else(|_| {
                let panicked = io::Error::other("the snapshot thread panicked");
                Err(self.plan.fail("written", panicked))
            }),
        };
        (self.plan, outcome)
    }
}

fn write<F: Files>(plan: &Plan<F>, blocks: &Blocks) -> Outcome<F> {
    plan.write_summed(&|sink| blocks.write_to(sink))
}
