//! The load of a cluster: a session for each operation in flight.
//!
//! All sessions set the same key, since the subject is replication and not the state machine.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;

use coracle::internal::wire::client_of;
use coracle::{ClientEvent, Outcome, Ticks};
use coracle_machines::store::{Command, Response};
use coracle_server::internal::HostClient;
use coracle_server::internal::limits::DATAGRAM_BYTES;

use super::load::{Flow, Wire};
use crate::text::commands::decode;

/// Sessions that each send one command after another.
pub struct Sessions {
    sessions: Vec<Session>,
    /// Slots by client id.
    slots: HashMap<u64, usize>,
    /// The next slot to check for a timeout.
    next_to_check: usize,
    outgoing: Box<[u8]>,
    /// The lengths of the last request and the last answer.
    pub request_bytes: usize,
    /// See `request_bytes`.
    pub reply_bytes: usize,
}

struct Session {
    client: Box<HostClient>,
    /// The time last given to the client.
    clock: Ticks,
    command: Vec<u8>,
}

impl Sessions {
    /// Creates sessions for these clients, with commands of `size` bytes.
    ///
    /// # Errors
    /// If no command has that size.
    #[allow(clippy::vec_box, reason = "a client is too large to move")]
    pub fn new(clients: Vec<Box<HostClient>>, size: usize) -> io::Result<Self> {
        let slots = clients.iter().enumerate().map(|(slot, client)| (client.id().0, slot));
        let slots = slots.collect();
        let command = command(size)?;
        let session = |client| Session { client, clock: Ticks(0), command: command.clone() };
        Ok(Self {
            sessions: clients.into_iter().map(session).collect(),
            slots,
            next_to_check: 0,
            outgoing: vec![0; usize::from(DATAGRAM_BYTES)].into_boxed_slice(),
            request_bytes: 0,
            reply_bytes: 0,
        })
    }

    /// Sets the command that a session sends from its next operation on.
    pub fn set_command(&mut self, slot: usize, command: &[u8]) {
        if let Some(session) = self.sessions.get_mut(slot) {
            command.clone_into(&mut session.command);
        }
    }

    /// The number of requests retried after a timeout or a busy answer.
    pub fn repeated(&self) -> u64 {
        let repeated = self.sessions.iter().map(|session| {
            let counters = session.client.counters();
            u64::from(counters.timeouts) + u64::from(counters.deferrals)
        });
        repeated.sum()
    }

    /// Sends a session's datagrams. Returns true if its operation succeeded.
    fn poll(&mut self, slot: usize, wire: &Wire) -> io::Result<bool> {
        let Some(session) = self.sessions.get_mut(slot) else { return Ok(false) };
        loop {
            match session.client.poll(&mut self.outgoing) {
                Some(ClientEvent::Send { to, datagram }) => {
                    self.request_bytes = datagram.len();
                    wire.send(to, datagram);
                }
                Some(ClientEvent::Finished { outcome, .. }) => {
                    return match outcome {
                        Outcome::Applied { response, .. }
                            if decode(response) == Some(Response::Done) =>
                        {
                            Ok(true)
                        }
                        other => Err(io::Error::other(format!("a command failed: {other:?}"))),
                    };
                }
                None => return Ok(false),
            }
        }
    }
}

impl Flow for Sessions {
    fn slots(&self) -> usize {
        self.sessions.len()
    }

    fn start(&mut self, slot: usize, wire: &Wire) -> io::Result<()> {
        let Some(session) = self.sessions.get_mut(slot) else { return Ok(()) };
        session.tick(wire);
        let started = session.client.command(&session.command);
        started.map_err(|error| io::Error::other(format!("not started: {error:?}")))?;
        self.poll(slot, wire).map(drop)
    }

    fn receive(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        wire: &Wire,
    ) -> io::Result<Option<usize>> {
        let slot = client_of(datagram).and_then(|id| self.slots.get(&id.0).copied());
        let Some((slot, session)) =
            slot.and_then(|slot| Some((slot, self.sessions.get_mut(slot)?)))
        else {
            return Ok(None);
        };
        if let Err(error) = session.client.step(from, datagram) {
            log::debug!("ignored a datagram from {from}: {error:?}");
            return Ok(None);
        }
        self.reply_bytes = datagram.len();
        let is_finished = self.poll(slot, wire)?;
        Ok(is_finished.then_some(slot))
    }

    /// Checks only some sessions per call, since checking all would take CPU time from the cluster.
    fn tick(&mut self, wire: &Wire) -> io::Result<()> {
        for _ in 0..self.sessions.len().min(CHECKED_AT_ONCE) {
            let slot = self.next_to_check;
            self.next_to_check = (slot + 1) % self.sessions.len();
            if let Some(session) = self.sessions.get_mut(slot) {
                session.tick(wire);
            }
            self.poll(slot, wire)?;
        }
        Ok(())
    }
}

impl Session {
    fn tick(&mut self, wire: &Wire) {
        let now = Ticks(wire.now());
        self.client.tick(now.since(self.clock));
        self.clock = now;
    }
}

/// A command of exactly `size` bytes.
fn command(size: usize) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0; usize::from(DATAGRAM_BYTES)];
    let value = vec![b'v'; size];
    for length in (0..size).rev() {
        let value = value.get(..length).unwrap_or_default();
        let command = Command::Set { key: KEY, value };
        if let Ok(bytes) = postcard::to_slice(&command, &mut buffer)
            && bytes.len() == size
        {
            return Ok(bytes.to_vec());
        }
    }
    Err(io::Error::other(format!("no command has {size} bytes: try 8 or more")))
}

const KEY: &[u8] = b"key";
/// Enough to check 2,000 sessions within 16 ms.
const CHECKED_AT_ONCE: usize = 128;

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_command_has_the_size_that_was_asked_for() {
        for size in [8, 16, 100, 256, 1000] {
            let command = command(size).unwrap();
            assert_eq!(command.len(), size);
            assert_matches!(decode(&command), Some(Command::Set { key: b"key", .. }));
        }
        assert!(command(4).is_err());
    }
}
