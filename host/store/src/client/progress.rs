//! Reports the progress of long transfers.

use std::sync::{Arc, Mutex, PoisonError};

/// The caller's callback, shared by the client and its session.
#[derive(Clone, Default)]
pub(super) struct Progress(Option<Arc<Mutex<Callback>>>);

type Callback = dyn FnMut(usize, usize) + Send;

impl Progress {
    pub(super) fn new(callback: impl FnMut(usize, usize) + Send + 'static) -> Self {
        Self(Some(Arc::new(Mutex::new(callback))))
    }

    /// Reports the bytes transferred so far, and their total.
    pub(super) fn report(&self, done: usize, all: usize) {
        if let Some(callback) = &self.0 {
            callback.lock().unwrap_or_else(PoisonError::into_inner)(done, all);
        }
    }
}
