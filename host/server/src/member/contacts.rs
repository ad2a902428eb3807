//! Tracks the addresses of the other members.
//!
//! There are three sources: the name configured at the start, the address in the log, and the
//! source of the member's datagrams. The first two can be stale, since a replaced machine or a
//! restarted container gets a new address. So the source of datagrams takes precedence, and a
//! silent member's name is resolved again. A witness has no log, and stores what it learns instead.

mod learned;
mod names;
mod twin;

use std::net::{IpAddr, SocketAddr};

use coracle::internal::message::{HelloReply, Message, Standing};
use coracle::internal::wire::{Route, decode, is_tagged};
use coracle::{
    Address, Configuration, Epoch, Member, MemberId, NodeId, RoleName, StateMachine, Ticks,
};
use log::{debug, info, warn};

use super::maintenance::other_cluster::is_foreign;
use crate::addressing::place;
use crate::addressing::roster::{Peer, Roster};
use crate::datagram::Endpoint;
use crate::datagram::seal::FastChecksum;
use crate::inquiry::{Inquiries, Task};
use crate::limits::MAX_NODES;
use crate::platform::HostNode;
use crate::settings::Settings;
use crate::storage::Peers;
use names::Found;
pub use names::Names;
use twin::Twin;

/// The addresses of all other known members.
pub struct Contacts {
    id: NodeId,
    all: Vec<Contact>,
    names: Names,
    /// Yields the addresses at which members answer.
    probe: Task<Vec<(NodeId, SocketAddr)>>,
    /// The servers to join, whose ids are unknown.
    joined: Option<String>,
    /// How long a member must be silent before its other addresses are tried.
    silence: Ticks,
    /// Whether datagrams are sealed.
    has_keys: bool,
    /// When to check for silent members next.
    check_at: Ticks,
    /// The contents of a witness's file of addresses, once it was read.
    stored: Option<Peers>,
}

#[derive(Default)]
struct Contact {
    id: NodeId,
    /// The name configured at the start.
    name: Option<String>,
    /// The address from its name, or from another node.
    resolved_address: Option<SocketAddr>,
    /// The address in the log.
    stated: Option<SocketAddr>,
    /// The last address at which a witness has found it, even before a restart.
    learned: Option<SocketAddr>,
    /// The source of its last datagram, unless the log has stated another address since.
    source: Option<SocketAddr>,
    /// The last address at which a node of another cluster has answered for it in a sealed session.
    foreign: Option<SocketAddr>,
    /// The address at which it has answered an inquiry.
    confirmed: Option<SocketAddr>,
    /// The destination of its datagrams. If `None`, the address in the log is used.
    address: Option<SocketAddr>,
    /// The local address at which it was heard.
    own: Option<IpAddr>,
    /// When it was last heard from `address`.
    heard: Ticks,
    /// Whether its name failed to resolve, which has been logged.
    is_lost: bool,
    /// The incarnation that `address` was learned from, if the configuration did not name it.
    newcomer: Option<MemberId>,
    twin: Twin,
}

impl Contact {
    fn new(id: NodeId, resolved_address: Option<SocketAddr>) -> Self {
        Self { id, resolved_address, address: resolved_address, ..Self::default() }
    }

    /// Whether the member itself was last heard at this address.
    fn is_at(&self, address: SocketAddr) -> bool {
        self.address == Some(address) && self.newcomer.is_none() && !self.is_lost
    }

    /// Stops sending to a node of another cluster. While that answers, it keeps the member's session.
    fn avoid(&mut self, foreign: SocketAddr) {
        self.foreign = Some(foreign);
        if self.address == self.foreign {
            self.address = self.source.or(self.stated).or(self.address);
        }
    }

    /// The addresses at which it may be, without repetitions.
    fn candidates(&self, stated: Option<SocketAddr>) -> Vec<SocketAddr> {
        // That node would take the place of the member in the next handshake.
        let likeliest = self.source.or(stated);
        let taken = self.foreign.filter(|foreign| likeliest.is_some_and(|it| it != *foreign));
        let mut all = Vec::new();
        for address in
            [self.resolved_address, stated.or(self.learned), self.source].into_iter().flatten()
        {
            if !all.contains(&address) && Some(address) != taken {
                all.push(address);
            }
        }
        all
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
            probe: Task::NONE,
            joined: settings.joined(),
            silence: SILENCE.max(settings.timing.heartbeat.times(3)),
            has_keys: settings.keys.is_some(),
            check_at: Ticks(0),
            stored: None,
        }
    }

    /// The destination for a member whose address in the log is `stated`.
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

    /// Where the other members belong, by their host names or else by the log. Unlike the addresses in
    /// use, these follow no stray datagram and no stale option.
    pub fn places<M: StateMachine>(&self, node: &HostNode<M>) -> Vec<(NodeId, SocketAddr)> {
        let (raft, others) = (node.raft(), self.all.iter().filter(|it| it.id != self.id));
        if raft.is_witness() {
            return others
                .filter_map(|it| Some((it.id, it.learned.or(it.resolved_address)?)))
                .collect();
        }
        let is_name = |name: &String| name.parse::<SocketAddr>().is_err();
        let locate = |member: &Member| {
            let known = others.clone().find(|it| it.id == member.member.id);
            let resolved_address = known.and_then(|it| it.resolved_address);
            let is_named = known.is_some_and(|it| it.name.as_ref().is_some_and(is_name));
            let at = resolved_address
                .filter(|_| is_named)
                .or(place(&member.address))
                .or(resolved_address)?;
            Some((member.member.id, at))
        };
        let members = raft.configuration().members.iter();
        members.filter(|it| it.member.id != self.id).filter_map(locate).collect()
    }

    /// Records a member's address, unless a better one is known.
    pub fn meet(&mut self, id: NodeId, address: SocketAddr) {
        match self.all.iter_mut().find(|contact| contact.id == id) {
            Some(contact) => {
                contact.address.get_or_insert(address);
            }
            None => self.add(Contact::new(id, Some(address))),
        }
    }

    /// Tries another address for a known member that is silent.
    pub fn try_at(&mut self, id: NodeId, address: SocketAddr, now: Ticks) {
        if let Some(contact) = self.all.iter_mut().find(|contact| contact.id == id)
            && contact.is_silent(now, self.silence)
        {
            contact.address = Some(address);
        }
    }

    /// Uses the address at which a member has answered an inquiry, unless it is heard elsewhere.
    pub fn confirm(&mut self, id: NodeId, address: SocketAddr, now: Ticks) {
        self.meet(id, address);
        self.try_at(id, address, now);
        self.all.iter_mut().filter(|it| it.id == id).for_each(|it| it.confirmed = Some(address));
    }

    /// The address that a member's name, or another node, gives for it.
    pub fn resolved_address(&self, id: NodeId) -> Option<SocketAddr> {
        self.all.iter().find(|contact| contact.id == id)?.resolved_address
    }

    /// The known addresses of the others.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> + Clone {
        self.all.iter().filter_map(|contact| contact.address)
    }

    /// Whether any member's address is unknown.
    pub fn has_lost(&self) -> bool {
        self.all.iter().any(|contact| contact.address.is_none())
    }

    /// The addresses at which a member was last heard, and at which the log has it.
    pub fn likely(&self, id: NodeId, stated: Option<SocketAddr>) -> Vec<SocketAddr> {
        let Some(known) = self.all.iter().find(|contact| contact.id == id) else {
            return Vec::new();
        };
        let mut all = known.candidates(stated);
        all.retain(|address| [stated, known.source].contains(&Some(*address)));
        all
    }

    /// When a member was last heard; zero if never.
    pub fn last_heard(&self, id: NodeId) -> Ticks {
        self.all.iter().find(|contact| contact.id == id).map_or(Ticks(0), |contact| contact.heard)
    }

    /// The address at which a member was recently heard.
    pub fn heard_at(&self, id: NodeId, now: Ticks) -> Option<SocketAddr> {
        let known = self.all.iter().find(|contact| contact.id == id)?;
        known.address.filter(|_| !known.is_silent(now, self.silence))
    }

    /// Records the source of a datagram. A member that was recently heard at another address keeps
    /// that one, since a multi-homed member may answer from any of its addresses.
    ///
    /// Returns whether the sender may be a clone, and must be challenged.
    pub fn hear<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        id: NodeId,
        from: Endpoint,
        datagram: &[u8],
        now: Ticks,
    ) -> bool {
        // By id, not by address: another member may have had the address before.
        // Only a tag proves that the sender is the member, and not another node with its id.
        let known = self.all.iter_mut().find(|known| known.id == id);
        if let Some(known) = known.filter(|it| is_tagged(datagram) && it.is_at(from.remote)) {
            // A name may have given this address before any datagram came from it.
            (known.heard, known.own, known.source) = (now, from.local, known.address);
            return false;
        }
        let raft = node.raft();
        self.update_address(id, from, datagram, raft.hard_state().epoch, raft.configuration(), now)
    }

    /// Handles a datagram from a new address, or one that may be from a new incarnation. Returns
    /// whether to challenge its sender.
    #[cold]
    fn update_address(
        &mut self,
        id: NodeId,
        from: Endpoint,
        datagram: &[u8],
        epoch: Epoch,
        members: &Configuration<MAX_NODES>,
        now: Ticks,
    ) -> bool {
        let Ok((header, message)) = decode(datagram, &FastChecksum) else { return false };
        if is_foreign(epoch, sender_epoch(&header.route, &message)) {
            // Without keys, `source` may stem from a replay, so no other address is given up.
            let known = self.all.iter_mut().filter(|known| known.id == id && self.has_keys);
            // The likeliest address is always tried, so it must not displace a stale one.
            let known = known.filter(|it| it.source.or(it.stated) != Some(from.remote));
            known.for_each(|known| known.avoid(from.remote));
            return false;
        }
        let is_unnamed = |member: &MemberId| members.find(*member).is_none();
        let newcomer = match header.route {
            Route::Full(introduction) => Some(introduction.from).filter(is_unnamed),
            Route::Tagged(_) | Route::Client(_) => None,
        };
        let Some(known) = self.all.iter_mut().find(|known| known.id == id) else {
            let own = from.local;
            self.add(Contact { own, heard: now, newcomer, ..Contact::new(id, Some(from.remote)) });
            return false;
        };
        // A stray process must not divert a member's datagrams.
        let has_precedence = newcomer.is_none() && known.newcomer.as_ref().is_some_and(is_unnamed);
        match known.address {
            Some(before) if before == from.remote => {}
            Some(before) if !known.is_silent(now, self.silence) && !has_precedence => {
                debug!("node {id} is at {before}, and heard from {} too", from.remote);
                if !matches!(message, Message::PreVote(_) | Message::Vote(_) | Message::Hello(_)) {
                    return false;
                }
                known.twin.note(now, self.silence);
                if known.twin.take_report(known.heard, self.silence) {
                    warn!(
                        "node {id} sends from two addresses, {before} and {}: a second process has its id, such \
                         as a cloned machine. Stop that one, or give it another id and an empty directory",
                        from.remote
                    );
                }
                return newcomer.is_none() && known.twin.take_challenge(now, self.silence);
            }
            Some(before) => info!("Node {id} was at {before}, and is at {} now", from.remote),
            None => {}
        }
        (known.address, known.own) = (Some(from.remote), from.local);
        (known.heard, known.is_lost, known.newcomer) = (now, false, newcomer);
        known.source = known.address.filter(|_| newcomer.is_none()).or(known.source);
        false
    }

    fn add(&mut self, contact: Contact) {
        // Only members are recorded, so the table stays near the size of a cluster.
        if self.all.len() < 2 * MAX_NODES {
            self.all.push(contact);
        }
    }

    /// Tries the other addresses of silent members: those in the log, and those of their names.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        if now >= self.check_at {
            self.search(node, now);
        }
        for found in self.names.poll() {
            self.on_found(found, node.raft().configuration(), now);
        }
        for (id, address) in self.probe.poll().into_iter().flatten() {
            self.confirm(id, address, now);
        }
    }

    fn search<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        let raft = node.raft();
        let is_first = std::mem::replace(&mut self.check_at, now.plus(self.silence)) == Ticks(0);
        for contact in &mut self.all {
            let stated = stated(raft.configuration(), contact.id);
            let before = std::mem::replace(&mut contact.stated, stated);
            if contact.is_silent(now, self.silence) {
                // This member may have lost that address since.
                contact.own = None;
                if before.is_some() && stated.is_some() && before != stated {
                    (contact.address, contact.source) = (stated, None);
                }
            }
        }
        let epoch = raft.hard_state().epoch;
        // A follower hears its leader only, so the silence of the others means nothing.
        if raft.role() == RoleName::Follower && raft.leader().is_some() {
            return self.start_probe(epoch, now);
        }
        for contact in self.all.iter_mut().filter(|it| it.is_silent(now, self.silence)) {
            // An IP address is never looked up.
            if let Some(name) = contact.name.as_ref().filter(|it| it.parse::<SocketAddr>().is_err())
            {
                self.names.ask(contact.id, name, contact.resolved_address);
            }
            if contact.confirmed.take().is_some_and(|it| Some(it) == contact.address) {
                continue;
            }
            // Any of them may be stale, so they are tried in turn.
            let all = contact.candidates(contact.stated);
            let next =
                all.iter().position(|it| Some(*it) == contact.address).map_or(0, |it| it + 1);
            let other = all.get(next).or(all.first()).copied();
            if let Some(other) = other.filter(|it| !is_first && Some(*it) != contact.address) {
                debug!("trying to reach node {} at {other} instead", contact.id);
                contact.address = Some(other);
            }
        }
        let is_here =
            |id| self.all.iter().any(|it| it.id == id && !it.is_silent(now, self.silence));
        let mut others = raft.configuration().members.iter().map(|member| member.member.id);
        // A witness has no configuration.
        let is_lost_witness = raft.is_witness() && raft.role() != RoleName::Blank;
        if let Some(joined) = &self.joined
            && (is_lost_witness || others.any(|id| id != self.id && !is_here(id)))
        {
            self.names.ask_all(self.id, joined, epoch);
        }
    }

    /// Finds out which address works where the log contradicts the one in use. Otherwise a stale
    /// option would cost this follower the next election.
    fn start_probe(&mut self, epoch: Epoch, now: Ticks) {
        let unconfirmed = self.all.iter().filter(|it| {
            it.is_silent(now, self.silence) && ![it.stated, it.confirmed].contains(&it.address)
        });
        // The last answer for a member counts.
        let both = |it: &Contact| Some([(it.id, it.stated?), (it.id, it.address?)]);
        let candidates: Vec<_> = unconfirmed.filter_map(both).flatten().collect();
        if !candidates.is_empty() && !self.probe.is_running() {
            self.probe = self.names.probe(candidates, epoch);
        }
    }

    fn on_found(&mut self, (id, found): Found, members: &Configuration<MAX_NODES>, now: Ticks) {
        let silence = self.silence;
        let Some(contact) = self.all.iter_mut().find(|contact| contact.id == id) else {
            if let Ok(address) = found
                && id != self.id
                && members.members.iter().any(|member| member.member.id == id)
            {
                info!("Node {id} is now expected at {address}");
                self.add(Contact::new(id, Some(address)));
            }
            return;
        };
        match found {
            Ok(address) => {
                contact.is_lost = false;
                let is_new = contact.resolved_address.replace(address) != Some(address);
                // The source of its datagrams takes precedence over what others report.
                if is_new && contact.is_silent(now, silence) {
                    info!("Node {id} is now expected at {address}");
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

    /// When the next update is due.
    pub const fn deadline(&self) -> Ticks {
        self.check_at
    }
}

/// The epoch that a datagram with a full header gives for its sender, or zero.
const fn sender_epoch(route: &Route, message: &Message<'_>) -> Epoch {
    match (route, message) {
        (_, Message::HelloReply(HelloReply { standing: Standing::In { epoch, .. }, .. })) => *epoch,
        (Route::Full(introduction), _) => introduction.epoch,
        (Route::Tagged(_) | Route::Client(_), _) => Epoch(0),
    }
}

/// A member's address in the log.
fn stated(members: &Configuration<MAX_NODES>, id: NodeId) -> Option<SocketAddr> {
    let named = members.members.iter().rfind(|member| member.member.id == id)?;
    place(&named.address)
}

/// The minimum silence before other addresses are tried. With slow heartbeats it is three
/// intervals.
const SILENCE: Ticks = Ticks(2_000_000);
