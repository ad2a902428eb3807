//! Holds clients' queries at this member until their answer changes (long polling).
//!
//! Each is kept as its datagram. When it is ready or times out, the node receives it as if it had
//! just arrived. So no answer depends on the state kept here, and reads stay linearizable.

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

/// Decides which queries a member holds until their answer changes (long polling).
///
/// Pass it to [`Server::waiting`](crate::Server::waiting). The member holds one query per client,
/// for at most 2 seconds. The client then asks again, and continues where it left off.
pub trait Questions<M: ThreadMachine>: Send {
    /// Returns whether to hold this query. If so, `number` identifies it from now on.
    fn keep(&mut self, machine: &M, query: &M::Query, number: u64) -> bool;

    /// Forgets a query that is no longer held.
    fn forget(&mut self, number: u64);

    /// Adds the numbers of the queries that are ready to `ready`, after commands or a snapshot have
    /// been applied. Its cost must depend on the changes, not on the number of held queries. It is
    /// not called while none is held.
    fn look(&mut self, machine: &M, ready: &mut Vec<u64>);

    /// The node has saved a snapshot of this state, or of an earlier one, and answers all waiting queries.
    /// A member that catches up by that snapshot knows nothing earlier, so clients must get past it.
    fn on_snapshot(&mut self, _machine: &M) {}
}

impl<M: ThreadMachine> Member<M> {
    /// Holds this query if it must wait, and returns whether it did. A query that the node would
    /// refuse is never held.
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
        let received = ReceivedQuery { client: request.route.client, from, datagram, query };
        is_served && self.waiting.keeps(&received, &self.node, self.now)
    }

    /// Delivers released queries to the node, but leaves half of its pending requests to others.
    /// Returns whether there were any.
    pub(in crate::member) fn deliver_released(&mut self, out: &mut dyn Outbox) -> bool {
        self.waiting.look(&self.node, self.now);
        let most = (self.settings.tables.pending / 2).max(1);
        let mut has_delivered = false;
        while self.node.pending_count() < most
            && let Some((from, datagram)) = self.waiting.take()
        {
            has_delivered = true;
            if let Ok((Header { number, route: Route::Client(route) }, Message::Request(request))) =
                wire::decode(&datagram, &FastChecksum)
            {
                let length = datagram.len();
                self.deliver(from, ClientRequest { route, number, request, length }, out);
            }
        }
        has_delivered
    }
}

/// Decodes the query in a request. `None` if it has none, or a malformed one.
pub fn read_query<M: ThreadMachine>(request: &ClientRequest<'_>) -> Option<M::Query> {
    let Want::Query { query } = request.request.want else { return None };
    let (query, rest) = postcard::take_from_bytes(query).ok()?;
    rest.is_empty().then_some(query)
}

/// A query as it was received.
pub struct ReceivedQuery<'a, M: ThreadMachine> {
    client: ClientId,
    from: Endpoint,
    datagram: &'a [u8],
    query: &'a M::Query,
}

/// The held queries.
pub struct Waiting<M: ThreadMachine> {
    /// `None` if queries are never held.
    questions: Option<Box<dyn Questions<M>>>,
    /// By number, which is the order of arrival, so the first one times out first.
    kept: BTreeMap<u64, Kept>,
    /// The number of each client's held query.
    numbers: BTreeMap<ClientId, u64>,
    last_number: u64,
    /// The applied index at the last check.
    checked_index: Index,
    /// The number of snapshots that the node had saved then.
    snapshots: u64,
    /// The queries that the node must answer next.
    released: VecDeque<Kept>,
    /// A reused buffer for the numbers of ready queries; empty between checks.
    ready: Vec<u64>,
}

struct Kept {
    client: ClientId,
    from: Endpoint,
    datagram: Vec<u8>,
    until: Ticks,
}

impl<M: ThreadMachine> Waiting<M> {
    /// Creates an empty table.
    pub const fn new(questions: Option<Box<dyn Questions<M>>>) -> Self {
        Self {
            questions,
            kept: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
            checked_index: Index::ZERO,
            snapshots: 0,
            released: VecDeque::new(),
            ready: Vec::new(),
        }
    }

    /// Whether no query waits here.
    pub fn is_idle(&self) -> bool {
        self.kept.is_empty() && self.released.is_empty()
    }

    /// Holds a query if it must wait. Returns false if the node must answer it now.
    fn keeps(&mut self, received: &ReceivedQuery<'_, M>, node: &HostNode<M>, now: Ticks) -> bool {
        let ReceivedQuery { client, from, datagram, query } = *received;
        self.note_snapshot(node);
        if let Some(kept) = self.numbers.get(&client).and_then(|number| self.kept.get_mut(number)) {
            if query_bytes(&kept.datagram) == query_bytes(datagram) {
                // A retransmission keeps the deadline, and updates the address for the reply.
                (kept.from, kept.datagram) = (from, datagram.to_vec());
                return true;
            }
            self.remove_client(client);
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
            self.checked_index = node.raft().applied();
        }
        self.last_number = number;
        self.numbers.insert(client, number);
        let (until, datagram) = (now.plus(MAX_WAIT), datagram.to_vec());
        self.kept.insert(number, Kept { client, from, datagram, until });
        true
    }

    /// Releases the queries that are ready or have timed out.
    fn look(&mut self, node: &HostNode<M>, now: Ticks) {
        if self.kept.is_empty() {
            return;
        }
        if node.is_state_away() {
            return self.release_all();
        }
        self.note_snapshot(node);
        let applied = node.raft().applied();
        if self.checked_index != applied
            && let Some(questions) = &mut self.questions
        {
            self.checked_index = applied;
            let mut ready = std::mem::take(&mut self.ready);
            questions.look(node.machine(), &mut ready);
            ready.drain(..).for_each(|number| self.release(number));
            self.ready = ready;
        }
        while let Some((number, kept)) = self.kept.first_key_value()
            && kept.until <= now
        {
            self.release(*number);
        }
    }

    fn note_snapshot(&mut self, node: &HostNode<M>) {
        let snapshots = node.raft().counters().snapshots_saved.into();
        if std::mem::replace(&mut self.snapshots, snapshots) != snapshots {
            self.questions.iter_mut().for_each(|it| it.on_snapshot(node.machine()));
            self.release_all();
        }
    }

    /// Releases all queries to the node.
    pub fn release_all(&mut self) {
        while let Some((number, _)) = self.kept.first_key_value() {
            self.release(*number);
        }
    }

    /// Removes the next released query.
    fn take(&mut self) -> Option<(Endpoint, Vec<u8>)> {
        self.released.pop_front().map(|kept| (kept.from, kept.datagram))
    }

    /// When the oldest query times out.
    pub fn deadline(&self) -> Option<Ticks> {
        self.kept.first_key_value().map(|(_, kept)| kept.until)
    }

    /// Releases a query to the node.
    fn release(&mut self, number: u64) {
        let kept = self.remove(number);
        self.released.extend(kept);
    }

    /// Drops a client's held query, after it has sent another.
    fn remove_client(&mut self, client: ClientId) {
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

/// The postcard bytes of the query in a datagram.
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
