//! Searches for silent members by their names, and by asking other nodes.

use std::io;
use std::net::SocketAddr;

use coracle::{Epoch, NodeId, Ticks};

use crate::addressing::address_among;
use crate::inquiry::{Inquiries, Task};
use crate::member::maintenance::joining::resolve_servers;
use crate::member::maintenance::other_cluster::is_foreign;

/// A member's address, or why it was not found.
pub type Found = (NodeId, io::Result<SocketAddr>);

/// The searches in progress, at most one per id.
pub struct Names {
    /// This member's address. Others must be of its family.
    listen: SocketAddr,
    inquiries: Inquiries,
    searches: Vec<(NodeId, Task<Vec<Found>>)>,
}

impl Names {
    pub const fn new(listen: SocketAddr, inquiries: Inquiries) -> Self {
        Self { listen, inquiries, searches: Vec::new() }
    }

    /// Resolves a member's name again. Of several addresses, `present` is preferred.
    pub fn ask(&mut self, id: NodeId, name: &str, present: Option<SocketAddr>) {
        let (name, listen, inquiries) = (name.to_owned(), self.listen, self.inquiries.clone());
        self.start(id, async move {
            let results = inquiries.resolve(&[&name], LOOKUP_LIMIT).await.into_iter();
            results
                .map(|it| (id, it.and_then(|it| address_among(&name, &it, listen, present))))
                .collect()
        });
    }

    /// Asks the servers of this list for their ids and their members. `id` is this member's.
    pub fn ask_all(&mut self, id: NodeId, list: &str, epoch: Epoch) {
        self.start(id, identify(self.inquiries.clone(), list.to_owned(), self.listen, epoch));
    }

    /// Returns those of the candidates at which that member of this epoch answers.
    pub fn probe(
        &self,
        mut candidates: Vec<(NodeId, SocketAddr)>,
        epoch: Epoch,
    ) -> Task<Vec<(NodeId, SocketAddr)>> {
        let inquiries = self.inquiries.clone();
        Task::new(async move {
            let addresses: Vec<_> = candidates.iter().map(|(_, address)| *address).collect();
            let answers = ids_at(&inquiries, &addresses, epoch).await;
            candidates.retain(|candidate| answers.contains(candidate));
            candidates
        })
    }

    fn start(&mut self, id: NodeId, search: impl Future<Output = Vec<Found>> + 'static) {
        if self.searches.iter().all(|(other, _)| *other != id) {
            self.searches.push((id, Task::new(search)));
        }
    }

    /// Advances the searches, and returns their results.
    pub fn poll(&mut self) -> Vec<Found> {
        let found = self.searches.iter_mut().filter_map(|(_, search)| search.poll());
        let found = found.flatten().collect();
        self.searches.retain(|(_, search)| search.is_running());
        found
    }
}

async fn identify(
    inquiries: Inquiries,
    list: String,
    listen: SocketAddr,
    epoch: Epoch,
) -> Vec<Found> {
    // The search is repeated for as long as a member is silent.
    let Ok(servers) = resolve_servers(&inquiries, &list, listen).await else { return Vec::new() };
    let mut found = ids_at(&inquiries, &servers, epoch).await;
    let answering: Vec<SocketAddr> = found.iter().map(|(_, address)| *address).collect();
    // A leader that has moved too knows only this member's old address, and sends it nothing.
    if let Ok(listed) = inquiries.members(&answering, ANSWER_LIMIT).await {
        for (id, address) in listed.list.places() {
            if found.iter().all(|(other, _)| *other != id) {
                found.push((id, address));
            }
        }
    }
    found.into_iter().map(|(id, address)| (id, Ok(address))).collect()
}

/// The ids of the nodes at these addresses, except for those of other clusters.
async fn ids_at(
    inquiries: &Inquiries,
    addresses: &[SocketAddr],
    epoch: Epoch,
) -> Vec<(NodeId, SocketAddr)> {
    let statuses = inquiries.statuses(addresses, ANSWER_LIMIT).await.into_iter();
    let ours = statuses.filter(|(_, status)| !is_foreign(epoch, status.epoch));
    ours.map(|(address, status)| (status.member.id, address)).collect()
}

const LOOKUP_LIMIT: Ticks = Ticks(60_000_000);
const ANSWER_LIMIT: Ticks = Ticks(2_000_000);
