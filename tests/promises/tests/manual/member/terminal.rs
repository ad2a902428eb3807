//! Threads and channels in place of the example's processes, input and output.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

use coracle_udp::waiting::arrivals;
use mio::Waker;

use super::{Outcome, Request};

/// The member's side.
pub struct Terminal {
    pub requests: Receiver<Request>,
    pub is_closed: Arc<AtomicBool>,
    pub waker: Arc<OnceLock<Arc<Waker>>>,
    output: Sender<String>,
}

impl Terminal {
    pub fn print(&self, line: String) {
        println!("{line}");
        self.output.send(line).unwrap();
    }
}

/// The test's side. The member ends when this is dropped.
pub struct Process {
    input: Sender<Request>,
    output: Receiver<String>,
    is_closed: Arc<AtomicBool>,
    waker: Arc<OnceLock<Arc<Waker>>>,
    thread: Option<JoinHandle<()>>,
}

impl Process {
    pub fn start(main: impl FnOnce(&Terminal) -> Outcome + Send + 'static) -> Self {
        let ((input, requests), (printer, output)) = (channel(), channel());
        let terminal = Terminal {
            requests,
            is_closed: Arc::default(),
            waker: Arc::default(),
            output: printer,
        };
        let (is_closed, waker) = (Arc::clone(&terminal.is_closed), Arc::clone(&terminal.waker));
        let thread = Some(thread::spawn(move || main(&terminal).unwrap()));
        Self { input, output, is_closed, waker, thread }
    }

    pub fn send(&self, request: Request) {
        self.input.send(request).unwrap();
        self.wake();
    }

    /// Skips the output up to this line.
    #[track_caller]
    pub fn expect(&self, expected: &str) {
        assert!(arrivals(&self.output).any(|line| line == expected), "never: {expected}");
    }

    /// A loop without a waker has yet to begin its first turn.
    fn wake(&self) {
        self.waker.get().inspect(|waker| waker.wake().unwrap());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.wake();
        let has_failed = self.thread.take().unwrap().join().is_err();
        assert!(!has_failed || thread::panicking());
    }
}
