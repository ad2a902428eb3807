//! Polls the node and the program's own clients, and routes their datagrams.

use std::io;

use coracle::wire::client_of;
use coracle::{Destination, Epoch, Event, Index, RoleName};
use log::{info, warn};

use super::{Member, log_dropped};
use crate::environment::Outbox;
use crate::platform::ThreadMachine;
use crate::sealing::Addressee;

impl<M: ThreadMachine> Member<M> {
    /// Polls until nothing is left. Datagrams between the node and its own clients bypass the socket.
    pub(super) fn poll_output(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        if self.operations.is_idle() && self.waiting.is_idle() {
            return self.poll_node(out);
        }
        self.poll_in_turn(out)
    }

    #[inline(never)]
    fn poll_in_turn(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        loop {
            self.operations.begin_reads(&mut self.node);
            self.poll_node(out)?;
            let has_asked = self.ask_for_waiting();
            if !self.poll_operations(out) && !has_asked {
                return Ok(());
            }
        }
    }

    #[inline(never)]
    fn poll_node(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        let now = self.now;
        loop {
            let event = match self.node.poll(&mut self.outgoing) {
                Ok(event) => event,
                Err(error) => return self.on_stopped(&error),
            };
            match event {
                Some(Event::Send { to: Destination::Peer(id, address), datagram }) => {
                    let is_whole = !self.node.storage_mut().take_missing();
                    if is_whole && let Some(at) = self.contacts.locate(id, &address) {
                        self.journal.on_sent(&self.node, &self.roster, id, datagram, now);
                        self.port.send(Addressee { id: Some(id), at }, datagram, now, out);
                    }
                    // A follower's answer does not wait while its state machine applies earlier commands.
                    let raft = self.node.raft();
                    if raft.applied() < raft.commit() && raft.role() == RoleName::Follower {
                        out.flush();
                    }
                }
                Some(Event::Send { to: Destination::Client(at), datagram }) => {
                    if at.remote != self.roster.listen {
                        self.port.send(Addressee { id: None, at }, datagram, now, out);
                    } else if let Some(client) = client_of(datagram)
                        && !self.operations.receive(client, at.remote, datagram)
                        && self.inquiries.receive(client, at.remote, datagram)
                    {
                        self.run_chores_now();
                    }
                }
                Some(Event::Reads(reads)) => self.operations.on_reads(reads, &self.node),
                Some(Event::Applied { .. }) => {}
                Some(Event::LeftEpoch { epoch }) => self.on_left(epoch),
                Some(Event::Restored { last }) => self.on_restored(last.index),
                None => return Ok(()),
            }
        }
    }

    #[cold]
    fn on_left(&mut self, epoch: Epoch) {
        warn!(
            "Node {} starts over: it held no data of epoch {epoch}, which can never elect a leader again",
            self.roster.id
        );
        self.restart_journal();
    }

    #[cold]
    fn on_restored(&self, last: Index) {
        info!("Node {} continues from a snapshot up to index {last}", self.roster.id);
    }

    /// Sends the program's commands to the leader. Returns whether there were any.
    fn poll_operations(&mut self, out: &mut dyn Outbox) -> bool {
        let mut has_sent = false;
        while let Some(length) = self.operations.poll(&mut self.outgoing) {
            has_sent = true;
            let (own, datagram) =
                (self.roster.listen.into(), self.outgoing.get(..length).unwrap_or_default());
            if let Some(leader) = self.remote_leader() {
                self.port.send(leader, datagram, self.now, out);
            } else if let Err(error) = self.node.receive(own, datagram) {
                log_dropped(own, error);
            }
        }
        has_sent
    }
}
