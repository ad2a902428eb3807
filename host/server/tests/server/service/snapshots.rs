//! Snapshots that cannot be read back, and the thread that writes them.

use std::sync::Mutex;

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
    let why = refusal(recover_stopped::<Skipping>(&site));
    assert!(why.contains("missing field `failed`"), "{why}");
    assert_eq!(start().read(|it| it.sum).wait(), Ok(HALF_A_LOG));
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
    (0..HALF_A_LOG).for_each(|_| node.command(()).wait().unwrap());
    until("a snapshot", || node.status().wait().unwrap().base.index.0 > 0);
    node.stop().unwrap();
    let mut threads = THREADS.lock().unwrap().clone();
    threads.dedup();
    assert_eq!(threads, ["snapshot"]);
    recover_stopped::<Watched>(&site).unwrap();
    assert_eq!(start().read(|it| it.0).wait(), Ok(HALF_A_LOG));
}

/// A member releases its directory a moment after it has ended.
fn recover_stopped<S: Service + Default>(site: &Site) -> Result<(), Failure> {
    let mut outcome = Ok(());
    until("the directory is free", || {
        outcome = recover(site.path().join("1"), S::default()).map(drop);
        !outcome.as_ref().is_err_and(|failure| failure.to_string().contains("in use"))
    });
    outcome
}

pub const LOG_BYTES: usize = 64 << 10;
pub const LOG_ENTRIES: usize = 128;
/// So many commands cause a snapshot, and still fit.
pub const HALF_A_LOG: u64 = 70;
