//! Where the other members are.
//!
//! A member is known by the name that this one was told at its start, by the address that the log
//! states, and by where its datagrams come from. The first two may be out of date: a name means another
//! address after a machine was replaced, and a container gets a new one with each start. So what is heard
//! counts, and a name is looked up again while its member is silent.

mod names;
mod twin;

use std::net::{IpAddr, SocketAddr};

use coracle::message::Message;
use coracle::wire::{Route, decode};
use coracle::{Address, Configuration, Member, MemberId, NodeId, RoleName, StateMachine, Ticks};
use log::{debug, info, warn};

use super::inquiry::Inquiries;
use crate::address::place;
use crate::limits::MAX_NODES;
use crate::platform::HostNode;
use crate::roster::{Peer, Roster};
use crate::seal::FastChecksum;
use crate::settings::Settings;
use crate::socket::Endpoint;
use names::Found;
pub use names::Names;
use twin::Twin;

/// All other members that this one knows a way to.
pub struct Contacts {
    id: NodeId,
    all: Vec<Contact>,
    names: Names,
    /// The members that this one was told to join: their addresses, without ids.
    joined: Option<String>,
    /// How long a member must be silent before it is looked for elsewhere.
    silence: Ticks,
    /// When to look next whether a member is silent.
    look_at: Ticks,
}

struct Contact {
    id: NodeId,
    /// As this member was told at its start.
    name: Option<String>,
    /// Where it is by its name, or by what this member was told of it.
    told: Option<SocketAddr>,
    /// What the log states.
    stated: Option<SocketAddr>,
    /// Where its datagrams go; where the log says, without this.
    address: Option<SocketAddr>,
    /// The own address at which it was heard.
    own: Option<IpAddr>,
    /// When it was last heard from there.
    heard: Ticks,
    /// Whether its name was not found, and the log says so.
    is_lost: bool,
    /// The incarnation that `address` was learned from, if the configuration did not name it.
    newcomer: Option<MemberId>,
    twin: Twin,
}

impl Contact {
    fn new(id: NodeId, told: Option<SocketAddr>) -> Self {
        let (name, stated, own) = (None, None, None);
        let (heard, newcomer, twin) = (Ticks(0), None, Twin::default());
        Self { id, name, told, stated, address: told, own, heard, is_lost: false, newcomer, twin }
    }

    fn is_silent(&self, now: Ticks, silence: Ticks) -> bool {
        self.heard == Ticks(0) || now.since(self.heard) >= silence
    }
}

impl Contacts {
    /// Starts with the peers of the roster.
    pub fn new(roster: &Roster, settings: &Settings, inquiries: &Inquiries) -> Self {
        let contact = |peer: &Peer| Contact {
            name: peer.name.clone(),
            is_lost: peer.address.is_none(),
            ..Contact::new(peer.id, peer.address)
        };
        Self {
            id: roster.id,
            all: roster.others.iter().map(contact).collect(),
            names: Names::new(roster.listen, inquiries.clone()),
            joined: settings.joined(),
            silence: SILENCE.max(settings.timing.heartbeat.times(3)),
            look_at: Ticks(0),
        }
    }

    /// Where to send what is for this member, which the log states at this address.
    pub fn locate(&self, id: NodeId, stated: &Address) -> Option<Endpoint> {
        let known = self.all.iter().find(|contact| contact.id == id);
        let remote = known.and_then(|contact| contact.address).or_else(|| place(stated))?;
        Some(Endpoint { remote, local: known.and_then(|contact| contact.own) })
    }

    /// The ids and addresses of the other members that `is_wanted`.
    pub fn others<M: StateMachine>(
        &self,
        node: &HostNode<M>,
        is_wanted: impl Fn(&Member) -> bool,
    ) -> Vec<(NodeId, SocketAddr)> {
        let members = node.raft().configuration().members.iter();
        members
            .filter(|it| it.member.id != self.id && is_wanted(it))
            .filter_map(|it| Some((it.member.id, self.locate(it.member.id, &it.address)?.remote)))
            .collect()
    }

    /// Notes that a member is at this address, unless more is known.
    pub fn meet(&mut self, id: NodeId, address: SocketAddr) {
        match self.all.iter_mut().find(|contact| contact.id == id) {
            Some(contact) => {
                contact.address.get_or_insert(address);
            }
            None => self.add(Contact::new(id, Some(address))),
        }
    }

    /// Where the others are, as far as that is known.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> + Clone {
        self.all.iter().filter_map(|contact| contact.address)
    }

    /// Whether the address of some is not known.
    pub fn has_lost(&self) -> bool {
        self.all.iter().any(|contact| contact.address.is_none())
    }

    /// Where a member was heard lately.
    pub fn heard_at(&self, id: NodeId, now: Ticks) -> Option<SocketAddr> {
        let known = self.all.iter().find(|contact| contact.id == id)?;
        known.address.filter(|_| !known.is_silent(now, self.silence))
    }

    /// Takes note of where a datagram comes from. A member that was heard elsewhere lately stays there:
    /// one with several addresses may answer from any of them.
    ///
    /// Returns whether the sender may be a clone of it, and is to be challenged.
    pub fn hear<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        id: NodeId,
        from: Endpoint,
        datagram: &[u8],
        now: Ticks,
    ) -> bool {
        // By id, not by address: another member may have had the address before.
        let raft = node.raft();
        let is_replication = raft.role() == RoleName::Leader || raft.leader() == Some(id);
        let known = self.all.iter_mut().find(|known| known.id == id);
        if let Some(known) = known.filter(|it| is_replication && it.address == Some(from.remote)) {
            (known.heard, known.own) = (now, from.local);
            return false;
        }
        self.hear_elsewhere(id, from, datagram, node.raft().configuration(), now).is_some()
    }

    /// Handles a datagram from a new address, or one that may be from a new incarnation.
    #[cold]
    fn hear_elsewhere(
        &mut self,
        id: NodeId,
        from: Endpoint,
        datagram: &[u8],
        members: &Configuration<MAX_NODES>,
        now: Ticks,
    ) -> Option<NodeId> {
        let (header, message) = decode(datagram, &FastChecksum).ok()?;
        let is_unnamed = |member: &MemberId| members.find(*member).is_none();
        let newcomer = match header.route {
            Route::Full(introduction) => Some(introduction.from).filter(is_unnamed),
            Route::Tagged(_) | Route::Client(_) => None,
        };
        let Some(known) = self.all.iter_mut().find(|known| known.id == id) else {
            let own = from.local;
            self.add(Contact { own, heard: now, newcomer, ..Contact::new(id, Some(from.remote)) });
            return None;
        };
        // A stray process must not keep a member's datagrams from the member.
        let has_precedence = newcomer.is_none() && known.newcomer.as_ref().is_some_and(is_unnamed);
        match known.address {
            Some(before) if before == from.remote => {}
            Some(before) if !known.is_silent(now, self.silence) && !has_precedence => {
                debug!("node {id} is at {before}, and heard from {} too", from.remote);
                if !matches!(message, Message::PreVote(_) | Message::Vote(_) | Message::Hello(_)) {
                    return None;
                }
                known.twin.note(now, self.silence);
                if known.twin.take_report(known.heard, self.silence) {
                    warn!(
                        "node {id} speaks from two addresses, {before} and {}: a second process has its id, such \
                         as a cloned machine. Stop that one, or give it another id and an empty directory",
                        from.remote
                    );
                }
                let is_due = newcomer.is_none() && known.twin.take_challenge(now, self.silence);
                return is_due.then_some(id);
            }
            Some(before) => info!("Node {id} was at {before}, and is at {} now", from.remote),
            None => {}
        }
        (known.address, known.own) = (Some(from.remote), from.local);
        (known.heard, known.is_lost, known.newcomer) = (now, false, newcomer);
        None
    }

    fn add(&mut self, contact: Contact) {
        // Only members are heard, so there are never many more than a cluster has.
        if self.all.len() < 2 * MAX_NODES {
            self.all.push(contact);
        }
    }

    /// Looks for silent members elsewhere: where the log states them, and by their names.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        if now >= self.look_at {
            self.search(node, now);
        }
        for found in self.names.poll() {
            self.on_found(found, node.raft().configuration(), now);
        }
    }

    fn search<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        let raft = node.raft();
        let is_first = std::mem::replace(&mut self.look_at, now.plus(self.silence)) == Ticks(0);
        for contact in &mut self.all {
            let stated = stated(raft.configuration(), contact.id);
            let before = std::mem::replace(&mut contact.stated, stated);
            if contact.is_silent(now, self.silence) {
                // This member may have lost that address since.
                contact.own = None;
                if before.is_some() && stated.is_some() && before != stated {
                    contact.address = stated;
                }
            }
        }
        // A follower hears its leader only, and needs no other member.
        if raft.role() == RoleName::Follower && raft.leader().is_some() {
            return;
        }
        for contact in self.all.iter_mut().filter(|it| it.is_silent(now, self.silence)) {
            // An IP address is never looked up.
            if let Some(name) = contact.name.as_ref().filter(|it| it.parse::<SocketAddr>().is_err())
            {
                self.names.ask(contact.id, name, contact.told);
            }
            // What this member was told may be out of date, and so may the log: it tries both in turn.
            let other = if contact.address == contact.told { contact.stated } else { contact.told };
            if let Some(other) = other.filter(|it| !is_first && Some(*it) != contact.address) {
                debug!("node {} is looked for at {other} too", contact.id);
                contact.address = Some(other);
            }
        }
        let is_here =
            |id| self.all.iter().any(|it| it.id == id && !it.is_silent(now, self.silence));
        let mut others = raft.configuration().members.iter().map(|member| member.member.id);
        if let Some(joined) = &self.joined
            && others.any(|id| id != self.id && !is_here(id))
        {
            self.names.ask_all(self.id, joined);
        }
    }

    fn on_found(&mut self, (id, found): Found, members: &Configuration<MAX_NODES>, now: Ticks) {
        let silence = self.silence;
        let Some(contact) = self.all.iter_mut().find(|contact| contact.id == id) else {
            if let Ok(address) = found
                && id != self.id
                && members.members.iter().any(|member| member.member.id == id)
            {
                info!("Node {id} is looked for at {address}");
                self.add(Contact::new(id, Some(address)));
            }
            return;
        };
        match found {
            Ok(address) => {
                contact.is_lost = false;
                let is_new = contact.told.replace(address) != Some(address);
                // One that is heard is where it is heard, whatever others know of it.
                if is_new && contact.is_silent(now, silence) {
                    info!("Node {id} is looked for at {address}");
                    contact.address = Some(address);
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut contact.is_lost, true) {
                    warn!("node {id} was not found; its name will be looked up again: {error}");
                }
            }
        }
    }

    /// When to look again though nothing happens.
    pub const fn deadline(&self) -> Ticks {
        self.look_at
    }
}

/// Where the log states a member.
fn stated(members: &Configuration<MAX_NODES>, id: NodeId) -> Option<SocketAddr> {
    let named = members.members.iter().rfind(|member| member.member.id == id)?;
    place(&named.address)
}

/// How long a member is silent at least before it is looked for. With slow heartbeats it is three of them.
const SILENCE: Ticks = Ticks(2_000_000);
