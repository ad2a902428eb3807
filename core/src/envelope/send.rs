//! The send path: greetings and sealing.

use core::ops::Range;

use super::frame::{
    Channel, ENVELOPE_BYTES, ENVELOPE_FRONT, GREETING, Handshake, MEETING_BYTES, Salt, Subkey,
};
use super::keys::{KeyName, Scope};
use super::process::Process;
use super::{Envelope, PROOF_LIFETIME, Peer};
use crate::destination::Destination;
use crate::types::{NodeId, Ticks};
use crate::wire::MAX_NUMBER;

/// How to send to a receiver.
#[derive(Clone, Copy)]
enum SendPlan {
    Sealed { to: Salt, key: KeyName },
    Plain,
}

impl<A: Copy + Ord, const MEMBERS: usize, const CLIENTS: usize> Envelope<A, MEMBERS, CLIENTS> {
    /// Writes a greeting if one should accompany the next datagram to `to`, and returns whether it
    /// did.
    ///
    /// A greeting is due if the receiver is unknown, has been silent for two beats, or has no
    /// recent proof of life. It is repeated every beat, or after more than two for a member that sleeps.
    pub fn greet(&mut self, to: Destination<A>, space: &mut [u8; MEETING_BYTES]) -> bool {
        self.write_greeting(to, space).is_some()
    }

    fn write_greeting(
        &mut self,
        to: Destination<A>,
        space: &mut [u8; MEETING_BYTES],
    ) -> Option<()> {
        let key = self.own_key()?;
        // Members never greet clients.
        if self.id.is_some() && matches!(to, Destination::Client(_)) {
            return None;
        }
        let (now, beat) = (self.now, self.beat);
        let at = self.slot(to)?;
        let peer = self.peers.get(at)?;
        let proved = peer.process.as_ref().filter(|it| !self.is_over(RENEWAL, it.proved_at));
        let interval = match proved {
            Some(process) if !self.is_over(SILENCE, process.heard_at) => return None,
            // A radio that wakes up answers all greetings at once, which can crowd out its replies.
            // But a restarted node must not wait longer for a greeting than it does for the first.
            Some(process) if process.is_sleeper() => beat.times(SILENCE).plus(Ticks(1)),
            Some(_) | None => beat,
        };
        if peer.greeted.is_some_and(|greeted| now.since(greeted) < interval) {
            return None;
        }
        let count = self.next_count(key.scope)?;
        let peer = self.peers.get_mut(at)?;
        (peer.greeted, peer.greeting) = (Some(now), count);
        let (salt, id) = (self.salt, NodeId(0));
        let greeting = Handshake { kind: GREETING, key, count, salt, id, echo: 0 };
        greeting.seal(&Channel { subkey: &self.own_subkey(key)?, to: &UNKNOWN_SALT }, space)
    }

    /// Seals a datagram in place and returns the part of the buffer to send.
    ///
    /// The datagram must start at [`ENVELOPE_FRONT`], and the buffer must be [`ENVELOPE_BYTES`]
    /// longer than it.
    ///
    /// Returns `None` if the handshake with the receiver is incomplete.
    pub fn seal(
        &mut self,
        to: Destination<A>,
        buffer: &mut [u8],
        length: usize,
    ) -> Option<Range<usize>> {
        let (to, key) = match self.plan(to)? {
            SendPlan::Plain => return Some(ENVELOPE_FRONT..ENVELOPE_FRONT.checked_add(length)?),
            SendPlan::Sealed { to, key } => (to, key),
        };
        let sealed = length.checked_add(ENVELOPE_BYTES)?;
        let envelope = buffer.get_mut(..sealed)?;
        let count = self.next_count(key.scope)?;
        let channel = Channel { subkey: &self.own_subkey(key)?, to: &to };
        channel.seal(&self.salt, count, envelope)?;
        Some(0..sealed)
    }

    fn plan(&self, to: Destination<A>) -> Option<SendPlan> {
        let peer = self.peer(to).and_then(|at| self.peers.get(at)?.process.as_ref());
        let client = match to {
            Destination::Client(address) if self.id.is_some() => {
                self.clients.at_address(address).map(|client| &client.process)
            }
            Destination::Client(_) | Destination::Peer(..) => None,
        };
        let peer = peer.filter(|peer| !self.is_over(MAX_PROOF_AGE, peer.proved_at));
        // If a member and a client share an address, use the one met last, unless the client's key
        // has been retired since.
        let is_preferred = |process: &&Process| {
            peer.is_none_or(|peer| {
                peer.proved_at < process.proved_at && self.keys.find(process.subkey.key).is_some()
            })
        };
        if let Some(client) = client.filter(is_preferred) {
            let plan = SendPlan::Sealed { to: client.salt, key: client.subkey.key };
            return (!self.is_over(PROOF_LIFETIME, client.proved_at)).then_some(plan);
        }
        let sealed = |process: &Process, key| SendPlan::Sealed { to: process.salt, key };
        match self.own_key() {
            Some(key) => match peer {
                Some(peer) => Some(sealed(peer, key)),
                // An unknown client asked in plain, so answer in plain.
                None if self.id.is_some() && matches!(to, Destination::Client(_)) => {
                    self.keys.takes_plain.then_some(SendPlan::Plain)
                }
                None => None,
            },
            None => {
                let speaks = peer.filter(|peer| !self.is_over(SPEAKS_SEALED, peer.heard_at));
                Some(speaks.map_or(SendPlan::Plain, |peer| sealed(peer, peer.subkey.key)))
            }
        }
    }

    /// The subkey for this process's outgoing datagrams under `key`.
    pub(super) fn own_subkey(&mut self, key: KeyName) -> Option<Subkey> {
        let secret = self.keys.find(key)?;
        let salt = self.salt;
        let last = match key.scope {
            Scope::Member => &mut self.members.subkey,
            Scope::Operator | Scope::Client => &mut self.others.subkey,
        };
        let subkey = last.filter(|last| last.key == key);
        let subkey = subkey.unwrap_or_else(|| Subkey::new(key, secret, &salt));
        *last = Some(subkey);
        Some(subkey)
    }

    /// The next message number, or `None` if they are exhausted.
    pub(super) fn next_count(&mut self, scope: Scope) -> Option<u64> {
        let counter = self.counter(scope);
        counter.count = counter.count.checked_add(1).filter(|count| *count <= MAX_NUMBER)?;
        Some(counter.count)
    }

    /// The slot of a member or server. If two members share an address, the one met last.
    pub(super) fn peer(&self, to: Destination<A>) -> Option<usize> {
        let is_meant = |peer: &Peer<A>| match to {
            Destination::Peer(id, _) => peer.id == Some(id),
            Destination::Client(address) => peer.address == Some(address),
        };
        let proved = |peer: &Peer<A>| peer.process.as_ref().map(|process| process.proved_at);
        let meant = self.peers.iter().enumerate().filter(|(_, peer)| is_meant(peer));
        meant.max_by_key(|(_, peer)| proved(peer)).map(|(at, _)| at)
    }

    /// Like `peer`, but assigns a new peer the slot of one that has expired for good.
    pub(super) fn slot(&mut self, to: Destination<A>) -> Option<usize> {
        if let Some(at) = self.peer(to) {
            return Some(at);
        }
        let new = match to {
            Destination::Peer(id, _) => Peer::new(Some(id), None),
            Destination::Client(address) => Peer::new(None, Some(address)),
        };
        if self.peers.push(new).is_err() {
            // Members meet members, and clients meet servers.
            let floor = if self.id.is_some() { self.members.floor } else { self.others.floor };
            let is_gone = |peer: &Peer<A>| match &peer.process {
                // By then, the proofs of this slot's previous process have expired.
                Some(process) => {
                    self.is_over(PROOF_LIFETIME, process.proved_at) && process.floor <= floor
                }
                None => peer.greeted.is_none_or(|greeted| self.is_over(PROOF_LIFETIME, greeted)),
            };
            let gone = self.peers.iter().position(is_gone)?;
            *self.peers.get_mut(gone)? = new;
            return Some(gone);
        }
        self.peers.len().checked_sub(1)
    }
}

/// The receiver's salt in a greeting, which is not known yet.
pub(super) const UNKNOWN_SALT: Salt = [0; 16];
/// Beats without a datagram, or without a proof, after which we greet again.
const SILENCE: u64 = 2;
const RENEWAL: u64 = 50;
/// Beats without a proof after which the receiver may no longer trust us.
const MAX_PROOF_AGE: u64 = 90;
/// With `plain` as the first key: beats for which we still seal to a peer that sealed to us.
const SPEAKS_SEALED: u64 = 4;
