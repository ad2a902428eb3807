//! The cluster is destroyed in a storm. Recovery from the best survivor keeps what the manual promises.

use std::cell::RefCell;
use std::rc::Rc;

use coracle::{Condition, Status};
use coracle_store::{Change, StoreError};

use super::storm::Severity;
use super::{Run, operator};

/// An acknowledged write of a number. Each key's numbers grow.
struct Receipt {
    key: String,
    number: u64,
    version: u64,
}

pub(super) fn episode(run: &Rc<Run>) {
    if run.has_old_member() || !run.plan.spec.has_disk && run.voters().len() == 1 {
        return;
    }
    let receipts = Rc::new(RefCell::new(Vec::new()));
    let keys = [(); 2].map(|()| format!("counter/{}", run.fresh()));
    let writers = keys.clone().map(|key| {
        let receipts = Rc::clone(&receipts);
        run.spawn(move |run| count(run, &key, &receipts))
    });
    run.play_phases(run.pick(&[1, 1, 2, 3]), Severity::Harmless);
    writers.into_iter().for_each(|task| run.sim.kill_task(task));
    run.may_lose_data.set(true);
    let kept = if run.plan.spec.has_disk { recover_stopped(run) } else { recover_running(run) };
    run.settle();

    let mut client = run.client();
    client.session().limit(run.plan.bound() / 2);
    for key in keys {
        let value = run.persist("a read after a recovery", || client.value(&key));
        let found = value.and_then(|it| it.first_chunk().copied()).map(u64::from_be_bytes);
        let is_lost =
            |it: &&Receipt| it.key == key && it.version <= kept && Some(it.number) > found;
        if let Some(Receipt { version, .. }) = receipts.borrow().iter().find(is_lost) {
            run.sim.fail(format!("the recovery has lost version {version} of {key}"));
        }
        let change = Change::new().delete(key);
        run.persist("a write after a recovery", || client.change(&change));
    }
}

/// Writes growing numbers to a key, in short and long values, until the task is killed.
fn count(run: &Run, key: &str, receipts: &RefCell<Vec<Receipt>>) {
    let mut client = run.client();
    client.session().limit(run.up_to(run.plan.bound() / 2));
    for number in 0..u64::MAX {
        let repeats = if run.uses_versions() && run.permille(200) { 300 } else { 1 };
        let mut result =
            client.change(&Change::new().set(key, number.to_be_bytes().repeat(repeats)));
        if result.as_ref().is_err_and(StoreError::is_unknown) {
            result = client.retry();
        }
        let receipt = |version| Receipt { key: key.to_owned(), number, version };
        receipts.borrow_mut().extend(result.map(|applied| receipt(applied.version())));
        run.sim.sleep(run.up_to(run.plan.election() / 2));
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
    left.truncate(run.voters().len() / 2);
    let lost: Vec<u32> = run.voters().into_iter().filter(|id| !left.contains(id)).collect();
    lost.iter().for_each(|id| run.sim.crash(*id));
    run.sim.heal();
    // With `--on-halt reset`, survivors drop their data as soon as the others are back.
    if !run.plan.spec.resets && run.permille(600) {
        lost.iter().for_each(|id| run.sim.start(*id));
    }
    run.sim.sleep(run.plan.bound());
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
