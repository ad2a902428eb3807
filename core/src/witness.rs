//! A witness for small machines: a voter without a log, without the rest of the protocol.
//!
//! On the wire it is what a [`Raft`](crate::Raft) is that was told to [be one](crate::Raft::be_witness), with
//! a fifth of the code. Nearly all that it sends answers something. It speaks first only when it hears no
//! leader: so a leader finds it again when it has lost its storage, and it finds out that its epoch is dead.

mod epoch;
mod record;
mod servers;
mod vote;
mod write;

use heapless::Vec;
use rand_core::Rng;

use crate::node::Destination;
use crate::options::{Options, SetupError};
use crate::raft::{BufferTooSmall, Dropped, Promise, ids_hash, promise_microseconds};
use crate::seal::Seal;
use crate::sort::sort;
use crate::types::{EntryId, Epoch, HardState, Incarnation, MemberId, NodeId, Nonce, Ticks, Told};
use crate::wire::body::Kind;
use crate::wire::{self, ClientRoute, Header, Introduction, Route};
use epoch::Round;
use record::Progress;
use servers::{Owed, Server};

pub use record::WITNESS_RECORD;

/// The third vote beside two servers, for a microcontroller: it votes and counts for commits, keeps 56 bytes,
/// and takes a fifth of the flash of a whole member. It never leads, and answers no reads.
///
/// The driver's loop is that of a [`Node`](crate::Node): tell it the time, hand over each datagram, and then do
/// what [`poll`](Self::poll) says until it says nothing. Servers find it as they find one that runs as a process.
///
/// `A` is the address of a client, and `N` the number of members that there is room for, itself included: one more
/// than the cluster has, so that one can be replaced.
///
/// ```
/// use coracle::{Checksum, ClusterId, NodeId, Options, Ticks, Timing, Witness, WitnessEvent};
/// # struct Random(u64);
/// # impl rand_core::TryRng for Random {
/// #     type Error = core::convert::Infallible;
/// #     fn try_next_u32(&mut self) -> Result<u32, Self::Error> { Ok(7) }
/// #     fn try_next_u64(&mut self) -> Result<u64, Self::Error> { self.0 += 1; Ok(self.0) }
/// #     fn try_fill_bytes(&mut self, _: &mut [u8]) -> Result<(), Self::Error> { Ok(()) }
/// # }
/// let options = Options::new(ClusterId(7), NodeId(3), Timing::from_heartbeat(Ticks(50)));
/// let others = [NodeId(1), NodeId(2)];
/// let mut witness = Witness::<u16, _, _, 4>::new(&options, &others, Random(1), Checksum)?;
/// let mut buffer = [0; 1200];
///
/// // In a loop:
/// witness.tell_time(Ticks(1_000_050));
/// // ... and `witness.receive(from, datagram)` for each datagram that has come.
/// while let Ok(Some(event)) = witness.poll(&mut buffer) {
///     match event {
///         WitnessEvent::Send { to, datagram } => assert!(datagram.len() > 40, "{to:?}"),
///         WitnessEvent::Store(record) => unreachable!("it keeps nothing: {record:?}"),
///     }
/// }
/// # Ok::<(), coracle::SetupError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Witness<A, R, S, const N: usize> {
    options: Options,
    random: R,
    seal: S,
    /// A hash of the id list, which must be the same on every node.
    ids: Nonce,
    others: Vec<NodeId, N>,

    /// What it must never forget: its vote, and the last entry that a leader has shown it.
    hard: HardState,
    seen: EntryId,
    /// Whether that is kept at all, and how far the record of it has come.
    is_stored: bool,
    record: Progress,

    servers: Vec<Server, N>,
    /// The leader of the term, once it was heard.
    leader: Option<usize>,
    now: Ticks,
    told: Told,
    /// Until then a leader that it has heard may be alive, so it votes for no other node.
    loyal_until: Ticks,
    /// How long a promise for a lease lasts; zero while the length of a tick is unknown.
    promise_microseconds: u64,
    /// The promise that is granted to the leader and not sent yet.
    promise: Option<Promise>,
    /// When it has taken the last entry that a leader has shown it, and how long it waits at least for the next.
    taken_at: Ticks,
    pause: Ticks,
    /// When it asks the others who they are, unless it hears a leader.
    ask_at: Ticks,
    round: Round,
    /// The number of the last datagram, to whomever it was.
    number: u64,
    /// The client that has asked last. It is told who leads, or how the witness is.
    client: Option<Client<A>>,
}

/// What the driver of a [`Witness`] must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WitnessEvent<'b, A> {
    /// Store this in place of what was stored before, and tell [`Witness::stored`] when it is durable. It is
    /// offered again until then, and nothing is sent.
    Store([u8; WITNESS_RECORD]),
    /// Send this datagram.
    Send {
        /// The receiver.
        to: Destination<A>,
        /// The datagram, in the buffer that `poll` was given.
        datagram: &'b [u8],
    },
}

/// A client that waits for an answer.
#[derive(Clone, Copy, Debug)]
struct Client<A> {
    from: A,
    route: ClientRoute,
    number: u64,
    /// What it asks for: the first byte of its request.
    want: u8,
}

impl<A: Copy, R: Rng, S: Seal, const N: usize> Witness<A, R, S, N> {
    /// A witness that keeps nothing when it is switched off. Each start is another member then, which the
    /// leader takes in the place of the one before; until that is done a server must not fail.
    ///
    /// Of the options it heeds `cluster`, `id`, `timing`, `datagram`, `lease`, `address` and `is_joining`.
    ///
    /// # Errors
    /// [`SetupError`] says what is wrong with the options or the ids.
    pub fn new(
        options: &Options,
        others: &[NodeId],
        random: R,
        seal: S,
    ) -> Result<Self, SetupError> {
        Self::set_up(options, others, random, seal, false)
    }

    /// A witness that keeps its vote: `record` is what was [stored](WitnessEvent::Store) last, or `None` if
    /// nothing ever was.
    ///
    /// # Errors
    /// As [`new`](Self::new), and `SetupError::Stored` if that is no record of a witness.
    pub fn recover(
        options: &Options,
        others: &[NodeId],
        record: Option<&[u8]>,
        random: R,
        seal: S,
    ) -> Result<Self, SetupError> {
        let mut witness = Self::set_up(options, others, random, seal, true)?;
        if let Some(record) = record {
            (witness.hard, witness.seen) = record::read(record).ok_or(SetupError::Stored)?;
            witness.record = Progress::Durable;
            // The leader that it heard before may still be there, and hold a lease.
            witness.loyal_until = options.timing.loyalty();
            witness.hear();
        }
        Ok(witness)
    }

    fn set_up(
        options: &Options,
        others: &[NodeId],
        random: R,
        seal: S,
        is_stored: bool,
    ) -> Result<Self, SetupError> {
        options.check(others, N)?;
        let mut ids = Vec::<NodeId, N>::new();
        let room = ids.extend_from_slice(others);
        room.map_err(|_| SetupError::TooManyMembers { capacity: N })?;
        sort(&mut ids);
        let mut witness = Self {
            options: *options,
            random,
            seal,
            ids: ids_hash(options.id, &ids),
            others: ids,
            hard: HardState::default(),
            seen: EntryId::default(),
            is_stored,
            record: Progress::Durable,
            servers: Vec::new(),
            leader: None,
            now: Ticks(0),
            told: Told::default(),
            loyal_until: Ticks(0),
            promise_microseconds: 0,
            promise: None,
            taken_at: Ticks(0),
            pause: Ticks(0),
            ask_at: Ticks(0),
            round: Round::default(),
            number: 0,
            client: None,
        };
        witness.begin_anew();
        Ok(witness)
    }

    /// Spares its storage: between two records that are due to commands only there are this many ticks at least.
    ///
    /// While a server is gone, a witness stores one record for each round of commands, which are hundreds in a second
    /// in a busy cluster. With a pause those commands share a record, and each waits for up to the pause and a
    /// heartbeat longer. All else is as without: votes, and commands while both servers are there.
    pub const fn spare_storage(&mut self, pause: Ticks) {
        self.pause = pause;
    }

    /// See [`Raft::set_millisecond`](crate::Raft::set_millisecond).
    pub fn set_millisecond(&mut self, millisecond: Ticks) {
        self.promise_microseconds = promise_microseconds(&self.options.timing, millisecond);
    }

    /// Lets `elapsed` ticks pass.
    pub fn tick(&mut self, elapsed: Ticks) {
        self.now = self.now.plus(elapsed);
        if self.now >= self.ask_at {
            self.ask_others();
        }
    }

    /// Tells the time, as [`Node::tell_time`](crate::Node::tell_time) does.
    pub fn tell_time(&mut self, now: Ticks) {
        let elapsed = self.told.elapsed(now);
        self.tick(elapsed);
    }

    /// How many ticks may pass before something is due; `None` when nothing is.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Ticks> {
        (self.ask_at != Ticks::NEVER).then(|| self.ask_at.since(self.now))
    }

    /// Takes a datagram, and says which member it is from, if it is from one: it was genuine, so that member is
    /// where the datagram came from.
    ///
    /// # Errors
    /// [`Dropped`] says why the datagram was dropped. Nothing has changed then.
    pub fn receive(&mut self, from: A, datagram: &[u8]) -> Result<Option<NodeId>, Dropped> {
        let (header, kind, rest) = Header::read(datagram)?;
        let open = |seal: &S| wire::open(datagram, rest, seal);
        let place = match header.route {
            Route::Tagged(tag) => {
                let mut servers = self.servers.iter();
                let place = servers.position(|server| server.has_tag(tag));
                let place = place.ok_or(Dropped::Misdirected)?;
                let body = open(&self.seal)?;
                self.mark_inside(place);
                self.step(place, header.number, kind, body)?;
                place
            }
            Route::Full(introduction) => {
                self.check_introduction(&introduction, kind)?;
                let body = open(&self.seal)?;
                self.step_full(header.number, &introduction, kind, body)?
            }
            Route::Client(route) => {
                if route.cluster != self.options.cluster {
                    return Err(Dropped::Misdirected);
                }
                let body = open(&self.seal)?;
                let want = body.first().copied().filter(|_| kind == Kind::Request);
                let want = want.ok_or(Dropped::Impossible)?;
                if datagram.len() < write::client_answer_max(want) {
                    return Err(Dropped::Impossible);
                }
                self.client = Some(Client { from, route, number: header.number, want });
                return Ok(None);
            }
        };
        Ok(self.servers.get(place).map(|server| server.id))
    }

    /// Whether it is addressed to us, and from another node.
    fn check_introduction(&self, introduction: &Introduction, kind: Kind) -> Result<(), Dropped> {
        let Introduction { cluster, from, to, .. } = *introduction;
        let is_open = kind == Kind::Hello && to.incarnation.0 == 0;
        let is_ours = to.id == self.options.id && (to == self.member() || is_open);
        if cluster != self.options.cluster || !is_ours {
            return Err(Dropped::Misdirected);
        }
        let is_other = from.has_incarnation() && from.id != self.options.id;
        is_other.then_some(()).ok_or(Dropped::UnknownSender)
    }

    /// The next thing to be done, in the order that is safe.
    ///
    /// # Errors
    /// `BufferTooSmall`: the buffer has fewer bytes than the options' datagram; nothing was lost.
    pub fn poll<'b>(
        &mut self,
        buffer: &'b mut [u8],
    ) -> Result<Option<WitnessEvent<'b, A>>, BufferTooSmall> {
        if self.is_stored && self.record != Progress::Durable {
            self.record = Progress::Offered;
            return Ok(Some(WitnessEvent::Store(record::write(&self.hard, self.seen))));
        }
        let needed = usize::from(self.options.datagram);
        let Some(buffer) = buffer.get_mut(..needed) else { return Err(BufferTooSmall { needed }) };
        let Some((to, length)) = self.write_next(buffer) else { return Ok(None) };
        let datagram = buffer.get(..length).unwrap_or_default();
        Ok(Some(WitnessEvent::Send { to, datagram }))
    }

    /// Tells that the record which `poll` has offered last is durable. What has changed since is offered next.
    pub fn stored(&mut self) {
        if self.record == Progress::Offered {
            self.record = Progress::Durable;
        }
    }

    /// What it must never forget, beside [`seen`](Self::seen).
    #[must_use]
    pub const fn hard_state(&self) -> HardState {
        self.hard
    }

    /// The id and the incarnation of this node.
    #[must_use]
    pub const fn member(&self) -> MemberId {
        MemberId { id: self.options.id, incarnation: self.hard.incarnation }
    }

    /// The epoch that it is in; zero while it waits to be taken in.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.hard.epoch
    }

    /// The leader, while it is heard.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let server = self.leader.and_then(|place| self.servers.get(place));
        server.filter(|_| self.hears_leader()).map(|server| server.id)
    }

    /// The last entry that a leader has shown it, since a server was gone; zero if none ever was.
    #[must_use]
    pub const fn seen(&self) -> EntryId {
        self.seen
    }

    /// Owes a member an answer, in place of any that it has not got yet.
    fn owe(&mut self, place: usize, owed: Owed) {
        if let Some(server) = self.servers.get_mut(place) {
            server.owed = Some(owed);
        }
    }

    fn new_incarnation(&mut self) -> Incarnation {
        Incarnation(self.random.next_u64().max(1)).of_kind(self.is_stored)
    }
}

#[cfg(test)]
mod tests;
