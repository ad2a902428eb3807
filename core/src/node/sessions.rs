//! Clients' sessions (thesis 6.3): a command takes effect once, however often it is sent.
//!
//! The table is part of the replicated state. It depends only on the log, so it is identical on
//! every node, and snapshots include it.

#[cfg(feature = "alloc")]
mod wide;

use core::cmp::Ordering;

use serde::{Serialize, de::DeserializeOwned};

use super::apply::TooFewSessions;
use crate::Table;
use crate::encode::encode_into;
use crate::machine::{BadSnapshot, Full, Sink, Source};
use crate::take::take;
use crate::types::{ClientId, EntryId, Index, SessionId};
#[cfg(feature = "alloc")]
pub(super) use wide::WideSessions;

/// The open sessions, by ascending id, which is the index of the entry that opened each.
#[derive(Clone, Debug)]
pub(super) struct Sessions<R, const CAPACITY: usize> {
    open: Table<Session<R>, CAPACITY>,
    /// The limit on sessions that this node proposes as leader; at most the capacity.
    max_len: usize,
    #[cfg(feature = "alloc")]
    pub(super) long: super::long::LongState,
    #[cfg(feature = "alloc")]
    pub(super) wide: WideSessions<R>,
    /// The limit in the last entry that opened a session here. Snapshots do not include it.
    #[cfg(feature = "alloc")]
    pub(super) last_limit: Option<usize>,
    /// The last entry before which a smaller member might have lacked room. Snapshots do not include
    /// it either.
    #[cfg(feature = "alloc")]
    pub(super) shrunk_at: Index,
}

/// One session.
#[derive(Clone, Debug)]
struct Session<R> {
    id: SessionId,
    client: ClientId,
    /// The entry of its last command, or the one that opened it. The least recently used session is
    /// evicted first.
    used: Index,
    /// Its last command, once there is one. A wide session has those in its lanes.
    last: Option<Last<R>>,
}

#[derive(Clone, Debug)]
pub(super) struct Last<R> {
    sequence: u64,
    entry: EntryId,
    response: R,
}

/// A session's verdict on a command.
pub(super) enum Admission<'s, R> {
    /// It is new: apply it, and keep its response here.
    New(&'s mut Option<Last<R>>),
    /// It already took effect, from this entry and with this response.
    Before(EntryId, R),
    /// Its session has ended or has forgotten it, so it is never applied.
    Unknown,
}

impl<R: Clone, const CAPACITY: usize> Sessions<R, CAPACITY> {
    pub(super) fn new() -> Self {
        const { assert!(CAPACITY > 0, "a node needs room for a session") };
        Self {
            open: Table::new(),
            max_len: CAPACITY,
            #[cfg(feature = "alloc")]
            long: super::long::LongState::default(),
            #[cfg(feature = "alloc")]
            wide: WideSessions::NONE,
            #[cfg(feature = "alloc")]
            last_limit: None,
            #[cfg(feature = "alloc")]
            shrunk_at: Index::ZERO,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// The limit on sessions that this node proposes as leader.
    pub(super) fn max_len(&self) -> usize {
        self.max_len
    }

    /// Sets that limit, clamped to `1..=CAPACITY`.
    pub(super) fn limit(&mut self, most: usize) {
        self.max_len = most.clamp(1, CAPACITY);
    }

    /// Opens a session at entry `at`, evicting the least recently used ones to stay within `most`.
    /// Returns the id and the number evicted. A client with an unused session gets the same one
    /// again, since its request was a duplicate.
    ///
    /// # Errors
    /// `TooFewSessions` if our capacity would force an eviction that other nodes do not make.
    /// Nothing has changed.
    pub(super) fn open(
        &mut self,
        at: Index,
        client: ClientId,
        most: u64,
    ) -> Result<(SessionId, usize), TooFewSessions> {
        let unused = |session: &&mut Session<R>| {
            let is_unused = session.client == client && session.last.is_none();
            #[cfg(feature = "alloc")]
            let is_unused = is_unused && !self.wide.contains(session.id);
            is_unused
        };
        if let Some(session) = self.open.iter_mut().find(unused) {
            session.used = at;
            return Ok((session.id, 0));
        }
        self.add(at, client, most)
    }

    fn add(
        &mut self,
        at: Index,
        client: ClientId,
        most: u64,
    ) -> Result<(SessionId, usize), TooFewSessions> {
        let bound = usize::try_from(most).unwrap_or(usize::MAX);
        #[cfg(feature = "alloc")]
        {
            self.last_limit = Some(bound);
            if self.open.len() > bound {
                self.shrunk_at = at;
            }
        }
        if self.open.is_full() && bound > CAPACITY {
            return Err(TooFewSessions { needed: most });
        }
        let evicted = (self.open.len() + 1).saturating_sub(bound);
        for _session in 0..evicted {
            self.evict_oldest();
        }
        let id = SessionId(at.0);
        // Cannot fail now, and the order holds because `at` is above every earlier id.
        let _room = self.open.push(Session { id, client, used: at, last: None });
        Ok((id, evicted))
    }

    fn evict_oldest(&mut self) {
        if let Some(oldest) = self.open.iter().min_by_key(|session| self.rank(session)) {
            self.close(oldest.id);
        }
    }

    /// The session with the lowest rank is evicted first.
    #[cfg_attr(not(feature = "alloc"), expect(clippy::unused_self, reason = "none is pinned"))]
    fn rank(&self, session: &Session<R>) -> Index {
        #[cfg(feature = "alloc")]
        if self.wide.is_pinned(session.id) {
            return Index(u64::MAX);
        }
        session.used
    }

    /// Removes a session, shifting the later ones down.
    fn close(&mut self, id: SessionId) {
        let Some(place) = self.position_of(id) else { return };
        #[cfg(feature = "alloc")]
        self.wide.remove(id);
        let mut behind = self.open.get_mut(place..).unwrap_or_default();
        while let [first, rest @ ..] = behind {
            if let [second, ..] = rest {
                core::mem::swap(first, second);
            }
            behind = rest;
        }
        self.open.pop();
    }

    /// Decides how to handle a session's command at entry `at`.
    pub(super) fn begin(&mut self, id: SessionId, sequence: u64, at: Index) -> Admission<'_, R> {
        #[cfg(feature = "alloc")]
        if self.wide.contains(id) && self.wide.lane(id, sequence).is_none() {
            self.add_lane(id, sequence);
        }
        let place = self.position_of(id);
        let Some(session) = place.and_then(|place| self.open.get_mut(place)) else {
            return Admission::Unknown;
        };
        session.used = at;
        #[cfg(feature = "alloc")]
        if self.wide.contains(id) {
            let lane = self.wide.lane_mut(id, sequence).filter(|lane| sequence > lane.forgotten);
            return lane.map_or(Admission::Unknown, |lane| admit(&mut lane.last, sequence));
        }
        admit(&mut session.last, sequence)
    }

    /// What is known of a command, if it is not new.
    pub(super) fn peek(&self, id: SessionId, sequence: u64) -> Option<Admission<'_, R>> {
        #[cfg(feature = "alloc")]
        if let Some(lane) = self.wide.lane(id, sequence) {
            let is_forgotten = sequence <= lane.forgotten;
            return if is_forgotten {
                Some(Admission::Unknown)
            } else {
                lane.last.as_ref()?.judge(sequence)
            };
        }
        self.open.get(self.position_of(id)?)?.last.as_ref()?.judge(sequence)
    }

    /// Whether a client can count on its session for the next command: it is open, and the next few
    /// sessions would not evict it.
    pub(super) fn is_safe(&self, id: SessionId, client: ClientId) -> bool {
        let found = self.position_of(id).and_then(|place| self.open.get(place));
        let Some(own) = found.filter(|session| session.client == client) else { return false };
        let rank = self.rank(own);
        let older = self.open.iter().filter(|other| self.rank(other) < rank).count();
        let free = self.max_len.saturating_sub(self.open.len());
        free.saturating_add(older) >= self.max_len / 8
    }

    /// The id under which the session's client sends this command. Its opening has sequence zero.
    #[cfg_attr(not(feature = "alloc"), expect(unused_variables, reason = "there are no lanes"))]
    pub(super) fn sender(&self, id: SessionId, sequence: u64) -> Option<ClientId> {
        let client = self.client(id)?;
        #[cfg(feature = "alloc")]
        if sequence != 0 && self.wide.contains(id) {
            return Some(crate::lanes::lane_client(client, crate::lanes::lane_of(sequence)));
        }
        Some(client)
    }

    /// The session's client, if it is open.
    pub(super) fn client(&self, id: SessionId) -> Option<ClientId> {
        self.open.get(self.position_of(id)?).map(|session| session.client)
    }

    fn position_of(&self, id: SessionId) -> Option<usize> {
        self.open.binary_search_by_key(&id, |session| session.id).ok()
    }
}

#[cfg(feature = "alloc")]
impl<R: Clone, const CAPACITY: usize> Sessions<R, CAPACITY> {
    /// A copy that admits the same commands.
    pub(super) fn without_responses(&self) -> Sessions<(), CAPACITY> {
        let mut copy = Sessions {
            open: Table::new(),
            max_len: self.max_len,
            long: self.long.clone(),
            wide: self.wide.without_responses(),
            last_limit: self.last_limit,
            shrunk_at: self.shrunk_at,
        };
        for &Session { id, client, used, ref last } in self.open.iter() {
            let last = last.as_ref().map(Last::without_response);
            // Cannot fail: both tables have the same capacity.
            let _room = copy.open.push(Session { id, client, used, last });
        }
        copy
    }

    /// Whether this command has taken effect, or a later one has taken its place.
    pub(super) fn has_passed(&self, id: SessionId, sequence: u64) -> bool {
        let reaches =
            |last: &Option<Last<R>>| last.as_ref().is_some_and(|it| it.sequence >= sequence);
        match self.wide.lane(id, sequence) {
            Some(lane) => lane.forgotten >= sequence || reaches(&lane.last),
            None => self
                .position_of(id)
                .and_then(|at| self.open.get(at))
                .is_some_and(|it| reaches(&it.last)),
        }
    }

    /// The retained responses, each with its entry's index, its session and its sequence number.
    pub(super) fn responses(&self) -> impl Iterator<Item = (Index, (SessionId, u64), &R)> {
        let plain = self.open.iter().filter_map(|it| Some((it.id, it.last.as_ref()?)));
        let all = plain.chain(self.wide.responses());
        all.map(|(id, last)| (last.entry.index, (id, last.sequence), &last.response))
    }

    /// Drops a command's response. Returns whether its session is a plain one, whose row then no
    /// longer tells that the command was applied.
    pub(super) fn drop_response(&mut self, (id, sequence): (SessionId, u64)) -> bool {
        if let Some(lane) = self.wide.lane_mut(id, sequence) {
            (lane.last, lane.forgotten) = (None, sequence);
            return false;
        }
        let place = self.position_of(id);
        place.and_then(|place| self.open.get_mut(place)?.last.take()).is_some()
    }
}

fn admit<R: Clone>(last: &mut Option<Last<R>>, sequence: u64) -> Admission<'_, R> {
    last.as_ref().and_then(|last| last.judge(sequence)).unwrap_or(Admission::New(last))
}

impl<R> Last<R> {
    pub(super) const fn new(sequence: u64, entry: EntryId, response: R) -> Self {
        Self { sequence, entry, response }
    }

    /// The verdict on a command that is not later than this one.
    fn judge<'s>(&self, sequence: u64) -> Option<Admission<'s, R>>
    where
        R: Clone,
    {
        match sequence.cmp(&self.sequence) {
            Ordering::Less => Some(Admission::Unknown),
            Ordering::Equal => Some(Admission::Before(self.entry, self.response.clone())),
            Ordering::Greater => None,
        }
    }

    #[cfg(feature = "alloc")]
    const fn without_response(&self) -> Last<()> {
        Last::new(self.sequence, self.entry, ())
    }
}

impl<R: Clone + Serialize + DeserializeOwned, const CAPACITY: usize> Sessions<R, CAPACITY> {
    /// Writes the count and every session, by ascending id.
    pub(super) fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        write_value(sink, &u64::try_from(self.open.len()).unwrap_or(u64::MAX))?;
        for Session { id, client, used, last } in self.open.iter() {
            let last = last.as_ref().map(|last| (last.sequence, last.entry, &last.response));
            // A snapshot that cannot be restored must not replace the log.
            #[cfg(not(feature = "alloc"))]
            if last.is_some_and(|(.., response)| !crate::take::can_take(response)) {
                return Err(Full);
            }
            write_value(sink, &(id, client, used, last))?;
        }
        Ok(())
    }

    /// Replaces the table from a snapshot. It is empty after an error.
    pub(super) fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.open.clear();
        let restored = self.restore_all(source);
        if restored.is_err() {
            self.open.clear();
        }
        restored
    }

    fn restore_all<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let count: u64 = take(source)?;
        if count > u64::try_from(CAPACITY).unwrap_or(u64::MAX) {
            return Err(BadSnapshot);
        }
        for _ in 0..count {
            let (id, client, used, last) = take(source)?;
            let last: Option<(u64, EntryId, R)> = last;
            if self.open.last().is_some_and(|before| before.id >= id) {
                return Err(BadSnapshot);
            }
            let last = last.map(|(sequence, entry, response)| Last { sequence, entry, response });
            let _room = self.open.push(Session { id, client, used, last });
        }
        Ok(())
    }
}

fn write_value<K: Sink, T: Serialize>(sink: &mut K, value: &T) -> Result<(), Full> {
    encode_into(value, sink)
}
