//! Keys of each size and lifetime, which no workload changes and a restore must keep.

use std::time::Duration;

use coracle_store::{Change, Client, Found, LeaseId, Life};

use super::Run;
use crate::excuses;

pub(super) struct Samples {
    records: [(&'static str, Found); 4],
    lease: LeaseId,
    began: Duration,
}

impl Samples {
    pub fn write(run: &Run) -> Self {
        let (mut client, began) = (run.patient_client(), run.sim.now());
        let lease = run.persist("granting a lease", || client.lease(SPAN));
        let [empty, long, timed, leased] = KEYS;
        let change = Change::new().set(empty, "").set_for(timed, "a", SPAN);
        let numbers: Vec<u8> = (0..1500).flat_map(u16::to_le_bytes).collect();
        for change in [change.set_under(leased, "b", lease), Change::new().set(long, numbers)] {
            run.persist("writing samples", || client.change(&change));
        }
        Self { records: KEYS.map(|key| (key, read(run, &mut client, key))), lease, began }
    }

    /// Compares the keys with those of the restored cluster, and deletes them.
    pub fn check_restored(self, run: &Run) {
        let mut client = run.patient_client();
        let is_bare = excuses::BARE_LEASE.covers(self.lease.0 < self.records[0].1.version);
        if run.persist("renewing an old lease", || client.renew(self.lease)).is_some() {
            run.sim.fail(format!("{:?} can be renewed after a restore", self.lease));
        }
        if !is_bare && run.persist("revoking an old lease", || client.release(self.lease)) {
            run.sim.fail(format!("{:?} can be revoked after a restore", self.lease));
        }
        for (key, old) in self.records {
            let new = read(run, &mut client, key);
            // Clocks drift.
            let elapsed = (run.sim.now() - self.began).mul_f64(1.02);
            let is_life_kept = match (old.life, new.life) {
                (Life::Span(before), Life::Span(after)) => {
                    Duration::from_millis(before.abs_diff(after)) <= elapsed
                }
                (Life::Forever, Life::Forever) | (Life::Lease(_), Life::Lease(_)) => true,
                _ => false,
            };
            if !is_life_kept || new.version != old.version || new.value != old.value {
                run.sim.fail(format!("a restore changed {key} from {old:?} to {new:?}"));
            }
        }
        let change = KEYS.into_iter().fold(Change::new(), Change::delete);
        run.persist("deleting samples", || client.change(&change));
    }
}

fn read(run: &Run, client: &mut Client, key: &str) -> Found {
    let found = run.persist("reading a sample", || client.read(key));
    found.unwrap_or_else(|| run.sim.fail(format!("{key} is lost")))
}

const KEYS: [&str; 4] = ["sample/empty", "sample/long", "sample/timed", "sample/leased"];
/// Longer than any episode.
const SPAN: Duration = Duration::from_hours(12);
