//! A node is started from its directory in one call.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Full, Node, NodeId, Options, Platform, ProposeError,
    RoleName, Sink, Source, StateMachine, Ticks, Timing,
};
use coracle_disk::internal::{DiskInternals, ReadOnly};
use coracle_disk::{Directory, Disk, DiskError, Files, RaftError, Recovered, StartError};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::fake::Fake;

/// How many commands were applied, and this many bytes beside it in each snapshot.
struct Count<const BALLAST: usize>(u64);

impl<const BALLAST: usize> StateMachine for Count<BALLAST> {
    type Command<'a> = u64;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, _: u64) {
        self.0 += 1;
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())?;
        sink.write(&[7; BALLAST])
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        for done in (0..BALLAST).step_by(PIECE) {
            let left = u64::try_from(BALLAST - done).unwrap();
            if source.left() != Some(left) {
                return Err(BadSnapshot);
            }
            source.read(&mut [0; PIECE])?;
        }
        assert_eq!(source.left(), Some(0));
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// More than is read from the file at once.
const BALLAST: usize = 150 * PIECE;
const PIECE: usize = 1000;

struct OnDisk<const BALLAST: usize>;

impl<const BALLAST: usize> Platform for OnDisk<BALLAST> {
    type Memory = Array<2048, 64>;
    type Random = Xoshiro256PlusPlus;
    type Seal = Checksum;
    type Storage = Disk<Directory>;
    type Machine = Count<BALLAST>;
    type Address = u8;
}

type Alone<const BALLAST: usize> = Node<OnDisk<BALLAST>, 1, 1, 1>;

fn options() -> Options {
    Options::new(ClusterId(5), NodeId(1), Timing::from_heartbeat(Ticks(10)))
}

fn start<const BALLAST: usize>(
    path: &Path,
    options: &Options,
) -> Result<Alone<BALLAST>, StartError> {
    let files = Directory::take(path).map_err(StartError::Disk)?;
    let usual = coracle_disk::Options::new(options.datagram, 77);
    let directory = (files, coracle_disk::Options { segment_bytes: 8192, ..usual });
    let parts = (Array::zeroed(), Xoshiro256PlusPlus::seed_from_u64(3), Checksum);
    let driver = thread::current();
    Disk::start_node_on(directory, (options, &[]), parts, Count(0), move || driver.unpark())
}

/// Does all that there is to do, until it is so.
fn run_until<const BALLAST: usize>(
    node: &mut Alone<BALLAST>,
    is_so: impl Fn(&mut Alone<BALLAST>) -> bool,
) {
    for now in 0..60_000 {
        if is_so(node) {
            return;
        }
        Disk::tell_node(node).unwrap();
        node.tell_time(Ticks(now));
        while node.poll(&mut [0; 1200]).unwrap().is_some() {}
        thread::park_timeout(Duration::from_millis(1));
    }
    panic!("it never is");
}

/// Has all commands of earlier lives, and then takes more.
fn count_to<const BALLAST: usize>(node: &mut Alone<BALLAST>, before: u64, after: u64) {
    run_until(node, |node| {
        let raft = node.raft();
        raft.role() == RoleName::Leader && raft.applied() == raft.last().index
    });
    assert_eq!(node.machine().0, before);
    for count in before + 1..=after {
        run_until(node, |node| match node.propose(&(1 << 60)) {
            Ok(_) => true,
            Err(error) => {
                assert_eq!(error, ProposeError::LogFull);
                false
            }
        });
        run_until(node, |node| node.machine().0 == count);
    }
}

/// What it reads while it is restored goes bad just then.
struct Unlucky(Fake);

impl StateMachine for Unlucky {
    type Command<'a> = u64;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, _: u64) {}

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Err(Full)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        source.read(&mut [0; 8])?;
        self.0.spoil("snapshot", BALLAST - PIECE);
        (0..BALLAST / PIECE).try_for_each(|_| source.read(&mut [0; PIECE]))
    }
}

struct OnFake;

impl Platform for OnFake {
    type Memory = Array<2048, 64>;
    type Random = Xoshiro256PlusPlus;
    type Seal = Checksum;
    type Storage = Disk<Fake>;
    type Machine = Unlucky;
    type Address = u8;
}

#[test]
fn a_snapshot_that_the_disk_cannot_read_is_not_taken_for_one_of_another_program() {
    let path = place("unread");
    count_to(&mut start::<BALLAST>(&path, &options()).unwrap(), 0, 80);
    let files = Fake::default();
    for name in Directory::take(&path).unwrap().list().unwrap() {
        files.create(&name).unwrap();
        files.replace(&name, std::fs::read(path.join(name.clone())).unwrap());
    }
    std::fs::remove_dir_all(&path).unwrap();
    let directory = (files.clone(), coracle_disk::Options::new(options().datagram, 77));
    let parts = (Array::zeroed(), Xoshiro256PlusPlus::seed_from_u64(3), Checksum);
    let started: Result<Node<OnFake, 1, 1, 1>, _> =
        Disk::start_node_on(directory, (&options(), &[]), parts, Unlucky(files), || ());
    let error = started.map(|_| ()).unwrap_err().to_string();
    assert!(error.starts_with("snapshot cannot be read (the medium is bad here)"), "{error}");
}

fn place(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("coracle-disk-start-{name}-{}", std::process::id()))
}

#[test]
fn a_node_starts_from_nothing_from_entries_and_from_a_snapshot() {
    let path = place("lives");
    for (before, after, has_snapshot) in [(0, 5, false), (5, 80, true), (80, 81, true)] {
        let mut node = start::<BALLAST>(&path, &options()).unwrap();
        count_to(&mut node, before, after);
        drop(node);
        let found = Recovered::read(&ReadOnly::look(&path).unwrap()).unwrap();
        assert_eq!(found.snapshot.is_some(), has_snapshot);
    }
    std::fs::remove_dir_all(&path).unwrap();
}

#[test]
fn a_node_starts_from_a_log_that_is_far_longer_than_its_memory() {
    let path = place("long");
    for (before, after) in [(0, 1000), (1000, 1500), (1500, 1501)] {
        let mut node = start::<BALLAST>(&path, &options()).unwrap();
        assert_eq!(node.storage().needs_replay(), before > 0);
        node.storage_mut().allow_long_log(2048);
        count_to(&mut node, before, after);
        assert!(before == 0 || node.status().counters.snapshots_saved == 0);
    }
    let found = Recovered::read(&ReadOnly::look(&path).unwrap()).unwrap();
    assert!(found.run.len() > 4 * 2048, "{} bytes", found.run.len());

    // Without the permission, the next snapshots make it an ordinary directory again.
    count_to(&mut start::<BALLAST>(&path, &options()).unwrap(), 1501, 2000);
    assert!(!start::<BALLAST>(&path, &options()).unwrap().storage().needs_replay());
    std::fs::remove_dir_all(&path).unwrap();
}

/// Restores the snapshots of `Count`, but cannot decode its commands.
struct Stranger(Count<BALLAST>);

impl StateMachine for Stranger {
    type Command<'a> = bool;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, _: bool) {}

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        self.0.snapshot(sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.0.restore(source)
    }
}

impl Platform for Stranger {
    type Memory = Array<2048, 64>;
    type Random = Xoshiro256PlusPlus;
    type Seal = Checksum;
    type Storage = Disk<Directory>;
    type Machine = Self;
    type Address = u8;
}

#[test]
fn a_long_log_that_cannot_be_applied_is_refused_and_kept() {
    let path = place("stranger");
    let mut node = start::<BALLAST>(&path, &options()).unwrap();
    node.storage_mut().allow_long_log(2048);
    count_to(&mut node, 0, 1000);
    drop(node);
    let found = Recovered::read(&ReadOnly::look(&path).unwrap()).unwrap();
    let first = found.snapshot.unwrap().applied.index.next();

    let parts = (Array::zeroed(), Xoshiro256PlusPlus::seed_from_u64(3), Checksum);
    let started: Result<Node<Stranger, 1, 1, 1>, _> =
        Disk::start_node(&path, (&options(), &[]), parts, Stranger(Count(0)), || ());
    let error = started.map(drop).unwrap_err().to_string();
    assert!(error.contains(&format!("cannot apply entry {first},")), "{error}");
    count_to(&mut start::<BALLAST>(&path, &options()).unwrap(), 1000, 1001);
    std::fs::remove_dir_all(&path).unwrap();
}

#[test]
fn what_keeps_a_node_from_starting_is_said_with_its_place() {
    let path = place("refused");
    let refused = |error: StartError| {
        let text = error.to_string();
        assert!(text.contains(path.to_str().unwrap()), "{text}");
        error
    };
    count_to(&mut start::<0>(&path, &options()).unwrap(), 0, 80);
    let before = Recovered::read(&ReadOnly::look(&path).unwrap()).unwrap();

    let other = start::<0>(&path, &Options { id: NodeId(2), ..options() });
    let other = refused(other.map(|_| ()).unwrap_err());
    assert!(matches!(other, StartError::Disk(DiskError::Foreign { .. })), "{other}");
    let wrong = start::<0>(&path, &Options { window_bytes: 0, ..options() });
    let wrong = refused(wrong.map(|_| ()).unwrap_err());
    assert!(matches!(wrong, StartError::Raft { error: RaftError::Setup(_), .. }), "{wrong}");
    assert!(wrong.to_string().ends_with("so that no entry could be sent"), "{wrong}");
    let machine = refused(start::<BALLAST>(&path, &options()).map(|_| ()).unwrap_err());
    let StartError::Snapshot(file) = machine else { panic!("{machine}") };
    assert_eq!(file, path.join("snapshot").display().to_string());

    assert_eq!(Recovered::read(&ReadOnly::look(&path).unwrap()).unwrap(), before);
    count_to(&mut start::<0>(&path, &options()).unwrap(), 80, 81);
    std::fs::remove_dir_all(&path).unwrap();
}
