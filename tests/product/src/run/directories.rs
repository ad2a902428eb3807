//! A member starts with an empty directory, as when a volume is not mounted, and later with its own.

use std::rc::Rc;

use super::{Run, founders};
use crate::excuses;
use coracle_world::Entry;

/// The member must end up with its part again, whether or not its other incarnation had taken it.
pub(super) fn episode(run: &Rc<Run>) {
    let id = run.pick(&run.members());
    let is_needed = run.voters().len() < 3 && run.voters().contains(&id);
    if !run.plan.spec.has_disk || excuses::LOST_MAJORITY.covers(is_needed) {
        return;
    }
    // Any cluster that has run for a while has had elections.
    for _ in 0..run.between(0, 2) {
        run.hand_to(run.pick(&run.servers()));
    }
    run.await_all_copies();
    run.expect_failover();
    run.sim.crash(id);
    let own = run.sim.image(id);
    run.sim.say(format_args!("node {id} has a wrong directory"));
    let entry = run.sim.spec(id).entry;
    let is_alone = entry == founders::ALONE;
    if is_alone || run.knows_a_member(id) {
        run.sim.wipe(id);
        run.sim.refresh_addresses(id);
    } else {
        run.wipe(id);
    }
    run.sim.start(id);
    let has_witness = run.servers() != run.voters();
    // The founders' episode plays a first node that is cut off.
    let is_calm = is_alone || excuses::WITNESSED_COPY.covers(has_witness);
    let storm = if is_calm { None } else { run.maybe_storm() };
    if storm.is_none() && run.permille(600) {
        run.settle();
    }
    run.sim.sleep(run.up_to(run.plan.election()) * run.pick(&[0, 1, 10]));
    if run.sim.leader() == Some(id) {
        run.await_all_copies();
    }
    run.expect_failover();
    run.sim.crash(id);
    run.sim.restore(id, own);
    run.sim.configure(id, |spec| spec.entry = entry);
    run.sim.start(id);
    storm.into_iter().for_each(|storm| run.sim.join(storm));
}

impl Run {
    /// Whether a node's options name another member.
    fn knows_a_member(&self, id: u32) -> bool {
        let (Entry::Forms { peers: known, .. } | Entry::Joins { via: known, .. }) =
            self.sim.spec(id).entry
        else {
            return false;
        };
        known.iter().any(|other| *other != id && self.members().contains(other))
    }
}
