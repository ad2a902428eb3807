//! Hands the commands to the member's [`Worker`](crate::worker::Worker), one job at a time.

use std::io;

use coracle::internal::NodeInternals;

use super::Member;
use crate::environment::Outbox;
use crate::platform::ThreadMachine;

impl<M: ThreadMachine> Member<M> {
    /// Serves the requests that have waited for the state, and then lends it to the worker again.
    #[inline(never)]
    pub(super) fn run_worker(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        self.node.note_machine_lag();
        let mut digest_at = None;
        if !self.node.is_state_away() {
            self.resume_postponed();
            self.reads.answer(&self.node, &*self.environment);
        }
        if let Some(comparison) = &mut self.guards.comparison {
            comparison.on_applied(&self.node, &mut *self.environment);
            digest_at = comparison.awaited();
        }
        let Some(worker) = &self.worker else { return Ok(()) };
        if let Some(differs) = self.guards.comparison.as_mut().and_then(|it| it.verdict.take()) {
            worker.on_compared(self.node.machine_mut(), differs);
        }
        let job = worker.next_job(&mut self.node, digest_at)?;
        // The job may take the processor from this thread.
        out.flush();
        job.map_or(Ok(()), |job| self.environment.execute(job))
    }
}
