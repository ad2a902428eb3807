//! Snapshots that cannot be read back, and the thread that writes them.

use std::sync::atomic::{AtomicU64, Ordering};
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
fn a_member_that_lags_catches_up_from_members_that_restarted_without_a_snapshot() {
    let site = Site::new::<3>();
    let start = |id| site.member::<Births>(id).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    let [one, two, three] = [1, 2, 3].map(start);
    let send = |sign| one.command(sign).wait().unwrap();
    let reaches = |node: &ServiceHandle<Births>, count| {
        until("it has caught up", || node.read_local(|it| it.count).wait() == Ok(count));
    };
    let mut count = send(Some(-1));
    for _ in 0..2 * LOG_ENTRIES {
        count = send(None);
        [&two, &three].into_iter().for_each(|node| node.read(|_| ()).wait().unwrap());
    }
    reaches(&three, count);
    three.stop().unwrap();
    (0..5).for_each(|_| count = send(None));
    reaches(&two, count);
    [one, two].into_iter().for_each(|node| _ = node.stop().unwrap());
    let nodes = [1, 2, 3].map(start);
    reaches(&nodes[2], count);
}

#[test]
fn the_alarm_lasts_as_long_as_its_cause() {
    let is_raised = |node: &ServiceHandle<Births>| {
        warnings(node.status().wait().unwrap()).contains(&"bad_snapshot")
    };
    let raise = |node: &ServiceHandle<Births>| {
        node.command(Some(-1)).wait().unwrap();
        let why = node.compact().wait().unwrap_err().to_string();
        assert!(why.contains("could not be restored") && is_raised(node), "{why}");
    };
    let clear = |node: &ServiceHandle<Births>| {
        node.command(Some(1)).wait().unwrap();
        until("the alarm ends", || !is_raised(node));
    };
    let (site, patience) = (Site::new::<1>(), Duration::from_secs(5));
    let start = || site.member::<Births>(1).patience(patience).start().unwrap();
    let node = start();
    raise(&node);
    node.stop().unwrap();
    let node = start();
    until("the alarm returns", || is_raised(&node));
    clear(&node);
    node.stop().unwrap();

    let in_memory = Server::service(Births::default()).id(1).members(site.list()).memory();
    let node = in_memory.patience(patience).start().unwrap();
    raise(&node);
    clear(&node);
}

#[test]
fn a_member_stays_while_the_others_need_a_snapshot_that_fails() {
    let site = Site::new::<3>();
    let member = |id| site.member::<Births>(id).log(LOG_BYTES, LOG_ENTRIES);
    let start = |id| member(id).patience(Duration::from_secs(10)).start().unwrap();
    let [one, _two, three] = [1, 2, 3].map(start);
    until("it has joined", || three.command(None).wait().is_ok());
    three.stop().unwrap();
    until("it is gone", || one.command(Some(-1)).wait().is_ok());
    (0..2 * LOG_ENTRIES).for_each(|_| _ = one.command(None).wait().unwrap());
    let three = start(3);
    assert!(refusal(one.remove_member(2).wait()).contains("bad_snapshot"));
    let count = one.command(Some(1)).wait().unwrap();
    until("it has caught up", || three.read_local(|it| it.count).wait() == Ok(count));
    // The leader may still be saving its snapshot, and waiting for the acknowledgement.
    until("it may go", || one.remove_member(2).wait().is_ok());
}

#[test]
fn an_idle_member_does_not_repeat_a_snapshot_that_has_failed() {
    static TRIES: AtomicU64 = AtomicU64::new(0);
    #[derive(Clone, Default, Deserialize)]
    struct Unwritable;
    impl Serialize for Unwritable {
        fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
            TRIES.fetch_add(
                u64::from(thread::current().name() == Some("snapshot")),
                Ordering::Relaxed,
            );
            Err(serde::ser::Error::custom("never"))
        }
    }
    impl Service for Unwritable {
        const NAME: &str = "unwritable";
        type Command = ();
        type Response = ();

        fn apply(&mut self, (): ()) {}
    }
    let (site, tries) = (Site::new::<1>(), || TRIES.load(Ordering::Relaxed));
    let node = site.member::<Unwritable>(1).log(LOG_BYTES, LOG_ENTRIES).start().unwrap();
    (0..2 * LOG_ENTRIES).for_each(|_| node.command(()).wait().unwrap());
    let mut last = 0;
    until("it rests", || {
        thread::sleep(Duration::from_millis(1500));
        std::mem::replace(&mut last, tries()) == last
    });
    node.command(()).wait().unwrap();
    until("it tries again", || tries() > last);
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
    compact(&node, || ());
    let count = node.read(|watched| watched.0).wait().unwrap();
    node.stop().unwrap();
    let mut threads = THREADS.lock().unwrap().clone();
    threads.dedup();
    assert_eq!(threads, ["snapshot"]);
    recover(site.path().join("1"), Watched::default()).unwrap();
    assert_eq!(start().read(|it| it.0).wait(), Ok(count));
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
