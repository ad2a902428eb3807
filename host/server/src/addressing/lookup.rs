//! Resolves names concurrently, since a silent name server delays each by many seconds.

use std::io::{self, Error, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::{look_up_other, numeric};

/// Lookups in progress, and their results so far.
pub struct Lookup {
    /// In the order of the names. A pending lookup has an `AddrNotAvailable` error.
    pub found: Vec<io::Result<Vec<SocketAddr>>>,
    answers: Receiver<Answer>,
}

/// A name's index and its addresses.
type Answer = (usize, io::Result<Vec<SocketAddr>>);

impl Lookup {
    /// Starts the lookups. Numeric addresses resolve at once.
    pub fn begin(names: &[&str]) -> Self {
        let (sender, answers) = channel();
        let look_up = |(place, name): (usize, &&str)| {
            let name = (*name).to_owned();
            if let Some(found) = numeric(&name) {
                return found;
            }
            let waits = format!("{name}: the name server has not answered yet");
            let sender = sender.clone();
            thread::Builder::new().name("names".to_owned()).spawn(move || {
                // The receiver may have stopped waiting.
                let _sent = sender.send((place, look_up_other(&name)));
            })?;
            Err(Error::new(ErrorKind::AddrNotAvailable, waits))
        };
        Self { found: names.iter().enumerate().map(look_up).collect(), answers }
    }

    /// Waits for all lookups, or for `limit`.
    pub fn wait(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        let left = || deadline.saturating_duration_since(Instant::now());
        while let Ok(answer) = self.answers.recv_timeout(left()) {
            self.take(answer);
        }
    }

    /// Waits until one name resolves, or all have failed.
    pub fn wait_for_any(&mut self) {
        while !self.found.iter().any(Result::is_ok)
            && let Ok(answer) = self.answers.recv()
        {
            self.take(answer);
        }
    }

    fn take(&mut self, (place, answer): Answer) {
        if let Some(found) = self.found.get_mut(place) {
            *found = answer;
        }
    }
}
