//! The writer's jobs, run one step at a time by the caller.

use std::sync::Arc;

use super::{Job, News, Shared};
use crate::error::DiskError;
use crate::files::Files;
use crate::saving::PendingSave;
use crate::stepper::Steps;

/// The state that the writing thread would keep on its stack.
pub(crate) struct Stepped<F: Files, T> {
    shared: Arc<Shared<F, T>>,
    begun: Option<Job<F, T>>,
    written: Option<(Result<(), DiskError>, News<F, T>)>,
    saving: Option<PendingSave<F>>,
}

impl<F: Files, T> Stepped<F, T> {
    pub(crate) const fn new(shared: Arc<Shared<F, T>>) -> Self {
        Self { shared, begun: None, written: None, saving: None }
    }
}

impl<F: Files, T: Copy + Send + 'static> Steps for Stepped<F, T> {
    fn begin(&mut self) -> bool {
        let mut queue = self.shared.queue();
        if queue.is_writing || queue.failure.is_some() {
            return false;
        }
        self.begun = queue.take_job();
        queue.is_writing = self.begun.is_some();
        queue.is_writing
    }

    fn write(&mut self) {
        let Some(job) = self.begun.take() else { return };
        let mut news = News::none();
        let done = self.shared.run_job(job, &mut self.shared.medium(), &mut self.saving, &mut news);
        self.written = Some((done, news));
    }

    fn complete(&mut self) {
        let Some((done, news)) = self.written.take() else { return };
        let mut queue = self.shared.queue();
        queue.finish_job(done, news, &self.shared.medium());
        queue.is_saving = self.saving.is_some();
        if self.shared.medium().is_running_low() {
            drop(self.shared.work(queue, |medium, _| medium.allocate()));
        }
    }

    fn is_tidy(&self) -> bool {
        let medium = self.shared.medium();
        medium.is_settled() && medium.is_prepared()
    }

    fn tidy(&mut self) {
        let queue = self.shared.queue();
        if !queue.is_writing {
            drop(self.shared.work(queue, |medium, _| {
                medium.allocate()?;
                medium.settle()
            }));
        }
    }

    fn has_snapshot(&self) -> bool {
        self.saving.as_ref().is_some_and(PendingSave::is_deferred)
    }

    fn write_snapshot(&mut self) {
        if let Some(saving) = self.saving.as_mut().filter(|saving| saving.is_deferred()) {
            saving.write_deferred();
            self.shared.queue().jobs.push_front(Job::Finish);
        }
    }
}
