//! Backups are taken under load, sometimes in a storm, and a new cluster starts from one of them.

use std::rc::Rc;

use coracle_machines::Number;
use coracle_store::{Backup, Change, Store};

use super::counters::Counters;
use super::samples::Samples;
use super::{Run, operator};

pub(super) fn episode(run: &Rc<Run>) {
    if run.has_old_member() {
        return;
    }
    let samples = (run.plan.spec.has_disk && run.uses_versions()).then(|| Samples::write(run));
    let (counters, storm) = (Counters::start(run), run.maybe_storm());
    let mut client = run.patient_client();
    let backups = [(); 3].map(|()| {
        run.sim.sleep(run.up_to(4 * run.plan.election()));
        run.persist("a backup", || {
            let acknowledged = counters.acknowledged();
            client.backup().map(|backup| (backup, acknowledged))
        })
    });
    storm.into_iter().for_each(|task| run.sim.join(task));
    counters.stop(run);
    for (backup, acknowledged) in &backups {
        let store = load(run, backup);
        for key in &counters.keys {
            let value = value_in(&store, key);
            counters.check_kept(run, key, value.as_deref(), backup.version().max(*acknowledged));
            // Level 1 has no versions.
            if backup.level() > 1 {
                counters.check_not_after(run, key, value.as_deref(), backup.version());
            }
        }
    }
    if run.plan.spec.has_disk {
        restore(run, &counters, &run.pick(&backups.each_ref()).0);
        samples.into_iter().for_each(|samples| samples.check_restored(run));
    } else {
        counters.take(run);
    }
}

fn restore(run: &Run, counters: &Counters, backup: &Backup) {
    let first = run.pick(&run.servers());
    operator::rebuild_around(run, first, || {
        run.sim.restore_backup(first, backup);
        // The directory must be durable when the command returns.
        run.sim.crash(first);
    });
    run.settle();
    let store = load(run, backup);
    for (key, value) in counters.take(run) {
        if value != value_in(&store, key) {
            run.sim.fail(format!("{key} differs from the backup after a restore"));
        }
    }
    let (mut client, change) = (run.client(), Change::new().set("restored", ""));
    let version = run.persist("a write after a restore", || client.change(&change)).version();
    if version <= counters.acknowledged() {
        run.sim.fail(format!("version {version} is not above those of the old cluster"));
    }
}

fn load(run: &Run, backup: &Backup) -> Store {
    let store = backup.load(Store::new(Number::default(), run.plan.spec.capacity));
    store.unwrap_or_else(|why| run.sim.fail(why))
}

fn value_in(store: &Store, key: &str) -> Option<Vec<u8>> {
    store.get(key.as_bytes(), 0).map(|stored| stored.value.to_vec())
}
