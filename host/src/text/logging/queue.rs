//! Writes lines to standard error on a separate thread, so that a stalled reader blocks only that
//! thread.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use crate::os::sync::{Condvar, Mutex, MutexGuard};
use crate::system::threads;

/// A bounded queue, and the thread that drains it.
pub struct Queue(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signalled when a line is queued.
    arrived: Condvar,
    /// Signalled when a line has been written.
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    /// The total size of the queued lines.
    bytes: usize,
    /// Lines dropped after the queued ones.
    gap: Option<Gap>,
    /// The number of lines ever queued. `done` counts those written, successfully or not.
    accepted: u64,
    done: u64,
}

/// A run of lines dropped because the queue was full.
struct Gap {
    /// The bracketed timestamp of the first one.
    since: String,
    lines: u64,
}

impl Queue {
    /// Creates an empty queue that drains into `output`.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub fn new(output: impl Write + Send + 'static) -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        let writer = Arc::clone(&shared);
        threads::spawn("log", move || writer.write_to(output))?;
        Ok(Self(shared))
    }

    /// Queues a log line, which starts with a bracketed timestamp. If the queue is full, this and
    /// all later lines are dropped and counted until it has drained, which leaves one gap instead
    /// of many.
    pub fn log(&self, line: &[u8]) {
        let state = &mut *self.0.lock();
        if state.gap.is_none() && state.bytes + line.len() <= MAX_BYTES {
            state.push(line.to_vec());
        } else {
            state.gap.get_or_insert_with(|| Gap { since: time_of(line), lines: 0 }).lines += 1;
        }
        self.0.arrived.notify_one();
    }

    /// Queues a line even if the queue is full, and waits until it is written or `limit` expires.
    pub fn say(&self, line: Vec<u8>, limit: Option<Duration>) {
        let mut state = self.0.lock();
        if let Some(gap) = state.gap.take() {
            state.push(gap.notice());
        }
        state.push(line);
        self.0.arrived.notify_one();
        let number = state.accepted;
        self.0.wait_until(state, limit, |state| state.done >= number);
    }

    /// Waits up to `limit` for the queue to drain, and returns whether it did.
    pub fn flush(&self, limit: Duration) -> bool {
        let is_empty = |state: &State| state.done == state.accepted && state.gap.is_none();
        self.0.wait_until(self.0.lock(), Some(limit), is_empty)
    }
}

impl Shared {
    fn write_to(&self, mut output: impl Write) {
        let mut state = self.lock();
        loop {
            let Some(line) = state.next() else {
                state = self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            drop(state);
            // Use one write, since other processes may share the stream. If it fails, there is
            // nowhere to report that.
            let _written = output.write_all(&line);
            state = self.lock();
            state.done += 1;
            self.written.notify_all();
        }
    }

    fn wait_until(
        &self,
        state: MutexGuard<'_, State>,
        limit: Option<Duration>,
        condition: impl Fn(&State) -> bool,
    ) -> bool {
        let limit = limit.unwrap_or(Duration::MAX);
        let waited = self.written.wait_timeout_while(state, limit, |state| !condition(state));
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        condition(&state)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn push(&mut self, line: Vec<u8>) {
        self.bytes += line.len();
        self.accepted += 1;
        self.lines.push_back(line);
    }

    fn next(&mut self) -> Option<Vec<u8>> {
        if self.lines.is_empty() {
            let gap = self.gap.take()?;
            self.push(gap.notice());
        }
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }
}

impl Gap {
    fn notice(&self) -> Vec<u8> {
        let Self { since, lines } = self;
        let why = "standard error was not read in time";
        format!("{since} - WARN - log lines dropped here: {lines}; {why}\n").into_bytes()
    }
}

/// The bracketed timestamp at the start of a line.
fn time_of(line: &[u8]) -> String {
    let end = line.iter().position(|byte| *byte == b']').map_or(0, |at| at + 1);
    String::from_utf8_lossy(&line[..end]).into_owned()
}

/// Large enough for a burst, yet negligible on a small machine.
const MAX_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::sync::mpsc::{Receiver, SyncSender, sync_channel};

    /// An output that blocks until its reader takes the line.
    struct Pipe(SyncSender<String>);

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let line = String::from_utf8_lossy(bytes).into_owned();
            self.0.send(line).map_err(|_| io::ErrorKind::BrokenPipe)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn queue() -> (Queue, Receiver<String>) {
        let (sender, lines) = sync_channel(0);
        (Queue::new(Pipe(sender)).unwrap(), lines)
    }

    const MOMENT: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(30);

    #[test]
    fn what_nobody_reads_holds_nobody_up_and_what_is_missing_is_counted_in_its_place() {
        let (queue, lines) = queue();
        let long = "x".repeat(MAX_BYTES / 4);
        for number in 0..10 {
            queue.log(format!("[{number}] {long}").as_bytes());
        }
        assert!(!queue.flush(MOMENT));
        queue.say(b"the end".to_vec(), Some(MOMENT));
        queue.log(b"[11] and on");
        let mut kept = 0;
        let notice = loop {
            let line = lines.recv().unwrap();
            if line != format!("[{kept}] {long}") {
                break line;
            }
            kept += 1;
        };
        let expected = format!(
            "[{kept}] - WARN - log lines dropped here: {}; standard error was not read \
             in time\n",
            10 - kept
        );
        assert_eq!(notice, expected);
        assert_eq!(lines.recv().unwrap(), "the end");
        assert_eq!(lines.recv().unwrap(), "[11] and on");
        assert!(queue.flush(LONG));
    }

    #[test]
    fn what_is_missing_is_told_though_nothing_follows() {
        let (queue, lines) = queue();
        queue.log(b"[1] a");
        assert_eq!(lines.recv().unwrap(), "[1] a");
        assert!(queue.flush(LONG));
        queue.log(&vec![b'x'; MAX_BYTES + 1]);
        assert!(lines.recv().unwrap().contains("dropped here: 1;"));
        assert!(queue.flush(LONG));
    }

    #[test]
    fn a_reader_that_is_gone_holds_nobody_up() {
        let (queue, lines) = queue();
        drop(lines);
        queue.log(b"[1] a");
        queue.say(b"b".to_vec(), None);
        assert!(queue.flush(LONG));
    }
}
