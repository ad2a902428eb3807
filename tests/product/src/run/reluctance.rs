//! A server has `--never-lead` throughout a run. The cluster may wait for it, but must say so.

use std::rc::Rc;

use coracle::{Condition, RoleName, Status};
use coracle_store::Change;

use super::Run;
use crate::excuses;
use crate::plan::Dimension;

/// Willing servers miss some writes, and return when the others are gone.
pub(super) fn episode(run: &Rc<Run>) {
    let (mut willing, most) = (run.shuffled(run.servers()), (run.voters().len() - 1) / 2);
    willing.retain(|id| !run.sim.spec(*id).never_leads);
    if run.reluctant().is_none() || willing.len() < 2 {
        return;
    }
    let (lagging, current) = willing.split_at(most.min(willing.len() / 2));
    run.take_down(lagging);
    run.set_healthy(true);
    let healthy: Vec<u32> = run.voters().into_iter().filter(|id| !lagging.contains(id)).collect();
    if run.permille(500) {
        let mut client = run.client_of(&run.known(&healthy));
        client.session().limit(run.plan.bound() / 2);
        run.overflow_log(&mut client, "a write beside a lagging server");
    } else {
        run.probe(&healthy);
    }
    // Without a disk, a server that has restarted needs the others to get its vote back.
    if !run.plan.spec.has_disk && !lagging.iter().all(|id| run.sim.runs(*id)) {
        return run.repair();
    }
    let gone = &current[..most.min(current.len())];
    run.expect_failover();
    gone.iter().for_each(|id| run.sim.crash(*id));
    run.sim.heal();
    lagging.iter().filter(|id| !run.sim.runs(**id)).for_each(|id| run.sim.start(*id));
    run.failed.replace(gone.to_vec());
    run.set_healthy(true);
    run.probe(&run.voters().into_iter().filter(|id| !gone.contains(id)).collect::<Vec<_>>());
    run.repair();
}

impl Run {
    /// Draws the founder that starts with the option, if any.
    pub(super) fn draw_reluctant(&self) -> Option<u32> {
        let has_one = self.plan.has(Dimension::NeverLead) && self.plan.servers > 1;
        has_one.then(|| self.between(1, self.plan.servers))
    }

    /// The voting server that has the option.
    pub(super) fn reluctant(&self) -> Option<u32> {
        self.servers().into_iter().find(|id| self.sim.spec(*id).never_leads)
    }

    /// Lets the server lead if the cluster rightly waits for that, after an operation has failed.
    pub(super) fn tend_reluctant(&self) {
        let Some(id) = self.awaited_reluctant() else { return };
        let failed = self.failed.borrow().clone();
        let healthy: Vec<u32> =
            self.voters().into_iter().filter(|it| !failed.contains(it)).collect();
        let mut client = self.client_of(&healthy);
        client.session().limit(self.plan.bound() / 2);
        let probe = client.change(&Change::new().delete("absent"));
        if self.awaited_reluctant() != Some(id) {
            return;
        }
        // A leader with a full disk may still take a command as small as that one.
        let is_stuck = |leader| self.warns(leader, &["disk_hangs", "disk_slow", "disk_full"]);
        if !self.sim.leader().is_some_and(is_stuck) {
            let Err(error) = probe else { return };
            self.sim.say(format_args!("only node {id} could lead: {error}"));
            if !error.to_string().contains("never-lead") {
                self.sim.fail(format!("only node {id} could lead, but the error is: {error}"));
            }
        }
        self.sim.say(format_args!("the operator lets node {id} lead"));
        if self.plan.spec.has_disk {
            self.sim.configure(id, |spec| spec.never_leads = false);
            self.sim.start(id);
            return self.set_healthy(true);
        }
        // A restart would lose the only current copy.
        self.may_lose_data.set(true);
        self.voters().into_iter().filter(|it| *it != id).for_each(|it| self.sim.kill(it));
        let (mut session, epoch) =
            (self.operator_at(&[id]), self.sim.status(id).expect("it runs").epoch);
        self.persist("a live recovery", || session.found_alone(epoch));
        self.repair();
    }

    /// The server with the option, if the cluster rightly waits for it.
    pub(super) fn awaited_reluctant(&self) -> Option<u32> {
        self.reluctant().filter(|id| excuses::NEVER_LEAD.covers(self.waits_for(*id)))
    }

    /// Whether a majority is healthy, but has no willing server that can get this one's log.
    fn waits_for(&self, reluctant: u32) -> bool {
        let has_majority =
            |it: &Status| !matches!(it.condition, Condition::Hopeless | Condition::Halted);
        let Some(own) = self.sim.status(reluctant).filter(has_majority) else { return false };
        let voters = self.sim.members_at(reluctant).into_iter();
        let voters = voters.filter(|it| it.part.is_in_new_half()).map(|it| it.member);
        let voters: Vec<_> = voters.collect();
        let healthy = voters.iter().filter(|it| !self.failed.borrow().contains(&it.id.0));
        let healthy: Vec<Status> = healthy
            .filter_map(|member| self.sim.status(member.id.0).filter(|it| it.member == *member))
            .collect();
        // A witness that is ahead votes for a server that has borrowed the entries.
        let is_behind_witness = |server: &Status| {
            healthy.iter().any(|it| self.is_witness(it.member.id.0) && it.last > server.last)
        };
        let can_lead = |it: &Status| {
            let can_stand = has_majority(it) || is_behind_witness(it);
            let id = it.member.id.0;
            let is_willing = id != reluctant && !self.is_witness(id);
            it.role == RoleName::Leader || is_willing && can_stand && it.last >= own.base
        };
        2 * healthy.len() > voters.len()
            && healthy.iter().any(|it| it.member == own.member)
            && !healthy.iter().any(can_lead)
    }
}
