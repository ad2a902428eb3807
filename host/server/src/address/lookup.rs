//! Looks names up side by side: a name server that is silent delays each by many seconds.

use std::io::{self, Error, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::{look_up_other, numeric};

/// What some names mean, as far as it is known.
pub struct Lookup {
    /// In the order of the names. Without an answer so far it is an error of the kind `AddrNotAvailable`.
    pub found: Vec<io::Result<Vec<SocketAddr>>>,
    answers: Receiver<Answer>,
}

/// What the name at this place means.
type Answer = (usize, io::Result<Vec<SocketAddr>>);

impl Lookup {
    /// Begins to look these up. What is written as numbers is known at once.
    pub fn begin(names: &[&str]) -> Self {
        let (tell, answers) = channel();
        let look_up = |(place, name): (usize, &&str)| {
            let name = (*name).to_owned();
            if let Some(found) = numeric(&name) {
                return found;
            }
            let waits = format!("{name}: the name server has not answered yet");
            let tell = tell.clone();
            thread::Builder::new().name("names".to_owned()).spawn(move || {
                // Nothing may wait for it any more.
                let _told = tell.send((place, look_up_other(&name)));
            })?;
            Err(Error::new(ErrorKind::AddrNotAvailable, waits))
        };
        Self { found: names.iter().enumerate().map(look_up).collect(), answers }
    }

    /// Waits until all are looked up, but no longer than this.
    pub fn wait(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        let left = || deadline.saturating_duration_since(Instant::now());
        while let Ok(answer) = self.answers.recv_timeout(left()) {
            self.take(answer);
        }
    }

    /// Waits until one is found, or there is an answer for each.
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
