//! The operator's switch to wide sessions, and invariant 23: no member meets sessions that it cannot
//! apply.

use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{ClientRoute, Header, Route, encode};
use coracle::internal::{MIN_SESSIONS, session_switch};
use coracle::{Admin, Change, Checksum, ClientId, Index, Member, NodeError, RoleName, TableLimits};

use super::{Event, Run};
use crate::excuses;
use crate::invariants::{Verdict, Violation, ensure};
use crate::network::Address;
use crate::peer::Polled;
use crate::plan::Program;
use crate::queue::Micros;

impl Run {
    /// Asks the leader for the switch, or to add a board. Either must be repeated to succeed.
    pub(super) fn on_widen(&mut self) -> Verdict {
        if self.calm.is_some() || !self.may_begin {
            return Ok(());
        }
        let (now, election) = (self.queue.now(), self.plan.election());
        let pause = Micros(1 + self.chance.below(election.0));
        self.queue.put_in(pause, Event::Widen);
        let Some(leader) = self.leader() else { return Ok(()) };
        match now.0 / election.times(6).0 % 4 {
            1 => self.ask_for_switch(leader)?,
            3 if self.plan.is_operated => self.add_board(leader)?,
            _ => return Ok(()),
        }
        self.wake(leader, now);
        Ok(())
    }

    fn ask_for_switch(&mut self, leader: usize) -> Verdict {
        let Some(peer) = &self.hosts[leader].peer else { return Ok(()) };
        let (cluster, epoch) = (self.plan.cluster, peer.raft().hard_state().epoch);
        let route = Route::Client(ClientRoute { cluster, epoch, client: OPERATOR });
        let request = Request { want: Want::Admin(Admin::Upgrade), padding: &[0; 64] };
        let (header, mut buffer) = (Header { number: 1, route }, [0; 256]);
        let length = encode(&header, &Message::Request(request), &Checksum, &mut buffer);
        let from = Address::Client(self.plan.clients.count);
        self.receive(leader, from, &buffer[..length.unwrap_or(0)])
    }

    fn add_board(&mut self, leader: usize) -> Verdict {
        let Some(peer) = &self.hosts[leader].peer else { return Ok(()) };
        let members = &peer.raft().configuration().members;
        let is_out = |node: &usize| members.iter().all(|it| it.member.id != self.plan.ids[*node]);
        let mut boards = (0..self.hosts.len()).filter(|it| self.plan.is_small(*it)).filter(is_out);
        let board = boards.find(|node| !self.is_outdated(*node));
        let Some(board) = board.and_then(|it| self.hosts[it].peer.as_ref()) else { return Ok(()) };
        let (member, sizes) = (board.raft().member(), board.raft().sizes());
        let (address, is_voter) = (coracle::Address::EMPTY, self.chance.coin());
        let Some(peer) = &mut self.hosts[leader].peer else { return Ok(()) };
        let changed = peer.change(Change::Add { member, sizes, address, is_voter });
        self.note(|| format!("n{leader} shall add the board {member:?}: {changed:?}"));
        self.counts.add("wide: boards added", u64::from(changed.is_ok()));
        self.observe(leader)
    }

    /// Limits a server's sessions while a board is a member, as its host does.
    pub(super) fn fit_boards(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        let Some(peer) = host.peer.as_mut().filter(|_| !self.plan.programs.is_empty()) else {
            return;
        };
        let own = self.plan.own_of(node, host.life).map(|own| own.limits);
        let mut limits = own.unwrap_or(TableLimits::new(usize::MAX, usize::MAX));
        if peer.raft().configuration().members.iter().any(Member::may_be_small) {
            limits.sessions = limits.sessions.min(MIN_SESSIONS);
        }
        peer.limit(limits);
    }

    /// Whether a board has met sessions that it cannot apply, which only a removed one may, as leader.
    /// A server then takes its place.
    pub(super) fn stops_as_board(
        &mut self,
        node: usize,
        polled: &Polled<'_>,
    ) -> Result<bool, Violation> {
        let Some(peer) = self.hosts[node].peer.as_ref().filter(|_| self.plan.is_small(node)) else {
            return Ok(false);
        };
        let is_wide = peer.has_wide_sessions();
        if !is_wide && !matches!(polled, Err(NodeError::Sessions { .. } | NodeError::Snapshot)) {
            return Ok(false);
        }
        let all = self.hosts.iter().filter_map(|host| Some(host.peer.as_ref()?.raft()));
        let newest = all.max_by_key(|raft| raft.last()).unwrap_or(peer.raft());
        let mut members = newest.configuration().members.iter();
        let is_removed = members.all(|it| it.member != peer.raft().member());
        let is_elected = peer.raft().hard_state().vote == Some(peer.raft().member());
        ensure(23, excuses::REMOVED_BOARD.covers(is_removed && is_elected), || {
            format!(
                "the board n{node} meets {}",
                if is_wide { "the switch" } else { "too many sessions" }
            )
        })?;
        self.plan.programs[node] = Program::Server { since_life: 1 };
        self.crash(node, Micros(0));
        Ok(true)
    }

    /// A leader switches only if all members allow it.
    pub(super) fn look_at_sessions(&mut self, node: usize) -> Verdict {
        let host = &self.hosts[node];
        let Some(peer) = host.peer.as_ref().filter(|_| !self.plan.programs.is_empty()) else {
            return Ok(());
        };
        let raft = peer.raft();
        let last = raft.last();
        let is_own = raft.role() == RoleName::Leader && last.term == raft.term();
        let (epoch, seen) =
            std::mem::replace(&mut self.switches_seen[node], (raft.hard_state().epoch, last));
        if !is_own || (epoch, seen) == self.switches_seen[node] {
            return Ok(());
        }
        let first = if seen.term == last.term { seen.index.next() } else { last.index };
        let entries = (first.0..=last.index.0).filter_map(|index| raft.entry(Index(index)));
        let Some(is_on) = entries.filter_map(|entry| session_switch(&entry)).next_back() else {
            return Ok(());
        };
        self.counts.add(if is_on { "wide: switches" } else { "wide: switches back" }, 1);
        // A founder that has not arrived yet cannot be asked.
        let applies = |it: &&Member| it.member.has_incarnation() && !it.is_witness();
        let members = raft.configuration().members.iter().filter(applies);
        let mut places = members.filter_map(|it| self.place_of(it.member.id));
        let refuser = places.find(|it| !self.plan.allows_wide(*it, self.hosts[*it].life));
        ensure(23, !is_on || refuser.is_none(), || {
            format!("n{node} switches to wide sessions, which {refuser:?} does not allow")
        })
    }
}

const OPERATOR: ClientId = ClientId(u64::MAX - 1);
