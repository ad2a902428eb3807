//! Machines change their addresses, and others take them over, as with DHCP or containers.

use std::rc::Rc;

use coracle::Member;
use coracle_devices::network::NODES;
use coracle_server::internal::address::encode;

use super::Run;
use crate::excuses;
use coracle_world::{Entry, Naming, Spec};

/// A member keeps its directory and gets another address.
pub(super) fn relocate(run: &Rc<Run>) {
    if !run.plan.spec.has_disk {
        return;
    }
    let id = run.pick(&run.members());
    run.set_healthy(false);
    run.sim.stop(id);
    run.sim.relocate(id);
    run.sim.start(id);
    run.set_healthy(true);
    run.await_addresses();
}

/// A machine gets another address while its member runs, and listens on all of them.
pub(super) fn relocate_running(run: &Rc<Run>) {
    if run.plan.spec.naming == Naming::Wildcard && run.plan.spec.has_disk {
        run.sim.relocate(run.pick(&run.members()));
        // Peers wait for its old address to fall silent, so time limits start again.
        run.set_healthy(true);
        run.await_addresses();
    }
}

/// Two members swap their addresses, while a third one stays. Their peers' options go stale.
pub(super) fn swap(run: &Rc<Run>) {
    let mut members = run.shuffled(run.members());
    let stays = members.iter().position(|id| run.voters().contains(id) && !run.is_witness(*id));
    members.remove(stays.expect("a server votes"));
    let ([one, other, ..], true) = (&members[..], run.plan.spec.has_disk) else { return };
    run.set_healthy(false);
    [one, other].iter().for_each(|id| run.sim.stop(**id));
    run.sim.swap_addresses(*one, *other);
    if excuses::STALE_OPTIONS.covers(run.plan.spec.naming == Naming::Addresses) {
        [one, other].iter().for_each(|id| run.sim.refresh_addresses(**id));
    }
    run.start_staggered(vec![*one, *other]);
}

/// All machines lose power, and get new addresses or each other's. The operator updates their options.
pub(super) fn renumber(run: &Rc<Run>) {
    if !run.plan.spec.has_disk {
        return;
    }
    run.set_healthy(false);
    let members = run.members();
    members.iter().for_each(|id| run.sim.crash(*id));
    let fresh = run.pick(&[0, 500, 1000]);
    for id in &members {
        if run.permille(fresh) {
            run.sim.relocate(*id);
        } else {
            run.sim.swap_addresses(*id, run.pick(&members));
        }
    }
    for id in &members {
        let others: Vec<u32> = members.iter().copied().filter(|other| other != id).collect();
        match run.sim.spec(*id).entry {
            Entry::Joins { .. } if !others.is_empty() => run.sim.join_through(*id, others),
            _ => run.sim.refresh_addresses(*id),
        }
    }
    run.start_staggered(members);
}

impl Run {
    /// A member moves, and the leader of another cluster takes its address for the rest of the run.
    ///
    /// No client may be running: one that was given this address would rightly use that cluster.
    pub(super) fn lose_address(self: &Rc<Self>) {
        if !self.plan.spec.has_disk || self.sim.machines() == NODES {
            return;
        }
        let id = self.pick(&self.members());
        let entry = Entry::Foreign { id: self.pick(&[id, self.pick(&self.members()), 9]) };
        let foreign = self.sim.install(Spec { entry, ..self.current_spec() });
        self.sim.start(foreign);
        let has_formed = || self.sim.status(foreign).is_some_and(|it| it.commit.0 > 0);
        self.sim.until("the other cluster has formed", has_formed);
        self.set_healthy(false);
        [foreign, id].iter().for_each(|id| self.sim.stop(*id));
        self.sim.reassign_address(id, foreign);
        let clients = self.start_clients();
        self.start_staggered(vec![foreign, id]);
        self.settle();
        clients.into_iter().for_each(|task| self.sim.kill_task(task));
    }

    /// Starts moved machines in any order, and waits until the cluster knows where its members are.
    fn start_staggered(&self, ids: Vec<u32>) {
        for id in self.shuffled(ids) {
            self.sim.sleep(self.up_to(self.plan.bound()) * self.pick(&[0, 1]));
            self.sim.start(id);
        }
        self.set_healthy(true);
        self.await_addresses();
    }

    fn await_addresses(&self) {
        self.persist_for(3 * self.plan.bound(), "listing a new address", || {
            let listed = self.sim.members_at(self.sim.leader().ok_or("nobody leads")?);
            let is_current = |it: &Member| it.address == encode(self.sim.address(it.member.id.0));
            let is_done =
                listed.iter().all(is_current) || excuses::LONE_ADDRESS.covers(listed.len() == 1);
            is_done.then_some(()).ok_or("the old one is listed")
        });
    }
}
