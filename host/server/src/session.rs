//! A blocking client: the core's client on a [`Transport`].

mod admin;
mod compaction;
mod courier;
mod epochs;
mod following;
mod jobs;
mod link;
mod names;
mod newcomers;
mod operation;
mod operator;
mod reading;
mod refusals;
mod reports;
mod serving;
mod survey;
mod transport;
mod udp;
mod upgrade;

use std::io;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use coracle::internal::ClientInternals;
use coracle::{
    EntryId, Epoch, Index, NodeId, Outcome, PeerStatus, Server, Status, Term, Ticket, Ticks,
};
use rand_core::Rng;
use serde::de::DeserializeOwned;

use crate::failure::{Failure, applied, ended, is_not_understood, not_started};
use crate::inquiry::cause::{Cause, Timeout};
use crate::keys::keyring::Keyring;
use crate::limits::{DATAGRAM_BYTES, MAX_NODES};
use crate::report::MemberList;
use crate::text::token;
use crate::transfer::LongClient;
use following::Following;
use link::{Link, PACE};
use names::StoreCheck;
use survey::Surveys;
use udp::Udp;

pub use courier::{Courier, Delivery};
pub use epochs::InEpoch;
pub(crate) use jobs::Jobs;
pub use transport::Transport;

/// A blocking client of a cluster. It runs one operation at a time, each within a time limit.
///
/// A session can run for as long as its cluster. It reloads its [key file](Keyring::open) when that
/// changes, and adds the current members to its servers once one of those has been removed or is a
/// witness. When an operation times out, [`cause`](Self::cause) says why.
pub struct Session {
    client: LongClient,
    /// The client for queries, if they have their own pace.
    reader: Option<LongClient>,
    /// How long a server may hold a query.
    held: Duration,
    /// Whether queries are padded only for brief answers.
    is_brief: bool,
    link: Link,
    /// The time of the last tick, or the time until which `retry_delay` stops the client's clock.
    clock: Ticks,
    retry_delay: Duration,
    outgoing: Box<[u8]>,
    pub(crate) limits: Limits,
    /// The node that answered last.
    answered_by: Option<NodeId>,
    read_index: Index,
    /// Where the last useful datagram came from.
    answered_at: Option<SocketAddr>,
    /// Where the last request went, and the servers that refused one since the last wait.
    asks: Option<SocketAddr>,
    refusing: Vec<SocketAddr>,
    /// When all servers began to refuse, and how long an operation tolerates that.
    refused_since: Option<Duration>,
    refusal_limit: Duration,
    /// Why the last operation timed out, if it did.
    timeout: Option<Timeout>,
    following: Following,
    /// The requests sent by the last operation that timed out, and how many were answered as busy.
    asked: (u32, u32),
    /// An earlier session's command whose outcome is unknown: its ticket, and its bytes if it is long.
    inherited: Option<(Vec<u8>, Option<Vec<u8>>)>,
    /// The limit that the last operation exceeded, if it did.
    refused_length: Option<usize>,
    progress: Option<Progress>,
    /// The epoch of the last outcome, and of the last answered query.
    pub(crate) heard_in: Epoch,
    query_epoch: Option<Epoch>,
    /// The epoch of the last applied command or answered query.
    epoch: Option<Epoch>,
    /// The operation under way is a command that must not be sent in another epoch.
    bound_to: Option<Epoch>,
    /// Whether the servers are known to run the state machine that this session is for.
    is_name_checked: bool,
    store: StoreCheck,
}

type Progress = Box<dyn FnMut(usize, usize) + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// The time limits of operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    read: Duration,
    pub write: Duration,
    pub status: Duration,
}

impl Session {
    /// Creates a session with these servers. Nothing is sent yet.
    ///
    /// # Errors
    /// If no socket is available, or no server is named.
    pub fn new(servers: &[Server<SocketAddr>]) -> io::Result<Self> {
        Self::open(servers, None)
    }

    /// Like [`new`](Self::new) or [`sealed`](Self::sealed), but on another transport than UDP.
    ///
    /// # Errors
    /// If no server is named, the keys cannot be used together, or the transport has no seed.
    pub(crate) fn with_transport(
        servers: &[Server<SocketAddr>],
        keys: Option<&Keyring>,
        transport: Box<dyn Transport>,
    ) -> io::Result<Self> {
        let mut link = Link::new(transport, keys)?;
        Ok(Self {
            client: LongClient::new(link.client(servers, PACE)?),
            reader: None,
            held: Duration::ZERO,
            is_brief: false,
            following: Following::new(servers, link.transport.now()),
            link,
            clock: Ticks(0),
            retry_delay: Duration::ZERO,
            outgoing: vec![0; usize::from(DATAGRAM_BYTES)].into(),
            limits: Limits { read: READ_LIMIT, write: WRITE_LIMIT, status: STATUS_LIMIT },
            answered_by: None,
            read_index: Index::ZERO,
            asks: None,
            refusing: Vec::with_capacity(servers.len()),
            refused_since: None,
            refusal_limit: Duration::MAX,
            answered_at: None,
            timeout: None,
            asked: (0, 0),
            inherited: None,
            refused_length: None,
            progress: None,
            heard_in: Epoch(0),
            query_epoch: None,
            epoch: None,
            bound_to: None,
            is_name_checked: false,
            store: StoreCheck::default(),
        })
    }

    /// Like [`new`](Self::new), but seals datagrams with a member, operator or client key. Servers
    /// ignore requests that the key does not permit.
    ///
    /// # Errors
    /// As [`Session::new`], and when the keys cannot be used together.
    pub fn sealed(servers: &[Server<SocketAddr>], keys: &Keyring) -> io::Result<Self> {
        Self::open(servers, Some(keys))
    }

    /// Creates a session over UDP.
    fn open(servers: &[Server<SocketAddr>], keys: Option<&Keyring>) -> io::Result<Self> {
        let udp = Udp::reaching(servers.iter().map(|server| server.address.ip()))?;
        Self::with_transport(servers, keys, Box::new(udp))
    }

    /// Creates a session with other servers, and the same keys and limits. It can
    /// [retry](Self::retry) this session's command whose outcome is unknown.
    ///
    /// # Errors
    /// As [`Session::new`].
    pub(crate) fn with_servers(&self, servers: &[Server<SocketAddr>]) -> io::Result<Self> {
        let long = self.client.long_command().map(<[u8]>::to_vec);
        let ticket = self.client.ticket(Some(&[])).map(|ticket| (ticket, long));
        let inherited = ticket.or_else(|| self.inherited.clone());
        let mut new = Self::with_transport(servers, self.link.keys(), self.link.transport.open()?)?;
        new.link.name.clone_from(&self.link.name);
        new.retry_delay = self.retry_delay;
        self.pass_members_to(&mut new.following);
        (new.limits, new.refusal_limit, new.store) = (self.limits, self.refusal_limit, self.store);
        (new.inherited, new.query_epoch) = (inherited, self.query_epoch);
        Ok(new)
    }

    /// Reads the transport's [clock](Transport::now).
    pub(crate) fn now(&self) -> Duration {
        self.link.transport.now()
    }

    /// Sleeps by the transport's clock.
    pub(crate) fn sleep(&mut self, duration: Duration) {
        self.link.transport.sleep(duration);
    }

    /// Draws a random number from the transport's seed.
    pub(crate) fn random(&mut self) -> u64 {
        self.link.random.next_u64()
    }

    /// See [`coracle::Client::open_without_copies`].
    pub(crate) fn open_without_copies(&mut self) {
        self.client.open_without_copies();
    }

    /// Sets the time limit of every operation. It starts again whenever a long transfer advances.
    pub const fn limit(&mut self, limit: Duration) {
        self.limits = Limits { read: limit, write: limit, status: limit };
    }

    /// Sets the time limits of reads and writes to this multiple of their defaults.
    pub(crate) fn scale_limits(&mut self, factor: u32) {
        (self.limits.read, self.limits.write) = (READ_LIMIT * factor, WRITE_LIMIT * factor);
    }

    /// Waits this much longer before a request is sent again, for a cluster that is slowed down.
    pub(crate) const fn delay_retries(&mut self, delay: Duration) {
        self.retry_delay = delay;
    }

    /// Fails an operation once all servers' ports have been closed for this long. By default it
    /// waits for the servers to start. Only Linux reports closed ports.
    pub(crate) const fn limit_refusals(&mut self, limit: Duration) {
        self.refusal_limit = limit;
    }

    /// Commits and applies a command, given as postcard bytes. It takes effect at most once.
    ///
    /// # Errors
    /// If the command was refused, or its outcome is unknown.
    pub fn change<R: DeserializeOwned>(
        &mut self,
        command: impl AsRef<[u8]>,
    ) -> Result<(EntryId, R), Failure> {
        self.inherited = None;
        self.check_store(self.limits.write)?;
        self.client.command(command.as_ref()).map_err(not_started)?;
        let answer = self.finish(self.limits.write, |outcome| match outcome {
            Outcome::Refused { fate, .. } if is_not_understood(&outcome) => Ok(Err(fate)),
            outcome => applied(outcome).map(Ok),
        })?;
        answer.map_err(|fate| self.not_understood(fate))
    }

    /// Like [`change`](Self::change), but returns `None` if the node does not understand the
    /// command. It has then not taken effect, unless a delayed copy reaches a newer node.
    ///
    /// # Errors
    /// As [`Session::change`].
    pub(crate) fn try_change<R: DeserializeOwned>(
        &mut self,
        command: impl AsRef<[u8]>,
    ) -> Result<Option<(EntryId, R)>, Failure> {
        self.inherited = None;
        self.check_store(self.limits.write)?;
        self.client.command(command.as_ref()).map_err(not_started)?;
        self.finish(self.limits.write, |outcome| {
            if is_not_understood(&outcome) { Ok(None) } else { applied(outcome).map(Some) }
        })
    }

    /// Retries the command whose outcome is unknown. It takes effect at most once.
    ///
    /// # Errors
    /// As [`Session::change`], and when there is no such command.
    pub fn retry<R: DeserializeOwned>(&mut self) -> Result<(EntryId, R), Failure> {
        let nothing = || Failure::refused("there is no command to retry");
        match self.inherited.take() {
            Some((ticket, long)) => {
                let ticket = Ticket::decode(&ticket).ok_or_else(nothing)?;
                self.client.resume(&ticket).map_err(not_started)?;
                long.into_iter().for_each(|command| self.client.adopt(command));
            }
            None => self.client.retry().map_err(|_| nothing())?,
        }
        self.finish(self.limits.write, applied)
    }

    /// Resumes a ticket's command in its original session, and returns the command with its result.
    /// It takes effect at most once. Later commands open a new session, since the issuer may still use
    /// that one. [`decode_token`](crate::decode_token) turns a token into its ticket.
    ///
    /// # Errors
    /// As [`Session::change`].
    pub fn resume<R: DeserializeOwned>(
        &mut self,
        ticket: &[u8],
    ) -> Result<(Vec<u8>, (EntryId, R)), Failure> {
        let none = || Failure::refused("this is not a token");
        let ticket = Ticket::decode(ticket).ok_or_else(none)?;
        self.client.resume(&ticket).map_err(not_started)?;
        let applied = self.finish(self.limits.write, applied)?;
        Ok((ticket.command().to_vec(), applied))
    }

    /// A token with which another process can resume the command whose outcome is unknown. A command that
    /// exceeds a datagram needs [`token_with`](Self::token_with).
    pub fn token(&self) -> Option<String> {
        self.client.ticket(None).map(|ticket| token::encode(&ticket))
    }

    /// Like [`token`](Self::token), but the token of a long command holds this short `substitute`. Resuming it
    /// returns the long command's response if that has taken effect. Otherwise the substitute takes its place
    /// for good, so it should change nothing and say so in its response.
    pub fn token_with(&self, substitute: &[u8]) -> Option<String> {
        self.client.ticket(Some(substitute)).map(|ticket| token::encode(&ticket))
    }

    /// Like [`token_with`](Self::token_with), for a command of any length that the token must not reveal.
    pub(crate) fn token_instead(&self, substitute: &[u8]) -> Option<String> {
        self.client.ticket_instead(Some(substitute)).map(|ticket| token::encode(&ticket))
    }

    /// The limit, if the last operation failed because its request or a query's answer was too long. Nothing
    /// has happened then. A limit below a datagram means that a member is a board.
    pub(crate) const fn refused_length(&self) -> Option<usize> {
        self.refused_length
    }

    /// Sets a callback that gets the bytes transferred so far and their total, for long requests and replies.
    pub(crate) fn on_progress(
        &mut self,
        callback: impl FnMut(usize, usize) + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    ) {
        self.progress = Some(Box::new(callback));
    }

    /// The servers, with the ids learned so far. Members that the session follows come after those
    /// it was given.
    pub fn servers(&self) -> &[Server<SocketAddr>] {
        self.client.servers()
    }

    /// The epoch of the last answered query. Terms and indexes restart in each epoch.
    pub(crate) const fn query_epoch(&self) -> Option<Epoch> {
        self.query_epoch
    }

    /// The node that answered last.
    pub(crate) const fn answered_by(&self) -> Option<NodeId> {
        self.answered_by
    }

    /// The reason that the last operation timed out, if it did.
    pub fn cause(&self) -> Option<&Cause> {
        self.timeout.as_ref().map(|timeout| &timeout.cause)
    }

    /// Whether a node was busy or full during the last operation that timed out.
    pub(crate) const fn was_busy(&self) -> bool {
        self.asked.1 > 0
    }

    /// Whether any operation has timed out.
    pub(crate) const fn has_given_up(&self) -> bool {
        self.asked.0 > 0
    }

    /// Finds the current leader, starting with the node that answered last.
    pub fn leader(&mut self) -> Option<NodeId> {
        self.leader_and_term().map(|(leader, _)| leader)
    }

    /// Finds the current leader and its term.
    fn leader_and_term(&mut self) -> Option<(NodeId, Term)> {
        let limits = self.limits;
        self.limits.status = STATUS_LIMIT;
        let leader_and_term = self.places_from_answered().find_map(|place| {
            let status = self.status(place).ok()?;
            // A node that knows a leader is in that leader's term.
            Some((status.leader?, status.term))
        });
        self.limits = limits;
        leader_and_term
    }

    /// Fetches the status of the server at this place in the list.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn status(&mut self, place: usize) -> Result<Status, Failure> {
        self.status_of(Some(place))
    }

    /// Fetches the status of the first server that answers.
    ///
    /// # Errors
    /// When none does.
    pub fn status_of_any(&mut self) -> Result<Status, Failure> {
        self.status_of(None)
    }

    /// Fetches the peer table of the node that answered last.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn peers(&mut self) -> Result<Vec<PeerStatus>, Failure> {
        let place = self.place_answered();
        let mut known = Vec::with_capacity(MAX_NODES);
        // Each page has at least one peer, so this ends even if nodes come and go.
        for _ in 0..MAX_NODES {
            let first = u8::try_from(known.len()).unwrap_or(u8::MAX);
            self.client.for_new_operation().peers(place, first).map_err(not_started)?;
            let total = self.finish_directly(self.limits.status, |outcome| match outcome {
                Outcome::Peers { total, peers, .. } => {
                    known.extend(peers.iter());
                    Ok(total)
                }
                other => Err(ended(&other)),
            })?;
            if known.len() >= usize::from(total) {
                break;
            }
        }
        Ok(known)
    }

    fn status_of(&mut self, place: Option<usize>) -> Result<Status, Failure> {
        self.client.for_new_operation().status(place).map_err(not_started)?;
        self.finish_directly(self.limits.status, status_in)
    }

    /// The place of the node that answered last.
    pub(crate) fn place_answered(&self) -> Option<usize> {
        self.client.servers().iter().position(|server| server.id == self.answered_by)
    }

    /// The places of all servers, starting with the one that answered last.
    fn places_from_answered(&self) -> impl Iterator<Item = usize> + use<> {
        let (answered, places) = (self.place_answered(), 0..self.client.servers().len());
        answered.into_iter().chain(places.filter(move |place| Some(*place) != answered))
    }

    /// Drives a request to one node, which neither surveys the cluster nor changes the servers.
    fn finish_directly<T>(
        &mut self,
        limit: Duration,
        take: impl FnOnce(Outcome<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.drive(limit, Surveys::never(), take)
    }
}

/// Tells the leader that its place in the table of sessions is free, unless an outcome is unknown.
impl Drop for Session {
    fn drop(&mut self) {
        if let Some((to, length)) = self.client.close(&mut self.outgoing) {
            self.link.send_held(to, &self.outgoing[..length]);
        }
    }
}

fn status_in(outcome: Outcome<'_>) -> Result<Status, Failure> {
    match outcome {
        Outcome::Status(status) => Ok(status),
        other => Err(ended(&other)),
    }
}

const READ_LIMIT: Duration = Duration::from_secs(3);
const WRITE_LIMIT: Duration = Duration::from_secs(5);
const STATUS_LIMIT: Duration = Duration::from_millis(500);
