//! Watching keys: each change once, in order, across servers that die.

use std::collections::VecDeque;
use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::{Answer, Became, Cursor, Query};
use coracle_server::{Failure, Session};

use super::{Client, Content, StoreError, another, ask, no_epoch, value};
use crate::Version;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The version of the change, and of the key from then on. All keys of one change have the same.
    pub version: u64,
    /// The key.
    pub key: Vec<u8>,
    /// What has happened to it.
    pub what: What,
}

/// What has happened to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum What {
    /// It was set to this. Of a long value that has been replaced and forgotten meanwhile, the length is left.
    Set(Content),
    /// It was deleted.
    Deleted,
    /// Its time was over, or its lease has ended.
    Ended,
}

impl What {
    /// In one word, for programs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Set(_) => "set",
            Self::Deleted => "deleted",
            Self::Ended => "expired",
        }
    }
}

/// The changes of a key, or of the keys with a prefix: each once, in order. [`Client::watch`] begins it.
///
/// It waits for the next change for as long as that takes, and turns to another server when one does not answer.
/// Of the errors, only [`StoreError::Failure`] is no end: after it, it can be asked again and goes on where it
/// was. All others come once, and then `None`.
pub struct Watch {
    /// Its own, so that the client is free for other things.
    session: Session,
    /// Reads values that are too long for an answer.
    reader: Session,
    epoch: Epoch,
    key: Vec<u8>,
    is_prefix: bool,
    /// Where the changes at hand began, and where those behind them begin.
    asked: Cursor,
    next: Cursor,
    at_hand: VecDeque<Event>,
    unheard: Unheard,
    ended: Option<StoreError>,
}

/// For how long questions were not answered.
#[derive(Debug, Default)]
struct Unheard {
    /// Since another server was turned to.
    here: Duration,
    /// Since the caller was told.
    anywhere: Duration,
}

impl Client {
    /// Watches a key, or all keys that begin with it, from a place among the changes on; without one, from now
    /// on. [`Listing::next`](crate::Listing::next) and [`Watch::next_cursor`] give such places.
    ///
    /// # Errors
    /// When no node could answer, and [`StoreError::FormedAnew`] if the cluster has not got to that place yet.
    pub fn watch(
        &mut self,
        key: impl Into<Vec<u8>>,
        is_prefix: bool,
        from: Option<Cursor>,
    ) -> Result<Watch, StoreError> {
        self.begin_watch(key.into(), is_prefix, from, None)
    }

    /// The same from the first change of a version, which may come from another client or process.
    ///
    /// # Errors
    /// As [`watch`](Self::watch), and [`StoreError::OtherEpoch`].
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
        let epoch = self.epoch().ok_or_else(no_epoch)?;
        if named.is_some_and(|named| named != epoch) {
            return Err(StoreError::OtherEpoch);
        }
        let now = Cursor { version: at.saturating_add(1), skip: 0 };
        let from = from.unwrap_or(now);
        if from > now && !self.has_got_to(from)? {
            return Err(StoreError::FormedAnew);
        }
        let mut session = self.another()?;
        session.pace(PACE, PACE);
        Ok(Watch {
            session,
            reader: self.another()?,
            epoch,
            key,
            is_prefix,
            asked: from,
            next: from,
            at_hand: VecDeque::new(),
            unheard: Unheard::default(),
            ended: None,
        })
    }

    /// Whether the node that has answered last has applied everything before this place. Some entries change
    /// nothing, so that a list may be as of an earlier version.
    fn has_got_to(&mut self, place: Cursor) -> Result<bool, StoreError> {
        let answered = self.session.answered_by();
        let server = self.session.servers().iter().position(|server| server.id == answered);
        let status = match server {
            Some(server) => self.session.status(server)?,
            None => self.session.status_of_any()?,
        };
        Ok(status.applied.0.saturating_add(1) >= place.version)
    }
}

impl Watch {
    /// The epoch of all its changes.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The next change, or `None` if there is none for so long.
    ///
    /// # Errors
    /// See [`Watch`].
    pub fn next_within(&mut self, longest: Duration) -> Result<Option<Event>, StoreError> {
        let started = self.session.now();
        loop {
            self.complete_next()?;
            if let Some(event) = self.at_hand.pop_front() {
                return Ok(Some(event));
            }
            if let Some(error) = &self.ended {
                return Err(error.clone());
            }
            let left = longest.saturating_sub(self.since(started));
            if left.is_zero() {
                return Ok(None);
            }
            let asked = self.session.now();
            self.ask(left.min(PATIENCE))?;
            // Where too many wait, a server answers at once that there is nothing.
            if self.at_hand.is_empty() {
                self.session.sleep(PAUSE.saturating_sub(self.since(asked)).min(left));
            }
        }
    }

    /// Where to go on with another [`Client::watch`], without missing anything. Between two changes of one
    /// version this is the first one of that version, so that some are told again.
    #[must_use]
    pub fn next_cursor(&self) -> Cursor {
        match self.at_hand.front() {
            None => self.next,
            Some(event) => self.asked.max(Cursor { version: event.version, skip: 0 }),
        }
    }

    /// Asks once, and takes what comes.
    fn ask(&mut self, longest: Duration) -> Result<(), StoreError> {
        let asked = self.session.now();
        self.session.limit(longest);
        match changes(&mut self.session, &self.key, self.is_prefix, self.next) {
            Ok(Told::Changes { next, events, .. }) => self.take(next, events),
            Ok(Told::Forgotten(from)) => return self.ask_others(from),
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

    fn take(&mut self, next: Cursor, events: Vec<Event>) {
        self.unheard = Unheard::default();
        self.asked = self.next;
        self.next = next;
        self.at_hand.extend(events);
    }

    /// Turns to the next server if the present one is silent for longer than it may keep a question.
    fn on_silence(&mut self, failure: Failure, waited: Duration) -> Result<(), StoreError> {
        self.unheard.here += waited;
        self.unheard.anywhere += waited;
        if self.unheard.here >= PATIENCE {
            self.unheard.here = Duration::ZERO;
            let mut servers = self.session.servers().to_vec();
            servers.rotate_left(1);
            self.turn_to(&servers)?;
        }
        if self.unheard.anywhere >= SILENCE {
            self.unheard.anywhere = Duration::ZERO;
            return Err(failure.into());
        }
        Ok(())
    }

    /// Looks for a server that remembers more than the one that was asked.
    fn ask_others(&mut self, mut from: u64) -> Result<(), StoreError> {
        let servers = self.session.servers().to_vec();
        for place in 0..servers.len() {
            let mut order = servers.clone();
            order.rotate_left(place);
            let mut alone = another(&self.session, &order[..1])?;
            alone.pace(PACE, PACE);
            alone.limit(PATIENCE);
            alone.limit_refusals(REFUSED);
            match changes(&mut alone, &self.key, self.is_prefix, self.next) {
                Ok(Told::Changes { next, events, .. }) => {
                    self.turn_to(&order)?;
                    self.take(next, events);
                    return Ok(());
                }
                Ok(Told::Forgotten(other)) => from = from.min(other),
                // It does not answer, and may never do so again.
                Err(StoreError::Failure(_)) => {}
                Err(error) => return Err(self.end(error)),
            }
        }
        Err(self.end(StoreError::Forgotten { from }))
    }

    /// Asks the first of these servers from now on, as long as it answers.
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

    /// Reads the value of the next change if it is long. If that fails, the change stays the next one.
    fn complete_next(&mut self) -> Result<(), StoreError> {
        let Some(Event { version, key, what: What::Set(content @ Content::Long(_)) }) =
            self.at_hand.front_mut()
        else {
            return Ok(());
        };
        match value::read(&mut self.reader, key, *version, &mut |_, _| {}) {
            Ok(Some(found)) => *content = Content::Whole(found.value),
            // It was replaced and is forgotten: only its length is left.
            Ok(None) => {}
            Err(error @ StoreError::Failure(_)) => return Err(error),
            Err(error) => {
                self.next = self.next_cursor();
                self.at_hand.clear();
                return Err(self.end(error));
            }
        }
        Ok(())
    }
}

impl Iterator for Watch {
    type Item = Result<Event, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended.is_some() && self.at_hand.is_empty() {
            return None;
        }
        self.next_within(Duration::MAX).transpose()
    }
}

/// What a server says about changes.
#[derive(Debug)]
pub(crate) enum Told {
    Changes {
        next: Cursor,
        has_more: bool,
        events: Vec<Event>,
    },
    /// It remembers those from this version on.
    Forgotten(u64),
}

/// Asks for changes. A server may keep the question for a while if there are none yet.
pub(crate) fn changes(
    session: &mut Session,
    key: &[u8],
    is_prefix: bool,
    from: Cursor,
) -> Result<Told, StoreError> {
    ask(session, &Query::Changes { key, is_prefix, from }, |answer| match answer {
        Answer::Forgotten { from } => Some(Told::Forgotten(from)),
        Answer::Changes { next, has_more, changes } => {
            let events = changes.iter().map(|changed| {
                let what = match changed.to {
                    Became::Set(shown) => What::Set(shown.into()),
                    Became::Deleted => What::Deleted,
                    Became::Ended => What::Ended,
                    _ => return None,
                };
                Some(Event { version: changed.version, key: changed.key.to_vec(), what })
            });
            Some(Told::Changes { next, has_more, events: events.collect::<Option<_>>()? })
        }
        _ => None,
    })
}

/// The time between two questions at least, if nothing has changed.
const PAUSE: Duration = Duration::from_millis(20);
/// After this time without an answer another server is asked as well, for the first one may have died with the
/// question.
const PACE: Duration = Duration::from_secs(1);
/// A server that is silent for longer has not kept the question: that takes 2 seconds at most.
const PATIENCE: Duration = Duration::from_secs(3);
/// After this time without an answer of any server the caller is told.
const SILENCE: Duration = Duration::from_secs(12);
/// How long nothing may listen at a server before it is given up.
const REFUSED: Duration = Duration::from_millis(500);
