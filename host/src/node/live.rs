//! The gateway's backend for a single node, which adds its datagrams and peers for the live page.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle::NodeId;
use coracle_http::Backend;
use coracle_http::internal::{Actor, Fate, Scene, Sightings, Tap};
use coracle_server::internal::address::place;
use coracle_server::internal::{Counted, Roster, Traffic};
use coracle_server::{Handle, Session};
use coracle_store::Store;

use crate::node::http;
use crate::settings::config_file;

/// The node behind a gateway.
pub struct Node {
    node: http::Node,
    /// `None` for a witness.
    member: Option<Handle<Store>>,
    id: NodeId,
    /// The addresses of the others that this node was started with.
    configured: Vec<(NodeId, SocketAddr)>,
    members: Mutex<Members>,
    tap: Tap,
}

/// The member list that the node last reported.
#[derive(Default)]
struct Members {
    listed: Vec<(NodeId, Option<SocketAddr>)>,
    last_query: Option<(Session, Instant)>,
}

impl Node {
    /// Creates the backend for the node of this roster.
    pub fn new(roster: &Roster, member: Option<Handle<Store>>, traffic: Traffic, tap: Tap) -> Self {
        let others = roster.others.iter().filter_map(|peer| Some((peer.id, peer.address?)));
        let configured = others.collect();
        let node = http::Node { listen: roster.listen, traffic };
        Self { node, member, id: roster.id, configured, members: Mutex::default(), tap }
    }

    /// The current members, refreshed periodically.
    fn members(&self) -> Vec<(NodeId, Option<SocketAddr>)> {
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let Members { listed, last_query } = &mut *members;
        if last_query.as_ref().is_some_and(|(_, at)| at.elapsed() < INTERVAL) {
            return listed.clone();
        }
        last_query.take_if(|(session, _)| self.node.is_outdated(session));
        let session =
            last_query.take().map_or_else(|| self.node.session(), |(session, _)| Ok(session));
        if let Ok(mut session) = session {
            session.limit(LIMIT);
            if let Ok(list) = session.members() {
                let current = list.members.iter().map(|it| (it.member.id, place(&it.address)));
                *listed = current.collect();
            }
            *last_query = Some((session, Instant::now()));
        }
        listed.clone()
    }
}

impl Backend for Node {
    fn session(&self) -> io::Result<Session> {
        self.node.session()
    }

    fn is_outdated(&self, session: &Session) -> bool {
        self.node.is_outdated(session)
    }

    fn member(&self) -> Option<Handle<Store>> {
        self.member.clone()
    }

    fn traffic(&self) -> Option<Counted> {
        self.node.traffic()
    }

    fn names(&self) -> BTreeMap<NodeId, String> {
        config_file::adopted_names()
    }

    fn scene(&self) -> Scene {
        let own = (self.id, self.node.address());
        let configured = || std::iter::once(own).chain(self.configured.iter().copied());
        let locate = |(id, listed): (NodeId, Option<SocketAddr>)| {
            configured().find(|(known, _)| *known == id).or_else(|| Some((id, listed?)))
        };
        let members = self.members();
        let known: Vec<(NodeId, SocketAddr)> = if members.is_empty() {
            configured().collect()
        } else {
            members.into_iter().filter_map(locate).collect()
        };
        let actor = |(id, address)| Actor { id, address, fate: Fate::Unknown, process: 0 };
        let mut nodes: Vec<Actor> = known.into_iter().map(actor).collect();
        nodes.sort_unstable_by_key(|node| node.id);
        // A member that is being replaced appears twice.
        nodes.dedup_by_key(|node| node.id);
        Scene { own: Some(self.id), nodes, ..Scene::default() }
    }

    fn observe(&self, receiver: Option<Sightings>) {
        let Some(receiver) = receiver else { return self.tap.close() };
        let id = self.id;
        if let Err(error) = self.tap.open(move |report| receiver.tell(id, report)) {
            log::warn!("this node's datagrams cannot be shown: {error}");
        }
    }
}

/// The interval between member queries, and the timeout of one.
const INTERVAL: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_millis(200);
