//! Watches, which deliver each change once and in order, across server failures.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::{Answer, Became, Changed, Cursor, Query};
use coracle_server::internal::SessionInternals;
use coracle_server::{Failure, Session};

use super::{Client, Fallback, Progress, StoreError, another, ask, value};
use crate::machine::Place;
use crate::{Content, Event, EventKind, Version};

/// An iterator over the changes to a key or prefix, each once and in order; see [`Client::watch`].
///
/// It blocks until the next change, and switches servers if one stops answering. After a
/// [`StoreError::Failure`] it can be polled again and resumes where it was. Any other error is
/// final, and is followed by `None`.
pub struct Watch {
    /// A separate session, which leaves the client free.
    session: Session,
    /// Reads values that are too long for an answer.
    reader: Session,
    epoch: Epoch,
    key: Vec<u8>,
    is_prefix: bool,
    /// The cursors at the start and the end of the buffered changes.
    asked: Cursor,
    next: Cursor,
    buffered: VecDeque<Event>,
    /// Whether the server has more changes already, which a long answer fetches faster.
    has_more: bool,
    short_answers: Fallback,
    silence: Silence,
    ended: Option<StoreError>,
}

/// How long requests have gone unanswered.
#[derive(Debug, Default)]
struct Silence {
    /// Since the last switch of servers.
    here: Duration,
    /// Since the last error returned to the caller.
    anywhere: Duration,
}

impl Client {
    /// Watches a key or a prefix, from a cursor or else from now.
    ///
    /// [`Listing::next`](crate::Listing::next) and [`Watch::next_cursor`] provide cursors.
    ///
    /// # Errors
    /// If no node can answer, and [`StoreError::FormedAnew`] if the cursor is in the cluster's
    /// future.
    pub fn watch(
        &mut self,
        key: impl Into<Vec<u8>>,
        is_prefix: bool,
        from: Option<Cursor>,
    ) -> Result<Watch, StoreError> {
        self.begin_watch(key.into(), is_prefix, from, None)
    }

    /// Like [`watch`](Self::watch), but starts at a version, which may come from another client or
    /// process.
    ///
    /// # Errors
    /// As for [`watch`](Self::watch), and [`StoreError::OtherEpoch`].
    pub fn watch_from(
        &mut self,
        key: impl Into<Vec<u8>>,
        is_prefix: bool,
        from: Version,
    ) -> Result<Watch, StoreError> {
        let cursor = Cursor { version: from.number, skip: 0 };
        self.begin_watch(key.into(), is_prefix, Some(cursor), from.epoch)
    }

    fn begin_watch(
        &mut self,
        key: Vec<u8>,
        is_prefix: bool,
        from: Option<Cursor>,
        named: Option<Epoch>,
    ) -> Result<Watch, StoreError> {
        self.need_versions()?;
        let present = Query::List { prefix: key.as_slice(), after: None };
        let at = self.ask(&present, |answer| match answer {
            Answer::Keys { at, .. } => Some(at),
            _ => None,
        })?;
        let epoch = self.epoch().unwrap_or_default();
        if named.is_some_and(|named| named != epoch) {
            return Err(StoreError::OtherEpoch);
        }
        let now = Cursor { version: at.saturating_add(1), skip: 0 };
        let from = from.unwrap_or(now);
        // The store's version can be behind the log, since some entries change nothing.
        if from > now && from.version > self.session.read_index().0.saturating_add(1) {
            return Err(StoreError::FormedAnew);
        }
        let mut session = self.another()?;
        session.pace(PACE, PACE);
        // All watchers of a key read its new value at once, and quick retries would swamp the server.
        let mut reader = self.another()?;
        reader.pace(PACE / 4, PACE);
        Ok(Watch {
            session,
            reader,
            epoch,
            key,
            is_prefix,
            asked: from,
            next: from,
            buffered: VecDeque::new(),
            has_more: false,
            short_answers: self.short_answers,
            silence: Silence::default(),
            ended: None,
        })
    }
}

impl Watch {
    /// The epoch of all its changes.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Waits up to `longest` for the next change.
    ///
    /// # Errors
    /// See [`Watch`].
    pub fn next_within(&mut self, longest: Duration) -> Result<Option<Event>, StoreError> {
        let started = self.session.now();
        loop {
            let asked = self.session.now();
            match self.complete_next() {
                Err(StoreError::Failure(failure)) => {
                    self.session.sleep(PAUSE);
                    self.on_silence(failure, self.since(asked))?;
                    if self.since(started) >= longest {
                        return Ok(None);
                    }
                    continue;
                }
                completed => completed?,
            }
            if let Some(event) = self.buffered.pop_front() {
                return Ok(Some(event));
            }
            if let Some(error) = &self.ended {
                return Err(error.clone());
            }
            let left = longest.saturating_sub(self.since(started));
            if left.is_zero() {
                return Ok(None);
            }
            self.ask(left.min(SILENCE_LIMIT))?;
            // A server with too many waiting queries answers at once.
            if self.buffered.is_empty() {
                self.session.sleep(PAUSE.saturating_sub(self.since(asked)).min(left));
            }
        }
    }

    /// The cursor from which another [`Client::watch`] misses nothing. In the middle of a
    /// transaction it points to its start, so some changes are repeated.
    #[must_use]
    pub fn next_cursor(&self) -> Cursor {
        match self.buffered.front() {
            None => self.next,
            Some(event) => self.asked.max(Cursor { version: event.version, skip: 0 }),
        }
    }

    /// Sends one request, and buffers the result.
    fn ask(&mut self, longest: Duration) -> Result<(), StoreError> {
        let asked = self.session.now();
        self.session.limit(longest);
        let (session, key) = (&mut self.session, &self.key);
        let fetched = if self.has_more {
            many_changes(session, &mut self.short_answers, key, self.is_prefix, self.next)
        } else {
            changes(session, key, self.is_prefix, self.next)
        };
        match fetched {
            Ok(Fetched::Changes { next, events, has_more }) => {
                self.has_more = has_more;
                self.take(next, events);
            }
            Ok(Fetched::Forgotten(from)) => return self.ask_others(from),
            Err(StoreError::Failure(failure)) => {
                return self.on_silence(failure, self.since(asked));
            }
            Err(error) => return Err(self.end(error)),
        }
        Ok(())
    }

    fn since(&self, earlier: Duration) -> Duration {
        self.session.now().saturating_sub(earlier)
    }

    fn take(&mut self, next: Cursor, mut events: Vec<Event>) {
        place_long_values(&mut events, self.next, next);
        self.silence = Silence::default();
        self.asked = self.next;
        self.next = next;
        self.buffered.extend(events);
    }

    /// Switches servers if the current one stays silent for longer than it may hold a query.
    fn on_silence(&mut self, failure: Failure, waited: Duration) -> Result<(), StoreError> {
        self.silence.here += waited;
        self.silence.anywhere += waited;
        if self.silence.here >= SILENCE_LIMIT {
            self.silence.here = Duration::ZERO;
            let mut servers = self.session.servers().to_vec();
            servers.rotate_left(1);
            self.turn_to(&servers)?;
        }
        if self.silence.anywhere >= SILENCE {
            self.silence.anywhere = Duration::ZERO;
            return Err(failure.into());
        }
        Ok(())
    }

    /// Looks for a server with a longer history.
    fn ask_others(&mut self, mut from: u64) -> Result<(), StoreError> {
        let servers = self.session.servers().to_vec();
        for place in 0..servers.len() {
            let mut order = servers.clone();
            order.rotate_left(place);
            let mut alone = another(&self.session, &order[..1])?;
            alone.pace(PACE, PACE);
            alone.limit(SILENCE_LIMIT);
            alone.limit_refusals(REFUSED);
            match changes(&mut alone, &self.key, self.is_prefix, self.next) {
                Ok(Fetched::Changes { next, events, .. }) => {
                    self.turn_to(&order)?;
                    self.take(next, events);
                    return Ok(());
                }
                Ok(Fetched::Forgotten(other)) => from = from.min(other),
                // This server may be gone for good.
                Err(StoreError::Failure(_)) => {}
                Err(error) => return Err(self.end(error)),
            }
        }
        Err(self.end(StoreError::Forgotten { from }))
    }

    /// Prefers the first of these servers from now on.
    fn turn_to(
        &mut self,
        servers: &[coracle::Server<std::net::SocketAddr>],
    ) -> Result<(), StoreError> {
        self.session = another(&self.session, servers)?;
        self.session.pace(PACE, PACE);
        Ok(())
    }

    fn end(&mut self, error: StoreError) -> StoreError {
        self.ended = Some(error.clone());
        error
    }

    /// Fetches the next change's value if it is long. On failure the change stays buffered.
    fn complete_next(&mut self) -> Result<(), StoreError> {
        let Some(Event { version, key, what: EventKind::Set(content @ Content::Long(_)), place }) =
            self.buffered.front_mut()
        else {
            return Ok(());
        };
        let (reader, fallback) = (&mut self.reader, &mut self.short_answers);
        let found = match place.0 {
            None => value::read(reader, fallback, key, *version, &Progress::default()),
            Some((from, passed)) => value::read_change(reader, key, from, passed),
        };
        match found {
            Ok(Some(found)) => *content = Content::Whole(found.value),
            // The value has left the history, so only its length remains.
            Ok(None) => {}
            Err(error @ StoreError::Failure(_)) => return Err(error),
            Err(error) => {
                self.next = self.next_cursor();
                self.buffered.clear();
                return Err(self.end(error));
            }
        }
        self.silence = Silence::default();
        Ok(())
    }
}

impl Iterator for Watch {
    type Item = Result<Event, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended.is_some() && self.buffered.is_empty() {
            return None;
        }
        self.next_within(Duration::MAX).transpose()
    }
}

/// Records the place of each long value that its key and version may not identify. `events` are all
/// changes between the two cursors.
fn place_long_values(events: &mut [Event], from: Cursor, next: Cursor) {
    let is_long = |event: &Event| matches!(event.what, EventKind::Set(Content::Long(_)));
    for changes in events.chunk_by_mut(|a, b| a.version == b.version) {
        if !changes.iter().any(is_long) {
            continue;
        }
        let mut places = HashMap::<Vec<u8>, Vec<usize>>::new();
        for (place, event) in changes.iter().enumerate() {
            places.entry(event.key.clone()).or_default().push(place);
        }
        for of_key in places.values() {
            for (passed, place) in (0..).zip(of_key) {
                let event = &mut changes[*place];
                let is_last = Some(place) == of_key.last() && event.version < next.version;
                let start = from.max(Cursor { version: event.version, skip: 0 });
                event.place = Place((!is_last).then_some((start, passed)));
            }
        }
    }
}

/// A server's answer to a query for changes.
#[derive(Debug)]
pub(super) enum Fetched {
    Changes {
        next: Cursor,
        has_more: bool,
        events: Vec<Event>,
    },
    /// Its history starts at this version.
    Forgotten(u64),
}

/// Queries changes. If there are none yet, the server may hold the query for a while.
fn changes(
    session: &mut Session,
    key: &[u8],
    is_prefix: bool,
    from: Cursor,
) -> Result<Fetched, StoreError> {
    ask(session, &Query::Changes { key, is_prefix, from }, fetched)
}

/// Like `changes`, in a long answer if the server has those.
pub(super) fn many_changes(
    session: &mut Session,
    fallback: &mut Fallback,
    key: &[u8],
    is_prefix: bool,
    from: Cursor,
) -> Result<Fetched, StoreError> {
    let long = Query::LongChanges { key, is_prefix, from };
    fallback.ask(session, [long, Query::Changes { key, is_prefix, from }], fetched)
}

fn fetched(answer: Answer<'_>) -> Option<Fetched> {
    let (next, has_more, events): (_, _, Option<_>) = match answer {
        Answer::Forgotten { from } => return Some(Fetched::Forgotten(from)),
        Answer::Changes { next, has_more, changes } => {
            (next, has_more, changes.into_iter().map(event).collect())
        }
        Answer::LongChanges { next, has_more, changes } => {
            (next, has_more, changes.items().map(|it| it.and_then(event)).collect())
        }
        _ => return None,
    };
    Some(Fetched::Changes { next, has_more, events: events? })
}

fn event(Changed { version, key, to }: Changed<'_>) -> Option<Event> {
    let what = match to {
        Became::Set(shown) => EventKind::Set(shown.into()),
        Became::Deleted => EventKind::Deleted,
        Became::Ended => EventKind::Ended,
        _ => return None,
    };
    Some(Event::new(version, key.to_vec(), what))
}

/// The minimum interval between queries that return nothing.
const PAUSE: Duration = Duration::from_millis(20);
/// The delay before a query also goes to another server, in case the first died holding it.
const PACE: Duration = Duration::from_secs(1);
/// A server holds a query for at most 2 seconds, so a longer silence means that it is gone.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);
/// How long all servers may be silent before the caller gets an error.
const SILENCE: Duration = Duration::from_secs(12);
/// How long a server's port may be closed before it is skipped.
const REFUSED: Duration = Duration::from_millis(500);
