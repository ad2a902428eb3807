//! An operator's use of `coracle member add`, `promote` and `demote`.

use std::rc::Rc;

use coracle::{Change, NodeId, Part};
use coracle_devices::network::{NODES, Partition};
use coracle_server::internal::address::encode;

use super::Run;
use coracle_world::{Entry, Spec};

/// Makes a few changes, sometimes in a storm.
pub(super) fn episode(run: &Rc<Run>) {
    if !run.plan.spec.has_disk {
        return;
    }
    let storm = run.maybe_storm();
    for _ in 0..run.between(1, 4) {
        let id = run.pick(&run.members());
        if run.permille(250) {
            run.add_waiting();
        } else if !run.voters().contains(&id) {
            run.change_part(id, Part::Voter, || Some(Change::Promote(NodeId(id))));
        } else if !run.is_witness(id) && run.can_spare(id) {
            run.expect_failover();
            run.change_part(id, Part::Learner, || Some(Change::Demote(NodeId(id))));
        }
    }
    storm.into_iter().for_each(|storm| run.sim.join(storm));
}

/// A leader that is cut off with a new node begins to add it, and the next leader discards that.
/// The node never was a member, so it must stay and become one.
pub(super) fn fail_to_add(run: &Rc<Run>) {
    run.await_all_copies();
    let has_room = run.voters().len() > 2 && run.servers().len() > 1 && run.sim.machines() < NODES;
    let Some(leader) = run.sim.leader().filter(|_| has_room && run.plan.spec.has_disk) else {
        return;
    };
    let asks = Entry::Joins { via: run.members(), is_voter: false };
    let entry = if run.permille(600) { Entry::Waits } else { asks };
    let id = run.sim.install(Spec { entry: entry.clone(), ..run.current_spec() });
    run.sim.start(id);
    if entry == Entry::Waits {
        run.sim.sleep(run.plan.spec.start_delay + run.plan.election());
    }
    run.set_healthy(false);
    run.sim.partition(Partition::Split(1 << (leader - 1) | 1 << (id - 1)));
    if let Some(change) = run.addition(id).filter(|_| entry == Entry::Waits) {
        let mut session = run.operator_at(&[leader]);
        session.limit(run.plan.election());
        let outcome = session.change_members(change);
        run.sim.say(format_args!("adding node {id}: {outcome:?}"));
    }
    run.sim.sleep(run.up_to(run.plan.bound()));
    run.repair();
    run.sim.sleep(run.plan.bound() * run.pick(&[0, 1, 3]));
    run.admit(id);
}

impl Run {
    /// Starts a node that knows no member, and adds it as a learner.
    pub(super) fn add_waiting(&self) {
        if self.sim.machines() == NODES {
            return;
        }
        let id = self.sim.install(Spec { entry: Entry::Waits, ..self.current_spec() });
        self.sim.start(id);
        self.admit(id);
    }

    /// Adds a new node as a learner. Only one that waits needs the operator for that.
    fn admit(&self, id: u32) {
        self.change_part(id, Part::Learner, || {
            if let Some(exit) = self.sim.exit(id) {
                self.sim.fail(format!("node {id} never was a member, but has exited: {exit:?}"));
            }
            self.addition(id).filter(|_| self.sim.spec(id).entry == Entry::Waits)
        });
        self.members.borrow_mut().push(id);
    }

    fn addition(&self, id: u32) -> Option<Change> {
        let listed = self.sim.members_at(self.sim.leader()?);
        let sizes = listed.iter().find(|it| !it.is_witness())?.sizes;
        let (member, address) = (self.sim.status(id)?.member, encode(self.sim.address(id)));
        Some(Change::Add { member, sizes, address, is_voter: false })
    }

    /// Repeats a change until the member has this part, and then updates its options.
    fn change_part(&self, id: u32, part: Part, change: impl Fn() -> Option<Change>) {
        let mut session = self.operator();
        self.persist_for(3 * self.plan.bound(), "changing a member's part", || {
            let result = change().map(|change| session.change_members(change));
            let listing = session.listing(self.plan.bound()).map_err(|why| why.to_string())?;
            let member = self.sim.status(id).and_then(|it| listing.list.find(it.member));
            let has_part = member.is_some_and(|it| it.part == part);
            let is_done = has_part && listing.is_current && listing.list.is_settled();
            is_done.then_some(()).ok_or(format!("node {id} is no {part:?}: {result:?}"))
        });
        let via = self.members().into_iter().filter(|other| *other != id).collect();
        let is_voter = part == Part::Voter;
        self.sim.configure(id, |spec| spec.entry = Entry::Joins { via, is_voter });
    }
}
