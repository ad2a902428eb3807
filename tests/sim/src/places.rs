//! Actual and believed addresses. Peers send to a moved member's old address until they hear from
//! the new one or resolve its name again.

use crate::network::NODES;
use crate::queue::Micros;

/// An address, represented by the number of times that the machine has moved.
pub type Place = u32;

/// A datagram's source and destination addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Way {
    /// The sender's address.
    pub from: Place,
    /// The receiver's address, as the sender knows it.
    pub to: Place,
}

/// The actual and believed addresses of all nodes.
#[derive(Clone, Debug)]
pub struct Places {
    at: [Place; NODES],
    /// Each node's address for each peer, and when it last heard the peer there.
    known: [[(Place, Option<Micros>); NODES]; NODES],
    /// How long a peer must be silent before its address may change.
    pub silence: Micros,
}

impl Places {
    /// Starts with every node at its resolved address.
    #[must_use]
    pub const fn new(silence: Micros) -> Self {
        Self { at: [0; NODES], known: [[(0, None); NODES]; NODES], silence }
    }

    /// Moves a node to a new address.
    pub fn go(&mut self, node: usize) {
        self.at[node] += 1;
    }

    /// Whether a datagram sent this way reaches the node.
    #[must_use]
    pub const fn reaches(&self, node: usize, way: Way) -> bool {
        self.at[node] == way.to
    }

    /// The addresses that one node uses to reach another.
    #[must_use]
    pub const fn way(&self, from: usize, to: usize) -> Way {
        Way { from: self.at[from], to: self.known[from][to].0 }
    }

    /// Like `way`, but with the receiver's actual address.
    #[must_use]
    pub const fn shortcut(&self, from: usize, to: usize) -> Way {
        Way { from: self.at[from], to: self.at[to] }
    }

    /// Records that a node heard a peer at `place`. A peer recently heard elsewhere keeps that
    /// address, since the datagram may be old.
    pub fn hear(&mut self, node: usize, from: usize, place: Place, now: Micros) {
        let known = &mut self.known[node][from];
        let is_silent = known.1.is_none_or(|heard| now.0 - heard.0 >= self.silence.0);
        if known.0 == place || is_silent {
            *known = (place, Some(now));
        }
    }

    /// Resolves the names of silent peers again, or of all peers after a restart.
    pub fn look_up(&mut self, node: usize, now: Micros, is_new: bool) {
        for (known, at) in self.known[node].iter_mut().zip(self.at) {
            let is_silent = known.1.is_none_or(|heard| now.0 - heard.0 >= self.silence.0);
            if is_new || is_silent {
                *known = (at, known.1.filter(|_| !is_new));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_moved_is_found_when_it_is_heard_or_looked_up() {
        let mut places = Places::new(Micros(10));
        places.hear(0, 1, 0, Micros(5));
        places.go(1);
        assert!(!places.reaches(1, places.way(0, 1)));
        places.hear(0, 1, 1, Micros(14));
        assert!(!places.reaches(1, places.way(0, 1)), "it was heard elsewhere just now");
        places.hear(0, 1, 1, Micros(15));
        assert!(places.reaches(1, places.way(0, 1)));
        places.go(1);
        places.look_up(0, Micros(24), false);
        assert!(!places.reaches(1, places.way(0, 1)));
        places.look_up(0, Micros(25), false);
        assert!(places.reaches(1, places.way(0, 1)));
        places.go(0);
        places.look_up(1, Micros(25), true);
        assert!(places.reaches(0, places.way(1, 0)));
    }
}
