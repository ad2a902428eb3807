//! Decides which servers hold a waiter's watch, and when it is sent again.
//!
//! Two servers hold it, so that neither a dead one nor a lost reply delays the handover. One is the
//! server that answers the waiter's renewals, usually the leader.
//!
//! A server answers a query after holding it for two seconds, which takes a round of heartbeats. A
//! different query starts that time again. So the watch alternates between two equivalent forms,
//! and keeps its form only when an answer is wanted, as proof that the server still holds it.

use std::net::SocketAddr;
use std::time::Duration;

/// The servers that hold a watch.
#[derive(Debug, Default)]
pub(super) struct Targets {
    /// The driver's servers, starting with the one that answers it.
    servers: Vec<SocketAddr>,
    /// The first server and, if there is one, another.
    targets: Vec<Target>,
    /// The target whose turn is next.
    turn: usize,
}

#[derive(Debug)]
struct Target {
    server: SocketAddr,
    /// Which of the two forms was sent last.
    form: bool,
    has_answered: bool,
    /// From then on an answer is wanted.
    check_at: Duration,
}

impl Targets {
    /// Adopts the driver's servers. Any change starts afresh.
    pub(super) fn follow(&mut self, servers: &[SocketAddr], now: Duration) {
        if self.servers != servers {
            self.servers = servers.to_vec();
            self.targets = servers.iter().take(2).map(|server| Target::new(*server, now)).collect();
        }
    }

    /// Whether two servers have shown lately that they hold the watch. A single one could restart
    /// unnoticed.
    pub(super) fn are_confirmed(&self) -> bool {
        self.targets.len() > 1 && self.targets.iter().all(|target| target.has_answered)
    }

    /// The server that gets the watch next, and its form.
    pub(super) fn next(&mut self, now: Duration) -> Option<(SocketAddr, bool)> {
        let place = self.turn.checked_rem(self.targets.len())?;
        self.turn = place + 1;
        if now >= self.targets[place].check_at.saturating_add(PATIENCE) {
            self.replace(place, now);
        }
        let target = &mut self.targets[place];
        target.form ^= now < target.check_at;
        Some((target.server, target.form))
    }

    /// Notes an answer without changes. Returns the form to send at once if that was awaited; a
    /// server that holds nothing answers at once, and must wait for its turn.
    pub(super) fn on_answer(&mut self, server: SocketAddr, now: Duration) -> Option<bool> {
        let target = self.targets.iter_mut().find(|target| target.server == server)?;
        let was_awaited = now >= target.check_at;
        (target.has_answered, target.check_at) = (true, now.saturating_add(CHECK));
        target.form ^= was_awaited;
        was_awaited.then_some(target.form)
    }

    pub(super) fn on_failure(&mut self, server: SocketAddr, now: Duration) {
        if let Some(place) = self.targets.iter().position(|target| target.server == server) {
            self.replace(place, now);
        }
    }

    /// The first target moves only with the driver. The second takes the next of the other servers.
    fn replace(&mut self, place: usize, now: Duration) {
        let mut server = self.targets[place].server;
        if place > 0 {
            let after = self.servers.iter().skip_while(|it| **it != server).nth(1);
            server = *after.unwrap_or(&self.servers[1]);
        }
        self.targets[place] = Target::new(server, now);
    }
}

impl Target {
    const fn new(server: SocketAddr, now: Duration) -> Self {
        Self { server, form: false, has_answered: false, check_at: now }
    }
}

/// The time from a server's answer until the next one is wanted.
const CHECK: Duration = Duration::from_secs(30);
/// How long that may take: the server's two seconds, a turn, and a round trip.
const PATIENCE: Duration = Duration::from_secs(4);
