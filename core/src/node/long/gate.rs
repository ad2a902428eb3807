//! Holds back long commands until every member is known to apply them.

use alloc::vec::Vec;

use crate::message::Signal;
use crate::node::{Node, Platform};
use crate::types::{MemberId, NodeId, Term, Ticks};

/// Whether a leader would take a long command now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum LongReadiness {
    /// It would.
    Ready,
    /// It is still appending another one.
    Busy,
    /// It is asking the members whether they apply long commands.
    Asking,
    /// This member has not confirmed that: it is a board, or it is down.
    Blocked(NodeId),
}

/// What the leader has learned in one term. A member may have been downgraded between terms.
#[derive(Debug, Default)]
pub(super) struct Gate {
    term: Term,
    confirmed: Vec<MemberId>,
    inquiry: Option<Inquiry>,
}

#[derive(Clone, Copy, Debug)]
struct Inquiry {
    /// For how long members have been asked in vain.
    waited: Ticks,
    /// When the last question was sent.
    asked_at: Ticks,
}

impl Gate {
    pub(super) fn confirm(&mut self, member: MemberId) {
        self.confirmed.retain(|known| known.id != member.id);
        self.confirmed.push(member);
    }
}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Whether this node, as leader, would take a long command now. It asks the members that have
    /// not confirmed that they apply them, so poll afterwards.
    pub(crate) fn long_readiness(&mut self) -> LongReadiness {
        match self.check_members() {
            Ok(()) if self.long.run.is_some() => LongReadiness::Busy,
            Ok(()) => LongReadiness::Ready,
            Err(readiness) => readiness,
        }
    }

    /// A silent member counts if its incarnation is marked, or if it was already a member when the
    /// last long command was applied.
    pub(super) fn check_members(&mut self) -> Result<(), LongReadiness> {
        let (raft, gate) = (&self.raft, &mut self.long.gate);
        if gate.term != raft.term() {
            *gate = Gate { term: raft.term(), ..Gate::default() };
        }
        let is_unchanged = raft.configuration().index <= self.sessions.long.last_index();
        let is_presumed = |member: MemberId| is_unchanged || member.incarnation.has_long_commands();
        let is_settled = |member| {
            gate.confirmed.contains(&member)
                || is_presumed(member) && raft.is_down_with_level(member, 1)
        };
        let (unsure, first) = raft.others_but(is_settled);
        if first.is_none() {
            gate.inquiry = None;
            return Ok(());
        }
        // A presumed member that cannot answer yet will soon answer or count as down.
        let (_, suspect) = raft.others_but(|member| {
            is_settled(member) || is_presumed(member) && raft.is_out_of_touch(member)
        });
        let (_, unknown) = raft.others_but(|member| is_settled(member) || is_presumed(member));
        let (now, timeout) = (raft.now(), raft.shortest_election());
        let patience = timeout.times(ASKING_TIMEOUTS);
        let limit =
            if unknown.is_some() { patience } else { timeout.times(PRESUMED_ASKING_TIMEOUTS) };
        // Questions go out only when a client retries. A long pause counts little, and ends a verdict.
        let waited = match gate.inquiry.filter(|_| suspect.is_some()) {
            Some(it) if now.since(it.asked_at) <= patience => {
                it.waited.plus(now.since(it.asked_at))
            }
            Some(it) if it.waited <= limit => it.waited.plus(timeout),
            Some(_) | None => Ticks(0),
        };
        let interval = Ticks(timeout.0 / QUESTIONS).min(raft.heartbeat_interval());
        if gate.inquiry.is_none_or(|it| now.since(it.asked_at) >= interval) {
            gate.inquiry = Some(Inquiry { waited, asked_at: now });
            self.send_signal(Signal::LongQuestion, unsure);
        }
        let blocker = unknown.or(suspect).filter(|_| waited > limit);
        Err(blocker.map_or(LongReadiness::Asking, LongReadiness::Blocked))
    }
}

/// How long members are asked, in minimum election timeouts.
const ASKING_TIMEOUTS: u64 = 4;
/// The same for a presumed member, whose answer is far more often late than missing after a
/// downgrade.
const PRESUMED_ASKING_TIMEOUTS: u64 = 16;
/// Questions per minimum election timeout, unless heartbeats are more frequent.
const QUESTIONS: u64 = 8;
