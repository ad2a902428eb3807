//! Seals outgoing datagrams and opens incoming ones, between a loop and its socket.

use std::io;
use std::net::SocketAddr;

use coracle::{
    Address, Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, MEETING_BYTES, NodeId, Opened,
    Refused, SpareKeys, Ticks,
};
use log::warn;

use crate::datagram::Endpoint;
use crate::keys::keyring::Keyring;
use crate::limits::{MAX_NODES, MAX_SESSIONS};

/// The envelope of one process, and the datagrams that wait for a handshake.
pub struct Sealing<const CLIENTS: usize> {
    envelope: Box<Envelope<SocketAddr, MAX_NODES, CLIENTS>>,
    keyring: Keyring,
    /// The version of the keyring that the envelope uses.
    version: u32,
    /// The envelope's current time.
    now: Ticks,
    /// When a full table of clients may be swept again.
    sweep_at: Ticks,
    /// The buffer for sealing.
    outgoing: Vec<u8>,
    /// The last datagram for each receiver whose handshake is incomplete.
    waiting: Vec<Waiting>,
    /// A client's last handshake with each server, unless that was long ago.
    met: Vec<(SocketAddr, Ticks)>,
    /// The server with which a client has begun a handshake, until that ends.
    greeted: Option<SocketAddr>,
}

/// The sealing of a member, with a table of clients.
pub type MemberSealing = Sealing<CLIENTS>;
/// The sealing of a client.
pub type ClientSealing = Sealing<0>;

struct Waiting {
    to: Addressee,
    datagram: Vec<u8>,
    /// The last greeting that it was sent.
    greeting: Option<[u8; MEETING_BYTES]>,
}

/// The receiver of a datagram.
#[derive(Clone, Copy, Debug)]
pub struct Addressee {
    /// `None` unless a member addresses another member.
    pub id: Option<NodeId>,
    /// Its address.
    pub at: Endpoint,
}

impl Addressee {
    const fn destination(self) -> Destination<SocketAddr> {
        match self.id {
            Some(id) => Destination::Peer(id, Address::EMPTY),
            None => Destination::Client(self.at.remote),
        }
    }

    fn is(self, met: &Destination<SocketAddr>) -> bool {
        match met {
            Destination::Peer(id, _) => self.id == Some(*id),
            Destination::Client(at) => self.id.is_none() && self.at.remote == *at,
        }
    }
}

/// Sends a sealed datagram.
pub type Transmit<'a> = &'a mut dyn FnMut(Endpoint, &[u8]);

impl<const CLIENTS: usize> Sealing<CLIENTS> {
    /// Creates the sealing of a member with this id and heartbeat, or of a client.
    ///
    /// # Errors
    /// If the keys cannot be used together, or not by a member.
    pub fn new(keyring: &Keyring, id: Option<NodeId>, heartbeat: Ticks) -> io::Result<Self> {
        let mut salt = [0; 16];
        getrandom::fill(&mut salt).map_err(|error| io::Error::other(error.to_string()))?;
        Self::with_salt(keyring, id, heartbeat, salt)
    }

    /// Like [`new`](Self::new), but with a salt that the caller has drawn and never uses again.
    pub(crate) fn with_salt(
        keyring: &Keyring,
        id: Option<NodeId>,
        heartbeat: Ticks,
        salt: [u8; 16],
    ) -> io::Result<Self> {
        let (version, beat) = (keyring.version(), heartbeat.max(MIN_HEARTBEAT));
        let envelope = Envelope::new(&keyring.secrets(), salt, id, beat);
        let envelope = Box::new(envelope.map_err(|error| io::Error::other(error.to_string()))?);
        let keyring = keyring.clone();
        let (outgoing, waiting) = (Vec::new(), Vec::new());
        Ok(Self {
            envelope,
            keyring,
            version,
            now: Ticks(0),
            sweep_at: Ticks(0),
            outgoing,
            waiting,
            met: Vec::new(),
            greeted: None,
        })
    }

    /// The name of the key that seals; zero if nothing is sealed.
    pub fn key_name(&self) -> u8 {
        self.envelope.key_name()
    }

    pub(crate) fn spare_keys(&self) -> SpareKeys {
        self.envelope.spare_keys()
    }

    fn pass_time(&mut self, now: Ticks) {
        self.envelope.tick(now.since(self.now));
        self.now = now;
        let version = self.keyring.version();
        if version != self.version {
            self.version = version;
            if let Err(error) = self.envelope.replace_keys(&self.keyring.secrets()) {
                warn!("the keys are unchanged: {error}");
            }
        }
    }

    /// Sends a datagram, or queues it until the handshake with its receiver completes.
    pub fn send(&mut self, to: Addressee, datagram: &[u8], now: Ticks, transmit: Transmit<'_>) {
        self.pass_time(now);
        let mut greeting = [0; MEETING_BYTES];
        let is_new = self.envelope.greet(to.destination(), &mut greeting);
        let greeting = if is_new { Some(greeting) } else { self.repeat_greeting(to) };
        greeting.iter().for_each(|greeting| transmit(to.at, greeting));
        // A known member that needs another handshake may have restarted. Its new process cannot
        // open this datagram, so it is sent again after the handshake.
        // Any receiver drops one that the end of a handshake overtakes.
        let may_be_lost = match to.id {
            Some(_) => greeting.is_some(),
            None => self.greeted == Some(to.at.remote) && !is_new,
        };
        if is_new && to.id.is_none() {
            self.greeted = Some(to.at.remote);
        }
        if self.seal(to, datagram, transmit) && !may_be_lost {
            return;
        }
        let waiting = self.waiting.iter_mut().find(|waiting| waiting.to.is(&to.destination()));
        if let Some(waiting) = waiting {
            (waiting.to, waiting.greeting) = (to, greeting.or(waiting.greeting));
            waiting.datagram.clear();
            waiting.datagram.extend_from_slice(datagram);
        } else if self.waiting.len() < MAX_NODES {
            self.waiting.push(Waiting { to, datagram: datagram.to_vec(), greeting });
        }
    }

    /// Like [`send`](Self::send), for a client that has no reason to think that the server has
    /// restarted. The envelope would take its own pause for the server's silence, and greet.
    pub(crate) fn send_on_trust(
        &mut self,
        to: Addressee,
        datagram: &[u8],
        now: Ticks,
        transmit: Transmit<'_>,
    ) {
        self.pass_time(now);
        let is_fresh = self.met.iter().any(|it| it.0 == to.at.remote && now.since(it.1) < TRUST);
        if !(is_fresh && self.seal(to, datagram, transmit)) {
            self.send(to, datagram, now, transmit);
        }
    }

    /// The envelope limits greetings per member, but a member may be looked for at several addresses.
    fn repeat_greeting(&self, to: Addressee) -> Option<[u8; MEETING_BYTES]> {
        let waiting = self.waiting.iter().find(|waiting| waiting.to.is(&to.destination()))?;
        waiting.greeting.filter(|_| waiting.to.at.remote != to.at.remote)
    }

    /// Whether a datagram for this receiver is queued until a handshake completes.
    pub(crate) fn is_waiting(&self, to: Addressee) -> bool {
        self.waiting.iter().any(|waiting| waiting.to.is(&to.destination()))
    }

    fn seal(&mut self, to: Addressee, datagram: &[u8], transmit: Transmit<'_>) -> bool {
        // The previous content is overwritten.
        self.outgoing.resize(datagram.len() + ENVELOPE_BYTES, 0);
        self.outgoing[ENVELOPE_FRONT..][..datagram.len()].copy_from_slice(datagram);
        let sealed = self.envelope.seal(to.destination(), &mut self.outgoing, datagram.len());
        let sealed = sealed.and_then(|range| self.outgoing.get(range));
        sealed.map(|sealed| transmit(to.at, sealed)).is_some()
    }

    /// Opens a datagram in place. Returns the length of its content, unless it is part of a
    /// handshake.
    ///
    /// # Errors
    /// The reason that it is dropped.
    pub fn open(
        &mut self,
        from: Endpoint,
        datagram: &mut [u8],
        now: Ticks,
        transmit: Transmit<'_>,
    ) -> Result<Option<usize>, Refused> {
        self.pass_time(now);
        let opened = self.envelope.open(from.remote, datagram);
        // The envelope counts in heartbeats, which may be seconds.
        if CLIENTS > 0 && opened == Err(Refused::Full) && now >= self.sweep_at {
            self.sweep_at = now.plus(CLIENT_IDLE);
            self.envelope.forget_clients(CLIENT_IDLE);
        }
        let met = match opened? {
            Opened::Datagram(text) => {
                let length = text.len();
                datagram.copy_within(text, 0);
                return Ok(Some(length));
            }
            Opened::Answer { length, met } => {
                transmit(from, datagram.get(..length).unwrap_or_default());
                met
            }
            Opened::Met(met) => Some(met),
        };
        if CLIENTS == 0 && met.is_some() {
            self.greeted.take_if(|server| *server == from.remote);
            self.met.retain(|(server, at)| *server != from.remote && now.since(*at) < TRUST);
            self.met.push((from.remote, now));
        }
        let at = met.and_then(|met| self.waiting.iter().position(|waiting| waiting.to.is(&met)));
        if let Some(at) = at {
            let Waiting { to, datagram, .. } = self.waiting.swap_remove(at);
            self.seal(to, &datagram, transmit);
        }
        Ok(None)
    }
}

/// The maximum number of clients within ten seconds.
const CLIENTS: usize = MAX_SESSIONS as usize;
/// An active client proves that it is alive twice within this time.
const CLIENT_IDLE: Ticks = Ticks(5_000_000);
/// How long a client relies on a handshake. As in the envelope, that is half of the time for which
/// every server accepts it.
const TRUST: Ticks = MIN_HEARTBEAT.times(50);
/// The heartbeat that clients assume, since they do not know the cluster's.
const MIN_HEARTBEAT: Ticks = Ticks(50_000);

#[cfg(test)]
mod tests {
    use coracle::Key;

    use super::*;
    use crate::addressing::loopback;

    /// Sends a datagram from this port, and completes the handshake. Returns whether `receiver` has
    /// opened the datagram.
    fn exchange<const CLIENTS: usize>(
        (sender, port): (&mut Sealing<CLIENTS>, u16),
        (receiver, id): (&mut Sealing<2>, Option<NodeId>),
        datagram: &[u8],
        now: Ticks,
    ) -> bool {
        let (at, from) = (loopback(1).into(), loopback(port).into());
        let (mut sent, mut answers) = (Vec::new(), Vec::<Vec<u8>>::new());
        sender.send(Addressee { id, at }, datagram, now, &mut |_, it| sent.push(it.to_vec()));
        while !sent.is_empty() {
            let answer = &mut |_, it: &[u8]| answers.push(it.to_vec());
            if let Ok(Some(_)) = receiver.open(from, &mut sent.remove(0), now, answer) {
                return true;
            }
            for mut answer in answers.drain(..) {
                let opened = sender.open(at, &mut answer, now, &mut |_, it| sent.push(it.to_vec()));
                assert!(matches!(opened, Ok(None) | Err(Refused::Misdirected)), "{opened:?}");
            }
        }
        false
    }

    /// Whether a new client's first datagram reaches the member.
    fn is_served(member: &mut Sealing<2>, keys: &Keyring, port: u16, now: Ticks) -> bool {
        let mut client = ClientSealing::new(keys, None, Ticks(0)).unwrap();
        let mut asker = crate::platform::client(&[crate::addressing::server(loopback(1))]).unwrap();
        asker.status(None).unwrap();
        let buffer = &mut [0; 1500];
        let Some(coracle::ClientEvent::Send { datagram, .. }) = asker.poll(buffer) else {
            panic!()
        };
        exchange((&mut client, port), (member, None), datagram, now)
    }

    /// Sends to the member `id` at the address of `receiver`. Returns whether that has opened it.
    fn deliver(sender: &mut Sealing<2>, id: u32, receiver: &mut Sealing<2>) -> bool {
        exchange((sender, 2), (receiver, Some(NodeId(id))), b"text", Ticks(1))
    }

    #[test]
    fn a_stray_node_at_one_members_address_does_not_end_the_session_of_another() {
        let keys = Keyring::new(&[Key::Member([7; 32])]);
        let [mut leader, mut real, mut stray] =
            [1, 3, 3].map(|id| Sealing::new(&keys, Some(NodeId(id)), MIN_HEARTBEAT).unwrap());
        assert!(deliver(&mut leader, 3, &mut real));
        assert!(!deliver(&mut leader, 2, &mut stray));
        assert!(deliver(&mut leader, 3, &mut real));
    }

    #[test]
    fn a_full_table_of_clients_empties_in_seconds_whatever_the_heartbeat() {
        let keys = Keyring::new(&[Key::Member([7; 32])]);
        let mut member = Sealing::new(&keys, Some(NodeId(1)), Ticks(1_000_000)).unwrap();
        let served = [(2, 0), (3, 0), (4, 1), (5, 7), (6, 7)]
            .map(|(port, second)| is_served(&mut member, &keys, port, Ticks(second * 1_000_000)));
        assert_eq!(served, [true, true, false, false, true]);
    }
}
