//! Watches the previous place in line.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::{Answer, Cursor, Query};
use coracle_server::Session;
use coracle_server::internal::{Courier, Delivery};

use super::posts::Targets;
use super::state::State;
use crate::encoding::encode;
use crate::shared::Shared;

/// Wakes a [`Driver`](super::Driver) as soon as the place before its own is gone.
///
/// This only speeds up the handover and saves traffic: the driver verifies each report, and polls
/// whenever the watcher is not stepped or its servers fail.
pub struct Watcher {
    shared: Arc<Shared<State>>,
    courier: Courier,
    /// The key and version of the place last asked about.
    watched: Option<(Vec<u8>, u64)>,
    from: Cursor,
    targets: Targets,
    /// The time between two requests, which bounds the delay if both servers' replies are lost.
    interval: Duration,
    ask_at: Duration,
}

impl Watcher {
    pub(super) fn new(session: Session, shared: Arc<Shared<State>>, span: Duration) -> Self {
        Self {
            shared,
            courier: Courier::new(session),
            watched: None,
            from: Cursor::default(),
            targets: Targets::default(),
            interval: span / REQUESTS,
            ask_at: Duration::ZERO,
        }
    }

    /// Sends the requests that are due, and blocks for a reply for up to half a second. Returns the
    /// delay before the next call, or `None` once the place has been given up. The driver's steps
    /// can shorten the delay, which is `Duration::MAX` while there is nothing to watch.
    pub fn step(&mut self) -> Option<Duration> {
        let now = self.courier.now();
        let state = self.shared.lock();
        if state.is_over() {
            return None;
        }
        let Some(before) = state.before.as_ref().filter(|_| !state.is_woken) else {
            return Some(Duration::MAX);
        };
        if self.watched.as_ref() != Some(before) {
            self.courier.forget();
            self.from = Cursor { version: before.1.saturating_add(1), skip: 0 };
            (self.watched, self.targets, self.ask_at) =
                (Some(before.clone()), Targets::default(), now);
        }
        self.targets.follow(&state.servers, now);
        let epoch = state.epoch;
        drop(state);
        if now >= self.ask_at {
            self.ask_at = now.saturating_add(self.interval);
            self.targets.next(now).into_iter().for_each(|(server, form)| self.send(server, form));
        }
        self.publish_coverage(now);
        if let Some((server, delivery)) = self.courier.receive(self.ask_at) {
            self.on_delivery(server, &delivery, epoch);
        }
        Some(Duration::ZERO)
    }

    /// Steps until the place has been given up.
    pub(super) fn run(mut self) {
        while self.step().is_some() {
            let state = self.shared.lock();
            if !state.is_over() && (state.before.is_none() || state.is_woken) {
                drop(self.shared.wait(state, Duration::MAX));
            }
        }
    }

    /// No place's key is a prefix of another's, so both forms ask the same.
    fn send(&mut self, server: SocketAddr, is_prefix: bool) {
        if let Some((key, _)) = &self.watched {
            let query = Query::Changes { key: key.as_slice(), is_prefix, from: self.from };
            self.courier.send(server, &encode(&query));
        }
    }

    /// Tells the driver whether it can do without polls.
    fn publish_coverage(&self, now: Duration) {
        if self.targets.are_confirmed() {
            self.shared.lock().watched_until = now.saturating_add(2 * self.interval);
        } else if !std::mem::take(&mut self.shared.lock().watched_until).is_zero() {
            self.wake(None);
        }
    }

    fn on_delivery(&mut self, server: SocketAddr, delivery: &Delivery, epoch: Option<Epoch>) {
        let now = self.courier.now();
        let answer = match delivery {
            // Only a change makes the answer longer than the request.
            Delivery::TooLong => return self.wake(Some(server)),
            Delivery::Answered(its, bytes) if Some(*its) == epoch => {
                postcard::from_bytes(bytes).ok()
            }
            Delivery::Answered(..) | Delivery::Refused => None,
        };
        match answer {
            Some(Answer::Changes { next, changes, .. }) if changes.is_empty() => {
                self.from = self.from.max(next);
                if let Some(form) = self.targets.on_answer(server, now) {
                    self.send(server, form);
                }
            }
            Some(Answer::Changes { .. }) => self.wake(Some(server)),
            // The driver's read covers the changes that are skipped.
            Some(Answer::Forgotten { from }) => {
                self.from = self.from.max(Cursor { version: from, skip: 0 });
                self.wake(None);
            }
            _ => self.targets.on_failure(server, now),
        }
    }

    fn wake(&self, by: Option<SocketAddr>) {
        self.shared.change(|state| (state.is_woken, state.woken_by) = (true, by));
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("watched", &self.watched).finish_non_exhaustive()
    }
}

/// Requests per span. A lost one is not retried, so there are a few more than the polls they replace.
const REQUESTS: u32 = 25;
