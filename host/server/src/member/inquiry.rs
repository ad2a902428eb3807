//! What a member finds out in a thread of its own, by asking others as a client does.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;

use log::debug;
use mio::Waker;

use crate::event_loop::wake;

/// One question at a time, and its answer.
pub struct Inquiry<T> {
    waker: Arc<Waker>,
    answer: Option<Receiver<T>>,
}

impl<T: Send + 'static> Inquiry<T> {
    /// None yet; the waker ends a wait of the member's loop.
    pub const fn new(waker: Arc<Waker>) -> Self {
        Self { waker, answer: None }
    }

    /// Begins to ask, unless the answer to an earlier question is awaited.
    pub fn begin(&mut self, ask: impl FnOnce() -> io::Result<T> + Send + 'static) {
        if self.answer.is_some() {
            return;
        }
        let (teller, answer) = channel();
        let waker = Arc::clone(&self.waker);
        let asks = move || {
            match ask() {
                // Nobody may want to know any more.
                Ok(answer) => drop(teller.send(answer)),
                Err(error) => debug!("the others cannot be asked: {error}"),
            }
            wake(&waker);
        };
        match thread::Builder::new().name("inquiry".to_owned()).spawn(asks) {
            Ok(_) => self.answer = Some(answer),
            Err(error) => debug!("the others cannot be asked: {error}"),
        }
    }

    /// Whether a question is under way.
    pub const fn is_awaited(&self) -> bool {
        self.answer.is_some()
    }

    /// The answer, once it is there.
    pub fn take(&mut self) -> Option<T> {
        let told = self.answer.as_ref()?.try_recv();
        if told.as_ref().err() != Some(&TryRecvError::Empty) {
            self.answer = None;
        }
        told.ok()
    }

    /// The answer is of no use any more.
    pub fn forget(&mut self) {
        self.answer = None;
    }
}
