//! Keeps this member's address in the configuration up to date. Members that join later, or that have
//! moved too, look for it there.

use std::io;
use std::net::SocketAddr;

use coracle::internal::message::{HELLO_PADDING, Hello, Message};
use coracle::internal::wire::{self, Header, Introduction, Route};
use coracle::internal::{Nonce, RaftInternals};
use coracle::{
    Address, Change, Epoch, Incarnation, Index, Member, MemberId, NodeId, Part, RoleName, Sizes,
    StateMachine, Ticks,
};
use log::{debug, info};

use crate::addressing::roster::Roster;
use crate::addressing::{Own, encode, place};
use crate::datagram::seal::FastChecksum;
use crate::environment::Network;
use crate::failure::refusals::change_error;
use crate::inquiry::{Inquiries, Task};
use crate::member::contacts::{Contacts, Names};
use crate::platform::HostNode;
use crate::report::Listing;
use crate::settings::{Joining, Settings};

/// What is known of this member's address, and of the log's.
pub struct Moving {
    own: Own,
    id: NodeId,
    inquiries: Inquiries,
    /// How the others reach this member, if that is known.
    address: Option<SocketAddr>,
    /// Whether an operator states where it is, and may know better than this machine.
    is_configured: bool,
    /// The last address that the log stated and this machine had.
    last_own_address: Option<SocketAddr>,
    /// The last configuration that `last_own_address` was checked against.
    checked: Index,
    /// The last configuration that was found to list this member without a usable address.
    unplaced_in: Index,
    /// Looks up again the name that it advertises.
    names: Names,
    check_at: Ticks,
    look_up_at: Ticks,
    /// The request to record an address.
    report: Task<()>,
}

impl Moving {
    /// Finds the member's initial address.
    ///
    /// # Errors
    /// When the address that it is to advertise is not found.
    pub fn new(
        settings: &Settings,
        roster: &Roster,
        network: &dyn Network,
        inquiries: &Inquiries,
    ) -> io::Result<Self> {
        let (own, address) = settings.own_address(roster, network)?;
        Ok(Self {
            is_configured: own.needs_discovery() && matches!(settings.joining, Joining::Waits),
            own,
            id: roster.id,
            inquiries: inquiries.clone(),
            address,
            last_own_address: None,
            checked: Index::ZERO,
            unplaced_in: Index::ZERO,
            names: Names::new(roster.listen, inquiries.clone()),
            check_at: Ticks(0),
            look_up_at: LOOK_UP_INTERVAL,
            report: Task::NONE,
        })
    }

    /// Where the others reach this member, if that is known.
    pub const fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Where members at these addresses reach this member.
    pub fn toward(
        &mut self,
        others: impl Iterator<Item = SocketAddr> + Clone,
        network: &dyn Network,
    ) -> Option<SocketAddr> {
        self.address = self.own.toward(others, false, network);
        self.address
    }

    /// Records the address of the member's new socket, and has the configuration checked at once.
    pub const fn on_rebound(&mut self, listen: SocketAddr) {
        self.own.on_rebound(listen);
        self.check_at = Ticks(0);
        self.look_up_at = Ticks(0);
    }

    /// Whether the member listens on the loopback interface only.
    pub const fn is_on_loopback(&self) -> bool {
        self.own.is_on_loopback()
    }

    /// Compares this member's address with the configuration's from time to time. A leader also records
    /// where it hears witnesses, and members that have stated no address.
    ///
    /// If this member has moved, returns the witnesses to send a [`hello`]: they have no member list,
    /// and hear only the leader.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        leader: SocketAddr,
        contacts: &Contacts,
        network: &dyn Network,
        now: Ticks,
    ) -> Option<Vec<(NodeId, SocketAddr)>> {
        self.check_configured_address(node, network);
        let mut has_moved = false;
        if self.is_newly_unplaced(node) || now >= self.check_at {
            self.check_at = now.plus(INTERVAL);
            self.look_up(now);
            if let Some((named, address)) = self.outdated(node, contacts, network, now)
                && !self.report.is_running()
            {
                self.report(leader, named, address);
                has_moved = named.member.id == self.id && named.address != Address::EMPTY;
            }
        }
        // A name that is not found keeps its address.
        for found in self.names.poll().into_iter().flat_map(|(_, found)| found) {
            self.own.rename(found);
        }
        self.report.poll();
        let witnesses = node.raft().configuration().members.iter().filter(|it| it.is_witness());
        let places = witnesses.filter_map(|it| Some((it.member.id, place(&it.address)?)));
        has_moved.then(|| places.collect())
    }

    /// Whether another configuration has settled that does not tell other machines where this member is.
    /// A founder that listens on all interfaces starts like that, and a later leader could not reach it.
    fn is_newly_unplaced<M: StateMachine>(&mut self, node: &HostNode<M>) -> bool {
        let configuration = node.raft().configuration();
        let is_provisional = |at: SocketAddr| at.ip().is_loopback() && !self.is_on_loopback();
        let is_unplaced = |it: &Member| place(&it.address).is_none_or(is_provisional);
        let is_new = configuration.index != self.unplaced_in
            && configuration.find(node.raft().member()).is_some_and(is_unplaced)
            && can_change(node)
            && !self.report.is_running();
        if is_new {
            self.unplaced_in = configuration.index;
        }
        is_new
    }

    /// Checks an operator's address as soon as it is listed, so that even an early move is noticed.
    fn check_configured_address<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        network: &dyn Network,
    ) {
        let configuration = node.raft().configuration();
        if self.is_configured
            && std::mem::replace(&mut self.checked, configuration.index) != configuration.index
            && let Some(stated) =
                configuration.find(node.raft().member()).and_then(|it| place(&it.address))
            && self.own.is_still_valid(stated, network)
        {
            self.last_own_address = Some(stated);
        }
    }

    /// Announces the new address of a member that hears no leader. Returns the members to send a
    /// [`hello`], at their listed addresses, which may be newer than those in this member's log.
    ///
    /// A witness that has joined sends nothing unasked, so it reports to a leader. Without one, the
    /// servers may need its vote to elect one.
    pub fn on_listing<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        listing: &Listing,
        contacts: &Contacts,
        network: &dyn Network,
    ) -> Vec<(NodeId, SocketAddr)> {
        let mut others = listing.list.places();
        // A founder that listens on all interfaces is listed without an address at first.
        let unplaced = listing.list.members.iter().filter(|it| it.address == Address::EMPTY);
        others.extend(
            unplaced
                .filter_map(|it| Some((it.member.id, contacts.resolved_address(it.member.id)?))),
        );
        others.retain(|(id, _)| *id != self.id);
        let Some(named) = listing.list.find(node.raft().member()) else { return Vec::new() };
        if !named.is_witness() {
            let has_moved = self.address.is_some_and(|own| encode(own) != named.address);
            return if has_moved { others } else { Vec::new() };
        }
        if self.is_configured {
            return Vec::new();
        }
        let own = self.toward(others.iter().map(|(_, at)| *at), network);
        let Some(own) = own.filter(|own| encode(*own) != named.address) else { return Vec::new() };
        let Some((_, leader, _)) = listing.leader() else { return others };
        if let Some((_, at)) = others.iter().find(|(id, _)| *id == leader)
            && !self.report.is_running()
        {
            self.report(*at, *named, own);
        }
        Vec::new()
    }

    /// A member whose address in the configuration is wrong or missing, and the right one.
    fn outdated<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        network: &dyn Network,
        now: Ticks,
    ) -> Option<(Member, SocketAddr)> {
        let raft = node.raft();
        let configuration = raft.configuration();
        let named = configuration.find(raft.member());
        let stated = named.and_then(|named| place(&named.address));
        let listed = configuration.members.iter().filter(|it| it.member.id != raft.member().id);
        let listed = listed.filter_map(|it| place(&it.address));
        self.address = self.find(stated, listed, contacts, network);
        let named = named.filter(|_| can_change(node))?;
        let own = self.address.filter(|own| encode(*own) != named.address);
        // A witness has no configuration in which it could find its old address.
        let others = || {
            let members = configuration.members.iter().filter(|it| it.member != raft.member());
            members.filter(|it| it.address == Address::EMPTY || it.is_witness())
        };
        if let Some(own) = own {
            Some((*named, own))
        } else if raft.role() == RoleName::Leader {
            // Other machines cannot use an address of the loopback interface.
            let is_local = self.address.is_some_and(|own| own.ip().is_loopback());
            let heard =
                |id| contacts.heard_at(id, now).filter(|it| is_local || !it.ip().is_loopback());
            let mut heard = others().filter_map(|other| Some((*other, heard(other.member.id)?)));
            heard.find(|(other, address)| other.address != encode(*address))
        } else {
            None
        }
    }

    /// Looks up again, from time to time, the name that this member advertises.
    fn look_up(&mut self, now: Ticks) {
        if let Some((name, present)) = self.own.name()
            && now >= self.look_up_at
        {
            self.look_up_at = now.plus(LOOK_UP_INTERVAL);
            self.names.ask(self.id, name, Some(present));
        }
    }

    /// Where this member is, given what the log states for it and for the others.
    fn find(
        &mut self,
        stated: Option<SocketAddr>,
        listed: impl Iterator<Item = SocketAddr> + Clone,
        contacts: &Contacts,
        network: &dyn Network,
    ) -> Option<SocketAddr> {
        if let Some(stated) = stated.filter(|_| self.own.needs_discovery()) {
            if self.own.is_still_valid(stated, network) {
                self.last_own_address = Some(stated);
                return Some(stated);
            }
            if self.is_configured && self.last_own_address != Some(stated) {
                return Some(stated);
            }
        }
        self.own.toward(contacts.addresses().chain(listed), contacts.has_lost(), network)
    }

    /// Asks the leader to record a member's address.
    fn report(&mut self, leader: SocketAddr, named: Member, address: SocketAddr) {
        let change = Change::Add {
            member: named.member,
            // A node that takes no datagrams cannot be added: if it was removed meanwhile, it stays so.
            sizes: Sizes { datagram: 0, ..named.sizes },
            address: encode(address),
            is_voter: named.part != Part::Learner,
        };
        let (id, whose, inquiries) = (self.id, named.member.id, self.inquiries.clone());
        self.report = Task::new(async move {
            // A witness with several addresses may answer at the listed one too.
            if let Some(listed) = place(&named.address).filter(|_| named.is_witness())
                && let Some(status) = inquiries.status_at(listed, ANSWER_LIMIT).await
                && status.member == named.member
            {
                return;
            }
            let answer = inquiries.change(&[leader], change, ANSWER_LIMIT).await;
            match answer {
                Ok(Ok(version)) if whose == id => {
                    info!(
                        "Node {id} has moved: the member list has its new address (version {version})"
                    );
                }
                Ok(Ok(version)) => {
                    info!("The member list has the address of node {whose} (version {version})");
                }
                // The request is repeated.
                Ok(Err(why)) => debug!("node {whose} is at {address}: {}", change_error(why)),
                Err(why) => debug!("node {whose} is at {address}: {why}"),
            }
        });
    }
}

/// Whether a leader is known, and the last change of members is complete.
fn can_change<M: StateMachine>(node: &HostNode<M>) -> bool {
    let raft = node.raft();
    raft.configuration().index <= raft.commit() && !raft.is_changing() && raft.leader().is_some()
}

/// Writes a hello, whose source shows the receiver where this member is. The reply matches no round of
/// questions, and is ignored.
pub fn hello<M: StateMachine>(node: &HostNode<M>, id: NodeId, buffer: &mut [u8]) -> Option<usize> {
    let raft = node.raft();
    let to = MemberId { id, incarnation: Incarnation(0) };
    let ours = Introduction { cluster: raft.cluster(), epoch: Epoch(0), from: raft.member(), to };
    let hello =
        Hello { nonce: Nonce(1), ids: Nonce(0), sizes: raft.sizes(), padding: [0; HELLO_PADDING] };
    let header = Header { number: 1, route: Route::Full(ours) };
    wire::encode(&header, &Message::Hello(hello), &FastChecksum, buffer)
}

const ANSWER_LIMIT: Ticks = Ticks(2_000_000);
/// A long interval suffices, since the others learn the address from its datagrams.
const INTERVAL: Ticks = Ticks(2_000_000);
/// How often the name that it advertises is looked up.
const LOOK_UP_INTERVAL: Ticks = Ticks(30_000_000);
