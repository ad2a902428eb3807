//! A fixed-size table of client requests that await a reply. The cost per command does not depend
//! on how many are waiting.

use heapless::Deque;

use super::apply::Effect;
use super::{Platform, ResponseOf};
use crate::Table;
use crate::admin::Change;
use crate::machine::StateMachine;
use crate::message::{AdminAnswer, Refusal};
use crate::raft::{ReadId, Reads};
use crate::types::{ClientId, EntryId, Index, NodeId, SessionId};

type QueryOf<P> = <<P as Platform>::Machine as StateMachine>::Query;

/// The unanswered requests at this node, at most one per client.
pub(super) struct PendingTable<P: Platform, const CAPACITY: usize> {
    slots: Table<Slot<P>, CAPACITY>,
    /// The heads of the hash chains, keyed by client id.
    chains: [Option<u16>; CAPACITY],
    /// The head of the free list.
    free: Option<u16>,
    /// The slots that have an answer, in the order in which they got it.
    answered: Deque<u16, CAPACITY>,
    count: Tally,
    /// The limit on waiting requests; at most the capacity.
    max_len: usize,
    /// The last client that found the table full. A newer one replaces it, and the older one
    /// retries.
    rejected: Option<Requester<P::Address>>,
}

/// A slot of the table. Slots never move.
struct Slot<P: Platform> {
    pending: Option<Pending<P>>,
    next: Option<u16>,
    /// Whether it is in `answered`. The request that put it there may have been removed since.
    is_listed: bool,
}

/// The number of requests, in total and by what they wait for.
#[derive(Clone, Copy, Default)]
struct Tally {
    all: usize,
    entries: usize,
    reads: usize,
    changes: usize,
}

/// A waiting client.
#[derive(Clone, Copy)]
pub(super) struct Requester<A> {
    pub(super) client: ClientId,
    pub(super) address: A,
    /// The request's number.
    pub(super) number: u64,
    /// The request's length, which limits the reply's.
    pub(super) length: usize,
}

pub(super) struct Pending<P: Platform> {
    pub(super) requester: Requester<P::Address>,
    pub(super) work: Work<P>,
}

/// The event that a request is waiting for, or its answer.
pub(super) enum Work<P: Platform> {
    /// Waiting for this entry to be applied. The session and sequence number let a retry find it.
    Entry(EntryId, Option<(SessionId, u64)>),
    /// Waiting for this read.
    Query(ReadId, QueryOf<P>),
    /// The client's session belongs to another epoch, which has ended if this read succeeds.
    OtherEpoch(ReadId),
    /// The query can run against the current state.
    Ready(QueryOf<P>),
    Applied(EntryId, ResponseOf<P>),
    Opened(SessionId),
    Status {
        /// Whether to append the fields that later versions added.
        with_details: bool,
    },
    /// A page of peers, after skipping this many.
    Peers(u8),
    /// Waiting for the membership change that starts with this entry.
    Change(EntryId, Change),
    Admin(AdminAnswer<'static>),
    Members,
    NotLeader(Option<NodeId>),
    Busy,
    Unknown,
    Expired,
    Refused(Refusal),
}

impl<P: Platform> Work<P> {
    const fn is_waiting(&self) -> bool {
        matches!(self, Self::Entry(..) | Self::Query(..) | Self::OtherEpoch(_) | Self::Change(..))
    }
}

impl Tally {
    /// The counter for this kind of work, if it is waiting.
    fn of<P: Platform>(&mut self, work: &Work<P>) -> Option<&mut usize> {
        match work {
            Work::Entry(..) => Some(&mut self.entries),
            Work::Query(..) | Work::OtherEpoch(_) => Some(&mut self.reads),
            Work::Change(..) => Some(&mut self.changes),
            _ => None,
        }
    }
}

impl<P: Platform, const CAPACITY: usize> PendingTable<P, CAPACITY> {
    pub(super) fn new() -> Self {
        const { assert!(CAPACITY > 0, "a node needs room for a request") };
        const { assert!(CAPACITY < 1 << 16, "a place has a number of 16 bits") };
        Self {
            slots: Table::new(),
            chains: [None; CAPACITY],
            free: None,
            answered: Deque::new(),
            count: Tally { all: 0, entries: 0, reads: 0, changes: 0 },
            max_len: CAPACITY,
            rejected: None,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.count.all
    }

    /// The limit on waiting requests.
    pub(super) const fn max_len(&self) -> usize {
        self.max_len
    }

    /// Sets the limit, clamped to `1..=CAPACITY`. Requests that already wait are kept.
    pub(super) fn limit(&mut self, most: usize) {
        self.max_len = most.clamp(1, CAPACITY);
    }

    /// Makes space for a client's request by removing its earlier one. Returns false, and queues a
    /// `Busy` reply, if the table is full.
    pub(super) fn admit(&mut self, requester: &Requester<P::Address>) -> bool {
        if let Some(slot) = self.find(requester.client) {
            self.take(slot);
        }
        let is_full = self.count.all >= self.max_len;
        if is_full {
            self.rejected = Some(*requester);
        }
        !is_full
    }

    /// Adds an admitted request.
    pub(super) fn add(&mut self, requester: Requester<P::Address>, work: Work<P>) {
        let fresh = Slot { pending: None, next: None, is_listed: false };
        let number = match self.free {
            Some(free) => free,
            None if self.slots.push(fresh).is_ok() => {
                u16::try_from(self.slots.len().saturating_sub(1)).unwrap_or(0)
            }
            None => return,
        };
        let Some(slot) = self.slots.get_mut(usize::from(number)) else { return };
        if self.free.is_some() {
            self.free = slot.next;
        }
        let Some(first) = self.chains.get_mut(chain_of::<CAPACITY>(requester.client)) else {
            return;
        };
        slot.next = first.replace(number);
        self.count.all = self.count.all.saturating_add(1);
        if let Some(count) = self.count.of(&work) {
            *count = count.saturating_add(1);
        }
        let is_waiting = work.is_waiting();
        slot.pending = Some(Pending { requester, work });
        if !is_waiting {
            self.list(usize::from(number));
        }
    }

    /// The slot of a client's request.
    fn find(&self, client: ClientId) -> Option<usize> {
        let mut next = *self.chains.get(chain_of::<CAPACITY>(client))?;
        while let Some(number) = next {
            let slot = self.slots.get(usize::from(number))?;
            if slot.pending.as_ref().is_some_and(|pending| pending.requester.client == client) {
                return Some(usize::from(number));
            }
            next = slot.next;
        }
        None
    }

    /// Removes a request and frees its slot.
    fn take(&mut self, slot: usize) -> Option<Pending<P>> {
        let number = u16::try_from(slot).ok()?;
        let found = self.slots.get_mut(slot)?;
        let pending = found.pending.take()?;
        let behind = found.next;
        found.next = self.free.replace(number);
        let first = self.chains.get_mut(chain_of::<CAPACITY>(pending.requester.client))?;
        if *first == Some(number) {
            *first = behind;
        } else {
            let mut before = *first;
            while let Some(link) = before.and_then(|slot| self.slots.get_mut(usize::from(slot))) {
                if link.next == Some(number) {
                    link.next = behind;
                    break;
                }
                before = link.next;
            }
        }
        self.count.all = self.count.all.saturating_sub(1);
        if let Some(count) = self.count.of(&pending.work) {
            *count = count.saturating_sub(1);
        }
        Some(pending)
    }

    /// Sets the answer of the request in this slot.
    fn answer(&mut self, slot: usize, answer: Work<P>) {
        let found = self.slots.get_mut(slot).and_then(|slot| slot.pending.as_mut());
        let Some(pending) = found else { return };
        if let Some(count) = self.count.of(&pending.work) {
            *count = count.saturating_sub(1);
        }
        pending.work = answer;
        self.list(slot);
    }

    /// Queues this slot's answer for sending.
    fn list(&mut self, slot: usize) {
        if let Some(found) = self.slots.get_mut(slot)
            && !found.is_listed
            && let Ok(number) = u16::try_from(slot)
        {
            found.is_listed = self.answered.push_back(number).is_ok();
        }
    }

    /// Answers every request for which `answer` returns something. This scans the whole table, so
    /// use it only for rare events.
    fn answer_all(&mut self, mut answer: impl FnMut(&Work<P>) -> Option<Work<P>>) {
        for slot in 0..self.slots.len() {
            let pending = self.slots.get(slot).and_then(|slot| slot.pending.as_ref());
            if let Some(answer) = pending.and_then(|pending| answer(&pending.work)) {
                self.answer(slot, answer);
            }
        }
    }

    /// Whether this request repeats a pending command or session open. If so, the reply goes to its
    /// latest source address.
    ///
    /// An open may really be a new one, from a client whose first session has since ended. So the
    /// reply keeps the first request's number, and such a client ignores it. Otherwise it would
    /// reuse the old session from sequence number 1, and get an earlier command's response.
    pub(super) fn is_proposed(
        &mut self,
        requester: &Requester<P::Address>,
        command: Option<(SessionId, u64)>,
        is_alive: impl Fn(EntryId) -> bool,
    ) -> bool {
        let Some(pending) = self.of(requester.client) else { return false };
        let Work::Entry(entry, waiting) = &pending.work else { return false };
        let is_same = *waiting == command && is_alive(*entry);
        if is_same {
            let first = pending.requester.number;
            let number = if command.is_none() { first } else { requester.number };
            pending.requester = Requester { number, ..*requester };
        }
        is_same
    }

    /// The entry that this client's command waits for.
    #[cfg(feature = "alloc")]
    pub(super) fn entry_of(&self, client: ClientId, command: (SessionId, u64)) -> Option<EntryId> {
        match self.slots.get(self.find(client)?)?.pending.as_ref()?.work {
            Work::Entry(entry, waiting) if waiting == Some(command) => Some(entry),
            _ => None,
        }
    }

    /// Whether this client is about to be told to try again.
    #[cfg(feature = "alloc")]
    pub(super) fn is_deferred(&self, client: ClientId) -> bool {
        let pending = self.find(client).and_then(|slot| self.slots.get(slot)?.pending.as_ref());
        pending.is_none_or(|pending| matches!(pending.work, Work::Busy))
    }

    /// Makes a command wait for another entry. Without its client, the whole table is searched.
    #[cfg(feature = "alloc")]
    pub(super) fn move_entry(
        &mut self,
        client: Option<ClientId>,
        command: (SessionId, u64),
        to: EntryId,
    ) {
        let range = client
            .and_then(|client| self.find(client))
            .map_or(0..self.slots.len(), |at| at..at + 1);
        for slot in self.slots.get_mut(range).unwrap_or_default() {
            if let Some(Pending { work: Work::Entry(entry, waiting), .. }) = &mut slot.pending
                && *waiting == Some(command)
            {
                *entry = to;
            }
        }
    }

    /// Answers a command that has not reached the log with `Busy`.
    #[cfg(feature = "alloc")]
    pub(super) fn defer(&mut self, command: (SessionId, u64)) {
        self.answer_all(|work| {
            matches!(work, Work::Entry(_, Some(proposed)) if *proposed == command)
                .then_some(Work::Busy)
        });
    }

    /// Whether this client has a pending query. If so, the reply goes to its latest source address.
    ///
    /// The request may be a retransmission, which must not restart the read: a read slower than the
    /// client's retry timeout would never finish. Or it may be a new query, for which the pending
    /// read is too old. So the reply keeps the original request's number, and a client that has
    /// moved on ignores it.
    pub(super) fn is_reading(&mut self, requester: &Requester<P::Address>) -> bool {
        self.keeps_number(requester, |work| matches!(work, Work::Query(..) | Work::OtherEpoch(_)))
    }

    /// Like [`is_reading`](Self::is_reading), for a command whose epoch is being checked.
    pub(super) fn is_checking_epoch(&mut self, requester: &Requester<P::Address>) -> bool {
        self.keeps_number(requester, |work| matches!(work, Work::OtherEpoch(_)))
    }

    fn keeps_number(
        &mut self,
        requester: &Requester<P::Address>,
        is_it: fn(&Work<P>) -> bool,
    ) -> bool {
        let Some(pending) = self.of(requester.client).filter(|pending| is_it(&pending.work)) else {
            return false;
        };
        pending.requester = Requester { number: pending.requester.number, ..*requester };
        true
    }

    fn of(&mut self, client: ClientId) -> Option<&mut Pending<P>> {
        let slot = self.find(client)?;
        self.slots.get_mut(slot)?.pending.as_mut()
    }

    /// Whether this request repeats a pending change. If so, the reply goes to its latest source
    /// address.
    pub(super) fn is_changing(
        &mut self,
        requester: &Requester<P::Address>,
        change: Change,
    ) -> bool {
        let Some(pending) = self.of(requester.client) else { return false };
        let is_same = matches!(pending.work, Work::Change(_, waiting) if waiting == change);
        if is_same {
            pending.requester = *requester;
        }
        is_same
    }

    /// Whether any request is waiting for a membership change.
    pub(super) const fn has_changes(&self) -> bool {
        self.count.changes > 0
    }

    /// Answers the changes that have completed or been lost.
    pub(super) fn on_changes(&mut self, version: Index, is_done: impl Fn(EntryId) -> Option<bool>) {
        self.answer_all(|work| {
            let Work::Change(entry, _) = work else { return None };
            match is_done(*entry) {
                Some(true) => Some(Work::Admin(AdminAnswer::Changed(version))),
                Some(false) => None,
                None => Some(Work::Unknown),
            }
        });
    }

    /// Whether any request is waiting for an entry.
    pub(super) const fn has_entries(&self) -> bool {
        self.count.entries > 0
    }

    /// Answers the request that was waiting for the applied entry. `client` is `None` if the
    /// session has ended, and then the whole table is searched.
    pub(super) fn on_applied(
        &mut self,
        applied: EntryId,
        client: Option<ClientId>,
        effect: &Effect<ResponseOf<P>>,
    ) {
        let answer = |work: &Work<P>| match (work, effect) {
            (Work::Entry(entry, _), _) if entry.index != applied.index => None,
            // Another entry has replaced it.
            (Work::Entry(entry, _), _) if *entry != applied => Some(Work::Unknown),
            (Work::Entry(..), Effect::Done(response)) => {
                Some(Work::Applied(applied, response.clone()))
            }
            (Work::Entry(..), Effect::Before(first, response)) => {
                Some(Work::Applied(*first, response.clone()))
            }
            (Work::Entry(..), Effect::Opened(session, _)) => Some(Work::Opened(*session)),
            (Work::Entry(..), Effect::Expired) => Some(Work::Expired),
            (Work::Entry(..), Effect::None) => Some(Work::Refused(Refusal::Malformed)),
            _ => None,
        };
        let Some(client) = client else { return self.answer_all(answer) };
        let Some(slot) = self.find(client) else { return };
        let pending = self.slots.get(slot).and_then(|slot| slot.pending.as_ref());
        if let Some(answer) = pending.and_then(|pending| answer(&pending.work)) {
            self.answer(slot, answer);
        }
    }

    /// Answers all pending proposals with `Unknown`, once we no longer lead.
    pub(super) fn abandon_proposals(&mut self) {
        if self.count.entries > 0 || self.count.changes > 0 {
            self.answer_all(|work| {
                matches!(work, Work::Entry(..) | Work::Change(..)).then_some(Work::Unknown)
            });
        }
    }

    /// Answers the requests whose reads have finished.
    pub(super) fn on_reads(&mut self, reads: Reads) {
        if self.count.reads == 0 {
            return;
        }
        self.answer_all(|work| match work {
            Work::Query(read, query) if *read <= reads.upto => Some(if reads.is_ready {
                Work::Ready(query.clone())
            } else {
                Work::NotLeader(None)
            }),
            Work::OtherEpoch(read) if *read <= reads.upto => {
                Some(if reads.is_ready { Work::Expired } else { Work::NotLeader(None) })
            }
            _ => None,
        });
    }

    /// Removes and returns an answered request.
    pub(super) fn take_answered(&mut self) -> Option<Pending<P>> {
        if let Some(requester) = self.rejected.take() {
            return Some(Pending { requester, work: Work::Busy });
        }
        while let Some(number) = self.answered.pop_front() {
            let slot = self.slots.get_mut(usize::from(number))?;
            slot.is_listed = false;
            if slot.pending.as_ref().is_some_and(|pending| !pending.work.is_waiting()) {
                return self.take(usize::from(number));
            }
        }
        None
    }
}

/// A client's hash chain. Client ids are random, so the remainder is hash enough.
fn chain_of<const CAPACITY: usize>(client: ClientId) -> usize {
    let chains = u64::try_from(CAPACITY).unwrap_or(u64::MAX);
    client.0.checked_rem(chains).and_then(|chain| usize::try_from(chain).ok()).unwrap_or(0)
}
