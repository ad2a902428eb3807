//! Connects a contender to a session.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, mem};

use coracle::{Epoch, Status};
use coracle_machines::store::{Query, Response};
use coracle_server::{Failure, Session};

use super::state::State;
use super::{Ask, Contender, LockStatus, Next, Question, Reply, Trouble, agreed_date};
use crate::StoreError;
use crate::client::read_bytes;
use crate::shared::Shared;

/// Queues for a lock and renews it on the caller's thread, using only its session's socket and
/// clock.
///
/// A [`Place`](super::Place) runs one on a background thread. Dropping a driver leaves its place to
/// expire.
pub struct Driver {
    pub(super) shared: Arc<Shared<State>>,
    session: Session,
    contender: Contender,
    /// Replaces the system's wall clock: the date at which the session's clock read zero.
    date_origin: Option<Duration>,
    /// Whether the contender knows that the program is leaving.
    is_leaving: bool,
}

impl Driver {
    pub(super) fn new(mut session: Session, contender: Contender) -> Self {
        session.open_without_copies();
        let shared = Arc::new(Shared::new(State::default()));
        Self { shared, session, contender, date_origin: None, is_leaving: false }
    }

    /// Sends at most one request and waits for its outcome. Returns the delay before the next call,
    /// or `None` once the place has been given up. Call it earlier if it [is woken](Self::is_woken).
    pub fn step(&mut self) -> Option<Duration> {
        let now = self.session.now();
        let is_abandoned = self.shared.change(|state| {
            self.contender.set_watched(now < state.watched_until);
            if mem::take(&mut state.is_woken) {
                state.before = None;
                self.contender.look();
                state.woken_by.take().into_iter().for_each(|server| self.session.prefer(server));
            }
            self.is_leaving = state.is_leaving;
            state.is_abandoned
        });
        if self.is_leaving {
            self.contender.leave();
        }
        match if is_abandoned { Next::Nothing } else { self.contender.next(now) } {
            Next::Ask(question) => {
                self.shared.lock().unanswered_since.get_or_insert(now);
                if self.ask(question) {
                    self.shared.lock().unanswered_since = None;
                }
                // A renewal may be due next, and the program need not wait for that.
                if let LockStatus::Held(_) = self.contender.stand(self.session.now()) {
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
        let now = self.session.now();
        self.shared.lock().stand(now)
    }

    /// The epoch of the cluster that last answered a query. The driver has its own session, so this
    /// may differ from the [epoch](crate::Client::epoch) of the client that created it.
    #[must_use]
    pub const fn epoch(&self) -> Option<Epoch> {
        self.session.query_epoch()
    }

    /// How long the cluster has left requests unanswered; zero if none is outstanding.
    #[must_use]
    pub fn silence(&self) -> Duration {
        let now = self.session.now();
        self.shared.lock().silence(now)
    }

    /// Starts giving up the place. Keep calling [`step`](Self::step) until it returns `None`.
    pub fn leave(&mut self) {
        self.shared.change(|state| state.is_leaving = true);
    }

    /// Uses `date`, the current time since 1970, instead of the system's wall clock. From then on
    /// the date advances with the session's clock.
    pub fn set_date(&mut self, date: Duration) {
        self.date_origin = Some(date.saturating_sub(self.session.now()));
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
        let (now, servers) = (self.session.now(), self.session.servers());
        let answers = servers.iter().position(|it| it.id == self.session.answered_by());
        self.shared.change(|state| {
            state.publish(&self.contender, now);
            state.servers = servers.iter().map(|server| server.address).collect();
            state.servers.rotate_left(answers.unwrap_or(0));
            state.epoch = self.session.query_epoch();
        });
    }

    const fn has_work(&self, state: &State) -> bool {
        state.is_woken || state.is_abandoned || state.is_leaving != self.is_leaving
    }

    /// Sends a request and passes its outcome to the contender. Returns whether it was answered.
    fn ask(&mut self, question: Question) -> bool {
        self.session.limit(question.longest);
        let sent = self.session.now();
        let answer;
        let outcome = match question.ask {
            Ask::Command(command) => match self.session.try_change::<Response>(command) {
                Ok(Some((entry, response))) => Ok(Reply::Applied(entry.index.0, response)),
                Ok(None) | Err(_) => Err(Trouble::Unanswered),
            },
            Ask::Query(query) => {
                self.session.expect_brief_answers(matches!(query, Query::Renew(_)));
                answer = read_bytes(&mut self.session, &query, |bytes| Some(bytes.to_vec()));
                match &answer {
                    Ok(bytes) => match (self.session.query_epoch(), postcard::from_bytes(bytes)) {
                        (Some(epoch), Ok(answer)) => Ok(Reply::Answered(epoch, answer)),
                        _ => Err(Trouble::Unanswered),
                    },
                    Err(StoreError::FormedAnew) => Err(Trouble::FormedAnew),
                    Err(_) => Err(Trouble::Unanswered),
                }
            }
            Ask::Status => self.status(question.longest / 2).map_err(|_| Trouble::Unanswered),
        };
        let is_answered = outcome.is_ok();
        self.contender.take(outcome, sent, self.session.now());
        is_answered
    }

    /// Fetches a server's status, and the members' date if the contender needs it.
    fn status(&mut self, limit: Duration) -> Result<Reply<'static>, Failure> {
        let status = self.session.status_of_any_server()?;
        let needs_date = self.contender.needs_date(&status);
        let date = if needs_date { self.members_date(&status, limit)? } else { Duration::ZERO };
        Ok(Reply::Status(status, date))
    }

    /// Reads the clocks of the members that answer within `limit`. One has just sent `known`.
    fn members_date(&mut self, known: &Status, limit: Duration) -> Result<Duration, Failure> {
        let mut all = self.session.statuses(limit)?;
        all.retain(|status| status.epoch == known.epoch && status.member.id != known.member.id);
        let dates = all.iter().chain([known]).filter_map(|status| status.health?.date);
        let dates: Vec<_> = dates.map(Duration::from_secs).collect();
        let own = match self.date_origin {
            Some(origin) => origin.saturating_add(self.session.now()),
            // A clock before 1970 simply sorts first.
            None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
        };
        Ok(agreed_date(&dates, own))
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").field("contender", &self.contender).finish_non_exhaustive()
    }
}

/// What others are told of this process.
pub(super) fn this_process() -> String {
    let process = std::process::id();
    #[cfg(unix)]
    return format!("{} {process}", rustix::system::uname().nodename().to_string_lossy());
    #[cfg(not(unix))]
    return format!("process {process}");
}
