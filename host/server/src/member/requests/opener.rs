//! Opens the session of a member's own commands, and decides how many of them may be in flight.

use std::net::SocketAddr;

use coracle::internal::{ClientInternals, NodeInternals, SessionKind};
use coracle::{ClientEvent, ClientId, Epoch, SessionId, StateMachine, TableLimits, Ticks};

use super::commands::{Commands, Queue};
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{HostNode, RETRY};
use crate::transfer::LongClient;

pub struct Opener {
    tables: TableLimits,
    /// It keeps a wide session, to check it. A plain one goes to the commands, with its client.
    client: Option<LongClient>,
    now: Ticks,
    /// When the leader last granted only a plain session.
    refused_at: Ticks,
}

impl Opener {
    pub const fn new(tables: TableLimits) -> Self {
        Self { tables, client: None, now: Ticks(0), refused_at: Ticks(0) }
    }

    /// Gives the commands a session if they need one.
    pub fn poll<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        commands: &mut Commands,
        now: Ticks,
        send: &mut dyn FnMut(&[u8]),
    ) {
        let is_outdated = match commands.grant() {
            Some(grant) => has_ended(node, grant.epoch, grant.session),
            // This node may have applied less than the leader.
            None => node.has_wide_sessions() && now.since(self.refused_at) >= RETRY.1,
        };
        if is_outdated {
            commands.doubt();
        }
        let elapsed = now.since(std::mem::replace(&mut self.now, now));
        if commands.wants_session() {
            self.open(SessionKind::Member(node.raft().member().id), commands, elapsed, send);
        }
        commands.limit(self.share(node, commands.grant().is_some()));
    }

    #[cold]
    fn open(
        &mut self,
        kind: SessionKind,
        commands: &mut Commands,
        elapsed: Ticks,
        send: &mut dyn FnMut(&[u8]),
    ) {
        let mut client = self.client.take().unwrap_or_else(|| commands.new_client());
        client.tick(elapsed);
        if commands.has_queued(Queue::WithoutCopies) {
            client.open_without_copies();
        }
        if client.is_idle() && client.open(kind).is_err() {
            return;
        }
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        while let Some(event) = client.poll(&mut buffer) {
            match event {
                ClientEvent::Send { datagram, .. } => send(datagram),
                ClientEvent::Finished { .. } => commands.confirm(client.grant()),
            }
        }
        if client.is_idle() && client.grant().is_none() {
            self.refused_at = self.now;
            return commands.adopt(client);
        }
        self.client = Some(client);
    }

    /// This member's part of the leader's tables. Other clients keep half of the plain sessions, and a
    /// quarter of the pending requests.
    fn share<M: StateMachine>(&self, node: &HostNode<M>, is_wide: bool) -> usize {
        let members = &node.raft().configuration().members;
        let servers = members.iter().filter(|member| !member.is_witness()).count().max(1);
        let pending = self.tables.pending * 3 / 4 / servers;
        // The leader's limit is unknown until one of its sessions has been opened here.
        let sessions = node.session_limit().unwrap_or(0) / 2 / servers;
        if is_wide { pending } else { pending.min(sessions).min(MAX_PLAIN_SESSIONS) }
    }

    /// Takes a reply. Returns whether it is for this client.
    pub fn receive(&mut self, id: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let client = self.client.as_mut().filter(|client| client.id() == id);
        client.map(|client| client.receive(from, datagram)).is_some()
    }

    /// When to poll, while commands want a session.
    pub fn deadline(&self) -> Ticks {
        let wait = self.client.as_ref().and_then(LongClient::next_timeout);
        self.now.plus(wait.unwrap_or_default())
    }
}

/// Whether this node has seen the end of a session.
pub fn has_ended<M: StateMachine>(node: &HostNode<M>, epoch: Epoch, session: SessionId) -> bool {
    let is_evicted = || node.raft().applied().0 >= session.0 && !node.has_session(session);
    let own = node.raft().hard_state().epoch;
    if own == epoch { is_evicted() } else { own != Epoch(0) }
}

const MAX_PLAIN_SESSIONS: usize = 128;
