//! Polls each node's status on its own thread, so that a silent node delays no other.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use coracle::{NodeId, Server, Status};
use coracle_server::internal::SessionInternals;
use log::debug;

use crate::clients::Clients;
use crate::scene::Scene;

/// A node's status, or `None` if it did not answer.
pub type Polled = (NodeId, Option<Status>);

/// The set of polled nodes.
pub struct Pollers {
    clients: Arc<Clients>,
    polled: HashMap<NodeId, (SocketAddr, StopOnDrop)>,
    sender: SyncSender<Polled>,
    receiver: Receiver<Polled>,
}

/// Stops a node's polling thread when it is dropped.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl Pollers {
    /// Creates an empty set.
    pub fn new(clients: Arc<Clients>) -> Self {
        let (sender, receiver) = sync_channel(MAX_ANSWERS);
        Self { clients, polled: HashMap::new(), sender, receiver }
    }

    /// Polls exactly the nodes of this scene from now on.
    pub fn ask(&mut self, scene: &Scene) {
        self.polled.retain(|id, (at, _)| {
            scene.nodes.iter().any(|node| node.id == *id && node.address == *at)
        });
        for node in &scene.nodes {
            if !self.polled.contains_key(&node.id) {
                let is_running = Arc::new(AtomicBool::new(true));
                let poller = Poller {
                    clients: Arc::clone(&self.clients),
                    node: (node.id, node.address),
                    is_running: Arc::clone(&is_running),
                    sender: self.sender.clone(),
                };
                let name = format!("asks {}", node.id);
                match thread::Builder::new().name(name).spawn(move || poller.run()) {
                    Ok(_) => {
                        self.polled.insert(node.id, (node.address, StopOnDrop(is_running)));
                    }
                    Err(error) => debug!("no thread to ask node {}: {error}", node.id),
                }
            }
        }
    }

    /// The results since the last call.
    pub fn answers(&self) -> impl Iterator<Item = Polled> {
        self.receiver.try_iter().take(MAX_ANSWERS)
    }
}

struct Poller {
    clients: Arc<Clients>,
    node: (NodeId, SocketAddr),
    is_running: Arc<AtomicBool>,
    sender: SyncSender<Polled>,
}

impl Poller {
    fn run(self) {
        let (id, address) = self.node;
        let session = self.clients.backend().session();
        let session = session.and_then(|all| all.with_servers(&[Server { address, id: Some(id) }]));
        let mut session = match session {
            Ok(session) => session,
            Err(error) => return debug!("node {id} cannot be asked: {error}"),
        };
        while self.is_running.load(Ordering::Relaxed) {
            let status = session.status(0).ok();
            let pause = if status.is_some() { INTERVAL } else { SILENT_INTERVAL };
            // If the queue is full, the result would be stale anyway.
            let _sent = self.sender.try_send((id, status));
            thread::sleep(pause);
        }
    }
}

const INTERVAL: Duration = Duration::from_millis(100);
const SILENT_INTERVAL: Duration = Duration::from_millis(300);
const MAX_ANSWERS: usize = 256;
