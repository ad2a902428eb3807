//! The threads that keep a place in line: one asks what its contender wants to know, and one watches the place
//! before.

use std::mem;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle::Status;
use coracle_machines::store::{Cursor, Response};
use coracle_server::{Failure, Session};

use super::{Ask, Contender, Next, Question, Reply, Stand, Trouble, Why, agreed_date};
use crate::StoreError;
use crate::client::clock::now;
use crate::client::read_bytes;
use crate::client::watch::{Told, changes};
use crate::shared::Shared;

/// What the program and the threads tell each other.
#[derive(Debug)]
pub(super) struct State {
    stand: Stand,
    /// What the program was told last.
    told: Option<Stand>,
    /// The key of the place and its version.
    place: Option<(Vec<u8>, u64)>,
    /// The same of the one before, which is to be watched.
    before: Option<(Vec<u8>, u64)>,
    /// Whether that may be gone.
    is_woken: bool,
    /// Whether the program gives the place up.
    pub(super) is_leaving: bool,
    /// Whether it leaves the place to end by itself.
    pub(super) is_abandoned: bool,
    /// Whether nothing is asked any more.
    pub(super) has_left: bool,
    /// When the first question was sent since the last one that was answered.
    pub(super) unanswered_since: Option<Duration>,
}

impl Default for State {
    fn default() -> Self {
        let stand = Stand::Coming;
        Self {
            stand,
            told: Some(stand),
            place: None,
            before: None,
            is_woken: false,
            is_leaving: false,
            is_abandoned: false,
            has_left: false,
            unanswered_since: None,
        }
    }
}

impl State {
    /// What was not told yet.
    pub(super) fn news(&mut self, now: Duration) -> Option<Stand> {
        let stand = self.stand(now);
        // Time goes on, which is no news.
        let is_old = match (stand, self.told) {
            (Stand::Closed { .. }, Some(Stand::Closed { .. })) => true,
            (stand, told) => told == Some(stand),
        };
        self.told = Some(stand);
        (!is_old).then_some(stand)
    }

    /// How it stands. Once the lock is lost, it stays so.
    pub(super) fn stand(&mut self, now: Duration) -> Stand {
        if self.is_over() {
            return Stand::Left;
        }
        if self.expires() <= now {
            self.stand = Stand::Lost(Why::Silence);
        }
        self.stand
    }

    const fn is_over(&self) -> bool {
        self.is_leaving || self.is_abandoned
    }

    /// When the lock is lost without another renewal.
    pub(super) const fn expires(&self) -> Duration {
        match &self.stand {
            Stand::Held(held) if !self.is_over() => held.until,
            _ => Duration::MAX,
        }
    }

    /// The key of the place and its version, while it holds the lock.
    pub(super) fn held_place(&mut self, now: Duration) -> Option<(Vec<u8>, u64)> {
        if let Stand::Held(_) = self.stand(now) { self.place.clone() } else { None }
    }

    fn publish(&mut self, contender: &Contender) {
        let owned = |(key, version): (&[u8], u64)| (key.to_vec(), version);
        self.place = contender.place().map(owned);
        self.before = contender.before().map(owned);
        if !matches!(self.stand(now()), Stand::Lost(_)) {
            self.stand = contender.stand(now());
        }
    }
}

/// Asks what the contender wants to know, until it has left.
pub(super) fn drive(shared: &Shared<State>, mut session: Session, mut contender: Contender) {
    loop {
        let (is_leaving, is_abandoned) = shared.change(|state| {
            if mem::take(&mut state.is_woken) {
                state.before = None;
                contender.look();
            }
            (state.is_leaving, state.is_abandoned)
        });
        if is_abandoned {
            break;
        }
        if is_leaving {
            contender.leave();
        }
        match contender.next(now()) {
            Next::Ask(question) => {
                shared.lock().unanswered_since.get_or_insert_with(now);
                if ask(&mut session, &mut contender, question) {
                    shared.lock().unanswered_since = None;
                }
            }
            Next::Wait(longest) => {
                shared.change(|state| state.publish(&contender));
                let until = now().saturating_add(longest);
                let mut state = shared.lock();
                while !state.is_woken
                    && !state.is_abandoned
                    && state.is_leaving == is_leaving
                    && now() < until
                {
                    state = shared.wait(state, until.saturating_sub(now()));
                }
            }
            Next::Nothing => break,
        }
    }
    shared.change(|state| state.has_left = true);
}

/// Asks one question, and tells the contender how it has ended. Returns whether it was answered.
fn ask(session: &mut Session, contender: &mut Contender, question: Question) -> bool {
    session.limit(question.longest);
    let sent = now();
    match question.ask {
        Ask::Command(command) => {
            let end = match session.try_change::<Response>(command) {
                Ok(Some((entry, response))) => Ok(Reply::Applied(entry.index.0, response)),
                Ok(None) | Err(_) => Err(Trouble::Unanswered),
            };
            let is_answered = end.is_ok();
            contender.take(end, sent, now());
            is_answered
        }
        Ask::Query(query) => {
            let answer = read_bytes(session, &query, |bytes| Some(bytes.to_vec()));
            let end = match &answer {
                Ok(bytes) => match (session.world(), postcard::from_bytes(bytes)) {
                    (Some(epoch), Ok(answer)) => Ok(Reply::Answered(epoch, answer)),
                    _ => Err(Trouble::Unanswered),
                },
                Err(StoreError::FormedAnew) => Err(Trouble::FormedAnew),
                Err(_) => Err(Trouble::Unanswered),
            };
            let is_answered = end.is_ok();
            contender.take(end, sent, now());
            is_answered
        }
        Ask::Status => {
            let reply = session.status_of_any().and_then(|status| {
                let date = if contender.needs_date(&status) {
                    members_date(session, &status, question.longest / 2)?
                } else {
                    Duration::ZERO
                };
                Ok(Reply::Status(status, date))
            });
            let is_answered = reply.is_ok();
            contender.take(reply.map_err(|_| Trouble::Unanswered), sent, now());
            is_answered
        }
    }
}

/// Reads the clocks of the members that answer within `limit`. One of them has just sent `known`.
fn members_date(
    session: &mut Session,
    known: &Status,
    limit: Duration,
) -> Result<Duration, Failure> {
    let mut all = session.statuses(limit)?;
    all.retain(|status| status.epoch == known.epoch && status.member.id != known.member.id);
    let dates = all.iter().chain([known]).filter_map(|status| status.health?.date);
    let dates: Vec<_> = dates.map(Duration::from_secs).collect();
    // A clock before 1970 is merely the earliest one.
    let own = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(agreed_date(&dates, own))
}

/// Wakes the other thread when the place before is gone, until the program leaves.
///
/// This is for speed alone: without it the contender looks now and then. So what fails is asked again later.
pub(super) fn watch(shared: &Shared<State>, mut session: Session) {
    session.pace(PACE, PACE);
    session.limit(PATIENCE);
    let mut watched = None;
    let mut from = Cursor::default();
    while let Some(before) = next_to_watch(shared) {
        if watched.as_ref() != Some(&before) {
            from = Cursor { version: before.1.saturating_add(1), skip: 0 };
        }
        let asked = now();
        let told = changes(&mut session, &before.0, false, from);
        watched = Some(before);
        match told {
            Ok(Told::Changes { next, events, .. }) => {
                from = next;
                if !events.is_empty() {
                    shared.change(|state| state.is_woken = true);
                    continue;
                }
            }
            Ok(Told::Forgotten(version)) => from = Cursor { version, skip: 0 },
            Err(_) => {}
        }
        // Some nodes answer at once that there is nothing.
        let again = asked.saturating_add(PACE);
        let mut state = shared.lock();
        while now() < again && !state.is_over() && state.before == watched {
            state = shared.wait(state, again.saturating_sub(now()));
        }
    }
}

/// Waits until there is a place to be watched. `None` if the program leaves.
fn next_to_watch(shared: &Shared<State>) -> Option<(Vec<u8>, u64)> {
    let mut state = shared.lock();
    while !state.is_over() {
        if state.before.is_some() && !state.is_woken {
            return state.before.clone();
        }
        state = shared.wait(state, Duration::MAX);
    }
    None
}

/// What others are told of this process.
pub(super) fn this_process() -> String {
    let process = std::process::id();
    #[cfg(unix)]
    return format!("{} {process}", rustix::system::uname().nodename().to_string_lossy());
    #[cfg(not(unix))]
    return format!("process {process}");
}

/// After this time without an answer another server is asked as well, for the first one may have died with the
/// question.
pub(super) const PACE: Duration = Duration::from_secs(1);
/// How long a question for changes may take. A node keeps it for 2 seconds at most.
const PATIENCE: Duration = Duration::from_secs(3);
