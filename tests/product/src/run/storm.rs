//! The faults of the core's simulator, played on real members.

use std::rc::Rc;
use std::time::Duration;

use coracle_devices::network::{Address, Bottleneck, Partition};
use coracle_devices::queue::Micros;
use coracle_sim::faults::{Phase, Trouble, Victim, phases, victim};

use super::Run;
use crate::excuses;
use crate::plan::Dimension;
use coracle_world::net::FAIR;
use coracle_world::task::TaskId;

/// How much a storm may break.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Severity {
    /// No member loses its data.
    Harmless,
    Full,
}

pub(super) fn episode(run: &Rc<Run>) {
    let is_mixed =
        run.members().into_iter().any(|id| run.is_witness(id) || !run.voters().contains(&id));
    if !run.plan.spec.has_disk {
        if is_mixed && !run.plan.has(Dimension::MixedLosses) {
            return run.storm(Severity::Harmless);
        }
        run.may_lose_data.set(true);
    }
    run.storm(Severity::Full);
}

impl Run {
    /// Sometimes starts a harmless storm in the background.
    pub(super) fn maybe_storm(self: &Rc<Self>) -> Option<TaskId> {
        let is_stormy = self.plan.has(Dimension::Storms) && self.permille(400);
        is_stormy.then(|| self.spawn(|run| run.storm(Severity::Harmless)))
    }

    /// Plays some phases, and then ends all faults.
    pub(super) fn storm(self: &Rc<Self>, severity: Severity) {
        self.play_phases(PHASES, severity);
        self.sim.heal();
        self.set_healthy(true);
    }

    /// Plays up to `count` phases. The faults of the last one remain.
    pub(super) fn play_phases(self: &Rc<Self>, count: usize, severity: Severity) {
        self.set_healthy(false);
        let (nodes, election) = (self.sim.machines(), Micros(self.plan.spec.timing.election_max.0));
        // With a lease in the last argument, clocks stay nearly right, as expiry requires.
        let mut all = phases(nodes, election, FAIR, true, &mut self.chance.borrow_mut());
        all.truncate(count);
        let mut wiped = 0;
        for mut phase in all {
            self.add_troubles(&mut phase, nodes, election);
            phase.troubles.sort_by_key(|(at, _)| *at);
            self.sim.set_conditions(phase.conditions);
            let (partition, flap) = (phase.partition, duration(phase.flap));
            let cuts = self.spawn(move |run| run.partition(partition, flap));
            let began = self.sim.now();
            for (at, trouble) in phase.troubles {
                self.sim.sleep((began + duration(at)).saturating_sub(self.sim.now()));
                self.cause(trouble, severity, &mut wiped);
            }
            self.sim.sleep((began + duration(phase.length)).saturating_sub(self.sim.now()));
            self.sim.kill_task(cuts);
            self.check_alarms();
        }
    }

    /// These alarms tell an operator to stop or wipe a node, so a storm must not raise them.
    fn check_alarms(&self) {
        for id in self.members() {
            let Some(status) = self.sim.status(id) else {
                continue;
            };
            let has_another = (1..).take(self.sim.machines()).any(|id| self.sim.is_foreign(id));
            let had_second = !self.second_epochs.borrow().is_empty();
            let may_meet_another = has_another || had_second || self.may_lose_data.get();
            let was_restored =
                |id| excuses::RESTORED_ALARM.covers(self.restored.borrow().contains(&id));
            if status.rolled_back.is_some_and(|it| !was_restored(it.0))
                || status.other_cluster.is_some()
                    && !excuses::OTHER_CLUSTER_ALARM.covers(may_meet_another)
            {
                self.sim.fail(format!("node {id} raises a false alarm: {status:?}"));
            }
        }
    }

    /// Adds the faults that the core's simulator draws as dimensions of their own, and those of clients.
    fn add_troubles(&self, phase: &mut Phase, nodes: usize, election: Micros) {
        let chance = &mut self.chance.borrow_mut();
        let (victim, length) = (victim(nodes, chance), Micros(chance.below(6 * election.0)));
        let trouble = match chance.below(8) {
            0 => Trouble::Hang { victim, length },
            1 if !excuses::LEASE_CLOCKS.covers(self.plan.spec.lease.is_some()) => {
                Trouble::Sleep { victim, length }
            }
            2 | 3 => return self.sim.pause_recent_client(chance.below(8), duration(length) * 4),
            4 if nodes > 1 => {
                let one = chance.place(nodes);
                let other = (one + 1 + chance.place(nodes - 1)) % nodes;
                let link = Bottleneck::new(chance.pick(&[1, 10]) * 1_000_000, Micros(20_000));
                return self.sim.narrow(Address::Node(one), Address::Node(other), link);
            }
            _ => return,
        };
        phase.troubles.push((Micros(chance.below(phase.length.0)), trouble));
    }

    fn partition(&self, partition: Partition, flap: Duration) {
        match partition {
            Partition::Flapping(_) => loop {
                self.sim.partition(partition);
                self.sim.sleep(flap);
                self.sim.partition(Partition::Whole);
                self.sim.sleep(flap);
            },
            Partition::Hunt => loop {
                self.sim.partition(Partition::LeaderAlone);
                self.sim.sleep(flap + self.plan.election());
            },
            _ => self.sim.partition(partition),
        }
    }

    fn cause(&self, mut trouble: Trouble, severity: Severity, wiped: &mut usize) {
        let id_of = |place: usize| u32::try_from(place + 1).expect("few machines");
        let id = match *trouble.victim_mut() {
            Victim::Node(place) => id_of(place),
            Victim::Leader(place) => self.sim.leader().unwrap_or(id_of(place)),
        };
        if self.sim.is_foreign(id) {
            return;
        }
        let may_crash = severity == Severity::Full || self.plan.spec.has_disk;
        match trouble {
            Trouble::Crash { down, .. } if may_crash => self.sim.reboot(id, duration(down)),
            Trouble::CrashInWrite { down, .. } if may_crash => {
                self.sim.reboot_in_write(id, duration(down));
            }
            Trouble::Wipe { down, .. } if severity == Severity::Full && self.sim.runs(id) => {
                let voters = self.voters();
                if !excuses::LOST_MAJORITY.covers(*wiped >= (voters.len() - 1) / 2)
                    && !excuses::WITNESSED_COPY.covers(voters != self.servers())
                {
                    *wiped += 1;
                    self.sim.reboot(id, duration(down));
                    self.wipe(id);
                }
            }
            Trouble::Pause { length, .. } => self.sim.pause(id, duration(length)),
            Trouble::Sleep { length, .. } => self.sim.suspend(id, duration(length)),
            Trouble::Hang { length, .. } => self.sim.hang_disk(id, duration(length)),
            Trouble::Rate { .. } => self.sim.drift(id),
            Trouble::Garbage { .. } => self.sim.send_garbage(id),
            _ => {}
        }
    }
}

const fn duration(span: Micros) -> Duration {
    Duration::from_micros(span.0)
}

const PHASES: usize = 5;
