//! Writers of growing numbers, which show how recent a recovered or copied state is.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_store::{Change, StoreError};

use super::Run;
use coracle_world::task::TaskId;

pub(super) struct Counters {
    pub keys: [String; 2],
    writers: [TaskId; 2],
    receipts: Rc<RefCell<Vec<Receipt>>>,
}

/// An acknowledged write of a number. Each key's numbers grow.
struct Receipt {
    key: String,
    number: u64,
    version: u64,
}

impl Counters {
    pub fn start(run: &Rc<Run>) -> Self {
        let receipts = Rc::new(RefCell::new(Vec::new()));
        let keys = [(); 2].map(|()| format!("counter/{}", run.fresh()));
        let writers = keys.clone().map(|key| {
            let receipts = Rc::clone(&receipts);
            run.spawn(move |run| count(run, &key, &receipts))
        });
        Self { keys, writers, receipts }
    }

    pub fn stop(&self, run: &Run) {
        self.writers.iter().for_each(|task| run.sim.kill_task(*task));
    }

    /// The highest version that has been acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.receipts.borrow().iter().map(|it| it.version).max().unwrap_or(0)
    }

    /// Reads and deletes the keys.
    pub fn take(&self, run: &Run) -> [(&str, Option<Vec<u8>>); 2] {
        let mut client = run.patient_client();
        self.keys.each_ref().map(|key| {
            let value = run.persist("reading a counter", || {
                super::workload::registers::any_value(&mut client, key)
            });
            let change = Change::new().delete(key.as_str());
            run.persist("deleting a counter", || client.change(&change));
            (key.as_str(), value)
        })
    }

    /// Fails if the value lacks an acknowledged write up to this version.
    pub fn check_kept(&self, run: &Run, key: &str, value: Option<&[u8]>, version: u64) {
        if let Some(lost) = self.find(key, |it| it.version <= version && !it.is_in(value)) {
            run.sim.fail(format!("version {lost} of {key} is lost"));
        }
    }

    /// Fails if the value was written after this version.
    pub fn check_not_after(&self, run: &Run, key: &str, value: Option<&[u8]>, version: u64) {
        if let Some(later) = self.find(key, |it| it.version > version && it.is_in(value)) {
            run.sim.fail(format!("the state of version {version} has version {later} of {key}"));
        }
    }

    fn find(&self, key: &str, matches: impl Fn(&Receipt) -> bool) -> Option<u64> {
        self.receipts.borrow().iter().find(|it| it.key == key && matches(it)).map(|it| it.version)
    }
}

impl Receipt {
    /// Whether the value stems from this write or a later one.
    fn is_in(&self, value: Option<&[u8]>) -> bool {
        value.and_then(<[u8]>::first_chunk).is_some_and(|it| u64::from_be_bytes(*it) >= self.number)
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
