//! Keeps the addresses that a witness learns across its restarts.

use std::cmp::Reverse;
use std::net::SocketAddr;

use coracle::{NodeId, RoleName, StateMachine, Ticks};

use super::{Contact, Contacts};
use crate::addressing::roster::Roster;
use crate::platform::HostNode;
use crate::storage::{Peers, peers};

impl Contacts {
    /// Loads a witness's addresses on the first call, and stores them whenever they change.
    pub fn persist<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        roster: &Roster,
        now: Ticks,
    ) {
        let (is_blank, is_witness) =
            (node.raft().role() == RoleName::Blank, node.raft().is_witness());
        let Some(notes) = node.storage_mut().notes().filter(|_| is_witness) else { return };
        if self.stored.is_none() {
            let peers = peers::load(notes);
            // The file of a blank witness is left over from another cluster.
            self.restore(if is_blank { &[] } else { &peers });
            self.stored = Some(peers);
        }
        if !is_blank && self.learn(roster, now) {
            let peers = self.latest(roster);
            if self.stored.as_ref() != Some(&peers) {
                peers::store(notes, &peers);
                self.stored = Some(peers);
            }
        }
    }

    /// The addresses at which a witness has last found the others.
    pub fn learned(&self) -> impl Iterator<Item = SocketAddr> {
        self.all.iter().filter_map(|contact| contact.learned)
    }

    fn restore(&mut self, peers: &[(NodeId, SocketAddr)]) {
        for &(id, address) in peers {
            match self.all.iter_mut().find(|contact| contact.id == id) {
                Some(contact) => contact.learned = Some(address),
                None => {
                    self.add(Contact { learned: Some(address), ..Contact::new(id, Some(address)) });
                }
            }
        }
    }

    /// Notes where members are heard, and where those were listed that the options do not name.
    /// Returns whether anything has changed.
    fn learn(&mut self, roster: &Roster, now: Ticks) -> bool {
        let mut has_changed = false;
        for contact in self.all.iter_mut().filter(|it| it.address != it.learned) {
            let is_unnamed = roster.others.iter().all(|peer| peer.id != contact.id);
            if !contact.is_silent(now, self.silence) || is_unnamed && contact.learned.is_none() {
                (contact.learned, has_changed) = (contact.address, true);
            }
        }
        has_changed
    }

    /// The most recently heard members whose addresses are not those in the options, by id.
    fn latest(&self, roster: &Roster) -> Peers {
        let mut all: Vec<&Contact> = self.all.iter().collect();
        all.sort_by_key(|contact| Reverse(contact.heard));
        let is_given =
            |&(id, at): &_| roster.others.iter().any(|it| (it.id, it.address) == (id, Some(at)));
        let learned = all.iter().filter_map(|contact| Some((contact.id, contact.learned?)));
        let mut peers: Peers = learned.filter(|peer| !is_given(peer)).take(MAX_STORED).collect();
        peers.sort_unstable();
        peers
    }
}

/// A witness is not told of removals, so former members leave the file only by being pushed out.
const MAX_STORED: usize = 8;
