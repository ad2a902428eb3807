//! A sans-IO client with retries. It runs one operation at a time, since a session's commands are
//! sequential (thesis 6.3).

mod answer;
mod event;
mod operation;
mod options;
mod request;
mod servers;
mod ticket;
mod typed;
#[cfg(feature = "alloc")]
mod wide;

pub use event::{ClientCounters, ClientDropped, ClientEvent, Fate, Outcome};
pub use options::{ClientOptions, ClientSetupError, RetryError, Server, StartError};
pub use ticket::Ticket;
pub use typed::{AnswerBytes, MachineClient, MachineEvent};
#[cfg(feature = "alloc")]
pub use wide::{Grant, Lane};

use heapless::Vec;
use rand_core::Rng;

use crate::bytes::copy;
use crate::message::{Admin, AdminAnswer, Refusal};
use crate::round_trip::RoundTrip;
use crate::seal::Seal;
use crate::status::{PeerPage, Status, count};
use crate::types::{ClientId, EntryId, Epoch, Index, LastReading, NodeId, SessionId, Ticks};
use crate::wire::PaddingHint;

/// A sans-IO client of a cluster.
///
/// Start an operation, then poll until `None` and send the datagrams. Pass incoming datagrams to
/// `step` and elapsed time to `tick`, and poll again after either. The first command opens a
/// session, so that retries take effect only once. After a pause of `retry_max`, the client asks
/// whether that session is still open before it sends a command, and otherwise opens another.
///
/// An operation has no timeout: it runs until it is answered or cancelled. Cancelling a command
/// after it was sent leaves a gap in the sequence numbers.
///
/// ```
/// use coracle::{Checksum, Client, ClientEvent, ClientOptions, ClusterId, Outcome, RandomFn, Server, Ticks};
///
/// # fn hardware_random() -> u64 { 4 }
/// # fn send(_: &str, _: &[u8]) {}
/// // A tick is a millisecond: what is not answered within 20 of them is sent again.
/// let options = ClientOptions::new(ClusterId(7), Ticks(20));
/// let servers = [Server::new("10.0.0.1:7000"), Server::new("10.0.0.2:7000")];
/// let client = Client::new(options, &servers, RandomFn(hardware_random), Checksum);
/// let mut client: Client<_, _, _, 2, 64> = client.unwrap();
///
/// client.command(&[5]).unwrap(); // in postcard's form: `MachineClient` writes it for you
/// let mut buffer = [0; 1200];
/// while let Some(event) = client.poll(&mut buffer) {
///     match event {
///         ClientEvent::Send { to, datagram } => send(to, datagram),
///         ClientEvent::Finished { outcome: Outcome::Applied { .. }, .. } => {}
///         ClientEvent::Finished { outcome, .. } => panic!("{outcome:?}"),
///     }
/// }
/// ```
///
/// `A` is a server's address, `SERVERS` the maximum number of servers, and `BYTES` the buffer size
/// for a command, query, response or answer.
#[derive(Debug)]
pub struct Client<A, S, R, const SERVERS: usize, const BYTES: usize> {
    options: ClientOptions,
    id: ClientId,
    random: R,
    seal: S,
    /// Never empty.
    servers: Vec<Server<A>, SERVERS>,
    /// The server to ask: the presumed leader.
    target: usize,
    /// The position in the round robin, which resumes when redirects form a cycle.
    round_robin: usize,
    /// A leader hint that arrived after we had already moved to another server.
    leader_hint: Option<usize>,
    /// The time since the start.
    now: Ticks,
    last_reading: LastReading,
    /// When the last request was sent, and the round-trip estimate.
    asked_at: Ticks,
    round_trip: RoundTrip,
    /// The number of the last datagram sent. It never decreases under one id, so an answer
    /// identifies one request.
    number: u64,
    session: Option<Session>,
    phase: Phase,
    /// The request or, once the operation has finished, the response.
    bytes: [u8; BYTES],
    /// The bytes in use; at most `BYTES`.
    length: usize,
    /// The length to which commands are padded, so that the answer fits.
    command_room: usize,
    /// The padded length of queries and status requests.
    query_room: usize,
    opens_without_copies: bool,
    counters: ClientCounters,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    id: SessionId,
    epoch: Epoch,
    /// The sequence number of the current command, or else of the next one.
    sequence: u64,
    /// When it was last known to be open; `NEVER` if the next command can count on that.
    used_at: Ticks,
    /// Whether it must be checked before the next command.
    is_doubted: bool,
    /// Whether a ticket may still need it.
    has_ticket: bool,
    /// Whether it was entered for a ticket's command only. The next number may be in use.
    is_borrowed: bool,
    #[cfg(feature = "alloc")]
    is_wide: bool,
}

impl Session {
    const fn new(id: SessionId, epoch: Epoch, sequence: u64, used_at: Ticks) -> Self {
        Self {
            id,
            epoch,
            sequence,
            used_at,
            is_doubted: false,
            has_ticket: false,
            is_borrowed: false,
            #[cfg(feature = "alloc")]
            is_wide: false,
        }
    }
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a status is kept until it is polled")]
enum Phase {
    Idle,
    /// A command was sent and then cancelled; `bytes` still holds it.
    Abandoned {
        first: u64,
    },
    Active(Active),
    Finished(Finish),
}

/// An operation in progress.
#[derive(Clone, Copy, Debug)]
struct Active {
    kind: Kind,
    /// The first datagram number of the current request.
    first: u64,
    due: Due,
    /// Failed attempts so far, which determine the backoff.
    attempt: u32,
    /// Immediate redirects followed since the last pause.
    redirects: usize,
    /// The length of the last request, in bytes.
    sent_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Command,
    /// Opens a session of this encoded kind, or checks the one that is open.
    #[cfg(feature = "alloc")]
    Open(u64),
    Query,
    /// The status of this server, or of any.
    Status(Option<usize>),
    /// The peer table of this server, or of any, after skipping this many rows.
    Peers(Option<usize>, u8),
    /// A request to this server or to the leader, optionally bound to a term or a configuration.
    Admin(Option<usize>, Admin, PaddingHint),
}

/// The event that an operation is waiting for.
#[derive(Clone, Copy, Debug)]
enum Due {
    /// A poll, to send the request.
    Send,
    /// An answer, until this deadline.
    Answer(Ticks),
    /// The end of a backoff.
    Pause(Ticks),
}

#[derive(Debug)]
struct Finish {
    kind: Kind,
    from: NodeId,
    epoch: Epoch,
    ending: Ending,
}

/// An outcome whose payload is in the client's buffer.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Applied(EntryId),
    Answered(Index),
    Status,
    Peers {
        first: u8,
        total: u8,
    },
    Refused {
        refusal: Refusal,
        fate: Fate,
    },
    SessionExpired,
    EpochEnded,
    AnswerTooLong(usize),
    /// An answer without a payload.
    Admin(AdminAnswer<'static>),
    Members {
        version: Index,
        is_committed: bool,
    },
}

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// Creates a client with an id drawn from `random`. It starts with the first server.
    ///
    /// # Errors
    /// `ClientSetupError` if the options or the servers are invalid.
    pub fn new(
        options: ClientOptions,
        servers: &[Server<A>],
        mut random: R,
        seal: S,
    ) -> Result<Self, ClientSetupError> {
        let command_room = request::command_room(S::BYTES);
        options.check(command_room)?;
        options::check_servers(servers)?;
        let servers = Vec::from_slice(servers)
            .map_err(|_| ClientSetupError::TooManyServers { limit: SERVERS })?;
        let id = ClientId(random.next_u64().max(1));
        Ok(Self {
            options,
            id,
            random,
            seal,
            servers,
            target: 0,
            round_robin: 0,
            leader_hint: None,
            now: Ticks(0),
            last_reading: LastReading::default(),
            asked_at: Ticks(0),
            round_trip: RoundTrip::UNKNOWN,
            number: 0,
            session: None,
            phase: Phase::Idle,
            bytes: [0; BYTES],
            length: 0,
            command_room,
            query_room: request::QUERY_ROOM.min(usize::from(options.datagram)),
            opens_without_copies: false,
            counters: ClientCounters::default(),
        })
    }

    /// Lets sessions open while the cluster has too few copies, for commands that
    /// [need none](crate::StateMachine::needs_copies). Other commands still wait, but time out with
    /// an unknown outcome rather than as never sent.
    pub(crate) const fn open_without_copies(&mut self) {
        self.opens_without_copies = true;
    }

    /// Advances time by `elapsed` ticks. A request that timed out is retried at another server.
    pub fn tick(&mut self, elapsed: Ticks) {
        self.now = self.now.plus(elapsed);
        let Phase::Active(active) = &self.phase else { return };
        let mut active = *active;
        match active.due {
            Due::Answer(deadline) if deadline <= self.now => {
                count(&mut self.counters.timeouts);
                active.attempt = active.attempt.saturating_add(1);
                if active.is_free_to_move() {
                    match self.leader_hint.take().filter(|named| *named != self.target) {
                        Some(named) => self.target = named,
                        None => self.try_next_server(),
                    }
                }
            }
            Due::Pause(deadline) if deadline <= self.now => {}
            Due::Send | Due::Answer(_) | Due::Pause(_) => return,
        }
        active.redirects = 0;
        active.due = Due::Send;
        self.phase = Phase::Active(active);
    }

    /// Sets the current time, like [`Node::tell_time`](crate::Node::tell_time).
    pub fn tell_time(&mut self, now: Ticks) {
        let elapsed = self.last_reading.elapsed(now);
        self.tick(elapsed);
    }

    /// The ticks until `tick` must be called: zero if `poll` has work, or `None` if no timer is
    /// running.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Ticks> {
        match &self.phase {
            Phase::Idle | Phase::Abandoned { .. } => None,
            Phase::Finished(_) => Some(Ticks(0)),
            Phase::Active(active) => match active.due {
                Due::Send => Some(Ticks(0)),
                Due::Answer(Ticks::NEVER) => None,
                Due::Answer(deadline) | Due::Pause(deadline) => Some(deadline.since(self.now)),
            },
        }
    }

    /// Returns the next datagram to send, or the operation's outcome, if there is either.
    ///
    /// `buffer` must be as long as the configured datagram size. A request that does not fit is
    /// kept and counted.
    pub fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> Option<ClientEvent<'b, A>> {
        self.poll_for::<true>(buffer)
    }

    /// Like [`poll`](Self::poll). `OPERATOR` is as for [`step_for`](Self::step_for).
    pub(crate) fn poll_for<'b, const OPERATOR: bool>(
        &mut self,
        buffer: &'b mut [u8],
    ) -> Option<ClientEvent<'b, A>> {
        match &self.phase {
            Phase::Idle | Phase::Abandoned { .. } => None,
            Phase::Active(active) => match active.due {
                Due::Send => self.poll_send(*active, buffer),
                Due::Answer(_) | Due::Pause(_) => None,
            },
            Phase::Finished(finish) => {
                let (from, epoch) = (finish.from, finish.epoch);
                let outcome = self.outcome::<OPERATOR>(finish.ending, buffer);
                self.phase = Phase::Idle;
                Some(ClientEvent::Finished { from, epoch, outcome })
            }
        }
    }

    /// Whether an outcome is waiting to be polled.
    pub(crate) const fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Finished(_))
    }

    /// The epoch of its session, if it has one. Its commands can take effect in no other epoch.
    #[must_use]
    pub(crate) fn session_epoch(&self) -> Option<Epoch> {
        self.session.map(|session| session.epoch)
    }

    /// The session and sequence number of the command under way, or else of the next one. `None`
    /// until a session is known to be open.
    #[must_use]
    pub(crate) fn command_id(&self) -> Option<(SessionId, u64)> {
        self.session.filter(|it| !it.is_doubted).map(|session| (session.id, session.sequence))
    }

    /// The client's random id, which is redrawn whenever its session ends.
    #[must_use]
    pub const fn id(&self) -> ClientId {
        self.id
    }

    /// Whether an operation can be started.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle | Phase::Abandoned { .. })
    }

    /// The servers, with the ids learned so far.
    #[must_use]
    pub fn servers(&self) -> &[Server<A>] {
        &self.servers
    }

    /// The counters of the client.
    #[must_use]
    pub const fn counters(&self) -> &ClientCounters {
        &self.counters
    }

    /// Moves to a different server in the round robin, if there is one.
    fn try_next_server(&mut self) {
        let target = self.target;
        let others = (1..=self.servers.len()).map(|step| self.round_robin.saturating_add(step));
        let next = others
            .filter_map(|at| at.checked_rem(self.servers.len()))
            .find(|at| *at != target)
            .unwrap_or(target);
        self.round_robin = next;
        self.target = next;
    }

    /// The timeout for an answer, which exceeds the round-trip estimate.
    fn reply_timeout(&mut self, attempt: u32) -> Ticks {
        self.delay(attempt, self.options.retry_min.max(self.round_trip.timeout()))
    }

    /// Exponential backoff, with jitter over the upper half so that clients do not retry in step.
    fn delay(&mut self, attempt: u32, least: Ticks) -> Ticks {
        let Ticks(most) = self.options.retry_max;
        let least = least.0.min(most);
        let factor = 2_u64.saturating_pow(attempt.saturating_add(1));
        let high = least.saturating_mul(factor).min(most);
        let low = least.max(high / 2);
        let width = high.saturating_sub(low).saturating_add(1);
        let jitter = self.random.next_u64().checked_rem(width).unwrap_or(0);
        Ticks(low.saturating_add(jitter))
    }

    fn outcome<'b, const OPERATOR: bool>(
        &self,
        ending: Ending,
        buffer: &'b mut [u8],
    ) -> Outcome<'b> {
        match ending {
            Ending::Applied(entry) => match self.copy_out(buffer) {
                Some(response) => Outcome::Applied { entry, response },
                None => Outcome::AnswerTooLong { bytes: self.length },
            },
            Ending::Answered(index) => match self.copy_out(buffer) {
                Some(answer) => Outcome::Answered { index, answer },
                None => Outcome::AnswerTooLong { bytes: self.length },
            },
            Ending::Status | Ending::Peers { .. } | Ending::Admin(_) | Ending::Members { .. }
                if !OPERATOR =>
            {
                Outcome::AnswerTooLong { bytes: self.length }
            }
            Ending::Status => match self.bytes.get(..self.length).and_then(Status::decode) {
                Some(status) => Outcome::Status(status),
                None => Outcome::AnswerTooLong { bytes: self.length },
            },
            Ending::Peers { first, total } => {
                match self.copy_out(buffer).and_then(PeerPage::parse) {
                    Some(peers) => Outcome::Peers { first, total, peers },
                    None => Outcome::AnswerTooLong { bytes: self.length },
                }
            }
            Ending::Refused { refusal, fate } => Outcome::Refused { refusal, fate },
            Ending::SessionExpired => Outcome::SessionExpired,
            Ending::EpochEnded => Outcome::EpochEnded,
            Ending::Admin(answer) => Outcome::Admin(answer),
            Ending::Members { version, is_committed } => match self.copy_out(buffer) {
                Some(members) => {
                    Outcome::Admin(AdminAnswer::Members { version, is_committed, members })
                }
                None => Outcome::AnswerTooLong { bytes: self.length },
            },
            Ending::AnswerTooLong(bytes) => Outcome::AnswerTooLong { bytes },
        }
    }

    fn copy_out<'b>(&self, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let content = self.bytes.get(..self.length)?;
        let to = buffer.get_mut(..self.length)?;
        copy(to, content);
        Some(to)
    }
}

impl Active {
    const fn new(kind: Kind, first: u64) -> Self {
        Self { kind, first, due: Due::Send, attempt: 0, redirects: 0, sent_bytes: 0 }
    }

    const fn is_free_to_move(&self) -> bool {
        self.kind.server().is_none()
    }
}

impl Kind {
    /// The only server that the request is for, if there is one.
    const fn server(self) -> Option<usize> {
        match self {
            Self::Status(at) | Self::Peers(at, _) | Self::Admin(at, ..) => at,
            Self::Command | Self::Query => None,
            #[cfg(feature = "alloc")]
            Self::Open(_) => None,
        }
    }

    /// The encoded kind of session, if the operation only opens one.
    const fn opens(self) -> Option<u64> {
        #[cfg(feature = "alloc")]
        if let Self::Open(kind) = self {
            return Some(kind);
        }
        None
    }
}

#[cfg(test)]
mod tests;
