//! Sends and receives signals, and announces commits to the followers that ask for that.

use alloc::vec::Vec;

use crate::destination::Destination;
use crate::message::{Message, Signal};
use crate::node::{Node, Platform};
use crate::peer_set::PeerSet;
use crate::types::{Index, MemberId, Term, Ticks};

#[derive(Debug, Default)]
pub(super) struct Signals {
    /// The peers that are due each of [`SIGNALS`].
    due: [PeerSet; SIGNALS.len()],
    /// The followers at which somebody waits for commits.
    listeners: Vec<Listener>,
    /// The term and time of this follower's last request to be one.
    requested: (Term, Ticks),
}

#[derive(Debug)]
struct Listener {
    peer: usize,
    announced: Index,
    until: Ticks,
}

impl Signals {
    pub(super) fn is_idle(&self) -> bool {
        self.listeners.is_empty() && self.due == [PeerSet::EMPTY; SIGNALS.len()]
    }
}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Asks the leader to announce commits at once, rather than with its next append or heartbeat.
    ///
    /// Call it before polling, for as long as somebody waits for changes at this node. It sends at
    /// most one datagram per two election timeouts, and none while the cluster is idle.
    pub(crate) fn await_commits(&mut self) {
        let (term, now) = (self.raft.term(), self.raft.now());
        let (asked_in, asked_at) = self.long.signals.requested;
        let is_due =
            asked_in != term || now.since(asked_at) >= self.raft.shortest_election().times(2);
        if is_due
            && self.raft.last().index > self.raft.commit()
            && let Some(leader) = self.raft.leader_link()
        {
            self.long.signals.requested = (term, now);
            let mut to = PeerSet::EMPTY;
            to.insert(leader);
            self.send_signal(Signal::CommitRequest, to);
        }
    }

    pub(in crate::node) fn send_signal(&mut self, signal: Signal, to: PeerSet) {
        let mut all = SIGNALS.into_iter().zip(&mut self.long.signals.due);
        if let Some((_, due)) = all.find(|(kind, _)| *kind == signal) {
            (*due, self.long.has_work) = (due.union(to), true);
        }
    }

    pub(in crate::node) fn on_long_question(&mut self, peer: usize) {
        if self.long.is_allowed() {
            let mut to = PeerSet::EMPTY;
            to.insert(peer);
            self.send_signal(Signal::LongAnswer, to);
        }
    }

    pub(in crate::node) fn on_long_answer(&mut self, member: MemberId) {
        self.long.gate.confirm(member);
    }

    pub(in crate::node) fn on_commit_request(&mut self, peer: usize) {
        let until = self.raft.now().plus(self.raft.shortest_election().times(4));
        let listeners = &mut self.long.signals.listeners;
        match listeners.iter_mut().find(|listener| listener.peer == peer) {
            Some(listener) => listener.until = until,
            None => listeners.push(Listener { peer, announced: Index::ZERO, until }),
        }
        self.long.has_work = true;
    }

    /// Writes the next signal that is due.
    pub(in crate::node) fn write_signal(
        &mut self,
        buffer: &mut [u8],
    ) -> Option<(Destination<P::Address>, usize)> {
        for (signal, due) in SIGNALS.into_iter().zip(&mut self.long.signals.due) {
            while let Some(peer) = due.first() {
                due.remove(peer);
                if let Some(length) = self.raft.seal_tagged(peer, &Message::Signal(signal), buffer)
                {
                    let (id, address) = self.raft.peer_at(peer);
                    return Some((Destination::Peer(id, address), length));
                }
            }
        }
        None
    }

    /// Returns whether any announcement was queued.
    pub(super) fn announce_commits(&mut self) -> bool {
        let (now, mut has_queued) = (self.raft.now(), false);
        self.long.signals.listeners.retain(|listener| listener.until > now);
        for listener in &mut self.long.signals.listeners {
            if let Some(commit) = self.raft.announce_commit(listener.peer, listener.announced) {
                (listener.announced, has_queued) = (commit, true);
            }
        }
        has_queued
    }
}

/// The signals between hosts.
const SIGNALS: [Signal; 5] = [
    Signal::LongQuestion,
    Signal::LongAnswer,
    Signal::CommitRequest,
    Signal::WideQuestion,
    Signal::WideAnswer,
];
