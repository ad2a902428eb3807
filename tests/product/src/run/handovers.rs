//! The leader must hand over while one of its possible successors has `--never-lead`.

use std::rc::Rc;
use std::time::Duration;

use super::Run;
use super::outages::FOREVER;
use crate::excuses;
use crate::plan::Dimension;

pub(super) fn episode(run: &Rc<Run>) {
    if !run.plan.spec.has_disk || run.servers().len() < 3 {
        return;
    }
    let kept = run.reluctant();
    let reluctant = kept.unwrap_or_else(|| run.pick(&run.servers()));
    restart(run, reluctant, true);
    run.await_all_copies();
    let Some(leader) = run.sim.leader() else { return restart(run, reluctant, kept.is_some()) };
    run.expect_failover();
    match run.between(0, 2) {
        0 => {
            run.sim.hang_disk(leader, FOREVER);
            run.set_healthy(true);
            run.overflow_log(&mut run.patient_client(), "a write beside a hung leader");
        }
        1 => _ = run.persist("a transfer to any successor", || run.operator().transfer(None)),
        _ => {
            run.sim.stop(leader);
            if run.sim.leader().is_none()
                && excuses::SEALED_HANDOVER.covers(run.plan.has(Dimension::Seals))
            {
                run.sim.sleep(Duration::from_micros(run.plan.spec.timing.heartbeat.0 * 5 / 4));
            }
            if run.sim.leader().is_none()
                && !excuses::SLOW_HANDOVER.covers(run.plan.has(Dimension::SlowDisks))
            {
                run.sim.fail(format!("node {leader} has stopped without handing over"));
            }
        }
    }
    run.repair();
    run.settle();
    restart(run, reluctant, kept.is_some());
}

fn restart(run: &Run, id: u32, never_leads: bool) {
    run.expect_failover();
    run.sim.stop(id);
    run.sim.configure(id, |spec| spec.never_leads = never_leads);
    run.sim.start(id);
    run.settle();
}
