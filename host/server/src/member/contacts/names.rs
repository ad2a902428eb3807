//! Looks members up on other threads, since that may take long.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use coracle::{NodeId, Server};
use log::warn;
use mio::Waker;

use crate::address::{address_again, known_servers, place, server};
use crate::event_loop::wake;
use crate::keyring::Keyring;
use crate::session::Session;

/// Where a member is, or why that is not known.
pub type Found = (NodeId, io::Result<SocketAddr>);

/// Members that are being looked up.
pub struct Names {
    /// The address of this member, whose family the others' must have.
    own: SocketAddr,
    waker: Arc<Waker>,
    /// What seals datagrams in this cluster, if they are sealed.
    keys: Option<Keyring>,
    tell: Sender<(NodeId, Vec<Found>)>,
    told: Receiver<(NodeId, Vec<Found>)>,
    /// For which members there is no answer yet.
    asked: Vec<NodeId>,
    /// Whether it was said that there are no threads.
    is_told: bool,
}

impl Names {
    /// For a member that listens here, the waker of its loop, and its keys.
    pub fn new(own: SocketAddr, waker: Arc<Waker>, keys: Option<Keyring>) -> Self {
        let (tell, told) = channel();
        Self { own, waker, keys, tell, told, asked: Vec::new(), is_told: false }
    }

    /// Looks up where the member with this name is, which was at `present`.
    pub fn ask(&mut self, id: NodeId, name: &str, present: Option<SocketAddr>) {
        let (name, own) = (name.to_owned(), self.own);
        self.begin(id, move || vec![(id, address_again(&name, own, present))]);
    }

    /// Asks the nodes of this list who they are, on behalf of this one.
    pub fn ask_all(&mut self, id: NodeId, list: &str) {
        let (list, own, keys) = (list.to_owned(), self.own, self.keys.clone());
        self.begin(id, move || who_is_at(&known_servers(&list, own, PATIENCE), keys.as_ref()));
    }

    fn begin(&mut self, id: NodeId, look_up: impl FnOnce() -> Vec<Found> + Send + 'static) {
        if self.asked.contains(&id) {
            return;
        }
        let (tell, waker) = (self.tell.clone(), Arc::clone(&self.waker));
        let begun = thread::Builder::new().name("names".to_owned()).spawn(move || {
            // The member may have ended meanwhile.
            let _told = tell.send((id, look_up()));
            wake(&waker);
        });
        match begun {
            Ok(_) => self.asked.push(id),
            Err(error) => {
                if !std::mem::replace(&mut self.is_told, true) {
                    warn!("names of other nodes cannot be looked up again: {error}");
                }
            }
        }
    }

    /// What was found since.
    pub fn found(&mut self) -> Option<Vec<Found>> {
        let (id, found) = self.told.try_recv().ok()?;
        self.asked.retain(|asked| *asked != id);
        Some(found)
    }
}

/// The nodes that answer at these addresses, and the other members that their cluster lists.
fn who_is_at(addresses: &[SocketAddr], keys: Option<&Keyring>) -> Vec<Found> {
    let ask = |servers: &[Server<SocketAddr>]| {
        let mut session = Session::open(servers, keys).ok()?;
        session.limit(PATIENCE);
        Some(session)
    };
    let at = |address: &SocketAddr| {
        let mut session = ask(&[server(*address)])?;
        session.status_of_any().ok()?;
        Some((session.answered_by()?, Ok(*address)))
    };
    let mut found: Vec<Found> = addresses.iter().filter_map(at).collect();
    let answering = found.iter().flat_map(|(_, address)| address).copied().map(server);
    let answering: Vec<_> = answering.collect();
    // A leader that has moved too knows this member at its old address, and sends it nothing.
    let list = ask(&answering).and_then(|mut session| session.members().ok());
    for member in list.iter().flat_map(|list| list.members.iter()) {
        let id = member.member.id;
        if found.iter().all(|(other, _)| *other != id)
            && let Some(address) = place(&member.address)
        {
            found.push((id, Ok(address)));
        }
    }
    found
}

/// How long names may take, and each node that is asked.
const PATIENCE: Duration = Duration::from_secs(2);
