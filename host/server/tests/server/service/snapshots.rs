//! Snapshots that cannot be read back, and the thread that writes them.

use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use coracle_server::service::recover;

use super::*;

/// Its snapshots lack a field that has no default.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Skipping {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failed: Vec<u64>,
    sum: u64,
}

impl Service for Skipping {
    const NAME: &str = "skipping";
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, number: u64) -> u64 {
        self.sum += number;
        self.sum
    }
}

impl StateMachine for Skipping {
    type Command<'a> = u64;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, number: u64) -> u64 {
        Service::apply(self, number)
    }

    fn query(&self, (): &()) -> u64 {
        self.sum
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        snapshot::write_later(self.clone(), sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        *self = snapshot::read(source)?;
        Ok(())
    }
}

#[test]
fn a_service_keeps_its_log_if_a_snapshot_cannot_be_read_back() {
    let site = Site::new::<1>();
    let start = || site.member::<Skipping>(1).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    let node = start();
    (0..HALF_A_LOG).for_each(|_| _ = node.command(1).wait().unwrap());
    until("the alarm", || warnings(node.status().wait().unwrap()) == ["bad_snapshot"]);
    assert_eq!(warnings(site.session().status(0).unwrap()), ["bad_snapshot"]);
    node.stop().unwrap();
    let why = refusal(recover(site.path().join("1"), Skipping::default()));
    assert!(why.contains("missing field `failed`"), "{why}");
    assert_eq!(start().read(|it| it.sum).wait(), Ok(HALF_A_LOG));
}

/// A time before 1970 cannot be encoded.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Births {
    earliest: Option<SystemTime>,
    count: u64,
}

impl Service for Births {
    const NAME: &str = "births";
    type Command = Option<i8>;
    type Response = u64;

    fn apply(&mut self, sign: Option<i8>) -> u64 {
        if let Some(sign) = sign {
            self.earliest = (sign < 0).then(|| UNIX_EPOCH - PATIENCE);
        }
        self.count += 1;
        self.count
    }
}

#[test]
fn a_cluster_without_snapshots_takes_commands_until_one_removes_the_cause() {
    let site = Site::new::<3>();
    let start = || {
        [1, 2, 3].map(|id| site.member::<Births>(id).log(LOG_BYTES, LOG_ENTRIES).start().unwrap())
    };
    let is_raised = |node: &ServiceHandle<Births>| {
        warnings(node.status().wait().unwrap()).contains(&"bad_snapshot")
    };
    let is_noted = |id: u32| site.path().join(format!("{id}/overflow")).exists();
    let mut count = 0;
    let mut send = |node: &ServiceHandle<Births>, sign| {
        count += 1;
        assert_eq!(node.command(sign).wait(), Ok(count));
    };
    let mut nodes = start();
    send(&nodes[0], Some(-1));
    for _ in 0..2 {
        (0..3 * LOG_ENTRIES).for_each(|_| send(&nodes[0], None));
        until("all raise the alarm", || nodes.iter().all(is_raised));
        nodes.iter().for_each(|node| node.handle().kill());
        nodes.iter().for_each(|node| _ = node.wait().unwrap());
        nodes = start();
    }
    assert!([1, 2, 3].map(is_noted).contains(&true));
    send(&nodes[0], Some(1));
    until("all have a snapshot", || {
        !nodes.iter().any(is_raised) && [1, 2, 3].map(is_noted) == [false; 3]
    });
    nodes.into_iter().for_each(|node| _ = node.stop().unwrap());
    send(&start()[0], None);
}

#[test]
fn a_machine_with_a_constructor_does_too() {
    let site = Site::new::<1>();
    let server = || Server::new(Skipping::default()).constructor(Skipping::default);
    let start = || site.place(server(), 1).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    let node = start();
    (0..HALF_A_LOG).for_each(|_| _ = node.command(&1).unwrap());
    until("the alarm", || warnings(node.status().unwrap()) == ["bad_snapshot"]);
    node.stop().unwrap();
    assert_eq!(start().query(&()), Ok(HALF_A_LOG));
}

#[test]
fn a_verified_snapshot_replaces_the_log() {
    let site = Site::new::<1>();
    let server = || Server::new(Sum::default()).constructor(Sum::default);
    let start = || site.place(server(), 1).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    let node = start();
    (0..HALF_A_LOG).for_each(|_| _ = node.command(&1).unwrap());
    until("a snapshot", || node.status().unwrap().base.index.0 > 0);
    node.stop().unwrap();
    assert_eq!(start().query(&()), Ok(HALF_A_LOG));
}

/// The threads that have serialized a `Watched`.
static THREADS: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[derive(Clone, Default, Deserialize)]
struct Watched(u64);

impl Serialize for Watched {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        THREADS.lock().unwrap().push(thread::current().name().unwrap().to_owned());
        self.0.serialize(serializer)
    }
}

impl Service for Watched {
    const NAME: &str = "watched";
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) {
        self.0 += 1;
    }
}

#[test]
fn a_service_is_encoded_in_the_background_and_recovers_from_its_snapshot() {
    let site = Site::new::<1>();
    let start = || site.member::<Watched>(1).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    let node = start();
    // The builder has looked at the initial state.
    THREADS.lock().unwrap().clear();
    (0..HALF_A_LOG).for_each(|_| node.command(()).wait().unwrap());
    until("a snapshot", || node.status().wait().unwrap().base.index.0 > 0);
    node.stop().unwrap();
    let mut threads = THREADS.lock().unwrap().clone();
    threads.dedup();
    assert_eq!(threads, ["snapshot"]);
    recover(site.path().join("1"), Watched::default()).unwrap();
    assert_eq!(start().read(|it| it.0).wait(), Ok(HALF_A_LOG));
}

/// A number that clones share, and that is slow to encode.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "u64")]
struct Shared(Arc<Mutex<u64>>);

impl From<u64> for Shared {
    fn from(number: u64) -> Self {
        Self(Arc::new(Mutex::new(number)))
    }
}

impl Serialize for Shared {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        thread::sleep(Duration::from_millis(5));
        serializer.serialize_newtype_struct("Shared", &*self.0)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(Option<Shared>);

impl Service for Counter {
    const NAME: &str = "counter";
    type Command = u64;
    type Response = ();

    fn apply(&mut self, more: u64) {
        *self.0.get_or_insert_default().0.lock().unwrap() += more;
    }
}

#[test]
fn a_state_behind_a_shared_lock_has_each_command_applied_once() {
    // The lock is there from the start, or appears with the first command.
    for initial in [|| Counter(Some(Shared::default())), Counter::default] {
        let site = Site::new::<1>();
        let member = || Server::service(initial()).with(|server| site.place(server, 1));
        let start = || member().log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
        let node = start();
        (0..4 * HALF_A_LOG).for_each(|_| node.command(1).wait().unwrap());
        node.stop().unwrap();
        let count = start().read(|it| *it.0.as_ref().unwrap().0.lock().unwrap()).wait();
        assert_eq!(count, Ok(4 * HALF_A_LOG));
    }
}

pub const LOG_BYTES: usize = 64 << 10;
pub const LOG_ENTRIES: usize = 128;
/// Enough commands to cause a snapshot, but few enough to fit.
pub const HALF_A_LOG: u64 = 70;
