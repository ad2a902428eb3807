//! Polls the node and the program's own clients, and routes their datagrams.

use std::io;

use coracle::internal::{NodeInternals, RaftInternals};
use coracle::{ClientRequest, Destination, Epoch, Event, Index, RoleName, Storage, Ticks};
use log::{info, warn};

use super::budget::Budget;
use super::requests::opener::has_ended;
use super::{Member, Outgoing};
use crate::datagram::Endpoint;
use crate::environment::Outbox;
use crate::keys::sealing::Addressee;
use crate::limits::{DATAGRAM_BYTES, MAX_TURN};
use crate::platform::{CLUSTER, ThreadMachine};

impl<M: ThreadMachine> Member<M> {
    /// Polls until nothing is left. Datagrams between the node and its own clients bypass the socket.
    pub(super) fn poll_output(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        let is_idle = self.commands.is_idle() && self.reads.is_idle() && self.waiting.is_idle();
        if is_idle
            && self.uploads.is_idle()
            && self.downloads.is_idle()
            && self.followers.is_empty()
        {
            self.poll_node(out)?;
        } else {
            self.poll_in_turn(out)?;
        }
        if !self.streams.is_empty() {
            self.flush_streams(out);
        }
        Ok(())
    }

    #[inline(never)]
    fn poll_in_turn(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        if !self.followers.is_empty() || !self.waiting.is_idle() {
            self.node.await_commits();
        }
        self.reads.answer(&self.node, &*self.environment);
        for pass in 0.. {
            // These come first, so that the node writes all new entries at once.
            let has_sent = pass < MAX_PASSES && self.poll_commands(out);
            let has_transferred = self.poll_transfers(out);
            self.reads.start(&mut self.node, self.now);
            self.poll_node(out)?;
            let has_released = self.deliver_released(out);
            // The node's replies and commits may have unblocked the others.
            if self.has_more_answers || pass > 0 && !has_sent && !has_transferred && !has_released {
                break;
            }
        }
        let state = (self.node.raft().hard_state().epoch, self.node.raft().applied());
        if !self.node.is_state_away() && std::mem::replace(&mut self.followed, state) != state {
            self.followers.retain_mut(|follower| follower(&self.node));
        }
        Ok(())
    }

    #[inline(never)]
    fn poll_node(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        let (now, mut answers) = (self.now, Budget::default());
        loop {
            let event = match self.node.poll(&mut self.outgoing) {
                Ok(event) => event,
                Err(error) => return self.on_stopped(&error).map_err(|it| self.explain(it)),
            };
            match event {
                Some(Event::Send { to: Destination::Peer(id, address), datagram }) => {
                    let is_whole = !self.node.storage_mut().take_missing();
                    if is_whole && let Some(at) = self.contacts.locate(id, &address) {
                        self.logger.on_sent(
                            &self.node,
                            &self.roster,
                            &self.contacts,
                            id,
                            datagram,
                            now,
                        );
                        self.port.send(Addressee { id: Some(id), at }, datagram, now, out);
                    }
                    // Peers wait neither for a follower's state machine, nor for a leader's writer
                    // thread, which often preempts this one.
                    let raft = self.node.raft();
                    let is_urgent = match raft.role() {
                        RoleName::Follower => raft.applied() < raft.commit(),
                        _ => self.node.storage().is_durable() && raft.is_write_next(),
                    };
                    if is_urgent {
                        out.flush();
                    }
                }
                Some(Event::Send { to: Destination::Client(at), datagram }) => {
                    let length = datagram.len();
                    self.send_outgoing_reply(at, length, out);
                    // Answers come last, so the node has nothing more urgent left.
                    if answers.spend(&*self.environment) {
                        self.has_more_answers = true;
                        return Ok(());
                    }
                }
                Some(Event::Reads(reads)) => {
                    self.reads.finish(reads, &self.node, &*self.environment);
                }
                Some(Event::Applied { .. }) => {
                    if let Some(comparison) = &mut self.guards.comparison {
                        comparison.on_applied(&self.node, &mut *self.environment);
                    }
                    if self.node.has_backlog() && self.is_turn_over() {
                        self.node.pause_applying(true);
                    }
                }
                Some(Event::LeftEpoch { epoch }) => self.on_left(epoch),
                Some(Event::Restored { last }) => self.on_restored(last.index),
                None => return Ok(()),
            }
        }
    }

    /// Whether this round has lasted so long that heartbeats and votes must get their turn.
    fn is_turn_over(&self) -> bool {
        let budget = Ticks(self.settings.timing.heartbeat.0 / 5).min(MAX_TURN);
        self.environment.now().is_some_and(|now| now.since(self.now) >= budget)
    }

    #[cold]
    fn on_left(&mut self, epoch: Epoch) {
        warn!(
            "Node {} starts over: it held no data of epoch {epoch}, which can never elect a leader again",
            self.roster.id
        );
        self.restart_logger();
    }

    #[cold]
    fn on_restored(&self, last: Index) {
        info!("Node {} continues from a snapshot up to index {last}", self.roster.id);
    }

    #[inline]
    fn send_outgoing_reply(&mut self, at: Endpoint, length: usize, out: &mut dyn Outbox) {
        let outgoing = std::mem::take(&mut self.outgoing);
        let reply = &outgoing[..length];
        if length <= usize::from(DATAGRAM_BYTES) {
            self.send_reply(at, reply, out);
        } else if at.remote != self.roster.listen || !self.commands.receive_whole(reply) {
            self.start_download(at, reply, out);
        }
        self.outgoing = outgoing;
    }

    /// Sends the program's commands to the leader. Returns whether there were any datagrams.
    fn poll_commands(&mut self, out: &mut dyn Outbox) -> bool {
        if self.commands.is_idle() {
            return false;
        }
        let (leader, own) = (self.remote_leader(), self.roster.listen.into());
        let (mut has_sent, mut loopback) = (false, std::mem::take(&mut self.loopback));
        self.commands.follow(self.node.raft().leader(), leader.is_none());
        let send = &mut |request: Outgoing<'_>| {
            has_sent = true;
            match (leader, request) {
                (Some(to), Outgoing::Datagram(it)) => self.port.send(to, it, self.now, out),
                (None, _) | (_, Outgoing::Local(..)) => loopback.push(request),
            }
        };
        let open = &mut |datagram: &[u8]| send(Outgoing::Datagram(datagram));
        self.opener.poll(&self.node, &mut self.commands, self.now, open);
        self.commands.poll(&|epoch, session| has_ended(&self.node, epoch, session), send);
        loopback.drain(|request| match request {
            Outgoing::Datagram(datagram) => _ = self.on_client_datagram(own, datagram, out),
            Outgoing::Local(grant, item) => {
                let request = ClientRequest { length: usize::MAX, ..item.request(grant, CLUSTER) };
                self.deliver_after(own, request, item.after, out);
            }
        });
        self.loopback = loopback;
        has_sent
    }
}

/// How often the program's commands are polled in one round, so that long ones starve no timer.
const MAX_PASSES: usize = 8;
