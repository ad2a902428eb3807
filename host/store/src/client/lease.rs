//! Leases, which delete their keys when their program stops.

use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_machines::Refusal;
use coracle_machines::store::LeaseId;
use coracle_server::internal::SessionInternals;

use super::clock::now;
use super::{Client, StoreError, Until, complete, operations};
use crate::error::os_failure;
use crate::shared::Shared;

/// A lease that a background thread keeps alive. Dropping it revokes the lease and deletes its keys.
///
/// The cluster expires a lease and its keys if it is not renewed within its span. While
/// [`is_held`](Self::is_held) is true, nobody else can own such a key, provided clock rates agree
/// within 1 %. Once it is false, it stays false.
///
/// This is not a fence: a stopped program, or a paused virtual machine, does not notice the expiry.
/// For work that must never happen twice, have the resource check the key's version as a token.
#[must_use = "a lease is released when it is dropped"]
pub struct LeaseGuard {
    id: LeaseId,
    shared: Arc<Shared<State>>,
    thread: Option<JoinHandle<()>>,
}

/// Renews a lease on the caller's thread, using only its session's socket and clock.
///
/// A [`LeaseGuard`] runs one on a background thread. Dropping a keeper leaves the lease to expire.
#[derive(Debug)]
pub struct LeaseKeeper {
    id: LeaseId,
    client: Client,
    shared: Arc<Shared<State>>,
    interval: Duration,
    renew_at: Duration,
    /// Whether the cluster reported the lease, or its epoch, as gone.
    has_ended: bool,
}

/// The state shared by the program and the keeper.
#[derive(Debug)]
struct State {
    /// The end of its validity.
    until: Until,
    /// Whether it has expired, or might have.
    is_lost: bool,
    /// Whether the program has dropped it.
    is_dropped: bool,
}

impl Client {
    /// Grants a lease and keeps it alive.
    ///
    /// `span` is how long its keys outlive this program. It must be at least 3 seconds, and should
    /// be longer than an election.
    ///
    /// # Errors
    /// If the cluster refuses or does not answer.
    pub fn hold(&mut self, span: Duration) -> Result<LeaseGuard, StoreError> {
        let id = self.lease(span)?;
        self.keep(id)?.ok_or(StoreError::Refused(Refusal::NoSuchLease))
    }

    /// Keeps an existing lease alive. Returns `None` if it has expired.
    ///
    /// # Errors
    /// If no leader answers.
    pub fn keep(&mut self, id: LeaseId) -> Result<Option<LeaseGuard>, StoreError> {
        let Some(keeper) = self.lease_keeper(id)? else { return Ok(None) };
        let shared = Arc::clone(&keeper.shared);
        let thread = thread::Builder::new()
            .name(format!("lease {}", id.0))
            .spawn(move || keeper.run())
            .map_err(|error| os_failure("a thread for the lease", error))?;
        Ok(Some(LeaseGuard { id, shared, thread: Some(thread) }))
    }

    /// Like [`keep`](Self::keep), but starts no thread: the caller drives the renewals.
    ///
    /// # Errors
    /// If no leader answers.
    pub fn lease_keeper(&mut self, id: LeaseId) -> Result<Option<LeaseKeeper>, StoreError> {
        let mut client = Self::new(self.another()?);
        let Some((until, span)) = complete(operations::renew(&mut client, id))? else {
            return Ok(None);
        };
        let interval = span / RENEWALS;
        client.session.limit(interval.clamp(MIN_RENEWAL_TIMEOUT, MAX_RENEWAL_TIMEOUT));
        let shared = Arc::new(Shared::new(State { until, is_lost: false, is_dropped: false }));
        let renew_at = client.session.now().saturating_add(interval);
        Ok(Some(LeaseKeeper { id, client, shared, interval, renew_at, has_ended: false }))
    }

    /// Grants a lease that expires unless it is renewed within `span`. [`hold`](Self::hold) also
    /// renews it.
    ///
    /// Its id is unique across epochs.
    ///
    /// # Errors
    /// If the cluster refuses or does not answer. A lease granted without an answer simply expires.
    pub fn lease(&mut self, span: Duration) -> Result<LeaseId, StoreError> {
        complete(operations::lease(self, span)).map_err(|failed| failed.error)
    }

    /// Renews a lease, and returns how long it is valid, or `None` if it has expired.
    ///
    /// # Errors
    /// If no leader answers; retry then.
    pub fn renew(&mut self, lease: LeaseId) -> Result<Option<Until>, StoreError> {
        Ok(complete(operations::renew(self, lease))?.map(|(until, _)| until))
    }

    /// Revokes a lease and deletes its keys. Returns whether it still existed.
    ///
    /// # Errors
    /// If the cluster does not answer, and [`StoreError::LeaseOfLock`].
    pub fn release(&mut self, lease: LeaseId) -> Result<bool, StoreError> {
        complete(operations::release(self, lease)).map_err(|failed| failed.error)
    }
}

impl LeaseGuard {
    /// Its id, for [`Change::set_under`](crate::Change::set_under).
    #[must_use]
    pub const fn id(&self) -> LeaseId {
        self.id
    }

    /// Whether it is still valid.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.left().is_zero()
    }

    /// How long it stays valid without another renewal; zero once it is lost.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.shared.lock().left(now())
    }

    /// Blocks until at most `margin` of the lease is left, such as the time that the program needs
    /// to stop.
    ///
    /// That happens only after renewals have failed, unless the margin exceeds half the span.
    pub fn lost(&self, margin: Duration) {
        let mut state = self.shared.lock();
        loop {
            let more = state.left(now()).saturating_sub(margin);
            if more.is_zero() {
                return;
            }
            state = self.shared.wait(state, more);
        }
    }

    /// Revokes it, like dropping it. Blocks until its keys are deleted, or the request times out
    /// after a few seconds.
    pub fn release(self) {
        drop(self);
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.shared.change(|state| state.is_dropped = true);
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, the lease simply expires.
            let _ended = thread.join();
        }
    }
}

impl fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseGuard").field("id", &self.id).field("left", &self.left()).finish()
    }
}

impl LeaseKeeper {
    /// Renews the lease if that is due, and returns the delay before the next call. Returns `None`
    /// once the lease is lost.
    pub fn step(&mut self) -> Option<Duration> {
        if !self.left().is_zero() && self.renew_at <= self.client.session.now() {
            self.renew();
        }
        let left = self.left();
        let delay = self.renew_at.saturating_sub(self.client.session.now());
        (!left.is_zero()).then(|| delay.min(left))
    }

    /// How long the lease stays valid without another renewal; zero once it is lost.
    #[must_use]
    pub fn left(&self) -> Duration {
        let now = self.client.session.now();
        self.shared.lock().left(now)
    }

    /// Revokes the lease and deletes its keys. Returns whether it still existed.
    ///
    /// # Errors
    /// As for [`Client::release`].
    pub fn release(mut self) -> Result<bool, StoreError> {
        // If the lease has ended, its number may belong to someone else in another epoch.
        if self.has_ended { Ok(false) } else { self.client.release(self.id) }
    }

    fn renew(&mut self) {
        let renewed = complete(operations::renew(&mut self.client, self.id));
        let now = self.client.session.now();
        match renewed {
            Ok(Some((until, _))) => {
                self.shared.change(|state| state.until = until);
                self.renew_at = now.saturating_add(self.interval);
            }
            // Retry soon, since there may be a new leader.
            Err(StoreError::Failure(_)) => {
                self.renew_at = now.saturating_add(RETRY_DELAY.min(self.interval));
            }
            Ok(None) | Err(_) => {
                self.has_ended = true;
                self.shared.change(|state| state.is_lost = true);
            }
        }
    }

    /// Renews the lease until it is lost, and revokes it once the [`LeaseGuard`] is dropped.
    fn run(mut self) {
        // After a loss the program may still be stopping, so the revocation waits for the drop.
        loop {
            let delay = self.step().unwrap_or(Duration::MAX);
            let mut state = self.shared.lock();
            if !state.is_dropped {
                state = self.shared.wait(state, delay);
            }
            if state.is_dropped {
                break;
            }
        }
        let id = self.id;
        if let Err(error) = self.release() {
            log::debug!("lease {} is left to expire: {error}", id.0);
        }
    }
}

impl State {
    /// How long the lease stays valid. Once that is zero, no renewal revives it.
    fn left(&mut self, now: Duration) -> Duration {
        let left = if self.is_lost { Duration::ZERO } else { self.until.left_at(now) };
        self.is_lost = left.is_zero();
        left
    }
}

/// Renewals per span.
const RENEWALS: u32 = 5;
/// The range of timeouts for one renewal.
const MIN_RENEWAL_TIMEOUT: Duration = Duration::from_millis(600);
const MAX_RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before retrying a renewal.
const RETRY_DELAY: Duration = Duration::from_millis(100);
