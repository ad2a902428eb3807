//! The cluster is destroyed in a storm. Recovery from the best survivor keeps what the manual promises.

use std::rc::Rc;

use coracle::{Condition, RoleName, Status};

use super::counters::Counters;
use super::storm::Severity;
use super::{Run, operator};
use crate::excuses;

pub(super) fn episode(run: &Rc<Run>) {
    if run.has_old_member() || !run.plan.spec.has_disk && run.voters().len() == 1 {
        return;
    }
    let counters = Counters::start(run);
    run.play_phases(run.pick(&[1, 1, 2, 3]), Severity::Harmless);
    counters.stop(run);
    run.may_lose_data.set(true);
    let kept = if run.plan.spec.has_disk { recover_stopped(run) } else { recover_running(run) };
    run.settle();
    for (key, value) in counters.take(run) {
        counters.check_kept(run, key, value.as_deref(), kept);
    }
}

/// All machines lose power, and one disk fewer than a command has copies is lost.
/// Returns the last version that must survive.
fn recover_stopped(run: &Run) -> u64 {
    run.members().into_iter().for_each(|id| run.sim.crash(id));
    run.sim.heal();
    let servers = run.shuffled(run.servers());
    let has_witness = servers.len() < run.voters().len();
    let copies =
        if has_witness { run.sim.spec(servers[0]).copies.into() } else { servers.len() / 2 + 1 };
    // This stands in for `coracle inspect`.
    let inspect = |id: &u32| {
        run.sim.start(*id);
        let status = run.sim.status(*id);
        run.sim.crash(*id);
        status
    };
    let survivor = best(servers[copies - 1..].iter().filter_map(inspect));
    operator::recover_from(run, survivor.expect("a server starts").member.id.0);
    u64::MAX
}

/// Without disks, half of the voters or more restart. Returns the last version that must survive.
fn recover_running(run: &Run) -> u64 {
    let mut left = run.shuffled(run.servers());
    if run.reluctant().is_some() && run.permille(500) {
        left.sort_by_key(|id| !run.sim.spec(*id).never_leads);
    }
    left.truncate(run.voters().len() / 2);
    let lost: Vec<u32> = run.voters().into_iter().filter(|id| !left.contains(id)).collect();
    lost.iter().for_each(|id| run.sim.crash(*id));
    run.sim.heal();
    let last_arrival = run.last_arrival();
    if !excuses::RESET_SURVIVOR.covers(run.plan.spec.resets) && run.permille(600) {
        lost.iter().for_each(|id| run.sim.start(*id));
    }
    run.sim.sleep(run.plan.bound());
    // Delayed replies of the lost voters keep a leader in office, and it refuses a recovery.
    let leads = |id: &u32| run.sim.status(*id).is_some_and(|it| it.role == RoleName::Leader);
    if left.iter().any(leads) {
        run.sim.sleep((last_arrival + run.plan.bound()).saturating_sub(run.sim.now()));
    }
    let statuses = left.iter().filter_map(|id| run.sim.status(*id));
    let survivor = best(statuses.filter(|it| it.condition != Condition::Blank));
    let survivor =
        survivor.unwrap_or_else(|| run.sim.fail("the survivors have dropped their data"));
    let id = survivor.member.id.0;
    run.sim.say(format_args!("node {id} is recovered while it runs"));
    run.set_healthy(true);
    let mut session = run.operator_at(&[id]);
    run.persist("a live recovery", || session.found_alone(survivor.epoch));
    run.repair();
    // A restarted node counts as a survivor if the old leader still reached it.
    for other in run.shuffled(run.voters()) {
        if run.sim.status(other).is_some_and(|it| it.epoch == survivor.epoch) {
            run.sim.sleep(run.up_to(run.plan.election()));
            run.sim.start(other);
        }
    }
    survivor.commit.0
}

/// The manual's choice: the last entry with the highest term, then the highest index.
fn best(survivors: impl Iterator<Item = Status>) -> Option<Status> {
    survivors.max_by_key(|it| (it.last.term, it.last.index))
}
