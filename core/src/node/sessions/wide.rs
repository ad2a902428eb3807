//! The replicated state of [wide sessions](crate::lanes).

use alloc::vec::Vec;

use serde::{Serialize, de::DeserializeOwned};

use super::{Last, Sessions};
use crate::encode::encode_into;
use crate::lanes::{LANES, SessionKind, lane_of};
use crate::machine::{BadSnapshot, Full, Sink, Source};
use crate::node::apply::TooFewSessions;
use crate::node::command::Opening;
use crate::take::take;
use crate::types::{EntryId, Index, NodeId, SessionId};

/// What wide sessions have beside their rows in the table.
#[derive(Clone, Debug)]
pub(in crate::node) struct WideSessions<R> {
    /// The most lanes that all sessions together use, unless members need more. Zero while the
    /// cluster has only plain sessions.
    max_lanes: usize,
    /// By ascending id.
    open: Vec<WideSession<R>>,
    /// The sessions that are not evicted, the oldest first.
    pinned: Vec<(NodeId, SessionId)>,
}

#[derive(Clone, Debug)]
struct WideSession<R> {
    id: SessionId,
    /// Up to the highest lane that was used.
    lanes: Vec<Lane<R>>,
}

#[derive(Clone, Debug)]
pub(super) struct Lane<R> {
    pub(super) last: Option<Last<R>>,
    /// The last command whose response was dropped.
    pub(super) forgotten: u64,
}

impl<R> WideSessions<R> {
    pub(in crate::node) const NONE: Self =
        Self { max_lanes: 0, open: Vec::new(), pinned: Vec::new() };

    /// Whether the cluster has switched to wide sessions.
    pub(in crate::node) const fn is_on(&self) -> bool {
        self.max_lanes > 0
    }

    pub(in crate::node) fn contains(&self, id: SessionId) -> bool {
        self.position_of(id).is_some()
    }

    pub(in crate::node) fn is_pinned(&self, id: SessionId) -> bool {
        self.pinned.iter().any(|(_, pinned)| *pinned == id)
    }

    pub(super) fn remove(&mut self, id: SessionId) {
        if let Some(place) = self.position_of(id) {
            self.open.remove(place);
            self.pinned.retain(|(_, pinned)| *pinned != id);
        }
    }

    pub(super) fn lane(&self, id: SessionId, sequence: u64) -> Option<&Lane<R>> {
        self.open.get(self.position_of(id)?)?.lanes.get(usize::from(lane_of(sequence)))
    }

    pub(super) fn lane_mut(&mut self, id: SessionId, sequence: u64) -> Option<&mut Lane<R>> {
        let place = self.position_of(id)?;
        self.open.get_mut(place)?.lanes.get_mut(usize::from(lane_of(sequence)))
    }

    /// The retained responses, each with its session.
    pub(super) fn responses(&self) -> impl Iterator<Item = (SessionId, &Last<R>)> {
        self.open.iter().flat_map(|session| {
            session.lanes.iter().filter_map(|lane| Some((session.id, lane.last.as_ref()?)))
        })
    }

    pub(super) fn without_responses(&self) -> WideSessions<()> {
        let lane = |lane: &Lane<R>| Lane {
            last: lane.last.as_ref().map(Last::without_response),
            forgotten: lane.forgotten,
        };
        let session = |session: &WideSession<R>| WideSession {
            id: session.id,
            lanes: session.lanes.iter().map(lane).collect(),
        };
        let (open, pinned) = (self.open.iter().map(session).collect(), self.pinned.clone());
        WideSessions { max_lanes: self.max_lanes, open, pinned }
    }

    fn position_of(&self, id: SessionId) -> Option<usize> {
        self.open.binary_search_by_key(&id, |session| session.id).ok()
    }

    fn lane_count(&self) -> usize {
        self.open.iter().map(|session| session.lanes.len()).sum()
    }
}

impl<R: Clone, const CAPACITY: usize> Sessions<R, CAPACITY> {
    /// Applies the entry `at`, which sets the limit on lanes. Zero closes all wide sessions.
    pub(in crate::node) fn limit_lanes(&mut self, at: Index, max_lanes: usize) {
        self.wide.max_lanes = max_lanes;
        if max_lanes == 0 {
            let ended = core::mem::take(&mut self.wide.open);
            ended.iter().for_each(|session| self.close(session.id));
            (self.wide, self.shrunk_at) = (WideSessions::NONE, at);
        }
    }

    /// Like [`open`](Self::open), for a session of any kind. It first closes the sessions whose
    /// clients have ended.
    pub(in crate::node) fn open_with(
        &mut self,
        at: Index,
        opening: &Opening,
    ) -> Result<(SessionId, usize), TooFewSessions> {
        let Opening { client, most, kind, closed } = *opening;
        closed.into_iter().for_each(|id| self.close(id));
        if kind == SessionKind::Plain {
            return self.open(at, client, most);
        }
        // A client draws a new id for each session, so this is a duplicate.
        let mut own = self.open.iter_mut().filter(|session| session.client == client);
        if let Some(session) = own.find(|session| self.wide.contains(session.id)) {
            session.used = at;
            return Ok((session.id, 0));
        }
        if let SessionKind::Member(member) = kind {
            self.wide.pinned.retain(|(owner, _)| *owner != member);
        }
        let (id, evicted) = self.add(at, client, most)?;
        self.wide.open.push(WideSession { id, lanes: Vec::new() });
        if let SessionKind::Member(member) = kind {
            self.wide.pinned.push((member, id));
        }
        // Other clients keep half of the table.
        let most_pinned = usize::try_from(most / 2).unwrap_or(usize::MAX).min(MAX_PINNED);
        self.wide.pinned.drain(..self.wide.pinned.len().saturating_sub(most_pinned));
        Ok((id, evicted))
    }

    /// Adds the lane of this command, if it is the first in it. Beyond the limit on lanes, the least
    /// recently used wide sessions end.
    #[cold]
    pub(super) fn add_lane(&mut self, id: SessionId, sequence: u64) {
        let place = self.wide.position_of(id);
        let Some(session) = place.and_then(|place| self.wide.open.get_mut(place)) else { return };
        let count = usize::from(lane_of(sequence)) + 1;
        session.lanes.resize_with(count, || Lane { last: None, forgotten: 0 });
        // Terminates: each iteration closes a session.
        while self.wide.lane_count() > self.wide.max_lanes {
            let wide = &self.wide;
            let others = self.open.iter().filter(|other| {
                other.id != id && wide.contains(other.id) && !wide.is_pinned(other.id)
            });
            let Some(oldest) = others.min_by_key(|other| other.used) else { return };
            self.close(oldest.id);
        }
    }
}

impl<R: Serialize + DeserializeOwned> WideSessions<R> {
    pub(in crate::node) fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        encode_into(&(self.max_lanes, self.pinned.as_slice(), self.open.len()), sink)?;
        for WideSession { id, lanes } in &self.open {
            encode_into(&(id, lanes.len()), sink)?;
            for Lane { last, forgotten } in lanes {
                let last = last.as_ref().map(|last| (last.sequence, last.entry, &last.response));
                encode_into(&(forgotten, last), sink)?;
            }
        }
        Ok(())
    }

    /// Memory grows only as far as the source really has bytes.
    pub(in crate::node) fn restore<K: Source>(source: &mut K) -> Result<Self, BadSnapshot> {
        let (max_lanes, pinned): (usize, usize) = take(source)?;
        let mut state = Self { max_lanes, ..Self::NONE };
        for _ in 0..pinned {
            state.pinned.push(take(source)?);
        }
        for _ in 0..take::<_, usize>(source)? {
            let (id, count): (SessionId, u16) = take(source)?;
            if count > LANES || state.open.last().is_some_and(|before| before.id >= id) {
                return Err(BadSnapshot);
            }
            let lanes = (0..count).map(|_| {
                let (forgotten, last): (u64, Option<(u64, EntryId, R)>) = take(source)?;
                let last =
                    last.map(|(sequence, entry, response)| Last { sequence, entry, response });
                Ok(Lane { last, forgotten })
            });
            state.open.push(WideSession { id, lanes: lanes.collect::<Result<_, _>>()? });
        }
        state.is_on().then_some(state).ok_or(BadSnapshot)
    }
}

/// The most members of a cluster of servers. Beyond that, the pins of removed members go first.
const MAX_PINNED: usize = 32;
