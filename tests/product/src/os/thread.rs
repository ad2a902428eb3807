//! Like `std::thread`, except that a panic fails the test at once.

use std::io;
use std::time::Duration;

use super::kernel::{WaitQueue, kernel};
use super::sync::mpsc::{Receiver, channel};

#[derive(Default)]
pub struct Builder(());

pub struct JoinHandle<T>(Receiver<T>);

impl Builder {
    pub const fn new() -> Self {
        Self(())
    }

    #[must_use]
    pub fn name(self, _name: String) -> Self {
        self
    }

    pub fn spawn<T: 'static>(
        self,
        body: impl FnOnce() -> T + 'static,
    ) -> io::Result<JoinHandle<T>> {
        Ok(spawn(body))
    }
}

impl<T> JoinHandle<T> {
    pub fn is_finished(&self) -> bool {
        !self.0.has_senders()
    }

    pub fn join(self) -> std::thread::Result<T> {
        self.0.recv().map_err(|error| Box::new(error) as _)
    }
}

pub fn spawn<T: 'static>(body: impl FnOnce() -> T + 'static) -> JoinHandle<T> {
    let (sender, result) = channel();
    // Sending fails if the thread was detached.
    kernel().spawn(kernel().current.get(), Box::new(move || drop(sender.send(body()))));
    JoinHandle(result)
}

pub fn sleep(duration: Duration) {
    WaitQueue::default().poll_for(duration, || None::<()>);
}
