//! Locks: one program at a time, first come, first served.
//!
//! [`Client::stand_in_line`] waits for a lock and keeps it; [`Client::lines`] shows who holds which, and who waits. A
//! [`Contender`] makes the decisions. Programs with other clocks or sockets, such as simulators, can drive it
//! themselves.
//!
//! A lock is a line of keys that begin with a zero byte, each with a lease of its own. The first one holds the lock.

mod claim;
mod contender;
mod date;
mod driver;
mod in_line;
mod keys;
mod lines;
mod question;
mod state;
#[cfg(test)]
mod tests;
mod watcher;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_server::Failure;

use crate::client::clock;
use crate::shared::Shared;
use crate::{Change, Client, StoreError};

pub use claim::{Claim, ParseClaimError};
pub use contender::{Contender, Held, LONGEST_HOLD, MAX_HOLD, MIN_HOLD, Next, Stand, Why};
pub use date::agreed_date;
pub use driver::Driver;
pub use lines::{Line, Standing};
pub use question::{Ask, Question, Reply, Trouble};
pub use watcher::Watcher;

use state::State;
use watcher::PACE;

/// How to stand in line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    who: String,
    span: Duration,
}

/// A place in line for a lock, which threads of its own keep until it is given up.
///
/// Dropping it gives it up, too. What the lock protects must have ended before, for the next in line may begin at
/// once. A program that ends without that leaves its place to end by itself.
#[derive(Debug)]
#[must_use = "the place is given up when it is dropped"]
pub struct Place {
    shared: Arc<Shared<State>>,
    thread: JoinHandle<()>,
}

impl Wish {
    /// For 10 seconds, as this process on this machine.
    #[must_use]
    pub fn new() -> Self {
        Self { who: driver::this_process(), span: MAX_HOLD }
    }

    /// What others are told of the one that stands in line: 128 bytes at most, and the rest is cut off.
    #[must_use]
    pub fn who(self, who: impl Into<String>) -> Self {
        Self { who: who.into(), ..self }
    }

    /// After how long without a renewal the place ends: [`MIN_HOLD`] to [`MAX_HOLD`]. A shorter span frees the lock
    /// of a dead machine sooner, and loses it sooner when no node leads.
    #[must_use]
    pub fn span(self, span: Duration) -> Self {
        Self { span: span.clamp(MIN_HOLD, MAX_HOLD), ..self }
    }

    /// The same up to [`LONGEST_HOLD`], for nodes with slow heartbeats: see [`Contender::with_long_span`].
    #[must_use]
    pub fn long_span(self, span: Duration) -> Self {
        Self { span: span.clamp(MIN_HOLD, LONGEST_HOLD), ..self }
    }
}

impl Default for Wish {
    fn default() -> Self {
        Self::new()
    }
}

impl Client {
    /// Stands in line for the lock with this name: 1 to 128 bytes, none of them zero.
    ///
    /// # Errors
    /// When no lock can have the name, and when the cluster cannot be reached or has members that are too old.
    pub fn stand_in_line(&mut self, name: &str, wish: &Wish) -> Result<Place, StoreError> {
        let (driver, watcher) = self.lock_driver(name, wish)?;
        let shared = Arc::clone(&driver.shared);
        let failure = |error| Failure::Refused(format!("no thread for the lock: {error}"));
        let builder = |part: &str| thread::Builder::new().name(format!("{part} {name}"));
        if let Some(watcher) = watcher {
            // It exits on its own soon after the driver.
            let _detached = builder("watch").spawn(move || watcher.run()).map_err(failure)?;
        }
        let thread = builder("lock").spawn(move || driver.run()).map_err(failure)?;
        Ok(Place { shared, thread })
    }

    /// Like [`stand_in_line`](Self::stand_in_line), but starts no threads: the caller steps the
    /// driver and, for a faster handover, the watcher. Spans above [`MAX_HOLD`] have no watcher.
    ///
    /// # Errors
    /// As for [`stand_in_line`](Self::stand_in_line).
    pub fn lock_driver(
        &mut self,
        name: &str,
        wish: &Wish,
    ) -> Result<(Driver, Option<Watcher>), StoreError> {
        let contender = Contender::new(name, &wish.who, self.session().random(), wish.span)
            .map(|contender| contender.with_long_span(wish.span));
        let invalid = "the name of a lock has 1 to 128 bytes, and none of them is zero";
        let contender = contender.ok_or_else(|| Failure::Refused(invalid.to_owned()))?;
        self.need_versions()?;
        let mut session = self.another()?;
        if wish.span > MAX_HOLD {
            // Traffic matters more than latency here, so retry rarely and watch nothing.
            session.pace(PACE, PACE);
            return Ok((Driver::new(session, contender), None));
        }
        let driver = Driver::new(session, contender);
        let watcher = Watcher::new(self.another()?, Arc::clone(&driver.shared));
        Ok((driver, Some(watcher)))
    }
}

impl Place {
    /// How it stands, when that has changed since the last call, or `None` if it has not for this long.
    ///
    /// While the lock is held, each renewal is a change. [`Stand::Lost`] comes when the time of the lock is over, at
    /// the latest, and is the last one.
    #[must_use]
    pub fn next(&self, longest: Duration) -> Option<Stand> {
        let end = clock::now().saturating_add(longest);
        let mut state = self.shared.lock();
        loop {
            let now = clock::now();
            if let Some(news) = state.news(now) {
                return Some(news);
            }
            if end <= now {
                return None;
            }
            let more = end.min(state.expires()).saturating_sub(now);
            state = self.shared.wait(state, more);
        }
    }

    /// How it stands now.
    #[must_use]
    pub fn stand(&self) -> Stand {
        self.shared.lock().stand(clock::now())
    }

    /// For how long the lock can be counted on without another renewal; zero if it is not held.
    #[must_use]
    pub fn left(&self) -> Duration {
        if let Stand::Held(held) = self.stand() { held.left() } else { Duration::ZERO }
    }

    /// For how long the cluster has left this place's requests unanswered; zero if none is open.
    ///
    /// A place that waits keeps its [`Stand`] meanwhile, but cannot take the lock.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.shared.lock().silence(now())
    }

    /// Gives the place up, and waits until the cluster has confirmed that, or its span is over.
    pub fn leave(&self) {
        self.shared.change(|state| state.is_leaving = true);
        let mut state = self.shared.lock();
        // A thread that has panicked renews nothing, so that the place ends.
        while !state.has_left && !self.thread.is_finished() {
            state = self.shared.wait(state, Duration::from_secs(1));
        }
    }

    /// Renews the place no longer, and does not give it up either: it ends when its span is over. This is for a
    /// program that does not know whether all has ended that the lock protects.
    pub fn abandon(&self) {
        self.shared.change(|state| state.is_abandoned = true);
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Change {
    /// Only while this place holds the lock: whatever its program believes, the cluster knows. If it does not, the
    /// condition has the version 0.
    #[must_use]
    pub fn if_held(self, place: &Place) -> Self {
        let (key, version) = place.shared.lock().held_place(clock::now()).unwrap_or_default();
        self.if_version(key, version)
    }
}

impl Held {
    /// The moment at which this percentage of the time is over that counts: on the clock of [`now`].
    #[must_use]
    pub fn at(&self, percent: u32) -> Duration {
        let span = self.until.saturating_sub(self.since);
        self.since.saturating_add(span / 100 * percent)
    }

    /// For how much longer the lock can be counted on, if no renewal is answered any more.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.until.saturating_sub(now())
    }
}

/// The clock of all that is said here about locks. It goes on while the machine sleeps: on Linux it is
/// `CLOCK_BOOTTIME`.
#[must_use]
pub fn now() -> Duration {
    clock::now()
}
