//! A member's housekeeping. It is kept off the path of a datagram, where each page touched costs latency.

pub mod beacon;
pub mod commit_index;
pub mod contradiction;
pub mod founder;
pub mod full_disk;
pub mod greetings;
pub mod joining;
mod long_log;
pub mod moving;
pub mod other_cluster;
pub mod overflow;
pub mod promise;
pub mod promotion;
pub mod rebinding;
pub mod removal;
pub mod small_members;
pub mod stalled_worker;
pub mod succession;
mod survey;
mod versions;
pub mod witnesses;

use std::io::{self, ErrorKind};

use coracle::internal::{Membership, NodeInternals, RaftInternals};
use coracle::{Address, Index, RoleName, StateMachine, Ticks};
use log::warn;

use super::{Member, log_dropped};
use crate::addressing::encode;
use crate::addressing::roster::Roster;
use crate::environment::Outbox;
use crate::handle::End;
use crate::handle::view::View;
use crate::inquiry::Inquiries;
use crate::keys::sealing::Addressee;
use crate::platform::{HostNode, ThreadMachine};
use crate::settings::{Founding, Settings};
use beacon::Beacons;
use commit_index::CommitIndex;
use contradiction::Contradiction;
use founder::Founder;
use full_disk::FullDisk;
use greetings::Greetings;
use joining::Joining;
use moving::{Moving, hello};
use other_cluster::OtherCluster;
use promise::Promise;
use promotion::Promotion;
use rebinding::Rebinding;
use removal::{Finding, Removal};
use small_members::SmallMemberLimits;
use stalled_worker::StalledWorker;
use succession::Succession;
use versions::Versions;
use witnesses::Witnesses;

/// The state machines that ask other nodes on the member's behalf.
pub struct Maintenance {
    pub joining: Joining,
    pub moving: Moving,
    pub other_cluster: OtherCluster,
    pub contradiction: Contradiction,
    pub founder: Founder,
    pub promise: Promise,
    pub succession: Succession,
    beacons: Beacons,
    commit_index: CommitIndex,
    small_members: SmallMemberLimits,
    full_disk: FullDisk,
    greetings: Greetings,
    promotion: Promotion,
    rebinding: Rebinding,
    removal: Removal,
    stalled_worker: StalledWorker,
    versions: Versions,
    witnesses: Witnesses,
}

impl Maintenance {
    pub fn new<M: StateMachine>(
        settings: &Settings,
        roster: &Roster,
        node: &HostNode<M>,
        moving: Moving,
        inquiries: &Inquiries,
    ) -> Self {
        Self {
            joining: Joining::new(settings, roster.listen, node, inquiries),
            moving,
            witnesses: Witnesses::new(settings.timing, inquiries.clone()),
            other_cluster: OtherCluster::new(settings, inquiries.clone()),
            founder: Founder::new(inquiries.clone()),
            contradiction: Contradiction::default(),
            promise: Promise::NONE,
            succession: Succession::new(settings, roster, inquiries.clone()),
            beacons: Beacons::new(settings),
            commit_index: CommitIndex::new(settings.timing.heartbeat),
            small_members: SmallMemberLimits::new(settings.tables, inquiries.clone()),
            full_disk: FullDisk::new(settings.timing, inquiries.clone()),
            promotion: Promotion::new(inquiries.clone()),
            stalled_worker: StalledWorker::new(inquiries.clone()),
            greetings: Greetings::new(settings.timing.heartbeat),
            versions: Versions::new(inquiries.clone()),
            rebinding: Rebinding::new(roster, inquiries.clone()),
            removal: Removal::new(settings, roster.listen, inquiries.clone()),
        }
    }
}

impl<M: ThreadMachine> Member<M> {
    pub(super) const fn run_maintenance_now(&mut self) {
        (self.maintenance_at, self.maintenance_due) = (self.now, self.now);
    }

    /// Advances only the questions whose answers the member needs before it runs.
    #[cold]
    pub(super) fn poll_start(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        self.inquiries.tell_time(self.now);
        self.update_joining()?;
        self.update_succession()?;
        self.send_inquiries(out);
        let next = self.inquiries.deadline().filter(|_| self.is_starting());
        self.maintenance_due = next.unwrap_or(self.now);
        Ok(())
    }

    #[cold]
    pub(super) fn run_maintenance(&mut self, out: &mut dyn Outbox) -> io::Result<()> {
        let now = self.now;
        self.inquiries.tell_time(now);
        self.update_joining()?;
        self.update_founding()?;
        self.update_socket(out);
        self.contacts.persist(&mut self.node, &self.roster, now);
        self.contacts.update(&self.node, now);
        self.update_succession()?;
        let leader = self.remote_leader().map_or(self.roster.listen, |leader| leader.at.remote);
        let Self { maintenance, node, contacts, .. } = self;
        let network = self.environment.network();
        if let Some(witnesses) = maintenance.moving.update(node, leader, contacts, network, now) {
            maintenance.greetings.start(witnesses, now);
        }
        maintenance.full_disk.update(node, contacts, now);
        maintenance.promotion.update(node, contacts, now);
        maintenance.stalled_worker.update(node, contacts, now);
        maintenance.small_members.update(node, contacts, now);
        long_log::update(node, self.settings.log_bytes);
        maintenance.versions.update(node, contacts, now);
        maintenance.witnesses.update(node, contacts, now);
        maintenance.joining.update_record(node);
        maintenance.promise.update(node, now);
        maintenance.contradiction.update(node, now);
        maintenance.commit_index.update(node, now);
        let other = maintenance.other_cluster.take_sender();
        maintenance.founder.update(node, other, &mut maintenance.moving, network, now)?;
        let is_asking = maintenance.joining.is_asking();
        if let Some(finding) = maintenance.removal.update(node, contacts, &maintenance.joining, now)
        {
            self.on_finding(&finding);
        }
        let Self { maintenance, node, contacts, roster, .. } = self;
        let network = self.environment.network();
        if !is_asking {
            // A blank node has only the addresses in its options, and the leader may have moved.
            if let Some((id, address)) = maintenance.other_cluster.leader() {
                contacts.try_at(id, address, now);
            }
            maintenance.other_cluster.rejoin(node, roster, &mut maintenance.moving, network, now);
        }
        if !node.raft().is_receiving_snapshot() {
            node.storage_mut().discard_staged();
        }
        for (id, address) in maintenance.greetings.poll(now) {
            if let Some(length) = hello(&self.node, id, &mut self.outgoing) {
                self.send_outgoing(Addressee { id: Some(id), at: address.into() }, length, out);
            }
        }
        self.send_beacons(out);
        self.start_over_if_halted()?;
        if self.view.is_outdated(&self.node) {
            self.view = View::of(&self.node);
            self.watchers.iter_mut().for_each(|watcher| watcher(&self.view));
        }
        let is_due = self.update_guards() || self.is_starting();
        self.maintenance_due = if is_due { now } else { self.contacts.deadline() };
        self.send_inquiries(out);
        let due = [
            self.logger.deadline(),
            self.inquiries.deadline(),
            self.maintenance.beacons.deadline(),
            self.maintenance.commit_index.deadline(),
            self.maintenance.greetings.deadline(),
            self.maintenance.succession.deadline(),
        ];
        self.maintenance_due = due.into_iter().flatten().fold(self.maintenance_due, Ticks::min);
        self.maintenance_at = now.plus(INTERVAL).min(self.maintenance_due);
        Ok(())
    }

    fn update_socket(&mut self, out: &mut dyn Outbox) {
        let Maintenance { rebinding, moving, .. } = &mut self.maintenance;
        let has_leader = self.node.raft().leader().is_some();
        rebinding.look_up(&self.roster, has_leader, self.environment.network(), self.now);
        if let Some(listen) = rebinding.poll(&self.roster, out) {
            self.roster.listen = listen;
            moving.on_rebound(listen);
        }
    }

    /// Acts on what the other members say of this one.
    fn on_finding(&mut self, Finding { listing, is_confirmed }: &Finding) {
        let Self { maintenance, node, contacts, .. } = self;
        let (id, now, network) = (self.roster.id, self.now, self.environment.network());
        if *is_confirmed {
            let others = listing.list.places().into_iter().filter(|(other, _)| *other != id);
            let own = maintenance.moving.toward(others.map(|(_, address)| address), network);
            let address = own.map_or(Address::EMPTY, encode);
            match node.confirm_members(&listing.list.members, &address, self.settings.waits()) {
                Membership::Member => maintenance.joining.on_listed(),
                Membership::Waiting => {}
                Membership::Displaced => {
                    own.inspect(|own| {
                        maintenance.other_cluster.on_displaced(node, listing, *own, now);
                    });
                }
                Membership::Removed if maintenance.joining.is_unanswered(node) => {
                    let listen = self.roster.listen;
                    maintenance.joining.start(&self.settings, listen, node, &self.inquiries);
                }
                Membership::Removed => {
                    warn!(
                        "Node {id} was removed from its cluster while it heard no leader; to let it join again, \
                         move its directory away first"
                    );
                    self.end = Some(End::Removed);
                }
            }
        }
        if node.raft().leader().is_some() {
            return;
        }
        let mut greeted = maintenance.moving.on_listing(node, listing, contacts, network);
        for (id, address) in &mut greeted {
            if listing.statuses.contains_key(id) {
                contacts.confirm(*id, *address, now);
            } else if let Some(resolved) = contacts.resolved_address(*id) {
                // Without a leader, the list cannot follow a member that has moved too.
                *address = resolved;
            }
        }
        maintenance.greetings.start(greeted, now);
    }

    fn send_beacons(&mut self, out: &mut dyn Outbox) {
        let due = self.maintenance.beacons.poll(&self.node, &self.roster, &self.contacts, self.now);
        for (to, address) in due {
            if let Some(length) = beacon::write(&self.node, to, &mut self.outgoing) {
                self.send_outgoing(Addressee { id: Some(to.id), at: address.into() }, length, out);
            }
        }
    }

    /// Ends a member that is only to found a cluster, once it has, or before it would join one.
    fn update_founding(&mut self) -> io::Result<()> {
        let raft = self.node.raft();
        if self.settings.founding != Founding::Only {
            return Ok(());
        }
        if raft.is_expected() {
            return Err(io::Error::other(format!(
                "no cluster was founded, because one that runs has node {} as a member: join that one",
                self.roster.id
            )));
        }
        if raft.applied() > Index::ZERO {
            self.leave("it has founded its cluster");
        }
        Ok(())
    }

    fn update_succession(&mut self) -> io::Result<()> {
        let Self { maintenance, node, contacts, environment, now, .. } = self;
        maintenance.succession.update(node, contacts, || environment.date(), *now)
    }

    fn update_joining(&mut self) -> io::Result<()> {
        let Maintenance { joining, moving, .. } = &mut self.maintenance;
        let network = self.environment.network();
        match joining.update(&self.node, &mut self.contacts, moving, network, &self.inquiries) {
            // Only a start is repeated by the caller. The next check of the members asks again.
            Err(error)
                if error.kind() == ErrorKind::TimedOut
                    && self.node.raft().role() != RoleName::Blank =>
            {
                warn!("{error}; still trying");
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn send_inquiries(&mut self, out: &mut dyn Outbox) {
        while let Some(name) = self.inquiries.poll_lookup() {
            self.environment.start_lookup(&name);
        }
        for (to, datagram) in self.inquiries.poll_requests() {
            if to != self.roster.listen {
                self.port.inquire(to, &datagram, self.now, out);
            } else if !self.is_starting() {
                // The node answers in the next round.
                self.maintenance_due = self.now;
                if let Err(error) = self.node.step(to.into(), &datagram) {
                    log_dropped(to.into(), error);
                }
            }
        }
        out.flush();
    }
}

/// Too short for people to notice, and longer than a command takes.
pub const INTERVAL: Ticks = Ticks(10_000);
