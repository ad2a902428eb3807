//! A member starts with an empty directory, as when a volume is not mounted, and later with its own.

use std::rc::Rc;

use super::Run;
use crate::excuses;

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
    run.wipe(id);
    run.sim.start(id);
    let has_witness = run.servers() != run.voters();
    let storm = if excuses::WITNESSED_COPY.covers(has_witness) { None } else { run.maybe_storm() };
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
    run.sim.start(id);
    storm.into_iter().for_each(|storm| run.sim.join(storm));
}
