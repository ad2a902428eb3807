//! The interface between a gateway and the program that hosts it.

use std::collections::BTreeMap;
use std::io;

use coracle::NodeId;
use coracle_server::internal::Counted;
use coracle_server::{Handle, Session};
use coracle_store::Store;

use crate::scene::Scene;
use crate::sightings::Sightings;

/// The cluster behind a gateway. Its methods are called from several threads. Those for
/// sessions must not wait for the network.
pub trait Backend: Send + Sync + 'static {
    /// Opens a session with the cluster.
    ///
    /// # Errors
    /// If no socket is available.
    fn session(&self) -> io::Result<Session>;

    /// Whether a session that this backend has opened uses an address that its node has left.
    fn is_outdated(&self, _session: &Session) -> bool {
        false
    }

    /// The member that runs in this process, if there is one. The gateway asks once, and keeps the
    /// handle until it stops.
    ///
    /// With a member, the store's requests need no thread and no socket, and a gateway serves
    /// 10,000 watches instead of 200.
    fn member(&self) -> Option<Handle<Store>> {
        None
    }

    /// The local node's traffic counters, for its metrics. `None` if the gateway serves a whole
    /// cluster.
    fn traffic(&self) -> Option<Counted> {
        None
    }

    /// The name of each member's machine, where that is known.
    fn names(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The nodes and the network, for the live page.
    fn scene(&self) -> Scene {
        Scene::default()
    }

    /// Starts reporting the nodes' datagrams to this sink, or stops if it is `None`.
    fn observe(&self, _there: Option<Sightings>) {}

    /// Runs a line of the cluster's prompt, and returns its output or error. `None` if the program
    /// has no prompt.
    fn order(&self, _line: &str) -> Option<Result<String, String>> {
        None
    }
}

/// A backend for tests whose requests need no cluster.
#[cfg(test)]
pub(crate) struct NoCluster;

#[cfg(test)]
impl Backend for NoCluster {
    fn session(&self) -> io::Result<Session> {
        Err(io::Error::other("no cluster"))
    }
}
