//! An operator's procedures, following the manual.

use std::rc::Rc;
use std::time::Duration;

use coracle::{Change, Key, NodeId, Part};
use coracle_devices::network::NODES;
use coracle_server::{Keyring, Session};
use coracle_store::{Refusal, StoreError};

use super::Run;
use crate::excuses;
use crate::plan::Dimension;
use crate::run::workload::registers;
use coracle_world::{Entry, Exit, Program, Spec};

/// Restarts the members one by one, with the current program.
pub(super) fn restart_all(run: &Rc<Run>) {
    let pause = run.pick(&[run.plan.election(), Duration::from_secs(8)]);
    for id in run.shuffled(run.members()) {
        let tolerates_it = run.voters().len() > 2 || !run.voters().contains(&id);
        if !tolerates_it {
            run.set_healthy(false);
            run.may_lose_data.set(run.may_lose_data.get() || !run.plan.spec.has_disk);
        }
        run.sim.sleep(run.up_to(pause));
        run.expect_failover();
        run.sim.stop(id);
        run.sim.configure(id, |spec| {
            if spec.program == Program::FirstLevel {
                spec.program = Program::Store;
            }
        });
        run.sim.start(id);
        if !tolerates_it {
            run.set_healthy(true);
        }
        run.settle();
        if run.voters().contains(&id) && !run.is_witness(id) && run.permille(600) {
            run.hand_to(id);
        }
    }
}

/// Adds, replaces or removes members, sometimes in a storm.
pub(super) fn change_members(run: &Rc<Run>) {
    let storm = run.maybe_storm();
    let mut spare = Vec::new();
    for _ in 0..run.between(1, 3) {
        let old = run.pick(&run.members());
        match run.between(0, 4) {
            0 | 1 if excuses::SPARE_WITNESS.covers(!spare.is_empty()) => {}
            0 => run.remove(old),
            1 if run.plan.spec.has_disk => {
                if run.add(run.sim.spec(old).program, true) {
                    run.remove(old);
                }
            }
            2 if run.plan.spec.has_disk && run.has_room_for(1) && spare.is_empty() => {
                _ = run.add(Program::Witness, true);
            }
            2 if run.plan.spec.has_disk
                && run.plan.has(Dimension::SpareWitnesses)
                && spare.is_empty() =>
            {
                // It may be refused, or wait for its vote. It must not hold up others.
                spare.extend(run.launch(Program::Witness, true));
                run.sim.sleep(run.plan.election());
            }
            _ => _ = run.add(Program::Store, run.plan.spec.has_disk && run.permille(800)),
        }
    }
    if let Some(storm) = storm {
        run.sim.join(storm);
    }
    for id in spare {
        run.sim.sleep(run.plan.bound());
        run.dismiss(id);
        run.sim.kill(id);
    }
}

/// Takes the three steps of a rotation, while the cluster serves.
pub(super) fn rotate_keys(run: &Rc<Run>) {
    let Some((clients, operator)) = &run.keys else { return };
    let ring = |id| run.sim.spec(id).keys.expect("a sealed cluster");
    let old = ring(run.members()[0]).keys()[0];
    let mut secrets =
        (0..=u8::MAX).map(|byte| Key::Member([byte; 32])).skip(run.between(2, 200) as usize);
    let new = secrets.find(|new| Key::check_all(&[old, *new], true).is_ok()).expect("another name");
    let replace = |ring: &Keyring, keys: &[Key]| ring.replace(keys).expect("valid keys");
    for keys in [&[old, new][..], &[new, old], &[new]] {
        for id in run.shuffled(run.members()) {
            replace(&ring(id), keys);
            run.sim.sleep(run.up_to(Duration::from_millis(200)));
        }
        replace(clients, keys[0].client().as_slice());
        replace(operator, keys[0].operator().as_slice());
        run.sim.sleep(Duration::from_secs(2));
        let mut client = run.client();
        run.persist("a write during a rotation", || registers::write(run, &mut client, 0, None));
    }
}

/// A follower loses its directory, or gets an earlier copy of it.
pub(super) fn restore(run: &Rc<Run>) {
    let id = run.pick(&run.members());
    if !run.plan.spec.has_disk || excuses::LOST_MAJORITY.covers(run.voters().len() < 3) {
        return;
    }
    let image = run.sim.image(id);
    run.probe(&run.members());
    run.settle();
    if excuses::RESTORED_LEADER.covers(run.sim.leader() == Some(id)) {
        return;
    }
    run.sim.crash(id);
    if run.permille(500) {
        run.restored.borrow_mut().push(id);
        run.sim.restore(id, image);
    } else {
        run.wipe(id);
    }
    run.sim.start(id);
}

/// All machines but one are lost. It starts a new cluster, which the others join with empty directories.
pub(super) fn recover(run: &Rc<Run>) {
    let voters = run.voters();
    let is_store = |id: &u32| run.sim.spec(*id).program == Program::Store;
    let Some(survivor) = run.shuffled(voters).into_iter().find(is_store) else { return };
    if !run.plan.spec.has_disk {
        return;
    }
    recover_from(run, survivor);
}

pub(super) fn recover_from(run: &Run, survivor: u32) {
    rebuild_around(run, survivor, || {
        let recovered = run.sim.recover(survivor);
        recovered.unwrap_or_else(|why| run.sim.fail(format!("the recovery fails: {why}")));
    });
}

/// Stops all members, lets `found` put a new cluster into one directory, and joins the others to it.
pub(super) fn rebuild_around(run: &Run, survivor: u32, found: impl FnOnce()) {
    run.set_healthy(false);
    run.may_lose_data.set(true);
    let mut others = run.members.replace(vec![survivor]);
    others.iter().for_each(|id| run.sim.crash(*id));
    others.retain(|id| *id != survivor);
    run.rebuilds.update(|count| count + 1);
    found();
    run.sim.configure(survivor, |spec| {
        spec.entry = Entry::Forms { peers: Vec::new(), is_first_start: false }
    });
    run.sim.start(survivor);
    run.set_healthy(true);
    // Servers come first, since witnesses may not be a majority.
    others.sort_by_key(|id| run.is_witness(*id));
    for id in others {
        run.settle();
        run.wipe(id);
        run.sim.join_through(id, vec![survivor]);
        run.sim.configure(id, |spec| {
            if excuses::OLD_PROGRAM.covers(spec.program == Program::FirstLevel) {
                spec.program = Program::Store;
            }
        });
        run.sim.start(id);
        run.members.borrow_mut().push(id);
    }
}

/// Fills the store until it refuses, restarts a member, and deletes the keys again.
pub(super) fn fill_store(run: &Rc<Run>) {
    if !run.uses_versions() {
        return;
    }
    let mut client = run.client_of(&run.members());
    // A cluster that has formed anew is back at level 1, which has a fixed capacity.
    run.persist("raising the level", || client.need_versions());
    let key = |number: usize| format!("ballast/{number}");
    let mut is_full = |number: &usize| {
        let change = coracle_store::Change::new().set(key(*number), [b'x'; 900]);
        run.persist("filling the store", || match client.change(&change) {
            Err(StoreError::Refused(Refusal::OutOfSpace)) => Ok(true),
            result => result.map(|_| false),
        })
    };
    let count =
        (0..600).find(&mut is_full).unwrap_or_else(|| run.sim.fail("the store has no limit"));
    if run.voters().len() > 2 {
        let id = run.pick(&run.members());
        run.expect_failover();
        run.sim.stop(id);
        run.sim.start(id);
        run.settle();
    }
    for number in 0..count {
        let change = coracle_store::Change::new().delete(key(number));
        run.persist("a deletion in a full store", || client.change(&change));
    }
}

impl Run {
    pub(super) fn operator(&self) -> Session {
        self.operator_at(&self.shuffled(self.members()))
    }

    pub(super) fn operator_at(&self, ids: &[u32]) -> Session {
        let keys = self.keys.as_ref().map(|(_, operator)| operator);
        self.sim.session_on(self.sim.add_client_host(), ids, keys)
    }

    /// Empties a member's directory. It comes back by joining, since its founders may be gone.
    pub(super) fn wipe(&self, id: u32) {
        self.sim.wipe(id);
        let (mut via, entry) = (self.members(), self.sim.spec(id).entry);
        // Without disks the voters are the founders, and each start is one without data.
        let is_founder = matches!(&entry, Entry::Forms { peers, .. } if *peers == via);
        if excuses::STALE_OPTIONS.covers(self.plan.spec.has_disk && !is_founder) {
            via.retain(|other| *other != id);
            self.sim.join_through(id, via);
        }
    }

    /// Whether servers would still be at least half of the voters, with `more` witnesses.
    fn has_room_for(&self, more: usize) -> bool {
        let witnesses = self.voters().into_iter().filter(|id| self.is_witness(*id)).count();
        2 * (witnesses + more) <= self.voters().len() + more
    }

    /// Starts a new machine that asks to join, if there is one left.
    fn launch(&self, program: Program, is_voter: bool) -> Option<u32> {
        let via = self.shuffled(self.members());
        let spec = Spec { program, entry: Entry::Joins { via, is_voter }, ..self.current_spec() };
        let id = (self.sim.machines() < NODES).then(|| self.sim.install(spec))?;
        self.sim.start(id);
        Some(id)
    }

    /// Adds a member and waits until it has its part. Returns false if it cannot be added.
    pub(super) fn add(&self, program: Program, is_voter: bool) -> bool {
        if program == Program::Witness && !self.has_room_for(1) {
            return false;
        }
        let Some(id) = self.launch(program, is_voter) else { return false };
        let wanted = if is_voter { Part::Voter } else { Part::Learner };
        let mut session = self.operator();
        let late = self.sim.now() + self.plan.bound();
        self.persist_for(3 * self.plan.bound(), "adding a member", || {
            if let Some(Exit::Failed(why)) = self.sim.exit(id) {
                if !excuses::REFUSED_WITNESS.covers(program == Program::Witness) {
                    self.sim.fail(format!("node {id} has failed: {why}"));
                }
                self.sim.start(id);
                return Err(why);
            }
            // A member whose disk hangs keeps answering with an old list.
            let list = if self.sim.now() < late {
                session.members()
            } else {
                session.listing(self.plan.bound()).map(|it| it.list)
            };
            let list = list.map_err(|failure| failure.to_string())?;
            let part = list.members.iter().find(|it| it.member.id == NodeId(id)).map(|it| it.part);
            if list.is_settled() && part == Some(wanted) {
                Ok(())
            } else {
                Err(format!("node {id} is {part:?}"))
            }
        });
        self.members.borrow_mut().push(id);
        true
    }

    /// Removes a member if the cluster allows that, and waits until it has ended.
    fn remove(&self, id: u32) {
        let is_fixed = !self.plan.spec.has_disk && self.voters().contains(&id);
        if is_fixed || !self.can_spare(id) {
            return;
        }
        self.expect_failover();
        let has_stored = self.sim.has_stored(id);
        self.dismiss(id);
        self.members.borrow_mut().retain(|other| *other != id);
        self.persist_for(3 * self.plan.bound(), "ending a removed member", || {
            let listed = self.sim.leader().map(|it| self.sim.members_at(it)).unwrap_or_default();
            let is_listed = listed.iter().any(|it| it.member.id == NodeId(id));
            if excuses::REJOINED_NODE.covers(!has_stored && is_listed) {
                self.dismiss(id);
            }
            match self.sim.exit(id) {
                Some(Exit::Removed) => Ok(()),
                exit => Err(format!("node {id} has the exit {exit:?}")),
            }
        });
    }

    /// Takes an id off the member list.
    fn dismiss(&self, id: u32) {
        let mut session = self.operator();
        self.persist_for(3 * self.plan.bound(), "removing a member", || {
            let result = session.change_members(Change::Remove(NodeId(id)));
            let listing =
                session.listing(self.plan.bound()).map_err(|failure| failure.to_string())?;
            let is_gone = listing.list.members.iter().all(|it| it.member.id != NodeId(id));
            if is_gone && listing.is_current && listing.list.is_settled() {
                Ok(())
            } else {
                Err(format!("{result:?}"))
            }
        });
    }
}
