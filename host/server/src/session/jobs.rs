//! The queue from a [`Remote`](crate::Remote) to the thread that has its session.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Instant;

use crate::handle::request::Done;
use crate::handle::submission::Submission;

/// A command, and when it was submitted.
pub type Job = (Submission, Done, Instant);

#[derive(Default)]
pub struct Jobs {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queued: Vec<Job>,
    is_closed: bool,
    wait: Option<Wait>,
}

/// Where the thread is waiting.
enum Wait {
    Queue,
    Socket(Waker),
}

impl Jobs {
    /// Returns the job if the queue is closed.
    pub fn push(&self, job: Job) -> Option<Job> {
        let mut state = self.lock();
        if state.is_closed {
            return Some(job);
        }
        state.queued.push(job);
        self.wake(state);
        None
    }

    /// Accepts no more jobs.
    pub fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        self.wake(state);
    }

    /// Moves the queued jobs to an empty list.
    pub fn take(&self, jobs: &mut Vec<Job>) {
        let mut state = self.lock();
        state.wait = None;
        std::mem::swap(&mut state.queued, jobs);
    }

    /// Waits for a job. Returns false if none can come.
    pub fn wait(&self) -> bool {
        let mut state = self.lock();
        while state.queued.is_empty() && !state.is_closed {
            state.wait = Some(Wait::Queue);
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        !state.queued.is_empty()
    }

    /// Has the next job wake this waker. Returns false if one is queued already.
    pub fn listen(&self, waker: &Waker) -> bool {
        let mut state = self.lock();
        state.wait = state.queued.is_empty().then(|| Wait::Socket(waker.clone()));
        state.wait.is_some()
    }

    pub fn stop_listening(&self) {
        self.lock().wait = None;
    }

    fn wake(&self, mut state: MutexGuard<'_, State>) {
        let wait = state.wait.take();
        drop(state);
        match wait {
            Some(Wait::Queue) => self.changed.notify_one(),
            Some(Wait::Socket(waker)) => waker.wake(),
            None => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
