//! A transport with sealing and a random generator, shared by all clients of one session.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::{ENVELOPE_BYTES, Server, Ticks};
use log::debug;
use rand_core::{Rng, SeedableRng};

use super::Transport;
use crate::datagram::Endpoint;
use crate::guards::name::Name;
use crate::keys::keyring::Keyring;
use crate::keys::sealing::{Addressee, ClientSealing};
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{self, HostClient, ticks};

/// Sends and receives datagrams, sealed if there are keys.
pub struct Link {
    pub transport: Box<dyn Transport>,
    pub random: ChaCha8Rng,
    /// The state machine that commands and queries are for.
    pub name: Option<Name>,
    /// While this is set, it gets a copy of each datagram that arrives.
    pub kept: Option<Vec<(SocketAddr, Vec<u8>)>>,
    sealing: Option<(ClientSealing, Keyring)>,
    /// The servers that have been silent since the last request to them.
    unanswered: Vec<SocketAddr>,
    started: Duration,
    /// When to check the key file next.
    reload_at: Duration,
    incoming: Box<[u8]>,
}

/// The result of a wait.
pub enum Received<'a> {
    /// The sender, the content and the time of arrival.
    Datagram(SocketAddr, &'a [u8], Ticks),
    /// Part of a handshake, or a datagram that cannot be opened.
    Other(SocketAddr),
    Timeout,
    /// The wait ended early, usually for a refusal or a waker.
    Error,
}

impl Link {
    pub fn new(mut transport: Box<dyn Transport>, keys: Option<&Keyring>) -> io::Result<Self> {
        let mut random = ChaCha8Rng::from_seed(transport.seed()?);
        let mut salt = [0; 16];
        random.fill_bytes(&mut salt);
        let sealing = keys.map(|keys| {
            ClientSealing::with_salt(keys, None, Ticks(0), salt).map(|it| (it, keys.clone()))
        });
        let incoming = vec![0; usize::from(DATAGRAM_BYTES) + ENVELOPE_BYTES].into();
        let started = transport.now();
        Ok(Self {
            transport,
            random,
            name: None,
            kept: None,
            sealing: sealing.transpose()?,
            unanswered: Vec::new(),
            started,
            reload_at: started,
            incoming,
        })
    }

    /// Opens another link with the same keys.
    pub fn another(&self) -> io::Result<Self> {
        Self::new(self.transport.open()?, self.keys())
    }

    pub fn keys(&self) -> Option<&Keyring> {
        self.sealing.as_ref().map(|(_, keys)| keys)
    }

    /// The time since the link was opened.
    pub fn ticks(&self) -> Ticks {
        ticks(self.transport.now().saturating_sub(self.started))
    }

    /// Creates a client that retries within this range of delays.
    pub fn client(
        &mut self,
        servers: &[Server<SocketAddr>],
        (shortest, longest): (Ticks, Ticks),
    ) -> io::Result<Box<HostClient>> {
        platform::seeded_client(servers, shortest, longest, ChaCha8Rng::from_rng(&mut self.random))
    }

    /// Sends a request. A server that has not answered the last one may have restarted, and is
    /// greeted again.
    pub fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        let is_trusted = !self.unanswered.contains(&to);
        if is_trusted && self.sealing.is_some() {
            self.unanswered.push(to);
        }
        self.transmit(to, datagram, is_trusted);
    }

    /// Sends a request that the server is expected to hold, so that its silence means nothing.
    pub fn send_held(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.transmit(to, datagram, true);
    }

    fn transmit(&mut self, to: SocketAddr, datagram: &[u8], is_trusted: bool) {
        let toggled = self.name.as_ref().and_then(|name| name.toggle(datagram));
        let datagram = toggled.as_deref().unwrap_or(datagram);
        if self.sealing.is_none() {
            return self.transport.send(to, datagram);
        }
        self.reload_keys();
        let (now, to) = (self.ticks(), Addressee { id: None, at: to.into() });
        let transmit = &mut |to: Endpoint, bytes: &[u8]| self.transport.send(to.remote, bytes);
        match &mut self.sealing {
            Some((sealing, _)) if is_trusted => sealing.send_on_trust(to, datagram, now, transmit),
            Some((sealing, _)) => sealing.send(to, datagram, now, transmit),
            None => {}
        }
    }

    /// Whether the last datagram for this server is queued until a handshake completes.
    pub fn is_handshaking(&self, to: SocketAddr) -> bool {
        let to = Addressee { id: None, at: to.into() };
        self.sealing.as_ref().is_some_and(|(sealing, _)| sealing.is_waiting(to))
    }

    fn reload_keys(&mut self) {
        let now = self.transport.now();
        if now >= self.reload_at {
            self.reload_at = now + RELOAD_INTERVAL;
            self.keys().into_iter().for_each(Keyring::reload);
        }
    }

    pub fn receive(&mut self, timeout: Duration) -> Received<'_> {
        let received = self.transport.receive(&mut self.incoming, timeout.max(MIN_WAIT));
        self.accept(received)
    }

    /// Like [`receive`](Self::receive), for what has already arrived.
    pub fn try_receive(&mut self) -> Received<'_> {
        let received = self.transport.try_receive(&mut self.incoming);
        self.accept(received)
    }

    fn accept(&mut self, received: io::Result<(usize, SocketAddr)>) -> Received<'_> {
        match received {
            Ok((length, from)) => {
                let now = self.ticks();
                let datagram =
                    self.unseal(length, from, now).and_then(|it| self.incoming.get(..it));
                if let (Some(datagram), Some(kept)) = (datagram, &mut self.kept)
                    && kept.len() < MAX_KEPT
                {
                    kept.push((from, datagram.to_vec()));
                }
                datagram.map_or(Received::Other(from), |it| Received::Datagram(from, it, now))
            }
            Err(error) if is_timeout(&error) => Received::Timeout,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Received::Error,
            Err(error) => {
                debug!("receiving: {error}");
                Received::Error
            }
        }
    }

    /// Opens the received datagram in place, and returns the length of its content.
    fn unseal(&mut self, length: usize, from: SocketAddr, now: Ticks) -> Option<usize> {
        let Some((sealing, _)) = &mut self.sealing else { return Some(length) };
        let transmit = &mut |to: Endpoint, bytes: &[u8]| self.transport.send(to.remote, bytes);
        let opened = sealing.open(from.into(), self.incoming.get_mut(..length)?, now, transmit);
        let opened = opened.inspect_err(|why| debug!("a datagram from {from} is dropped: {why:?}"));
        opened.ok()?.inspect(|_| self.unanswered.retain(|server| *server != from))
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// The usual delays before a request is sent again.
pub const PACE: (Ticks, Ticks) = (Ticks(20_000), Ticks(200_000));
const MAX_KEPT: usize = 2048;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// A socket takes zero to mean no timeout.
const MIN_WAIT: Duration = Duration::from_micros(1);
