//! The commands of a member's own program, or of a [`Remote`](crate::Remote).
//!
//! Each goes to the leader in a lane of one wide session, so it takes effect once whatever happens to
//! leaders. In a cluster without wide sessions, each takes a plain session instead. An ordered command
//! names its predecessor, and the leader holds it until that one is in the log.

mod exchange;
mod lanes;
mod replies;
mod running;
mod streamed;
mod window;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::internal::{ClientInternals, Grant, Lane};
use coracle::{ClientId, Epoch, NodeId, SessionId, Ticket, Ticks};

use super::pace::{Backlog, Pace};
use crate::addressing::server;
use crate::failure::{Effect, Failure, Reason, Retry, Why, member_ended, not_started};
use crate::handle::admission::Headroom;
use crate::handle::request::{Done, Ending};
use crate::handle::submission::{Kind, Submission};
use crate::limits::SHORT_BYTES;
use crate::platform::{forked_client, ticks};
use crate::stream::{SHORT_RESPONSE_BYTES, Stream};
use crate::text::token;
use crate::transfer::{LongClient, MAX_SINGLE_COMMAND};
pub use exchange::Outgoing;
use exchange::Sink;
use lanes::Lanes;
use running::{Carrier, End, Running};
use streamed::Streamed;
use window::Window;

pub struct Commands {
    /// The address that the clients take for their only server. The caller knows where the leader is.
    own: SocketAddr,
    patience: Ticks,
    random: ChaCha8Rng,
    now: Ticks,
    /// When a long transfer last advanced. Time limits count from then.
    progress_at: Ticks,
    /// When a command of each queue was last answered. Those that wait behind it lose no time, or an
    /// overloaded member would start each command just before it expires.
    moved_at: [Ticks; QUEUES.len()],
    pace: Pace,
    /// The commands in flight, in the order in which they started.
    running: VecDeque<Running>,
    /// None of them times out before this.
    expires_at: Ticks,
    /// How many of them came from each queue.
    counts: [usize; QUEUES.len()],
    /// Their bytes, as far as they are short.
    short_bytes: usize,
    /// The bytes of the long ones that cross the network.
    long_bytes: usize,
    /// The place of the command that got the last reply. The next reply is usually for its neighbour.
    answered: usize,
    window: Window,
    /// Whether it is known which kind of session to use.
    is_confirmed: bool,
    wide: Option<Wide>,
    leader: Option<NodeId>,
    /// Whether the leader is this member.
    is_local: bool,
    /// Clients with plain sessions between two commands, and since when. The most recent is last.
    idle: Vec<(LongClient, Ticks)>,
    /// Clients for lanes.
    spare: Vec<LongClient>,
    /// Clients for renewals, which need no session.
    renewers: Vec<LongClient>,
    queues: [VecDeque<(Submission, Caller)>; QUEUES.len()],
}

struct Wide {
    grant: Grant,
    lanes: Lanes,
    stream: Stream,
}

/// Tells whether a session is known to have ended.
pub type HasEnded<'a> = &'a dyn Fn(Epoch, SessionId) -> bool;

/// Commands wait in several queues, so that those which can be stuck for long block no others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Queue {
    /// Queries that keep leases alive.
    Renewals,
    /// Short commands that take effect even while the cluster has too few copies.
    WithoutCopies,
    /// Ordered and long commands.
    Slow,
    Quick,
}

const QUEUES: [Queue; 4] = [Queue::Renewals, Queue::WithoutCopies, Queue::Slow, Queue::Quick];

impl Queue {
    const fn of(submission: &Submission) -> Self {
        match submission.kind {
            Kind::Renewal => Self::Renewals,
            _ if submission.order.is_some() => Self::Slow,
            _ if submission.bytes.len() > SHORT_BYTES => Self::Slow,
            _ if submission.needs_copies => Self::Quick,
            _ => Self::WithoutCopies,
        }
    }
}

pub struct Caller {
    since: Ticks,
    limit: Ticks,
    done: Done,
}

impl Commands {
    pub const fn new(own: SocketAddr, patience: Ticks, random: ChaCha8Rng) -> Self {
        Self {
            own,
            patience,
            random,
            now: Ticks(0),
            progress_at: Ticks(0),
            moved_at: [Ticks(0); _],
            pace: Pace::NEW,
            running: VecDeque::new(),
            expires_at: Ticks::NEVER,
            counts: [0; _],
            short_bytes: 0,
            long_bytes: 0,
            answered: 0,
            window: Window::NEW,
            is_confirmed: false,
            wide: None,
            leader: None,
            is_local: false,
            idle: Vec::new(),
            spare: Vec::new(),
            renewers: Vec::new(),
            queues: [const { VecDeque::new() }; _],
        }
    }

    pub fn add(&mut self, submission: Submission, done: Done, now: Ticks) {
        let limit = submission.limit.map_or(self.patience, ticks);
        self.queues[Queue::of(&submission) as usize]
            .push_back((submission, Caller { since: now, limit, done }));
    }

    #[inline]
    pub fn is_idle(&self) -> bool {
        self.running.is_empty() && self.queues.iter().all(VecDeque::is_empty)
    }

    /// Whether commands wait until a session is [confirmed](Self::confirm).
    pub fn wants_session(&self) -> bool {
        !self.is_confirmed && QUEUES.into_iter().any(|queue| self.needs_session(queue))
    }

    /// Whether the next command of this queue needs a session of ours.
    fn needs_session(&self, queue: Queue) -> bool {
        self.queues[queue as usize].front().is_some_and(|(next, _)| next.kind.is_new_command())
    }

    pub fn has_queued(&self, queue: Queue) -> bool {
        !self.queues[queue as usize].is_empty()
    }

    /// The wide session that commands use, if there is one.
    pub fn grant(&self) -> Option<Grant> {
        self.wide.as_ref().map(|wide| wide.grant)
    }

    /// Whether more commands could be in flight in a wide session.
    pub fn lacks_lanes(&self) -> bool {
        let queued = self.queues.iter().map(VecDeque::len).sum::<usize>();
        self.wide.is_none() && self.running.len() + queued > self.window.get()
    }

    /// Whether a command in that session can still be retried.
    pub fn has_parked(&self) -> bool {
        self.wide.as_ref().is_some_and(|wide| wide.lanes.has_parked())
    }

    /// Starts no more commands until a session is confirmed.
    pub const fn doubt(&mut self) {
        self.is_confirmed = false;
    }

    /// Starts commands in this wide session, or else in plain ones.
    pub fn confirm(&mut self, grant: Option<Grant>) {
        self.is_confirmed = true;
        if grant != self.grant() {
            (0..self.running.len()).for_each(|place| self.hand_to_client(place));
            self.idle.clear();
            self.wide = grant.map(|grant| Wide {
                grant,
                lanes: Lanes::default(),
                stream: Stream::new(grant),
            });
        }
    }

    /// Takes over a client that has just opened a plain session.
    pub fn adopt(&mut self, client: LongClient) {
        self.idle.push((client, self.now));
    }

    /// Sets how many commands may be in flight.
    pub fn limit(&mut self, limit: usize) {
        self.window.limit(limit);
    }

    /// Creates a client without a session.
    pub fn new_client(&mut self) -> LongClient {
        let client = forked_client(&[server(self.own)], &mut self.random);
        LongClient::new(client.expect("its options and its one server are valid"))
    }

    /// The further load that the cluster could commit in time.
    #[inline]
    pub fn headroom(&self) -> Headroom {
        let Some(oldest) = self.running.iter().find(|it| it.queue != Queue::Renewals) else {
            return Headroom::UNLIMITED;
        };
        let waiting = [Queue::Slow, Queue::Quick].map(|queue| self.queues[queue as usize].len());
        let backlog = Backlog {
            waiting: waiting.iter().sum(),
            running: self.running.len() - self.counts[Queue::Renewals as usize],
            oldest: oldest.started_at,
            progress_at: self.progress_at,
        };
        self.pace.headroom(backlog, self.now)
    }

    /// Advances the clock, and fails the commands that have taken too long.
    #[inline]
    pub fn tell_time(&mut self, now: Ticks) {
        let (elapsed, leader) = (now.since(self.now), self.leader);
        self.now = now;
        if !self.is_idle() {
            let clients = self.running.iter_mut().filter_map(Running::client);
            clients.for_each(|client| client.tick(elapsed));
            self.give_up(now, &|limit| no_answer(limit, leader));
        }
    }

    /// Sets the leader. One that `is_local` gets its requests without a network.
    #[inline]
    pub fn follow(&mut self, leader: Option<NodeId>, is_local: bool) {
        if (self.leader, self.is_local) != (leader, is_local) {
            (self.leader, self.is_local) = (leader, is_local);
            self.pace.follow(leader, self.now);
            self.wide.iter_mut().for_each(|wide| wide.stream.restart());
            for running in &mut self.running {
                if let Carrier::Stream(streamed) = &mut running.carrier {
                    streamed.restart();
                }
            }
        }
    }

    /// Fails all commands for this reason.
    #[cold]
    pub fn fail_all(&mut self, why: &Why) {
        self.give_up(Ticks::NEVER, &|_| why.clone());
    }

    /// Fails the commands whose time is up, for a reason that may name their limit.
    #[inline(never)]
    pub fn give_up(&mut self, now: Ticks, why: &dyn Fn(Ticks) -> Why) {
        let progress_at = self.progress_at;
        if self.expires_at <= now {
            self.fail_running(now, why);
        }
        for (queue, moved_at) in self.queues.iter_mut().zip(self.moved_at) {
            let is_over = |caller: &Caller| caller.deadline(progress_at.max(moved_at)) <= now;
            while let Some((submission, caller)) = queue.pop_front_if(|(_, it)| is_over(it)) {
                let why = why(caller.limit);
                (caller.done)(if submission.kind == Kind::Ticket {
                    let token = token::encode(&submission.bytes);
                    let retry = Retry { ticket: submission.bytes, long: submission.long };
                    Ending::Failed(Effect::MayStill.after(why.with_retry(Some(retry))), Some(token))
                } else {
                    Ending::Failed(Failure::Refused(why), None)
                });
            }
        }
    }

    #[cold]
    fn fail_running(&mut self, now: Ticks, why: &dyn Fn(Ticks) -> Why) {
        self.expires_at = Ticks::NEVER;
        for place in 0..self.running.len() {
            let Some(caller) = &self.running[place].caller else { continue };
            let (deadline, limit) = (caller.deadline(self.progress_at), caller.limit);
            if deadline <= now {
                self.hand_to_client(place);
                self.running[place].fail(why(limit));
            } else {
                self.expires_at = self.expires_at.min(deadline);
            }
        }
        self.remove_ended();
    }

    #[inline(never)]
    pub fn deadline(&self) -> Option<Ticks> {
        if self.next_queue().is_some() {
            return Some(self.now);
        }
        let deadline = self.queued_deadlines().fold(self.next_request(), Ticks::min);
        Some(deadline.min(self.expires_at)).filter(|at| *at != Ticks::NEVER)
    }

    /// When the next command times out.
    pub fn expires_at(&self) -> Option<Ticks> {
        let callers = self.running.iter().flat_map(|running| &running.caller);
        callers.map(|caller| caller.deadline(self.progress_at)).chain(self.queued_deadlines()).min()
    }

    fn queued_deadlines(&self) -> impl Iterator<Item = Ticks> {
        self.queues.iter().zip(self.moved_at).filter_map(|(queue, moved_at)| {
            queue.front().map(|(_, caller)| caller.deadline(self.progress_at.max(moved_at)))
        })
    }

    /// The long command that one of these clients has offered in the request with this number.
    pub fn hand_over(&mut self, id: ClientId, number: u64) -> Option<&[u8]> {
        let mut clients = self.running.iter_mut().filter_map(Running::client);
        clients.find(|client| client.id() == id)?.hand_over(number)
    }

    /// Reports the commands that have ended, starts queued ones, and passes on their requests.
    pub fn poll(&mut self, has_ended: HasEnded<'_>, send: Sink<'_>) {
        // A command in a session that has ended would fail with an unknown outcome.
        let is_stale = |(client, _): &mut (LongClient, _)| {
            let session = client.session_epoch().zip(client.command_id());
            session.is_some_and(|(epoch, (session, _))| has_ended(epoch, session))
        };
        self.remove_ended();
        self.repeat_lost();
        loop {
            while let Some(queue) = self.next_queue() {
                while self.idle.pop_if(is_stale).is_some() {}
                if let Some((submission, caller)) = self.queues[queue as usize].pop_front() {
                    self.start(queue, submission, caller);
                }
            }
            if !self.poll_running(send) {
                break;
            }
            self.remove_ended();
        }
        if let Some(Wide { stream, .. }) = &mut self.wide {
            stream.flush(self.now, &mut |bundle| send(Outgoing::Datagram(bundle)));
        }
    }

    /// The queue whose command has waited longest, of those that may start one. With a fixed order,
    /// a busy queue would take every session that becomes free.
    fn next_queue(&self) -> Option<Queue> {
        let since = |queue: &Queue| self.queues[*queue as usize].front().map(|(_, it)| it.since);
        QUEUES.into_iter().filter(|queue| self.may_start(*queue)).min_by_key(since)
    }

    /// Whether this queue has a command, and there is room for it.
    fn may_start(&self, queue: Queue) -> bool {
        let (limit, count) = (self.window.get(), self.counts[queue as usize]);
        let has_session = self.running.len() - self.counts[Queue::Renewals as usize] < limit;
        match queue {
            _ if !self.has_queued(queue) => false,
            Queue::Renewals => count < RENEWALS,
            _ if !self.is_confirmed && self.needs_session(queue) => false,
            Queue::WithoutCopies => has_session || count == 0,
            Queue::Slow => {
                has_session && count < limit * 3 / 4 && self.has_window() && self.has_long_window()
            }
            Queue::Quick => has_session && self.has_window(),
        }
    }

    /// Whether the next slow command is short, or there is room for a long one.
    fn has_long_window(&self) -> bool {
        let next = self.queues[Queue::Slow as usize].front();
        self.long_bytes < self.pace.window()
            || next.is_none_or(|(it, _)| it.length() <= MAX_SINGLE_COMMAND)
    }

    fn has_window(&self) -> bool {
        self.short_bytes < self.pace.window()
    }

    fn start(&mut self, queue: Queue, submission: Submission, caller: Caller) {
        let length = submission.length();
        let wide = self.wide.as_mut().filter(|_| submission.kind.is_new_command());
        let lane = wide.and_then(|wide| Some((wide.grant, wide.lanes.take()?)));
        let is_streamed = lane.is_some() && self.streams(&submission);
        let caller = Caller { since: caller.since.max(self.moved_at[queue as usize]), ..caller };
        self.expires_at = self.expires_at.min(caller.deadline(self.progress_at));
        self.counts[queue as usize] += 1;
        let long_bytes = match length {
            _ if self.is_local || length <= MAX_SINGLE_COMMAND => 0,
            _ if is_streamed => length,
            _ => length.max(MIN_TRANSFER_BYTES),
        };
        self.short_bytes += length.min(SHORT_BYTES);
        self.long_bytes += long_bytes;
        self.running.push_back(Running {
            carrier: Carrier::Stream(Streamed::new(if is_streamed { length } else { 0 })),
            submission,
            caller: Some(caller),
            queue,
            length,
            long_bytes,
            started_at: self.now,
            lane,
            is_blocked: false,
            end: End::Other,
        });
        if !is_streamed {
            self.hand_to_client(self.running.len() - 1);
        }
    }

    /// Whether the stream takes a command that has a lane.
    fn streams(&self, submission: &Submission) -> bool {
        let Some(Wide { grant, stream, .. }) = &self.wide else { return false };
        let is_suitable = match submission.bytes.len() {
            // A bundle would only add a receipt to a lone command.
            ..=MAX_SINGLE_COMMAND => {
                self.is_local || !self.is_idle() && !stream.expects_long_response()
            }
            long => !self.is_local && stream.fragments(long),
        };
        is_suitable && submission.epoch.is_none_or(|epoch| epoch == grant.epoch)
    }

    /// Gives a command to a client, which continues where the stream has left off.
    fn hand_to_client(&mut self, place: usize) {
        let running = &self.running[place];
        let (Carrier::Stream(Streamed { copies, is_exposed, .. }), Some(_)) =
            (&running.carrier, &running.caller)
        else {
            return;
        };
        let (copies, is_exposed) = (*copies, *is_exposed);
        let mut client = self.take_client(running.submission.kind, running.lane);
        let running = &mut self.running[place];
        let begun = begin(&mut client, &mut running.submission);
        client.count_sent(copies);
        if is_exposed {
            client.expose();
        }
        running.carrier = Carrier::Client(client);
        match begun {
            Ok(()) => {}
            Err(failure) if !is_exposed => {
                running.finish(End::Other, Ending::Failed(failure, None));
            }
            Err(failure) => {
                running.finish(End::Parked, Ending::Failed(Failure::Unknown(failure.into()), None));
            }
        }
    }

    fn take_client(&mut self, kind: Kind, lane: Option<(Grant, Lane)>) -> LongClient {
        let known = match kind {
            _ if lane.is_some() => self.spare.pop(),
            Kind::Ordered | Kind::Unordered => self.idle.pop().map(|(mut client, since)| {
                client.tick(self.now.since(since));
                client
            }),
            Kind::Renewal => self.renewers.pop(),
            Kind::Ticket => None,
        };
        let mut client = known.unwrap_or_else(|| self.new_client());
        lane.into_iter().for_each(|(grant, lane)| client.enter_lane(grant, lane));
        client
    }

    /// Removes the commands that have ended. They usually do so in order.
    fn remove_ended(&mut self) {
        while let Some(ended) = self.running.pop_front_if(|running| running.has_ended()) {
            self.on_ended(ended);
            self.answered = self.answered.saturating_sub(1);
        }
        let Some(last) = self.running.iter().rposition(Running::has_ended) else { return };
        let (ended, others): (Vec<_>, Vec<_>) =
            self.running.drain(..=last).partition(Running::has_ended);
        others.into_iter().rev().for_each(|other| self.running.push_front(other));
        self.answered = self.answered.saturating_sub(ended.len());
        ended.into_iter().for_each(|ended| self.on_ended(ended));
    }

    /// Learns from a command that has ended, and keeps its lane and its client.
    fn on_ended(&mut self, ended: Running) {
        self.counts[ended.queue as usize] -= 1;
        self.short_bytes -= ended.length.min(SHORT_BYTES);
        self.long_bytes -= ended.long_bytes;
        if ended.end == End::Parked {
            self.pace.on_timeout();
        }
        if let End::Answered(response_bytes) = ended.end {
            self.moved_at[ended.queue as usize] = self.now;
            if ended.queue != Queue::Renewals {
                self.pace.on_answered(ended.length, ended.started_at, self.now);
                self.window.on_answered(response_bytes, self.now);
                self.wide.iter_mut().for_each(|wide| wide.stream.on_response(response_bytes));
            }
        }
        if let (Some((grant, lane)), Some(wide)) = (ended.lane, &mut self.wide)
            && grant == wide.grant
        {
            match ended.end {
                End::Answered(_) => wide.stream.on_taken(ended.length),
                End::Other if ended.length > MAX_SINGLE_COMMAND => wide.stream.on_refused(),
                End::Other | End::Expired | End::Parked => {}
            }
            let number = match &ended.carrier {
                Carrier::Stream(streamed) => streamed.number(lane),
                Carrier::Client(client) => client.last_number(),
            };
            let give = if ended.end == End::Parked { Lanes::park } else { Lanes::release };
            give(&mut wide.lanes, lane, number);
            self.is_confirmed &= ended.end != End::Expired;
        }
        let Carrier::Client(mut client) = ended.carrier else { return };
        client.restart(None);
        match ended.submission.kind {
            // Whoever gets the token takes over its session.
            _ if ended.end == End::Parked => {}
            Kind::Ticket => {}
            Kind::Renewal => self.renewers.push(client),
            Kind::Ordered | Kind::Unordered if ended.lane.is_some() => {
                if matches!(ended.end, End::Answered(..=SHORT_RESPONSE_BYTES)) {
                    client.expect_short_response();
                }
                self.spare.push(client);
            }
            Kind::Ordered | Kind::Unordered => self.idle.push((client, self.now)),
        }
    }
}

/// Starts a submission's operation, and takes its bytes.
fn begin(client: &mut LongClient, submission: &mut Submission) -> Result<(), Failure> {
    let bytes = std::mem::take(&mut submission.bytes);
    if !submission.needs_copies {
        client.open_without_copies();
    }
    match submission.kind {
        Kind::Ordered | Kind::Unordered => client.command(bytes).map_err(not_started),
        Kind::Renewal => client.query(&bytes).map_err(not_started),
        Kind::Ticket => {
            let ticket =
                Ticket::decode(&bytes).ok_or_else(|| Failure::refused("this is not a token"))?;
            client.resume(&ticket).map_err(not_started)?;
            submission.long.take().into_iter().for_each(|command| client.adopt(command));
            Ok(())
        }
    }
}

/// Gives the callers of commands in flight their tokens.
impl Drop for Commands {
    fn drop(&mut self) {
        self.fail_all(&member_ended());
    }
}

impl Caller {
    fn deadline(&self, progress_at: Ticks) -> Ticks {
        self.since.max(progress_at).plus(self.limit)
    }
}

/// The cause of an operation that has timed out.
pub fn no_answer(limit: Ticks, leader: Option<NodeId>) -> Why {
    let seconds = Duration::from_micros(limit.0).as_secs_f32();
    Reason::Timeout.because(match leader {
        None => format!("no answer within {seconds} s: no leader is known"),
        Some(leader) => format!("no answer within {seconds} s from node {leader}, the leader"),
    })
}

/// The most renewals in flight.
const RENEWALS: usize = 128;
/// The least size that a transfer counts as, since it repeats a padded offer while it waits.
const MIN_TRANSFER_BYTES: usize = 16 << 10;
