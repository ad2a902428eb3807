//! Asks a cluster which machines it has, so that a survey can ask those.

use std::collections::BTreeSet;
use std::io;

use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::{encode, place};
use coracle_server::{MemberList, Session};
use coracle_store::Client;

use super::PROBE;
use crate::settings::machines::{Machine, Registry};

/// The machines that a cluster has registered, and those that are its members now.
pub struct Membership {
    pub registry: Registry,
    pub members: Vec<Machine>,
}

impl Membership {
    /// Asks a cluster, which must have a leader.
    pub fn read(client: &mut Client) -> io::Result<Self> {
        let ports: BTreeSet<_> =
            client.session().servers().iter().map(|it| it.address.port()).collect();
        let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
        let fail = |why: String| {
            io::Error::other(format!(
                "cannot ask the cluster: {why}. Check that a majority of its nodes is running, that \
             firewalls let UDP through to port {}, and that the invitation is current",
                ports.join(" and ")
            ))
        };
        let registry = Registry::read(client).map_err(|error| fail(error.to_string()))?;
        // A restored node lists its address only after it has run for a moment.
        for attempt in 0..ADDRESS_ATTEMPTS {
            let mut listing =
                client.session().listing(PROBE).map_err(|failure| fail(failure.why()))?;
            if attempt >= ATTEMPTS_BEFORE_LOCATING {
                locate(&mut listing.list, client.session());
            }
            let members = registry.members(&listing.list);
            if members.iter().any(|member| !member.witness) {
                return Ok(Self { registry, members });
            }
            client.session().sleep(PROBE / 10);
        }
        Err(io::Error::other("the cluster lists no server's address yet: try again"))
    }
}

/// Gives a lone server without an address the one at which it answers. If its name means a loopback address
/// there, it learns its own only from a second member.
fn locate(list: &mut MemberList, session: &Session) {
    if let [only] = &mut list.members[..]
        && place(&only.address).is_none()
    {
        let statuses = session.statuses_at(session.servers().iter().map(|it| it.address), PROBE);
        if let Some((at, _)) = statuses.iter().find(|(_, status)| status.member == only.member) {
            only.address = encode(*at);
        }
    }
}

const ADDRESS_ATTEMPTS: usize = 150;
/// A node that knows its address has listed it by then.
const ATTEMPTS_BEFORE_LOCATING: usize = 25;
