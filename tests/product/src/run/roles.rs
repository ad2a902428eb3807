//! An operator's use of `coracle member add`, `promote` and `demote`.

use std::rc::Rc;

use coracle::{Change, NodeId, Part};
use coracle_devices::network::NODES;
use coracle_server::address::encode;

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

impl Run {
    /// Starts a node that knows no member, and adds it as a learner.
    pub(super) fn add_waiting(&self) {
        if self.sim.machines() == NODES {
            return;
        }
        let id = self.sim.install(Spec { entry: Entry::Waits, ..self.current_spec() });
        self.sim.start(id);
        self.change_part(id, Part::Learner, || {
            self.restart_if_dropped(id);
            let listed = self.sim.members_at(self.sim.leader()?);
            let sizes = listed.iter().find(|it| !it.is_witness())?.sizes;
            let (member, address) = (self.sim.status(id)?.member, encode(self.sim.address(id)));
            Some(Change::Add { member, sizes, address, is_voter: false })
        });
        self.members.borrow_mut().push(id);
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
