//! Switches a cluster to [wide sessions](crate::lanes), and shrinks the sessions for a board.
//!
//! Only members with a heap apply wide sessions, and a node of an earlier version stops at the entry
//! that switches them on. So a leader first asks all members. It does that by itself in a cluster that
//! holds no data yet, and otherwise when an operator says so.
//!
//! A board must meet neither wide sessions nor more plain ones than it holds, in the snapshot or in
//! the log. So before a leader adds one, it ends those sessions and compacts its log.

use alloc::vec::Vec;

use super::command::{Content, Opening};
use super::long::{Piece, is_level_free};
use super::pending::Work;
use super::sessions::WideSessions;
use super::{LONG_LEVEL, Node, Platform};
use crate::admin::ChangeError;
use crate::configuration::Member;
use crate::lanes::SessionKind;
use crate::message::{AdminAnswer, Signal};
use crate::peer_set::PeerSet;
use crate::status::RoleName;
use crate::types::{ClientId, EntryId, Index, MemberId, SessionId, Term, Ticks};

/// The sessions that every member is assumed to have room for.
pub const MIN_SESSIONS: usize = 4;

/// What a leader keeps for one term.
#[derive(Debug, Default)]
pub(super) struct Switch {
    is_allowed: bool,
    term: Term,
    goal: Option<Goal>,
    /// The last entry that it has proposed towards a goal.
    entry: Option<EntryId>,
    /// The members that apply wide sessions.
    confirmed: Vec<MemberId>,
    ask_at: Ticks,
    /// The sessions of clients that have ended. The next openings close them.
    closed: Vec<SessionId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// Since when it asks the members, and until when.
    Wide { since: Ticks, until: Ticks },
    /// A board has tried to join, and is expected again until then.
    Small { until: Ticks },
}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Lets this node tell leaders that it applies wide sessions, and switch to them as leader. It
    /// has no effect if the state machine itself uses level [`LONG_LEVEL`].
    pub(crate) fn allow_wide_sessions(&mut self) {
        self.switch.is_allowed = is_level_free(&self.machine);
        if self.switch.is_allowed {
            self.raft.serve_small_members_in(self.switch.term);
        }
    }

    /// Whether the cluster has wide sessions, as of the last applied entry.
    pub(crate) const fn has_wide_sessions(&self) -> bool {
        self.sessions.wide.is_on()
    }

    /// The leader's limit on sessions when it last opened one. `None` until this node has applied
    /// such an entry.
    pub(crate) const fn session_limit(&self) -> Option<usize> {
        self.sessions.last_limit
    }

    /// Lets a cluster that this node founds from a backup begin with wide sessions, as any new one.
    pub(super) fn widen_if_unused(&mut self) {
        if self.switch.is_allowed && self.sessions.len() == 0 {
            self.sessions.limit_lanes(Index::ZERO, self.max_lanes());
        }
    }

    /// Forgets a switch in an epoch that the node has left. The next one starts at term 1 again.
    pub(super) fn forget_switch(&mut self) {
        self.sessions.wide = WideSessions::NONE;
        self.switch = Switch { is_allowed: self.switch.is_allowed, ..Switch::default() };
    }

    /// The entry that opens a session for this client.
    pub(super) fn opening(&self, client: ClientId, kind: SessionKind) -> Content<'static> {
        let is_shrinking = matches!(self.switch.goal, Some(Goal::Small { .. }));
        let most =
            self.sessions.max_len().min(if is_shrinking { MIN_SESSIONS } else { usize::MAX });
        let most = u64::try_from(most).unwrap_or(u64::MAX);
        if is_shrinking || !self.has_wide_sessions() || !self.is_switch_settled() {
            return Content::Open(client, most);
        }
        let mut ended = self.switch.closed.iter().rev().copied();
        let closed = [(); 2].map(|()| ended.next().unwrap_or(SessionId(0)));
        Content::OpenWith(Opening { client, most, kind, closed })
    }

    /// Forgets the sessions that a proposed opening closes.
    pub(super) fn on_opening(&mut self, content: &Content<'_>) {
        if let Content::OpenWith(Opening { closed, .. }) = content {
            self.switch.closed.retain(|session| !closed.contains(session));
        }
    }

    /// Notes that a client has ended.
    pub(super) fn on_close(&mut self, client: ClientId, session: SessionId) {
        let Self { sessions, switch, .. } = self;
        if sessions.wide.is_on() && sessions.client(session) == Some(client) {
            switch.closed.retain(|it| *it != session && sessions.client(*it).is_some());
            switch.closed.push(session);
        }
    }

    pub(super) fn on_wide_question(&mut self, peer: usize) {
        // A node that has applied the switch has shown that it can.
        if self.switch.is_allowed || self.has_wide_sessions() {
            let mut to = PeerSet::EMPTY;
            to.insert(peer);
            self.send_signal(Signal::WideAnswer, to);
        }
    }

    pub(super) fn on_wide_answer(&mut self, member: MemberId) {
        self.switch.confirmed.retain(|known| known.id != member.id);
        self.switch.confirmed.push(member);
        self.raft.confirm_wide(member);
    }

    /// Handles an operator's request for the switch, which is repeated until it has happened.
    pub(super) fn on_upgrade(&mut self) -> Work<P> {
        let refused = |id| Work::Admin(AdminAnswer::NotChanged(ChangeError::Unconfirmed(id)));
        if self.raft.role() != RoleName::Leader {
            return Work::NotLeader(self.raft.leader());
        }
        if !self.switch.is_allowed {
            return refused(self.raft.member().id);
        }
        if !self.is_switch_settled() {
            return Work::Busy;
        }
        let now = self.raft.now();
        let since = match self.switch.goal {
            Some(Goal::Small { .. }) => return Work::Busy,
            _ if self.has_wide_sessions() => {
                return Work::Admin(AdminAnswer::Changed(self.raft.configuration().index));
            }
            Some(Goal::Wide { since, .. }) => since,
            None => {
                // A member may have been rolled back since it last answered.
                self.switch.confirmed.clear();
                now
            }
        };
        let patience = self.raft.shortest_election().times(ASKING_TIMEOUTS);
        let (_, silent) = self.raft.others_but(|member| self.switch.confirmed.contains(&member));
        if let Some(id) = silent.filter(|_| now.since(since) >= patience) {
            self.switch.goal = None;
            return refused(id);
        }
        self.switch.goal = Some(Goal::Wide { since, until: now.plus(patience) });
        Work::Busy
    }

    /// Tells the protocol whether it may add a board, and whom it may promote.
    #[inline]
    pub(super) fn judge_newcomers(&mut self) {
        if self.switch.is_allowed {
            let is_switching =
                matches!(self.switch.goal, Some(Goal::Wide { .. })) && self.switch.entry.is_some();
            self.raft.need_wide_recruits(self.has_wide_sessions() || is_switching);
            self.raft.bar_small_members(self.has_wide_sessions() || !self.fits_small_member());
        }
    }

    #[inline(never)]
    fn fits_small_member(&self) -> bool {
        let raft = &self.raft;
        let is_shrinking = matches!(self.switch.goal, Some(Goal::Small { .. }));
        let has_small = raft.configuration().members.iter().any(Member::may_be_small);
        // An entry that is not applied yet may open a session.
        let is_short = self.sessions.len() <= MIN_SESSIONS
            && (raft.applied() == raft.last().index || is_shrinking && self.switch.entry.is_some());
        self.is_switch_settled()
            && !self.has_wide_sessions()
            && (has_small || is_short)
            && self.has_dropped(self.sessions.shrunk_at)
    }

    /// Works towards the goal, as leader. Returns whether there is new output.
    #[inline]
    pub(super) fn advance_switch(&mut self) -> bool {
        if self.raft.has_unconfirmed_recruits() {
            let recruits = self.raft.take_unconfirmed_recruits();
            self.send_signal(Signal::WideQuestion, recruits);
        }
        let has_news = self.switch.term != self.raft.term() || self.raft.is_small_member_waiting();
        (has_news || self.switch.goal.is_some()) && self.switch.is_allowed && self.pursue_goal()
    }

    #[inline(never)]
    fn pursue_goal(&mut self) -> bool {
        let Some(term) = self.raft.settled_term() else { return false };
        let (now, timeout) = (self.raft.now(), self.raft.shortest_election());
        let until = now.plus(timeout.times(GOAL_TIMEOUTS));
        let is_new = self.is_new_cluster();
        if self.switch.term != term {
            // Only the leader that has added a board has compacted its log for it.
            let has_board = self.raft.small_newcomers().next().is_some();
            if has_board && !self.has_dropped(self.sessions.shrunk_at) {
                return self.drop_log();
            }
            self.raft.serve_small_members_in(term);
            let goal = is_new.then_some(Goal::Wide { since: now, until });
            self.switch = Switch { is_allowed: true, term, goal, ..Switch::default() };
        }
        let is_settled = self.is_switch_settled();
        if self.raft.take_small_member() {
            if is_settled && !matches!(self.switch.goal, Some(Goal::Small { .. })) {
                self.switch.entry = None;
            }
            self.switch.goal = Some(Goal::Small { until });
        }
        match self.switch.goal {
            _ if !is_settled => false,
            Some(Goal::Wide { until, .. })
                if !self.has_wide_sessions() && (is_new || now < until) =>
            {
                self.widen()
            }
            Some(Goal::Small { until }) if now < until => self.shrink(),
            Some(_) | None => {
                self.switch.goal = None;
                false
            }
        }
    }

    /// Whether the cluster has nothing that a rollback would need, and all members may be servers.
    fn is_new_cluster(&self) -> bool {
        !self.has_wide_sessions()
            && !self.raft.holds_data()
            && !self.raft.configuration().members.iter().any(Member::may_be_small)
    }

    fn widen(&mut self) -> bool {
        let confirmed = &self.switch.confirmed;
        let (unsure, first) = self.raft.others_but(|member| confirmed.contains(&member));
        if first.is_none() {
            return self.propose_lanes(self.max_lanes());
        }
        let now = self.raft.now();
        if now >= self.switch.ask_at {
            // Early enough for the next heartbeat's timer to repeat it.
            self.switch.ask_at = now.plus(Ticks(self.raft.heartbeat_interval().0.div_ceil(2)));
            self.send_signal(Signal::WideQuestion, unsure);
        }
        false
    }

    /// The limit on the lanes of all sessions.
    fn max_lanes(&self) -> usize {
        self.sessions.max_len().saturating_mul(LANES_PER_SESSION).max(MIN_LANES)
    }

    fn shrink(&mut self) -> bool {
        if self.has_wide_sessions() {
            return self.propose_lanes(0);
        }
        if self.fits_small_member() {
            return false;
        }
        if self.sessions.len() > MIN_SESSIONS || self.switch.entry.is_none() {
            // Every version evicts down to the limit in an opening.
            let opening = self.opening(ClientId(self.raft.last().index.0), SessionKind::Plain);
            let proposed = self.propose_request(1, opening, || true).ok();
            self.switch.entry = proposed.or(self.switch.entry);
            return proposed.is_some();
        }
        self.drop_log()
    }

    fn drop_log(&mut self) -> bool {
        let base = self.raft.base().index;
        self.compact_now();
        self.raft.base().index != base || self.failure.is_some()
    }

    fn propose_lanes(&mut self, most: usize) -> bool {
        let copies = self.raft.waive_copies();
        let write = |space: &mut [u8]| Piece::Lanes(most).write(space);
        let proposed = self.raft.propose_at_level(LONG_LEVEL, write).ok();
        self.raft.need_copies(copies);
        self.switch.entry = proposed.or(self.switch.entry);
        proposed.is_some()
    }

    /// Whether this node leads, and has applied every entry that switches or shrinks the sessions.
    fn is_switch_settled(&self) -> bool {
        let is_awaited = self.switch.entry.is_some_and(|entry| self.raft.is_awaited(entry));
        self.raft.settled_term().is_some() && !is_awaited
    }

    /// Whether a new member gets a snapshot instead of the entries up to this one.
    fn has_dropped(&self, index: Index) -> bool {
        self.raft.base().index >= index && self.raft.floor().is_none_or(|floor| floor >= index)
    }
}

/// As many as a host's client uses. A lane keeps a response of up to 1 KiB.
const LANES_PER_SESSION: usize = 256;
const MIN_LANES: usize = 1 << 15;
/// How long an operator waits for the members' answers, in minimum election timeouts.
const ASKING_TIMEOUTS: u64 = 4;
/// How long a leader pursues a goal that nobody renews.
const GOAL_TIMEOUTS: u64 = 16;
