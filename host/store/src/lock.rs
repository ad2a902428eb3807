//! Distributed locks, granted in order of arrival.
//!
//! [`Client::stand_in_line`] waits for a lock and keeps it; [`Client::lines`] lists holders and
//! waiters. Programs that want no threads step a [`Driver`].
//!
//! A lock is a queue of hidden keys, called places, each under its own lease. The first place holds
//! the lock.

pub(crate) mod claim;
pub(crate) mod contender;
mod date;
mod driver;
mod exchange;
mod in_line;
pub(crate) mod keys;
pub(crate) mod lines;
pub(crate) mod opening;
mod posts;
pub(crate) mod question;
mod state;
#[cfg(test)]
mod tests;
pub(crate) mod waiter;
mod watcher;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_server::internal::SessionInternals;

use crate::client::clock;
use crate::error::os_failure;
use crate::shared::Shared;
use crate::{Change, Client, StoreError};

pub use contender::{DEFAULT_HOLD, Held, LONGEST_HOLD, LockStatus, LossReason, SHORTEST_HOLD};
pub use driver::Driver;
pub use lines::{Line, QueueEntry};
pub use watcher::Watcher;

use claim::Claim;
use contender::{Contender, Next};
use date::agreed_date;
use question::{Ask, Question, Reply, Trouble};
use state::State;

/// Options for acquiring a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockOptions {
    who: String,
    span: Duration,
}

/// A place in a lock's queue, kept alive by background threads.
///
/// Dropping it releases the place. The protected work must have stopped by then, because the next
/// in line may start at once. If the program exits without dropping it, the place expires.
#[derive(Debug)]
#[must_use = "the place is given up when it is dropped"]
pub struct Place {
    shared: Arc<Shared<State>>,
    thread: JoinHandle<()>,
}

impl LockOptions {
    /// Creates options with a span of 10 seconds, naming this host and process.
    #[must_use]
    pub fn new() -> Self {
        Self { who: driver::this_process(), span: DEFAULT_HOLD }
    }

    /// Sets the description that others see. It is truncated to 128 bytes.
    #[must_use]
    pub fn who(self, who: impl Into<String>) -> Self {
        Self { who: who.into(), ..self }
    }

    /// Sets how long the place lasts without a renewal, from [`SHORTEST_HOLD`] to [`LONGEST_HOLD`].
    /// A shorter span frees a dead machine's lock sooner, but also loses the lock sooner while there
    /// is no leader. A span below 3 seconds raises the cluster to level 3.
    ///
    /// **Above 10 seconds, all contenders for the lock must use the same span.** Otherwise two may
    /// hold it after a cluster without storage forms again. The next in line may also take a fifth
    /// of such a span to notice that the lock is free.
    #[must_use]
    pub fn span(self, span: Duration) -> Self {
        Self { span: span.clamp(SHORTEST_HOLD, LONGEST_HOLD), ..self }
    }

    fn contender(&self, name: &str, random: u64) -> Result<Contender, StoreError> {
        Contender::new(name, &self.who, random, self.span).ok_or(StoreError::InvalidLockName)
    }
}

impl Default for LockOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl Client {
    /// Queues for the lock with this name, which has 1 to 128 bytes, none of them zero.
    ///
    /// # Errors
    /// If the name is invalid, or the cluster does not answer.
    pub fn stand_in_line(
        &mut self,
        name: &str,
        options: &LockOptions,
    ) -> Result<Place, StoreError> {
        let (driver, watcher) = self.lock_driver(name, options)?;
        let shared = Arc::clone(&driver.shared);
        let failure = |error| os_failure("a thread for the lock", error);
        let builder = |part: &str| thread::Builder::new().name(format!("{part} {name}"));
        if let Some(watcher) = watcher {
            // It exits on its own soon after the driver.
            let _detached = builder("watch").spawn(move || watcher.run()).map_err(failure)?;
        }
        let thread = builder("lock").spawn(move || driver.run()).map_err(failure)?;
        Ok(Place { shared, thread })
    }

    /// Like [`stand_in_line`](Self::stand_in_line), but starts no threads: the caller steps the
    /// driver and, for a faster handover, the watcher. Spans above [`DEFAULT_HOLD`] have no watcher.
    ///
    /// # Errors
    /// As for [`stand_in_line`](Self::stand_in_line).
    pub fn lock_driver(
        &mut self,
        name: &str,
        options: &LockOptions,
    ) -> Result<(Driver, Option<Watcher>), StoreError> {
        let contender = options.contender(name, self.session().random())?;
        self.need_versions()?;
        let mut session = self.another()?;
        if options.span > DEFAULT_HOLD {
            // Traffic matters more than latency here, so retry rarely and watch nothing.
            session.pace(PACE, PACE);
            return Ok((Driver::new(session, contender), None));
        }
        let driver = Driver::new(session, contender);
        let watcher = Watcher::new(self.another()?, Arc::clone(&driver.shared), options.span);
        Ok((driver, Some(watcher)))
    }
}

impl Place {
    /// Waits up to `longest` for the status to differ from the last one returned.
    ///
    /// While the lock is held, each renewal counts as a change. [`LockStatus::Lost`] is final, and comes
    /// no later than the end of the lock's validity.
    #[must_use]
    pub fn next(&self, longest: Duration) -> Option<LockStatus> {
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

    /// The current status.
    #[must_use]
    pub fn stand(&self) -> LockStatus {
        self.shared.lock().stand(clock::now())
    }

    /// How long the lock stays valid without another renewal; zero if it is not held.
    #[must_use]
    pub fn left(&self) -> Duration {
        if let LockStatus::Held(held) = self.stand() { held.left() } else { Duration::ZERO }
    }

    /// How long the cluster has left this place's requests unanswered; zero if none is outstanding.
    ///
    /// A waiting place keeps its [`LockStatus`] meanwhile, but cannot take the lock.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.shared.lock().silence(now())
    }

    /// Releases the place, and blocks until the cluster confirms that or the span is over.
    pub fn leave(&self) {
        self.shared.change(|state| state.is_leaving = true);
        let mut state = self.shared.lock();
        // If the thread has panicked, the place simply expires.
        while !state.has_left && !self.thread.is_finished() {
            state = self.shared.wait(state, Duration::from_secs(1));
        }
    }

    /// Stops renewing the place without releasing it, so that it expires. Use this if the protected
    /// work may still be running.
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
    /// Requires that this place holds the lock, as judged by the cluster. If it does not, the
    /// condition fails with version 0.
    #[must_use]
    pub fn if_held(self, place: &Place) -> Self {
        let (key, version) = place.shared.lock().held_place(clock::now()).unwrap_or_default();
        self.if_version(key, version)
    }
}

impl Held {
    /// The time, on the clock of [`now`], at which this percentage of the validity has passed.
    #[must_use]
    pub fn at(&self, percent: u32) -> Duration {
        let span = self.until.saturating_sub(self.since);
        self.since.saturating_add(span / 100 * percent)
    }

    /// How long the lock stays valid without another renewal.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.until.saturating_sub(now())
    }
}

/// Reads the clock that all lock times refer to. On Linux it is `CLOCK_BOOTTIME`, which keeps
/// running during a suspend.
#[must_use]
pub fn now() -> Duration {
    clock::now()
}

/// The delay before a lock with a long span sends a query again.
const PACE: Duration = Duration::from_secs(1);
