//! Queries of clients that wait at this member until there is an answer worth telling.
//!
//! They are kept as the datagrams that they came in. When one is ready, or its time is over, the node gets it
//! as if it had come now. So nothing depends on what is remembered here, and reads stay linearizable.

use std::collections::{BTreeMap, VecDeque};

use coracle::internal::message::{Message, Want};
use coracle::internal::wire::{Header, Route};
use coracle::internal::{NodeInternals, wire};
use coracle::{ClientId, ClientRequest, Index, Ticks};

use crate::datagram::Endpoint;
use crate::datagram::seal::FastChecksum;
use crate::environment::Outbox;
use crate::limits::DATAGRAM_BYTES;
use crate::member::Member;
use crate::platform::{CLUSTER, HostNode, ThreadMachine};

/// Keeps queries until there is an answer worth telling, or their time is over.
///
/// A member that was given this with [`Server::waiting`](crate::Server::waiting) keeps a query of a client for
/// 2 seconds at most, and one of each client. The next one begins where it left off: the client asks again.
pub trait Questions<M: ThreadMachine>: Send {
    /// Whether this query has to wait. If so it is known by `number` from now on.
    fn keep(&mut self, machine: &M, query: &M::Query, number: u64) -> bool;

    /// It is answered, or its time is over.
    fn forget(&mut self, number: u64);

    /// Commands have been applied, or a snapshot: tells the numbers of those that need not wait any longer.
    /// Its cost must follow what has changed, not how many wait. It is not called while none is kept.
    fn look(&mut self, machine: &M, ready: &mut Vec<u64>);

    /// The node has saved a snapshot of this state, or of an earlier one, and answers all waiting queries.
    /// A member that catches up by that snapshot knows nothing earlier, so clients must get past it.
    fn on_snapshot(&mut self, _machine: &M) {}
}

impl<M: ThreadMachine> Member<M> {
    /// Whether this query waits here. What the node would refuse does not.
    pub(in crate::member) fn keeps(
        &mut self,
        from: Endpoint,
        datagram: &[u8],
        request: &ClientRequest<'_>,
        query: &M::Query,
    ) -> bool {
        let is_served = request.route.cluster == CLUSTER
            && datagram.len() <= usize::from(DATAGRAM_BYTES)
            && self.node.raft().leader().is_some()
            && !self.node.is_state_away();
        let asked = Asked { client: request.route.client, from, datagram, query };
        is_served && self.waiting.keeps(&asked, &self.node, self.now)
    }

    /// Hands queries to the node that have waited here, but leaves half of its places to others. Whether
    /// there were any.
    pub(in crate::member) fn ask_for_waiting(&mut self, out: &mut dyn Outbox) -> bool {
        self.waiting.look(&self.node, self.now);
        let most = (self.settings.tables.pending / 2).max(1);
        let mut has_asked = false;
        while self.node.pending_count() < most
            && let Some((from, datagram)) = self.waiting.take()
        {
            has_asked = true;
            if let Ok((Header { number, route: Route::Client(route) }, Message::Request(request))) =
                wire::decode(&datagram, &FastChecksum)
            {
                let length = datagram.len();
                self.deliver(from, ClientRequest { route, number, request, length }, out);
            }
        }
        has_asked
    }
}

/// What a client wants to read, if it does and that is understood.
pub fn read_query<M: ThreadMachine>(request: &ClientRequest<'_>) -> Option<M::Query> {
    let Want::Query { query } = request.request.want else { return None };
    let (query, rest) = postcard::take_from_bytes(query).ok()?;
    rest.is_empty().then_some(query)
}

/// A query as it has come.
pub struct Asked<'a, M: ThreadMachine> {
    client: ClientId,
    from: Endpoint,
    datagram: &'a [u8],
    query: &'a M::Query,
}

/// The queries that wait.
pub struct Waiting<M: ThreadMachine> {
    /// None if no query has to wait.
    questions: Option<Box<dyn Questions<M>>>,
    /// By their numbers, which are those of their coming, so that the first one ends first.
    kept: BTreeMap<u64, Kept>,
    /// What each client asks.
    numbers: BTreeMap<ClientId, u64>,
    last_number: u64,
    /// How far the state was when it was looked at.
    looked_at: Index,
    /// The number of snapshots that the node had saved then.
    snapshots: u64,
    /// Those that the node is to answer.
    over: VecDeque<Kept>,
    /// What was found at the last look; empty between two.
    ready: Vec<u64>,
}

struct Kept {
    client: ClientId,
    from: Endpoint,
    datagram: Vec<u8>,
    until: Ticks,
}

impl<M: ThreadMachine> Waiting<M> {
    /// None yet.
    pub const fn new(questions: Option<Box<dyn Questions<M>>>) -> Self {
        Self {
            questions,
            kept: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
            looked_at: Index::ZERO,
            snapshots: 0,
            over: VecDeque::new(),
            ready: Vec::new(),
        }
    }

    /// Whether no query waits here.
    pub fn is_idle(&self) -> bool {
        self.kept.is_empty() && self.over.is_empty()
    }

    /// Whether this query was kept. If not, the node is to take it.
    fn keeps(&mut self, asked: &Asked<'_, M>, node: &HostNode<M>, now: Ticks) -> bool {
        let Asked { client, from, datagram, query } = *asked;
        self.note_snapshot(node);
        if let Some(kept) = self.numbers.get(&client).and_then(|number| self.kept.get_mut(number)) {
            if query_bytes(&kept.datagram) == query_bytes(datagram) {
                // The same again: its time goes on, and the answer goes where it was sent from last.
                (kept.from, kept.datagram) = (from, datagram.to_vec());
                return true;
            }
            self.drop_of(client);
        }
        let Some(questions) = &mut self.questions else { return false };
        if self.kept.len() >= MAX_KEPT {
            return false;
        }
        let number = self.last_number + 1;
        if !questions.keep(node.machine(), query, number) {
            return false;
        }
        if self.kept.is_empty() {
            self.looked_at = node.raft().applied();
        }
        self.last_number = number;
        self.numbers.insert(client, number);
        let (until, datagram) = (now.plus(MAX_WAIT), datagram.to_vec());
        self.kept.insert(number, Kept { client, from, datagram, until });
        true
    }

    /// Looks which of them need not wait any longer.
    fn look(&mut self, node: &HostNode<M>, now: Ticks) {
        if self.kept.is_empty() {
            return;
        }
        if node.is_state_away() {
            return self.end_all();
        }
        self.note_snapshot(node);
        let applied = node.raft().applied();
        if self.looked_at != applied
            && let Some(questions) = &mut self.questions
        {
            self.looked_at = applied;
            let mut ready = std::mem::take(&mut self.ready);
            questions.look(node.machine(), &mut ready);
            ready.drain(..).for_each(|number| self.end(number));
            self.ready = ready;
        }
        while let Some((number, kept)) = self.kept.first_key_value()
            && kept.until <= now
        {
            self.end(*number);
        }
    }

    fn note_snapshot(&mut self, node: &HostNode<M>) {
        let snapshots = node.raft().counters().snapshots_saved.into();
        if std::mem::replace(&mut self.snapshots, snapshots) != snapshots {
            self.questions.iter_mut().for_each(|it| it.on_snapshot(node.machine()));
            self.end_all();
        }
    }

    /// Leaves all queries to the node.
    pub fn end_all(&mut self) {
        while let Some((number, _)) = self.kept.first_key_value() {
            self.end(*number);
        }
    }

    /// The next one that the node is to answer.
    fn take(&mut self) -> Option<(Endpoint, Vec<u8>)> {
        self.over.pop_front().map(|kept| (kept.from, kept.datagram))
    }

    /// When the first one ends.
    pub fn deadline(&self) -> Option<Ticks> {
        self.kept.first_key_value().map(|(_, kept)| kept.until)
    }

    /// Leaves a query to the node.
    fn end(&mut self, number: u64) {
        let kept = self.remove(number);
        self.over.extend(kept);
    }

    /// The client has asked something else.
    fn drop_of(&mut self, client: ClientId) {
        if let Some(number) = self.numbers.get(&client) {
            self.remove(*number);
        }
    }

    fn remove(&mut self, number: u64) -> Option<Kept> {
        let kept = self.kept.remove(&number)?;
        self.numbers.remove(&kept.client);
        if let Some(questions) = &mut self.questions {
            questions.forget(number);
        }
        Some(kept)
    }
}

/// The postcard bytes of what is asked.
fn query_bytes(datagram: &[u8]) -> Option<&[u8]> {
    match wire::decode(datagram, &FastChecksum) {
        Ok((_, Message::Request(request))) => match request.want {
            Want::Query { query } => Some(query),
            Want::Open | Want::Command { .. } | Want::Status | Want::Peers { .. } => None,
            Want::Admin(_) => None,
        },
        Ok(_) | Err(_) => None,
    }
}

const MAX_WAIT: Ticks = Ticks(2_000_000);
const MAX_KEPT: usize = 4096;
