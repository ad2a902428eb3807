//! Logs the addresses to which sending fails. A single failure is normal; repeated ones indicate a
//! wrong route, a firewall, or an interface that is down.

use std::io;
use std::net::SocketAddr;

use coracle::Ticks;
use log::{debug, info, warn};

/// The addresses to which sending has failed recently.
#[derive(Default)]
pub struct Unsent {
    all: Vec<Refused>,
}

struct Refused {
    to: SocketAddr,
    since: Ticks,
    last: Ticks,
    /// The first send since the last failure.
    sent_at: Option<Ticks>,
    is_logged: bool,
}

impl Unsent {
    /// Records a send, before its outcome is known.
    #[inline]
    pub fn on_sent(&mut self, to: SocketAddr, now: impl FnOnce() -> Ticks) {
        if let Some(refused) = self.all.iter_mut().find(|refused| refused.to == to) {
            refused.sent_at.get_or_insert_with(now);
        }
    }

    /// Records a failed send.
    #[cold]
    pub fn on_refused(&mut self, to: SocketAddr, error: &io::Error, now: Ticks) {
        debug!("a datagram to {to} is lost: {error}");
        let Some(refused) = self.all.iter_mut().find(|refused| refused.to == to) else {
            if self.all.len() < MAX_DESTINATIONS {
                self.all.push(Refused {
                    to,
                    since: now,
                    last: now,
                    sent_at: None,
                    is_logged: false,
                });
            }
            return;
        };
        refused.last = now;
        refused.sent_at = None;
        if !refused.is_logged && now.since(refused.since) >= LONG {
            refused.is_logged = true;
            warn!("this machine cannot send datagrams to {to}: {error}");
        }
    }

    /// Forgets the addresses that work again, or are no longer used.
    pub fn update(&mut self, now: Ticks) {
        if !self.all.is_empty() {
            self.forget(now);
        }
    }

    #[cold]
    fn forget(&mut self, now: Ticks) {
        self.all.retain(|refused| {
            if !refused.is_logged {
                return now.since(refused.last) < LONG.times(2);
            }
            // A pause proves nothing: the addresses of a silent member are tried in turn.
            let works = refused.sent_at.is_some_and(|sent_at| now.since(sent_at) >= LONG);
            if works {
                info!("datagrams to {} can be sent again", refused.to);
            }
            !works && now.since(refused.last) < UNUSED
        });
    }
}

/// How long failures must persist before they are logged.
const LONG: Ticks = Ticks(1_000_000);
/// After this time without a failure or a success, an address is forgotten silently.
const UNUSED: Ticks = Ticks(600_000_000);
/// More than the number of members, to leave space for clients.
const MAX_DESTINATIONS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_on_is_told_once_and_forgotten_when_it_is_over() {
        let (to, error) = ("127.0.0.1:7".parse().unwrap(), io::Error::other("no route"));
        let mut unsent = Unsent::default();
        let at = |unsent: &mut Unsent, now| {
            unsent.on_refused(to, &error, Ticks(now));
            unsent.all[0].is_logged
        };
        assert!(!at(&mut unsent, 0) && !at(&mut unsent, 999_999), "it may be a moment's trouble");
        assert!(at(&mut unsent, 1_000_000));
        unsent.update(Ticks(60_000_000));
        assert_eq!(unsent.all.len(), 1, "nothing was sent meanwhile");
        unsent.on_sent(to, || Ticks(60_000_000));
        at(&mut unsent, 60_000_001);
        unsent.update(Ticks(70_000_000));
        assert_eq!(unsent.all.len(), 1, "that send has failed too");
        unsent.on_sent(to, || Ticks(70_000_000));
        unsent.update(Ticks(71_000_000));
        assert!(unsent.all.is_empty());
    }
}
