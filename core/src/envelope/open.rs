//! The receive path: sealed datagrams and the three-step handshake.
//!
//! Cheap checks come before authentication, and no state changes until it succeeds.

use super::clients::KnownClient;
use super::frame::{
    CHALLENGE, Channel, ENVELOPE_BYTES, ENVELOPE_FRONT, GREETING, Handshake, Header, MEETING_BYTES,
    PROOF, SEALED, Subkey,
};
use super::keys::Scope;
use super::process::Process;
use super::send::UNKNOWN_SALT;
use super::{Counter, Envelope, Opened, PROOF_LIFETIME, Peer, Refused};
use crate::configuration::Address;
use crate::destination::Destination;
use crate::status::count;
use crate::types::NodeId;
use crate::wire::{VERSION, is_request, is_request_of_operator};

/// The table slot of a known process.
#[derive(Clone, Copy)]
enum Slot {
    Peer(usize),
    KnownClient(u16),
}

impl<A: Copy + Ord, const MEMBERS: usize, const CLIENTS: usize> Envelope<A, MEMBERS, CLIENTS> {
    /// Opens a datagram from `from` in place.
    ///
    /// # Errors
    /// [`Refused`] if the datagram must be dropped. The buffer's contents are then undefined.
    pub fn open(&mut self, from: A, datagram: &mut [u8]) -> Result<Opened<A>, Refused> {
        let opened = match datagram.first() {
            Some(&VERSION) => self.open_plain(from, datagram),
            Some(&SEALED) => self.open_sealed(from, datagram),
            Some(&GREETING) => self.on_greeting(datagram),
            Some(&(CHALLENGE | PROOF)) => self.on_answer(from, datagram),
            Some(_) | None => Err(Refused::Malformed),
        };
        match opened {
            Err(Refused::OtherKey(_) | Refused::Unknown) => count(&mut self.counters.unknown),
            Err(Refused::Forged) => count(&mut self.counters.forged),
            Err(Refused::Repeated) => count(&mut self.counters.repeated),
            Err(Refused::Late) => count(&mut self.counters.late),
            Ok(_) | Err(_) => {}
        }
        opened
    }

    fn open_plain(&mut self, from: A, datagram: &[u8]) -> Result<Opened<A>, Refused> {
        if !self.keys.takes_plain {
            return Err(Refused::Plain);
        }
        if self.own_key().is_some() {
            count(&mut self.counters.other_key);
        }
        // The sender at this address now speaks plain, so answer it that way.
        self.clients.leave(from);
        if self.id.is_some() {
            let there = self.peers.iter_mut().filter(|peer| peer.address == Some(from));
            there.for_each(|peer| peer.address = None);
        }
        Ok(Opened::Datagram(0..datagram.len()))
    }

    fn open_sealed(&mut self, from: A, datagram: &mut [u8]) -> Result<Opened<A>, Refused> {
        let header = Header::read(datagram).ok_or(Refused::Malformed)?;
        let secret = self.keys.find(header.key).ok_or(Refused::OtherKey(header.key.name))?;
        self.check_scope(header.key.scope)?;
        let slot = self.find(header.sender, header.key.scope).ok_or(Refused::Unknown)?;
        let process = self.process(slot).ok_or(Refused::Unknown)?;
        if self.is_over(PROOF_LIFETIME, process.proved_at) {
            return Err(Refused::Late);
        }
        if !admits(slot, process, header.count) {
            return Err(Refused::Repeated);
        }
        let subkey = if process.subkey.key == header.key {
            process.subkey
        } else {
            Subkey::new(header.key, secret, &process.salt)
        };
        let channel = Channel { subkey: &subkey, to: &self.salt };
        channel.open(header.count, datagram).ok_or(Refused::Forged)?;
        self.record_datagram(slot, from, header.count, subkey);
        let text = ENVELOPE_FRONT..datagram.len().saturating_sub(ENVELOPE_BYTES - ENVELOPE_FRONT);
        let inner = datagram.get(text.clone()).unwrap_or_default();
        // A client accepts only answers, which the protocol enforces.
        let may = match header.key.scope {
            Scope::Member => true,
            Scope::Operator => self.id.is_none() || is_request(inner),
            Scope::Client => {
                self.id.is_none() || is_request(inner) && !is_request_of_operator(inner)
            }
        };
        may.then_some(Opened::Datagram(text)).ok_or(Refused::NotAllowed)
    }

    /// Servers answer in the scope of the request. An operator must not accept the clients' scope,
    /// in which any client could forge a server's answers.
    fn check_scope(&self, scope: Scope) -> Result<(), Refused> {
        let is_weaker = self.id.is_none() && self.own_key().is_some_and(|own| scope > own.scope);
        if is_weaker { Err(Refused::NotAllowed) } else { Ok(()) }
    }

    /// Answers without keeping state, since an eavesdropper can replay a greeting.
    fn on_greeting(&mut self, datagram: &mut [u8]) -> Result<Opened<A>, Refused> {
        let greeting = Handshake::read(datagram).ok_or(Refused::Malformed)?;
        let key = greeting.key;
        let id = self.id.ok_or(Refused::NotAllowed)?;
        if greeting.salt == self.salt {
            return Err(Refused::Repeated);
        }
        let secret = self.keys.find(key).ok_or(Refused::OtherKey(key.name))?;
        let channel =
            Channel { subkey: &Subkey::new(key, secret, &greeting.salt), to: &UNKNOWN_SALT };
        if !greeting.is_genuine(&channel, datagram) {
            return Err(Refused::Forged);
        }
        self.answer(CHALLENGE, id, &greeting, datagram)?;
        Ok(Opened::Answer { length: MEETING_BYTES, met: None })
    }

    /// Handles a challenge or a proof. It answers one of our messages, so its sender is alive.
    fn on_answer(&mut self, from: A, datagram: &mut [u8]) -> Result<Opened<A>, Refused> {
        let answer = Handshake::read(datagram).ok_or(Refused::Malformed)?;
        let (key, is_challenge) = (answer.key, answer.kind == CHALLENGE);
        // Greetings go from members or clients to members.
        let is_expected = match (self.id, key.scope) {
            (Some(_), Scope::Member) => true,
            (Some(_), Scope::Operator | Scope::Client) => !is_challenge,
            (None, Scope::Member) => false,
            (None, Scope::Operator | Scope::Client) => is_challenge,
        };
        if !is_expected {
            return Err(Refused::NotAllowed);
        }
        self.check_scope(key.scope)?;
        let secret = self.keys.find(key).ok_or(Refused::OtherKey(key.name))?;
        let subkey = Subkey::new(key, secret, &answer.salt);
        let channel = Channel { subkey: &subkey, to: &self.salt };
        if !answer.is_genuine(&channel, datagram) {
            return Err(Refused::Forged);
        }
        let Counter { floor, count: counter, .. } = *self.counter(key.scope);
        if answer.echo <= floor || answer.echo > counter {
            return Err(Refused::Late);
        }
        // A stray node at a stale address would end the session of the real member with its id.
        let was_meant = |peer: &Peer<A>| peer.greeting != answer.echo || peer.id == Some(answer.id);
        if key.scope == Scope::Member && !self.peers.iter().all(was_meant) {
            return Err(Refused::Misdirected);
        }
        let met = self.complete_handshake(from, &answer, subkey, counter)?;
        if !is_challenge {
            return Ok(Opened::Met(met));
        }
        self.answer(PROOF, self.id.unwrap_or_default(), &answer, datagram)?;
        Ok(Opened::Answer { length: MEETING_BYTES, met: Some(met) })
    }

    /// Overwrites the received message with its reply.
    fn answer(
        &mut self,
        kind: u8,
        id: NodeId,
        to: &Handshake,
        datagram: &mut [u8],
    ) -> Result<(), Refused> {
        // Once the counter is exhausted, no handshake completes.
        let count = self.next_count(to.key.scope).ok_or(Refused::Full)?;
        let answer = Handshake { kind, key: to.key, count, salt: self.salt, id, echo: to.count };
        let subkey = self.own_subkey(to.key).ok_or(Refused::OtherKey(to.key.name))?;
        let channel = Channel { subkey: &subkey, to: &to.salt };
        answer.seal(&channel, datagram).ok_or(Refused::Malformed)
    }

    /// Records that this process is alive. It replaces another in the same slot only if it answers
    /// a message sent after that one was met.
    fn complete_handshake(
        &mut self,
        from: A,
        answer: &Handshake,
        subkey: Subkey,
        floor: u64,
    ) -> Result<Destination<A>, Refused> {
        let (now, key) = (self.now, answer.key);
        let new = Process::new(answer.salt, subkey, answer.count, floor, now);
        let is_guest = self.id.is_some() && key.scope != Scope::Member;
        let to = match self.id {
            Some(_) if !is_guest => Destination::Peer(answer.id, Address::EMPTY),
            Some(_) | None => Destination::Client(from),
        };
        let slot = if is_guest {
            self.clients.find(new.sender()).map(Slot::KnownClient)
        } else if self.id.is_some() {
            Some(Slot::Peer(self.slot(to).ok_or(Refused::Full)?))
        } else {
            // A server is identified by the address we greeted.
            Some(Slot::Peer(self.peer(to).ok_or(Refused::Unknown)?))
        };
        if let Some(Slot::Peer(at)) = slot {
            self.move_server(answer, at)?;
        }
        let known = slot.and_then(|slot| Some((slot, *self.process(slot)?)));
        match (slot, known) {
            (_, Some((slot, process))) if process.salt == answer.salt => {
                if !admits(slot, &process, answer.count) {
                    return Err(Refused::Repeated);
                }
                self.record_datagram(slot, from, answer.count, subkey);
                if let Some(process) = self.process_mut(slot) {
                    process.proved_at = now;
                }
                return Ok(to);
            }
            (_, Some((_, process))) if answer.echo <= process.floor => return Err(Refused::Late),
            (Some(Slot::Peer(at)), known) => {
                if let Some(peer) = self.peers.get_mut(at) {
                    (peer.process, peer.address) = (Some(new), Some(from));
                }
                if self.id.is_none() && known.is_some() {
                    self.forget_greetings();
                }
            }
            (Some(Slot::KnownClient(_)), _) => return Err(Refused::Unknown),
            (None, _) => {
                let client = KnownClient { process: new, address: Some(from) };
                self.clients.insert(client).then_some(()).ok_or(Refused::Full)?;
            }
        }
        count(&mut self.counters.met);
        Ok(to)
    }

    /// Moves a server to another slot. A client identifies servers by address, and one server may
    /// have two. Its replay window must move with it.
    fn move_server(&mut self, answer: &Handshake, at: usize) -> Result<(), Refused> {
        let there = self.process(Slot::Peer(at)).copied();
        let stays = |there: Process| there.salt == answer.salt || answer.echo <= there.floor;
        if self.id.is_some() || there.is_some_and(stays) {
            return Ok(());
        }
        let is_it = |process: &&mut Option<Process>| {
            process.as_ref().is_some_and(|process| process.salt == answer.salt)
        };
        let Some(found) = self.peers.iter_mut().map(|peer| &mut peer.process).find(is_it) else {
            return Ok(());
        };
        // A replay must not move anything.
        let process = found.take_if(|process| process.admits(answer.count));
        let process = process.ok_or(Refused::Repeated)?;
        if let Some(peer) = self.peers.get_mut(at) {
            peer.process = Some(process);
        }
        if there.is_some() {
            self.forget_greetings();
        }
        Ok(())
    }

    /// Invalidates pending greetings after a server lost its slot. An old answer must not restore
    /// it with an empty replay window.
    const fn forget_greetings(&mut self) {
        self.others.floor = self.others.count;
    }

    fn find(&self, sender: [u8; 8], scope: Scope) -> Option<Slot> {
        if self.id.is_some() && scope != Scope::Member {
            return self.clients.find(sender).map(Slot::KnownClient);
        }
        let is_sender = |process: &Process| process.sender() == sender;
        let mut peers = self.peers.iter();
        peers.position(|peer| peer.process.as_ref().is_some_and(is_sender)).map(Slot::Peer)
    }

    fn process(&self, slot: Slot) -> Option<&Process> {
        match slot {
            Slot::Peer(at) => self.peers.get(at)?.process.as_ref(),
            Slot::KnownClient(at) => self.clients.get(at).map(|client| &client.process),
        }
    }

    fn process_mut(&mut self, slot: Slot) -> Option<&mut Process> {
        match slot {
            Slot::Peer(at) => self.peers.get_mut(at)?.process.as_mut(),
            Slot::KnownClient(at) => self.clients.get_mut(at),
        }
    }

    /// Records an authenticated datagram and its source address.
    fn record_datagram(&mut self, slot: Slot, from: A, number: u64, subkey: Subkey) {
        let (now, beat) = (self.now, self.beat);
        let is_member = self.id.is_some() && matches!(slot, Slot::Peer(_));
        if self.own_key().is_none_or(|own| own.name != subkey.key.name) {
            count(&mut self.counters.other_key);
        }
        if let Some(process) = self.process_mut(slot) {
            if is_member {
                process.measure_pause(now, beat);
            }
            process.record(number, subkey, now);
        }
        match slot {
            Slot::Peer(at) if self.id.is_some() => {
                if let Some(peer) = self.peers.get_mut(at) {
                    peer.address = Some(from);
                }
            }
            // A client identifies servers by the address it sends to.
            Slot::Peer(_) => {}
            Slot::KnownClient(at) => self.clients.move_to(at, from),
        }
    }
}

/// Clients' counts must strictly increase: dropping a reordered request is harmless.
const fn admits(slot: Slot, process: &Process, count: u64) -> bool {
    match slot {
        Slot::Peer(_) => process.admits(count),
        Slot::KnownClient(_) => process.is_next(count),
    }
}
