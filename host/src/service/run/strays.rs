//! The warnings about containers that have run on this machine without the lock.

use std::io;
use std::time::{Duration, Instant};

/// The results of the sweeps.
#[derive(Default)]
pub struct Strays {
    /// What the latest sweep has left running, or why it has failed.
    current: Option<String>,
    /// What a sweep has stopped, and when.
    stopped: Option<(String, Instant)>,
}

impl Strays {
    /// Takes the containers that a sweep has found running, each with whether it was stopped.
    pub fn on_sweep(&mut self, swept: io::Result<Vec<(String, bool)>>) {
        let found = match swept {
            Ok(found) => found,
            Err(why) => {
                return self.current = Some(format!("its containers cannot be listed: {why}"));
            }
        };
        let first =
            |was_stopped| found.iter().find(|stray| stray.1 == was_stopped).map(|stray| &stray.0);
        self.current =
            first(false).map(|name| format!("the container {name} runs without the lock"));
        if let Some(name) = first(true) {
            let text = format!("the container {name} ran without the lock, and was stopped");
            self.stopped = Some((text, Instant::now()));
        }
    }

    /// Forgets what runs, because the machine has the lock now.
    pub fn adopt(&mut self) {
        self.current = None;
    }

    pub fn warning(&self) -> Option<&String> {
        let stopped = self.stopped.as_ref().filter(|(_, at)| at.elapsed() < WARNING_DURATION);
        self.current.as_ref().or(stopped.map(|(text, _)| text))
    }
}

/// Long enough for a monitoring system to see it.
const WARNING_DURATION: Duration = Duration::from_secs(600);
