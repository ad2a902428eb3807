//! Moves the socket when the name that the member listens on gets another address, as a container's
//! does when it is reconnected to its network.

use std::net::SocketAddr;

use coracle::Ticks;
use log::{debug, info, warn};

use crate::addressing::roster::{Roster, is_external};
use crate::environment::{Network, Outbox};
use crate::inquiry::Inquiries;
use crate::member::contacts::Names;

/// The lookups of the member's own name.
pub struct Rebinding {
    names: Names,
    check_at: Ticks,
    /// The last address that could not be bound, which has been logged.
    refused: Option<SocketAddr>,
}

impl Rebinding {
    pub fn new(roster: &Roster, inquiries: Inquiries) -> Self {
        Self { names: Names::new(roster.listen, inquiries), check_at: INTERVAL, refused: None }
    }

    /// Looks the name up while the member may be unreachable. A healthy one asks no name server.
    pub fn look_up(
        &mut self,
        roster: &Roster,
        has_leader: bool,
        network: &dyn Network,
        now: Ticks,
    ) {
        let Some(name) = roster.own_name.as_ref().filter(|_| now >= self.check_at) else { return };
        self.check_at = now.plus(INTERVAL);
        // A sole voter goes on leading without its address.
        if !has_leader || !network.has_address(roster.listen.ip()) {
            self.names.ask(roster.id, name, Some(roster.listen));
        }
    }

    /// Binds the address that a lookup has found, and returns it if it is new.
    pub fn poll(&mut self, roster: &Roster, out: &mut dyn Outbox) -> Option<SocketAddr> {
        let (id, found) = self.names.poll().pop()?;
        let found =
            found.inspect_err(|error| debug!("node {id} stays where it is: {error}")).ok()?;
        if found == roster.listen || !is_external(found) {
            return None;
        }
        let name = roster.own_name.as_deref()?;
        if let Err(error) = out.rebind(found) {
            if self.refused.replace(found) != Some(found) {
                warn!("{name} now means {found}, but node {id} cannot listen there: {error}");
            }
            return None;
        }
        self.refused = None;
        info!("Node {id} listens on {found} instead of {}, since {name} has moved", roster.listen);
        Some(found)
    }
}

const INTERVAL: Ticks = Ticks(2_000_000);
