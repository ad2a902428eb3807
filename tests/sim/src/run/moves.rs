//! How hosts handle members that change address.

use coracle::internal::wire;
use coracle::{Checksum, RoleName};

use super::{Event, Run};
use crate::invariants::Verdict;
use crate::peer::Peer;
use crate::places::Way;
use crate::queue::Micros;

impl Run {
    /// Changes a node's address, with or without a restart.
    pub(super) fn go_elsewhere(&mut self, node: usize, restarts: bool) {
        let Some(places) = &mut self.places else { return };
        places.go(node);
        self.counts.add("members that move", 1);
        if restarts {
            self.crash(node, Micros(0));
        }
    }

    /// Whether a datagram's destination address reaches the node. If so, records the sender's.
    pub(super) fn finds(&mut self, from: usize, node: usize, way: Way, datagram: &[u8]) -> bool {
        let Some(places) = &mut self.places else { return true };
        if !places.reaches(node, way) {
            self.counts.add("datagrams to where a member was", 1);
            return false;
        }
        // A sealed datagram reveals nothing until it is opened.
        if self.sealed.is_none() {
            self.hear(from, node, way, datagram);
        }
        true
    }

    /// Records a peer's address.
    pub(super) fn hear(&mut self, from: usize, node: usize, way: Way, datagram: &[u8]) {
        let Some(places) = &mut self.places else { return };
        let Some(peer) = &self.hosts[node].peer else { return };
        let is_from_it = peer.sender(datagram) == Some(self.plan.ids[from]);
        if is_from_it && wire::decode(datagram, &Checksum).is_ok() {
            places.hear(node, from, way.from, self.queue.now());
            let known = places.way(node, from);
            if known.to == way.from && !places.reaches(from, known) {
                self.note_old_address();
            }
        }
    }

    /// Periodically resolves silent members again. A follower needs only its leader.
    pub(super) fn on_search(&mut self) -> Verdict {
        let now = self.queue.now();
        let Some(places) = &mut self.places else { return Ok(()) };
        for (node, host) in self.hosts.iter().enumerate() {
            let searches = |peer: &dyn Peer| {
                peer.raft().role() != RoleName::Follower || peer.leader().is_none()
            };
            if host.peer.as_deref().is_some_and(searches) {
                places.look_up(node, now, false);
            }
        }
        let pause = places.silence;
        self.queue.put_in(pause, Event::Search);
        Ok(())
    }
}
