//! Has the log state where this member is, after it has moved: members that join later, or that have
//! moved too, look there.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use coracle::{Address, Change, Member, Part, RoleName, Sizes, StateMachine, Ticks};
use log::{debug, info, warn};
use mio::Waker;

use super::contacts::{Contacts, Names};
use crate::address::{Own, encode, from_here, place, server};
use crate::keyring::Keyring;
use crate::platform::HostNode;
use crate::roster::Roster;
use crate::session::Session;
use crate::settings::{Joining, Settings};

/// What is known of this member's address, and of the log's.
pub struct Moving {
    own: Own,
    /// What seals datagrams in this cluster, if they are sealed.
    keys: Option<Keyring>,
    /// How the others reach this member, if that is known.
    address: Option<SocketAddr>,
    /// Whether an operator states where it is, and may know better than this machine.
    is_placed: bool,
    /// The last address that the log stated and this machine had.
    was_here: Option<SocketAddr>,
    /// Looks up again the name that it advertises.
    names: Names,
    look_at: Ticks,
    look_up_at: Ticks,
    /// Whether the cluster is being told.
    is_telling: Arc<AtomicBool>,
}

impl Moving {
    /// A member that was told this, and the waker of its loop.
    ///
    /// # Errors
    /// When the address that it is to advertise is not found.
    pub fn new(settings: &Settings, roster: &Roster, waker: Arc<Waker>) -> io::Result<Self> {
        let (own, address) = settings.own_address(roster)?;
        Ok(Self {
            is_placed: own.is_found_out() && matches!(settings.joining, Joining::Waits),
            own,
            keys: settings.keys.clone(),
            address,
            was_here: None,
            names: Names::new(roster.listen, waker, settings.keys.clone()),
            look_at: Ticks(0),
            look_up_at: LOOK_UP_INTERVAL,
            is_telling: Arc::default(),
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
    ) -> Option<SocketAddr> {
        self.address = self.own.toward(others, false);
        self.address
    }

    /// Looks from time to time where this member is, and whether the log states that. A leader also states
    /// where it hears members that have not said where they are.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        (roster, contacts): (&Roster, &Contacts),
        now: Ticks,
    ) {
        if now < self.look_at {
            return;
        }
        self.look_at = now.plus(INTERVAL);
        self.look_up(roster, now);
        let raft = node.raft();
        let configuration = raft.configuration();
        let named = configuration.find(raft.member());
        self.address = self.find(named.and_then(|named| place(&named.address)), contacts);
        let is_settled = configuration.index <= raft.commit() && !raft.is_changing();
        let Some(named) = named.filter(|_| is_settled && raft.leader().is_some()) else { return };
        let own = self.address.filter(|own| encode(*own) != named.address);
        let others = || {
            let members = configuration.members.iter();
            members.filter(|other| other.address == Address::EMPTY && other.member != raft.member())
        };
        let change = if let Some(own) = own {
            Some((*named, own))
        } else if raft.role() == RoleName::Leader {
            // Other machines cannot use an address of the loopback interface.
            let is_near = self.address.is_some_and(|own| own.ip().is_loopback());
            let heard =
                |id| contacts.heard_at(id, now).filter(|it| is_near || !it.ip().is_loopback());
            others().find_map(|other| Some((*other, heard(other.member.id)?)))
        } else {
            None
        };
        if let Some(change) = change {
            self.tell(roster, change);
        }
    }

    /// Looks up again, from time to time, the name that this member advertises.
    fn look_up(&mut self, roster: &Roster, now: Ticks) {
        for (_, found) in self.names.found().into_iter().flatten() {
            // A name that is not found keeps its address.
            found.into_iter().for_each(|found| self.own.rename(found));
        }
        if let Some((name, present)) = self.own.name()
            && now >= self.look_up_at
        {
            self.look_up_at = now.plus(LOOK_UP_INTERVAL);
            self.names.ask(roster.id, name, Some(present));
        }
    }

    /// Where this member is, given what the log states.
    fn find(&mut self, stated: Option<SocketAddr>, contacts: &Contacts) -> Option<SocketAddr> {
        if let Some(stated) = stated.filter(|_| self.own.is_found_out()) {
            if self.own.is_still(stated) {
                self.was_here = Some(stated);
                return Some(stated);
            }
            if self.is_placed && self.was_here != Some(stated) {
                return Some(stated);
            }
        }
        self.own.toward(contacts.addresses(), contacts.has_lost())
    }

    /// Has the log state that this member is there.
    fn tell(&self, roster: &Roster, (named, address): (Member, SocketAddr)) {
        if self.is_telling.swap(true, Ordering::Relaxed) {
            return;
        }
        let change = Change::Add {
            member: named.member,
            // A node that takes no datagrams cannot be added: if it was removed meanwhile, it stays so.
            sizes: Sizes { datagram: 0, ..named.sizes },
            address: encode(address),
            is_voter: named.part != Part::Learner,
        };
        let (own, is_telling) = (roster.listen, Arc::clone(&self.is_telling));
        let (id, whose, keys) = (roster.id, named.member.id, self.keys.clone());
        let tell = move || {
            // The member passes on to the leader what it cannot do itself.
            let here = from_here(own);
            let told = Session::open(&[server(here)], keys.as_ref())
                .map(|mut it| it.change_members(change));
            match told {
                Ok(Ok(version)) if whose == id => {
                    info!(
                        "Node {id} has moved: the member list has its new address (version {version})"
                    );
                }
                Ok(Ok(version)) => {
                    info!("The member list has the address of node {whose} (version {version})");
                }
                // A leader of an earlier version does not take it, and another one will.
                Ok(Err(failure)) => debug!("node {whose} is at {address}: {failure}"),
                Err(error) => debug!("node {whose} is at {address}: {error}"),
            }
            is_telling.store(false, Ordering::Relaxed);
        };
        if let Err(error) = thread::Builder::new().name("moving".to_owned()).spawn(tell) {
            self.is_telling.store(false, Ordering::Relaxed);
            warn!("node {id} has moved, but cannot report its new address: {error}");
        }
    }
}

/// There is no hurry: the others hear it where it is.
const INTERVAL: Ticks = Ticks(2_000_000);
/// How often the name that it advertises is looked up.
const LOOK_UP_INTERVAL: Ticks = Ticks(30_000_000);
