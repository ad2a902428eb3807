//! Connects a contender to a session.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, mem};

use coracle::Epoch;
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use super::exchange::Exchange;
use super::state::State;
use super::{Contender, LockStatus, Next};
use crate::Client;
use crate::client::transport::{Transport as _, complete};
use crate::shared::Shared;

/// Queues for a lock and renews it on the caller's thread, using only its session's socket and
/// clock.
///
/// A [`Place`](super::Place) runs one on a background thread. Dropping a driver leaves its place to
/// expire.
pub struct Driver {
    pub(super) shared: Arc<Shared<State>>,
    client: Client,
    exchange: Exchange,
    /// Whether the contender knows that the program is leaving.
    is_leaving: bool,
}

impl Driver {
    pub(super) fn new(session: Session, contender: Contender) -> Self {
        let shared = Arc::new(Shared::new(State::default()));
        let exchange = Exchange { contender, epoch: None, date_origin: None };
        Self { shared, client: Client::new(session), exchange, is_leaving: false }
    }

    /// Sends at most one request and waits for its outcome. Returns the delay before the next call,
    /// or `None` once the place has been given up. Call it earlier if it [is woken](Self::is_woken).
    pub fn step(&mut self) -> Option<Duration> {
        let now = self.client.now();
        let is_abandoned = self.shared.change(|state| {
            self.exchange.contender.set_watched(now < state.watched_until);
            if mem::take(&mut state.is_woken) {
                state.before = None;
                self.exchange.contender.look();
                state
                    .woken_by
                    .take()
                    .into_iter()
                    .for_each(|server| self.client.session().prefer(server));
            }
            self.is_leaving = state.is_leaving;
            state.is_abandoned
        });
        if self.is_leaving {
            self.exchange.contender.leave();
        }
        match if is_abandoned { Next::Nothing } else { self.exchange.contender.next(now) } {
            Next::Ask(question) => {
                self.shared.lock().unanswered_since.get_or_insert(now);
                self.client.session().limit(question.longest);
                if complete(self.exchange.ask(&mut self.client, question)).is_ok() {
                    self.shared.lock().unanswered_since = None;
                }
                // A renewal may be due next, and the program need not wait for that.
                if let LockStatus::Held(_) = self.exchange.contender.stand(self.client.now()) {
                    self.publish();
                }
                Some(Duration::ZERO)
            }
            Next::Wait(delay) => {
                self.publish();
                Some(delay)
            }
            Next::Nothing => {
                self.shared.change(|state| state.has_left = true);
                None
            }
        }
    }

    /// Whether [`step`](Self::step) has work before its delay is over: the watcher saw the previous
    /// place change, or [`leave`](Self::leave) was called.
    #[must_use]
    pub fn is_woken(&self) -> bool {
        self.has_work(&self.shared.lock())
    }

    /// The current status. Its times are readings of the session's clock.
    #[must_use]
    pub fn stand(&self) -> LockStatus {
        let now = self.client.now();
        self.shared.lock().stand(now)
    }

    /// The epoch of the cluster that last answered a query. The driver has its own session, so this
    /// may differ from the [epoch](crate::Client::epoch) of the client that created it.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        self.client.session.query_epoch()
    }

    /// How long the cluster has left requests unanswered; zero if none is outstanding.
    #[must_use]
    pub fn silence(&self) -> Duration {
        let now = self.client.now();
        self.shared.lock().silence(now)
    }

    /// Starts giving up the place. Keep calling [`step`](Self::step) until it returns `None`.
    pub fn leave(&mut self) {
        self.shared.change(|state| state.is_leaving = true);
    }

    /// Uses `date`, the current time since 1970, instead of the system's wall clock. From then on
    /// the date advances with the session's clock.
    pub fn set_date(&mut self, date: Duration) {
        self.exchange.date_origin = Some(date.saturating_sub(self.client.now()));
    }

    /// Steps until the place has been given up.
    pub(super) fn run(mut self) {
        while let Some(delay) = self.step() {
            let state = self.shared.lock();
            if !delay.is_zero() && !self.has_work(&state) {
                drop(self.shared.wait(state, delay));
            }
        }
    }

    fn publish(&self) {
        let (now, servers) = (self.client.now(), self.client.session.servers());
        let answers = servers.iter().position(|it| it.id == self.client.session.answered_by());
        self.shared.change(|state| {
            state.publish(&self.exchange.contender, now);
            state.servers = servers.iter().map(|server| server.address).collect();
            state.servers.rotate_left(answers.unwrap_or(0));
            state.epoch = self.client.session.query_epoch();
        });
    }

    const fn has_work(&self, state: &State) -> bool {
        state.is_woken || state.is_abandoned || state.is_leaving != self.is_leaving
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver")
            .field("contender", &self.exchange.contender)
            .finish_non_exhaustive()
    }
}

/// The description of this process that other contenders see.
pub(super) fn this_process() -> String {
    let process = std::process::id();
    #[cfg(unix)]
    return format!("{} {process}", rustix::system::uname().nodename().to_string_lossy());
    #[cfg(not(unix))]
    return format!("process {process}");
}
