//! Leases: keys that end when their program does.

use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_machines::store::{Answer, Command, LeaseId, Query};
use coracle_server::Failure;

use super::change::milliseconds;
use super::{Client, StoreError, Until, encode, no_epoch};
use crate::numbers::{has_offset, lease_id, lease_index};
use crate::shared::Shared;

/// A lease that a thread of its own keeps alive, until this is dropped: then the lease is released, and its keys
/// are deleted.
///
/// The cluster ends a lease, with its keys, when it was not renewed for its span. Nobody else can have such a key
/// while [`is_held`](Self::is_held) is true, if the clocks of the machines differ by 1 % at most. Once it is
/// false it stays so.
///
/// It is no fence: a program that is stopped, or whose virtual machine stands still, does not notice the end. What
/// must never be done twice needs the key's version as a token that the resource checks.
#[must_use = "a lease is released when it is dropped"]
pub struct Lease {
    id: LeaseId,
    keeper: Arc<Shared<State>>,
    thread: Option<JoinHandle<()>>,
}

/// What the program and the thread tell each other.
#[derive(Debug)]
struct State {
    /// It can be counted on until then.
    until: Until,
    /// Whether it has ended, or might have.
    is_lost: bool,
    /// Whether the program does not need it any longer.
    is_dropped: bool,
}

impl Client {
    /// Begins a lease and keeps it alive. `span` is how long its keys outlive this program: 3 seconds at least,
    /// and more than an election takes.
    ///
    /// # Errors
    /// When the cluster does not answer or refuses. Nothing has changed then.
    pub fn hold(&mut self, span: Duration) -> Result<Lease, StoreError> {
        let id = self.lease(span)?;
        let ended = || Failure::Refused("the lease ended before it was renewed".to_owned());
        Ok(self.keep(id)?.ok_or_else(ended)?)
    }

    /// Keeps a lease alive that was begun elsewhere, or `None` if it has ended.
    ///
    /// # Errors
    /// When no leader answers.
    pub fn keep(&mut self, id: LeaseId) -> Result<Option<Lease>, StoreError> {
        let mut client = Self::new(self.another()?);
        let Some((until, span)) = renew(&mut client, id)? else { return Ok(None) };
        let step = span / RENEWALS;
        client.session.limit(step.clamp(SHORTEST_LIMIT, LONGEST_LIMIT));
        let state = State { until, is_lost: false, is_dropped: false };
        let keeper = Arc::new(Shared::new(state));
        let shared = Arc::clone(&keeper);
        let failure = |error| Failure::Refused(format!("no thread for the lease: {error}"));
        let thread = thread::Builder::new()
            .name(format!("lease {}", id.0))
            .spawn(move || keep(&shared, &mut client, id, step))
            .map_err(failure)?;
        Ok(Some(Lease { id, keeper, thread: Some(thread) }))
    }

    /// Begins a lease, which ends when it is not renewed for its span. [`hold`](Self::hold) renews it by itself.
    ///
    /// Its id is unique across epochs. For a command that bypasses this client, convert it with
    /// [`lease_index`](crate::lease_index).
    ///
    /// # Errors
    /// When the cluster does not answer or refuses. A lease that nobody knows of ends soon.
    pub fn lease(&mut self, span: Duration) -> Result<LeaseId, StoreError> {
        let applied = self.command(&encode(&Command::Lease { span: milliseconds(span) }), None)?;
        Ok(lease_id(applied.version(), self.epoch().ok_or_else(no_epoch)?))
    }

    /// Renews a lease, and says until when it can be counted on; `None` if it has ended.
    ///
    /// # Errors
    /// When no leader answers: ask again.
    pub fn renew(&mut self, lease: LeaseId) -> Result<Option<Until>, StoreError> {
        Ok(renew(self, lease)?.map(|(until, _)| until))
    }

    /// Ends a lease and deletes its keys. Says whether it was still there.
    ///
    /// # Errors
    /// When the cluster does not answer, and [`StoreError::LeaseOfLock`].
    pub fn release(&mut self, lease: LeaseId) -> Result<bool, StoreError> {
        let epoch =
            if has_offset(lease) { Some(self.working_epoch()?) } else { self.known_epoch() };
        let index = epoch.map_or(lease, |epoch| lease_index(lease, epoch));
        match self.command(&encode(&Command::Release(index)), epoch) {
            // At level 2 all members understand the command, so the leader has not admitted it.
            Err(StoreError::OldMember) if self.probe()? => Err(StoreError::LeaseOfLock),
            applied => Ok(applied?.was_set == Some(true)),
        }
    }
}

impl Lease {
    /// Its id, under which keys are set: [`Change::set_under`](crate::Change::set_under).
    #[must_use]
    pub const fn id(&self) -> LeaseId {
        self.id
    }

    /// Whether it can still be counted on.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.left().is_zero()
    }

    /// For how long it can be counted on without another renewal; zero once it is lost.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.keeper.lock().left()
    }

    /// Waits until the lease can be counted on for no longer than `margin`, for instance the time that the program
    /// needs to stop its work. That is not before renewals have failed, unless the margin is more than half of
    /// the span.
    pub fn lost(&self, margin: Duration) {
        let mut state = self.keeper.lock();
        loop {
            let more = state.left().saturating_sub(margin);
            if more.is_zero() {
                return;
            }
            state = self.keeper.wait(state, more);
        }
    }

    /// Ends it and waits until its keys are deleted, or the cluster has not answered for some seconds. Dropping it
    /// does the same.
    pub fn release(self) {
        drop(self);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.keeper.change(|state| state.is_dropped = true);
        if let Some(thread) = self.thread.take() {
            // A thread that has panicked renews nothing, so that the lease ends.
            let _ended = thread.join();
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("id", &self.id).field("left", &self.left()).finish()
    }
}

/// Renews the lease until it is lost, and releases it when it is dropped.
fn keep(keeper: &Shared<State>, client: &mut Client, id: LeaseId, step: Duration) {
    let mut pause = step;
    while is_wanted_after(keeper, pause) {
        match renew(client, id) {
            Ok(Some((until, _))) => {
                keeper.change(|state| state.until = until);
                pause = step;
            }
            // The leader is asked again soon, for there may be another one.
            Err(StoreError::Failure(_)) => pause = AGAIN.min(step),
            // What has its number now is somebody else's.
            Ok(None) | Err(_) => {
                keeper.change(|state| state.is_lost = true);
                return;
            }
        }
    }
    // The program may still be busy with stopping, and nobody else must begin before.
    let mut state = keeper.lock();
    while !state.is_dropped {
        state = keeper.wait(state, Duration::MAX);
    }
    drop(state);
    // The client is bound to the lease's epoch. If the release fails, the lease expires.
    if let Err(error) = client.release(id) {
        log::debug!("lease {} is left to expire: {error}", id.0);
    }
}

/// Waits for so long. False if the lease is lost or dropped.
fn is_wanted_after(keeper: &Shared<State>, pause: Duration) -> bool {
    let end = Until::now().plus(pause);
    let mut state = keeper.lock();
    loop {
        if state.is_dropped || state.left().is_zero() {
            return false;
        }
        let more = end.left();
        if more.is_zero() {
            return true;
        }
        state = keeper.wait(state, more);
    }
}

impl State {
    /// How long it can be counted on. Once that was no time, no renewal changes it.
    fn left(&mut self) -> Duration {
        let left = if self.is_lost { Duration::ZERO } else { self.until.left() };
        self.is_lost = left.is_zero();
        left
    }
}

/// Renews a lease, and says until when it can be counted on, and its span. That begins when the question is first
/// sent.
fn renew(client: &mut Client, id: LeaseId) -> Result<Option<(Until, Duration)>, StoreError> {
    let epoch = client.working_epoch()?;
    let sent = Until::now();
    let span = client.ask(&Query::Renew(lease_index(id, epoch)), |answer| match answer {
        Answer::Lease(span) => Some(span),
        _ => None,
    })?;
    if client.epoch() != Some(epoch) {
        return Err(StoreError::FormedAnew);
    }
    let until = |span: Duration| (sent.plus(counted_on(span)), span);
    Ok(span.map(Duration::from_millis).map(until))
}

/// How much of a lease's span its client can count on. Its clock may be slower than it should be, and the cluster's
/// faster, by 1 % each.
pub(crate) fn counted_on(span: Duration) -> Duration {
    span / 100 * 98
}

/// How often a lease is renewed in its span.
const RENEWALS: u32 = 5;
/// How long one renewal may take.
const SHORTEST_LIMIT: Duration = Duration::from_millis(600);
const LONGEST_LIMIT: Duration = Duration::from_secs(3);
/// The pause after a renewal that was not answered.
const AGAIN: Duration = Duration::from_millis(100);
