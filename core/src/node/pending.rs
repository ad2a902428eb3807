//! Requests that wait for an answer, in a table of fixed size. What a command costs does not depend on how many
//! others wait.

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

/// The requests of this node that are not answered yet: at most one of each client.
pub(super) struct PendingTable<P: Platform, const CAPACITY: usize> {
    places: Table<Place<P>, CAPACITY>,
    /// The places of the clients whose ids leave the same remainder are linked: here are the first ones.
    chains: [Option<u16>; CAPACITY],
    /// The first place that has become free; others are linked to it.
    free: Option<u16>,
    /// The places with an answer, in the order in which they got it.
    answered: Deque<u16, CAPACITY>,
    count: Tally,
    /// How many may wait; within the capacity.
    most: usize,
    /// The last client that found the table full. A newer one replaces it; the older asks again.
    turned_away: Option<Asker<P::Address>>,
}

/// A place of the table, which never moves.
struct Place<P: Platform> {
    pending: Option<Pending<P>>,
    next: Option<u16>,
    /// Whether it is among the answered ones. What was answered there may be gone since.
    is_listed: bool,
}

/// How many requests there are, and how many of them wait for what.
#[derive(Clone, Copy, Default)]
struct Tally {
    all: usize,
    entries: usize,
    reads: usize,
    changes: usize,
}

/// A client that waits.
#[derive(Clone, Copy)]
pub(super) struct Asker<A> {
    pub(super) client: ClientId,
    pub(super) address: A,
    /// The request's number.
    pub(super) number: u64,
    /// The request's length: the answer's limit.
    pub(super) length: usize,
}

pub(super) struct Pending<P: Platform> {
    pub(super) asker: Asker<P::Address>,
    pub(super) work: Work<P>,
}

/// What is waited for, or the answer.
pub(super) enum Work<P: Platform> {
    /// This entry must be applied. A session's command is named, so that a retry finds it.
    Entry(EntryId, Option<(SessionId, u64)>),
    /// This read must be ready.
    Query(ReadId, QueryOf<P>),
    /// The client's session belongs to another epoch. It is over if this read succeeds.
    OtherEpoch(ReadId),
    /// The query can be answered from the state as it is.
    Ready(QueryOf<P>),
    Applied(EntryId, ResponseOf<P>),
    Opened(SessionId),
    Status {
        /// Whether what later versions say is to be added.
        with_health: bool,
    },
    /// A page of the others, after skipping this many.
    Peers(u8),
    /// The change of members that begins with this entry must be done.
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
    /// The number of those that wait for the same.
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
            places: Table::new(),
            chains: [None; CAPACITY],
            free: None,
            answered: Deque::new(),
            count: Tally { all: 0, entries: 0, reads: 0, changes: 0 },
            most: CAPACITY,
            turned_away: None,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.count.all
    }

    /// How many may wait.
    pub(super) const fn most(&self) -> usize {
        self.most
    }

    /// So many may wait: one at least, and what there is room for. Those beyond go on waiting.
    pub(super) fn limit(&mut self, most: usize) {
        self.most = most.clamp(1, CAPACITY);
    }

    /// Makes room for a client's request, in place of an earlier one of its own. Without room it is
    /// turned away, and the answer is false.
    pub(super) fn admit(&mut self, asker: &Asker<P::Address>) -> bool {
        if let Some(place) = self.find(asker.client) {
            self.take(place);
        }
        let is_full = self.count.all >= self.most;
        if is_full {
            self.turned_away = Some(*asker);
        }
        !is_full
    }

    /// Adds what was admitted.
    pub(super) fn add(&mut self, asker: Asker<P::Address>, work: Work<P>) {
        let fresh = Place { pending: None, next: None, is_listed: false };
        let number = match self.free {
            Some(free) => free,
            None if self.places.push(fresh).is_ok() => {
                u16::try_from(self.places.len().saturating_sub(1)).unwrap_or(0)
            }
            None => return,
        };
        let Some(place) = self.places.get_mut(usize::from(number)) else { return };
        if self.free.is_some() {
            self.free = place.next;
        }
        let Some(first) = self.chains.get_mut(chain_of::<CAPACITY>(asker.client)) else { return };
        place.next = first.replace(number);
        self.count.all = self.count.all.saturating_add(1);
        if let Some(count) = self.count.of(&work) {
            *count = count.saturating_add(1);
        }
        let is_waiting = work.is_waiting();
        place.pending = Some(Pending { asker, work });
        if !is_waiting {
            self.list(usize::from(number));
        }
    }

    /// The place of a client's request.
    fn find(&self, client: ClientId) -> Option<usize> {
        let mut next = *self.chains.get(chain_of::<CAPACITY>(client))?;
        while let Some(number) = next {
            let place = self.places.get(usize::from(number))?;
            if place.pending.as_ref().is_some_and(|pending| pending.asker.client == client) {
                return Some(usize::from(number));
            }
            next = place.next;
        }
        None
    }

    /// Takes a request out of its place, which is free then.
    fn take(&mut self, place: usize) -> Option<Pending<P>> {
        let number = u16::try_from(place).ok()?;
        let found = self.places.get_mut(place)?;
        let (pending, behind) = (found.pending.take()?, found.next);
        found.next = self.free.replace(number);
        let first = self.chains.get_mut(chain_of::<CAPACITY>(pending.asker.client))?;
        if *first == Some(number) {
            *first = behind;
        } else {
            let mut before = *first;
            while let Some(link) = before.and_then(|it| self.places.get_mut(usize::from(it))) {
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

    /// The request at this place has its answer now.
    fn answer(&mut self, place: usize, answer: Work<P>) {
        let found = self.places.get_mut(place).and_then(|place| place.pending.as_mut());
        let Some(pending) = found else { return };
        if let Some(count) = self.count.of(&pending.work) {
            *count = count.saturating_sub(1);
        }
        pending.work = answer;
        self.list(place);
    }

    /// Has the answer at this place sent when its turn comes.
    fn list(&mut self, place: usize) {
        if let Some(found) = self.places.get_mut(place)
            && !found.is_listed
            && let Ok(number) = u16::try_from(place)
        {
            found.is_listed = self.answered.push_back(number).is_ok();
        }
    }

    /// Gives answers to all requests that `answer` has one for. It takes as long as there are places, so it is for
    /// what seldom happens.
    fn answer_all(&mut self, mut answer: impl FnMut(&Work<P>) -> Option<Work<P>>) {
        for place in 0..self.places.len() {
            let pending = self.places.get(place).and_then(|place| place.pending.as_ref());
            if let Some(answer) = pending.and_then(|pending| answer(&pending.work)) {
                self.answer(place, answer);
            }
        }
    }

    /// The same command of the same session, or a wish for a session, sent again: the answer goes where
    /// it was sent from last. False if it is not waited for.
    ///
    /// A wish for a session may be a later one, of a client whose first session has ended since: the
    /// answer to the first keeps its number, so that the client takes no notice. It would use that
    /// session once more, from its first command on, and be told what came of the earlier one.
    pub(super) fn is_proposed(
        &mut self,
        asker: &Asker<P::Address>,
        command: Option<(SessionId, u64)>,
        is_alive: impl Fn(EntryId) -> bool,
    ) -> bool {
        let Some(pending) = self.of(asker.client) else { return false };
        let Work::Entry(entry, waiting) = &pending.work else { return false };
        let is_same = *waiting == command && is_alive(*entry);
        if is_same {
            let first = pending.asker.number;
            let number = if command.is_none() { first } else { asker.number };
            pending.asker = Asker { number, ..*asker };
        }
        is_same
    }

    /// Whether a query of this client is waited for; the answer goes where it was sent from last.
    ///
    /// It may be the same one, sent again, which must not begin anew: one that takes longer than
    /// its client waits before it asks again would never be answered. Or it may be an earlier one,
    /// whose read is too old for the new one. So the answer keeps the number under which it was
    /// asked, and a client that asks something else by now takes no notice of it.
    pub(super) fn is_reading(&mut self, asker: &Asker<P::Address>) -> bool {
        self.keeps_number(asker, |work| matches!(work, Work::Query(..) | Work::OtherEpoch(_)))
    }

    /// As [`is_reading`](Self::is_reading), for a command whose epoch is being checked.
    pub(super) fn is_checking_epoch(&mut self, asker: &Asker<P::Address>) -> bool {
        self.keeps_number(asker, |work| matches!(work, Work::OtherEpoch(_)))
    }

    fn keeps_number(&mut self, asker: &Asker<P::Address>, is_it: fn(&Work<P>) -> bool) -> bool {
        let Some(pending) = self.of(asker.client).filter(|it| is_it(&it.work)) else {
            return false;
        };
        pending.asker = Asker { number: pending.asker.number, ..*asker };
        true
    }

    fn of(&mut self, client: ClientId) -> Option<&mut Pending<P>> {
        let place = self.find(client)?;
        self.places.get_mut(place)?.pending.as_mut()
    }

    /// The same change, sent again: the answer goes where it was sent from last. False if it is not
    /// waited for.
    pub(super) fn is_changing(&mut self, asker: &Asker<P::Address>, change: Change) -> bool {
        let Some(pending) = self.of(asker.client) else { return false };
        let is_same = matches!(pending.work, Work::Change(_, waiting) if waiting == change);
        if is_same {
            pending.asker = *asker;
        }
        is_same
    }

    /// Whether anybody waits for a change of members.
    pub(super) const fn has_changes(&self) -> bool {
        self.count.changes > 0
    }

    /// Tells those whose changes are done, or will never be.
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

    /// Whether anybody waits for an entry.
    pub(super) const fn has_entries(&self) -> bool {
        self.count.entries > 0
    }

    /// An entry is applied, which holds a request of this client: if it waits for that, it has its answer. Whose it
    /// is may not be known any more, when its session has ended.
    pub(super) fn on_applied(
        &mut self,
        applied: EntryId,
        client: Option<ClientId>,
        effect: &Effect<ResponseOf<P>>,
    ) {
        let answer = |work: &Work<P>| match (work, effect) {
            (Work::Entry(entry, _), _) if entry.index != applied.index => None,
            // Another one is in its place.
            (Work::Entry(entry, _), _) if *entry != applied => Some(Work::Unknown),
            (Work::Entry(..), Effect::Done(response)) => {
                Some(Work::Applied(applied, response.clone()))
            }
            (Work::Entry(..), Effect::Before(first, response)) => {
                Some(Work::Applied(*first, response.clone()))
            }
            (Work::Entry(..), Effect::Opened(session, _)) => Some(Work::Opened(*session)),
            (Work::Entry(..), Effect::Expired) => Some(Work::Expired),
            (Work::Entry(..), Effect::Superseded) => Some(Work::Unknown),
            (Work::Entry(..), Effect::None) => Some(Work::Refused(Refusal::Malformed)),
            _ => None,
        };
        let Some(client) = client else { return self.answer_all(answer) };
        let Some(place) = self.find(client) else { return };
        let pending = self.places.get(place).and_then(|place| place.pending.as_ref());
        if let Some(answer) = pending.and_then(|pending| answer(&pending.work)) {
            self.answer(place, answer);
        }
    }

    /// We do not lead: whether what was proposed here will be applied is for others to say.
    pub(super) fn give_up_entries(&mut self) {
        if self.count.entries > 0 || self.count.changes > 0 {
            self.answer_all(|work| {
                matches!(work, Work::Entry(..) | Work::Change(..)).then_some(Work::Unknown)
            });
        }
    }

    /// Reads have come to an end.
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

    /// Takes out a request that has its answer.
    pub(super) fn take_answered(&mut self) -> Option<Pending<P>> {
        if let Some(asker) = self.turned_away.take() {
            return Some(Pending { asker, work: Work::Busy });
        }
        while let Some(number) = self.answered.pop_front() {
            let place = self.places.get_mut(usize::from(number))?;
            place.is_listed = false;
            if place.pending.as_ref().is_some_and(|pending| !pending.work.is_waiting()) {
                return self.take(usize::from(number));
            }
        }
        None
    }
}

/// Which chain a client belongs to. Clients draw their ids at random.
fn chain_of<const CAPACITY: usize>(client: ClientId) -> usize {
    let chains = u64::try_from(CAPACITY).unwrap_or(u64::MAX);
    client.0.checked_rem(chains).and_then(|chain| usize::try_from(chain).ok()).unwrap_or(0)
}
