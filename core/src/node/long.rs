//! Commands that exceed one entry, on nodes with a heap.
//!
//! The leader appends such a command in parts, one command at a time. It keeps pace with the network,
//! and at most two windows of them uncommitted, so that short commands get in between. Members collect the parts as they apply
//! them, and the command takes effect with the last one.

mod burst;
mod gate;
mod parts;
mod signals;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::command::{Content, SESSION_BYTES_MAX};
use super::pending::Work;
use super::{Node, Platform, ResponseOf};
use crate::encode::encoded_length;
use crate::machine::StateMachine;
use crate::message::Want;
use crate::raft::ClientRequest;
use crate::status::{RoleName, count};
use crate::storage::Storage;
use crate::types::{ClientId, EntryId, Index, SessionId, Term, Ticks};
use crate::varint;
use burst::Burst;
use gate::Gate;
use parts::PART_OVERHEAD;
use signals::Signals;

pub use gate::LongReadiness;
pub use parts::{LONG_LEVEL, session_switch};
pub(super) use parts::{LongState, Piece, apply, count_kept, is_level_free, is_piece, is_trim};

/// The limits of a node that [allows long commands](Node::allow_long_commands).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct LongLimits {
    /// The longest command that this node proposes as leader.
    pub command_bytes: usize,
    /// The bytes of long responses that sessions keep for retries while this node leads. Up to a
    /// quarter more accumulate between two trims, which drop the oldest.
    pub response_bytes: usize,
    /// For how long clients can fetch a burst of more than that, up to sixteen times as much.
    pub grace: Ticks,
}

impl LongLimits {
    /// Creates limits for one command, and for all retained responses.
    #[must_use]
    pub const fn new(command_bytes: usize, response_bytes: usize) -> Self {
        Self { command_bytes, response_bytes, grace: Ticks(0) }
    }
}

/// The part of the mechanism that is not replicated.
#[derive(Debug, Default)]
pub(super) struct Long {
    limits: LongLimits,
    /// Whether `poll` must call `advance_long` and `write_signal`.
    pub(super) has_work: bool,
    run: Option<Run>,
    /// The parts that were not committed when last checked.
    uncommitted: VecDeque<EntryId>,
    parts_proposed: u64,
    wants_trim: bool,
    trim: Option<EntryId>,
    burst: Burst,
    /// When to trim again, if the last trim has spared a burst.
    trim_at: Ticks,
    /// Until then, trims spare all that they can, because clients wait to fetch their responses.
    keep_until: Ticks,
    /// The last term in which this node has led with a burst.
    led_term: Term,
    gate: Gate,
    signals: Signals,
}

impl Long {
    pub(super) const fn is_allowed(&self) -> bool {
        self.limits.command_bytes > 0
    }
}

/// The command that the leader is appending.
#[derive(Debug)]
struct Run {
    term: Term,
    /// The configuration whose members have confirmed that they apply it.
    configuration: Index,
    session: SessionId,
    sequence: u64,
    /// Its level, followed by the data of an ordinary entry.
    bytes: Vec<u8>,
    proposed: usize,
}

impl Run {
    /// The request's work until the last part has an index.
    const fn work<P: Platform>(&self) -> Work<P> {
        let entry = EntryId { term: self.term, index: Index(u64::MAX) };
        Work::Entry(entry, Some((self.session, self.sequence)))
    }
}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Lets this node propose commands that exceed one entry, and tell leaders that it applies
    /// them. Call it right after [`new`](Self::new). It needs memory for two such commands.
    ///
    /// Pass a long command to [`receive_request`](Self::receive_request) whole. A long reply needs
    /// a request of that [`length`](ClientRequest::length), and a buffer of that size in `poll`.
    /// Moving either between processes is the driver's job.
    ///
    /// It has no effect if the state machine itself uses level [`LONG_LEVEL`].
    pub fn allow_long_commands(&mut self, limits: LongLimits) {
        if is_level_free(&self.machine) {
            self.long.limits = limits;
            self.raft.mark_long_commands();
        }
    }

    /// The longest client command that fits one entry.
    #[must_use]
    pub(crate) fn short_command_limit(&self) -> usize {
        self.raft.command_limit().saturating_sub(SESSION_BYTES_MAX)
    }

    /// The number of parts that this node has proposed. It grows while long commands make progress.
    #[must_use]
    pub(crate) const fn parts_proposed(&self) -> u64 {
        self.long.parts_proposed
    }

    /// Whether this session is open, as of the last applied entry.
    #[must_use]
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        self.sessions.client(session).is_some()
    }

    /// Whether this command is known to be in the log, or can no longer take effect. A command that
    /// is proposed next is then not applied before it.
    #[must_use]
    pub(crate) fn has_proposed(&self, session: SessionId, sequence: u64) -> bool {
        let is_alive = |entry: EntryId| self.raft.term_at(entry.index) == Some(entry.term);
        let client = self.sessions.sender(session, sequence);
        client
            .and_then(|client| self.pending.entry_of(client, (session, sequence)))
            .is_some_and(is_alive)
            || self.sessions.has_passed(session, sequence)
    }

    /// Handles the retry of a command without its bytes, which need not be sent again if the node
    /// already has them. Returns false, and does nothing, if they are needed.
    pub(crate) fn repeat_command(&mut self, from: P::Address, request: &ClientRequest<'_>) -> bool {
        let Want::Command { session, sequence, .. } = request.request.want else { return false };
        let is_known = request.route.epoch != self.raft.hard_state().epoch
            || self.has_proposed(session, sequence)
            || self.running(session, sequence).is_some();
        is_known && self.receive_request(from, request).is_ok()
    }

    /// Whether the request that this client has just made gets `Busy`, so that it will be repeated.
    #[must_use]
    pub(crate) fn has_deferred(&self, client: ClientId) -> bool {
        self.pending.is_deferred(client)
    }

    /// The work of a request whose command is being appended.
    pub(super) fn running(&self, session: SessionId, sequence: u64) -> Option<Work<P>> {
        let run = self.long.run.as_ref()?;
        let is_it = (run.session, run.sequence, run.term) == (session, sequence, self.raft.term());
        is_it.then(|| run.work())
    }

    /// Starts to append a client's command that exceeds one entry, on the leader.
    pub(super) fn on_long_command(
        &mut self,
        level: u8,
        (session, sequence): (SessionId, u64),
        command: &[u8],
    ) -> Work<P> {
        let most = self.long.limits.command_bytes;
        if command.len() > most {
            return self.too_large(most.max(self.short_command_limit()));
        }
        match self.long_readiness() {
            LongReadiness::Ready => {}
            LongReadiness::Blocked(_) => return self.too_large(self.short_command_limit()),
            LongReadiness::Asking | LongReadiness::Busy => return self.busy(),
        }
        if self.raft.settled_term().is_none() || !self.raft.has_enough_copies() {
            return self.busy();
        }
        let level = self.machine.era().map_or(1, |era| level.max(era.moment.level));
        let mut head = [0; 1 + varint::MAX_BYTES + SESSION_BYTES_MAX];
        let content = Content::Session { session, sequence, command: &[] };
        let time = self.cluster_time().filter(|_| level > 1);
        let Some(head) = parts::write_head(level, time, content, &mut head) else {
            return self.busy();
        };
        let bytes = [head, command].concat();
        let (term, configuration) = (self.raft.term(), self.raft.configuration().index);
        let run = Run { term, configuration, session, sequence, bytes, proposed: 0 };
        let work = run.work();
        (self.long.run, self.long.has_work) = (Some(run), true);
        work
    }

    fn busy(&mut self) -> Work<P> {
        count(&mut self.raft.counters_mut().busy);
        Work::Busy
    }

    /// Appends the parts that the window allows, without polling. A driver that holds several long
    /// commands calls it after each, so that they share one write.
    ///
    /// If the members have changed before the first part, it answers the command with `Busy`
    /// instead. Returns whether it has done either.
    pub(crate) fn propose_parts(&mut self) -> bool {
        let Some(mut run) = self.long.run.take() else { return false };
        if self.raft.role() != RoleName::Leader || self.raft.term() != run.term {
            return false;
        }
        // A new member may be too old for the command. The client's retry checks again.
        if run.proposed == 0 && run.configuration != self.raft.configuration().index {
            count(&mut self.raft.counters_mut().busy);
            self.pending.defer((run.session, run.sequence));
            return true;
        }
        let is_over = |entry: &EntryId| entry.term != run.term || entry.index <= self.raft.commit();
        while self.long.uncommitted.front().is_some_and(is_over) {
            self.long.uncommitted.pop_front();
        }
        self.raft.set_room(self.storage.room());
        let size = self.raft.command_limit().saturating_sub(PART_OVERHEAD).max(1);
        let most = (self.raft.window_bytes().saturating_mul(2) / size).max(2);
        let before = run.proposed;
        while self.long.uncommitted.len() < most
            && self.raft.admit_part(self.long.uncommitted.len().saturating_mul(size))
        {
            let rest = run.bytes.get(run.proposed..).unwrap_or_default();
            let bytes = rest.get(..size).unwrap_or(rest);
            let piece = Piece::Part { offset: run.proposed, total: run.bytes.len(), bytes };
            let proposed = self.raft.propose_at_level(LONG_LEVEL, |space| piece.write(space));
            let Ok(entry) = proposed else { break };
            self.long.uncommitted.push_back(entry);
            self.long.parts_proposed = self.long.parts_proposed.wrapping_add(1);
            run.proposed = run.proposed.saturating_add(bytes.len());
            if run.proposed >= run.bytes.len() {
                let client = self.sessions.sender(run.session, run.sequence);
                self.pending.move_entry(client, (run.session, run.sequence), entry);
                return true;
            }
        }
        let has_proposed = run.proposed > before;
        self.long.run = Some(run);
        has_proposed
    }

    /// Counts a long response towards the next trim. Only one that owns memory can be long.
    pub(super) fn count_response(&mut self, response: &ResponseOf<P>) {
        if core::mem::needs_drop::<ResponseOf<P>>() {
            let bytes = encoded_length(response).unwrap_or(0);
            if bytes > parts::SHORT_RESPONSE_BYTES {
                self.long.burst.add(bytes, self.long.limits.grace, self.raft.now());
            }
            let uncounted = self.sessions.long.add_response(bytes);
            if uncounted > self.long.limits.response_bytes / 4 && self.long.is_allowed() {
                (self.long.wants_trim, self.long.has_work) = (true, true);
            }
        }
    }

    /// Restarts the [grace](LongLimits::grace) of all long responses. A driver calls it when it
    /// makes a client wait for one, since a slow link can take longer than any fixed time.
    pub(crate) fn keep_responses(&mut self) {
        self.long.keep_until = self.raft.now().plus(self.long.limits.grace);
    }

    /// Whether the last trim has left more than this node would keep for long.
    pub(super) const fn keeps_burst(&self) -> bool {
        self.long.is_allowed() && self.sessions.long.kept() > self.long.limits.response_bytes
    }

    /// Proposes a trim. If that is not possible now, the next response asks again.
    fn propose_trim(&mut self) -> bool {
        let is_awaited = self.long.trim.is_some_and(|entry| self.raft.is_awaited(entry));
        let now = self.raft.now();
        if self.keeps_burst()
            && self.raft.role() == RoleName::Leader
            && core::mem::replace(&mut self.long.led_term, self.raft.term()) != self.raft.term()
        {
            // Clients may have been waiting at the previous leader.
            self.keep_responses();
        }
        let is_due = self.keeps_burst() && self.long.trim_at <= now;
        if !(core::mem::take(&mut self.long.wants_trim) || is_due)
            || is_awaited
            || self.raft.role() != RoleName::Leader
            || self.check_members().is_err()
        {
            return false;
        }
        // The commands in the log are applied before the trim, and may belong to the burst.
        let LongLimits { response_bytes, grace, .. } = self.long.limits;
        let coming = self.raft.last().index.0.saturating_sub(self.raft.applied().0);
        let recent = self.long.burst.bytes(coming, grace, now);
        let wanted = if now < self.long.keep_until { usize::MAX } else { recent };
        let budget = wanted.min(response_bytes.saturating_mul(16)).max(response_bytes);
        self.long.trim_at = now.plus(grace);
        let trim = Piece::Trim { budget };
        self.long.trim = self.raft.propose_at_level(LONG_LEVEL, |space| trim.write(space)).ok();
        self.long.trim.is_some()
    }

    /// Proposes parts and trims, and announces commits. Returns whether there is new output.
    pub(super) fn advance_long(&mut self) -> bool {
        let has_output = self.propose_parts() | self.propose_trim() | self.announce_commits();
        self.long.has_work =
            self.long.run.is_some() || self.keeps_burst() || !self.long.signals.is_idle();
        has_output
    }
}
