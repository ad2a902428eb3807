//! A file system that is full, and has room again.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use crate::kit::{Cluster, Ended, awaited, client, eventually};

/// A file system in memory; it goes with its guard.
struct Mount(PathBuf);

impl Mount {
    fn new(path: PathBuf, size: &str) -> Self {
        fs::create_dir(&path).unwrap();
        let options = format!("size={size}");
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &options, "coracle-test"]).arg(&path);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Self(path)
    }
}

impl Mount {
    fn grow(&self, size: &str) {
        let options = format!("remount,size={size}");
        let status = Command::new("mount").args(["-o", &options]).arg(&self.0).status();
        assert!(status.unwrap().success());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let status = Command::new("umount").arg("--lazy").arg(&self.0).status();
        assert!(thread::panicking() || status.is_ok_and(|status| status.success()));
    }
}

#[test]
#[ignore = "needs root and mount: run tests/run disks"]
fn a_full_disk_refuses_commands_serves_reads_and_takes_commands_when_there_is_room() {
    let mut nodes = Cluster::of(3).durable();
    let mounts = [0, 1, 2].map(|place| Mount::new(nodes.data(place), "2m"));
    let fillers = [0, 1, 2].map(|place| nodes.data(place).join(".filler"));
    for filler in &fillers {
        fs::write(filler, vec![1; (2 << 20) - LEFT]).unwrap();
    }
    nodes.start_all();
    nodes.leader();
    let value = "v".repeat(900);
    let mut acknowledged = Vec::new();
    let refused = loop {
        let key = format!("key{}", acknowledged.len());
        let ended = nodes.client(&["--timeout", "1s", "set", &key, &value]);
        if ended.code != Some(0) {
            break ended;
        }
        acknowledged.push(key);
        assert!(acknowledged.len() < LEFT / 900, "more was acknowledged than there is room for");
    };
    assert!(acknowledged.len() > 50, "{}", acknowledged.len());
    check_refused(&refused);
    let busy_at = |place| nodes.status_of(place)["counters"]["busy"].as_u64().unwrap();
    assert!((0..3).any(|place| busy_at(place) > 0), "it was not for want of room");

    // A node that wrote entries in batches has more space left. As leader it may accept commands,
    // which are committed or wait for space on other nodes.
    let mut not_set = Vec::new();
    let mut numbers = 0..;
    let mut set = || {
        let key = format!("other{}", numbers.next().unwrap());
        let ended = nodes.client(&["--timeout", "1s", "set", &key, &value]);
        match ended.code {
            Some(0) => acknowledged.push(key),
            Some(1) => not_set.push(key),
            _ => assert_eq!(ended.code, Some(3), "{ended:?}"),
        }
        ended
    };
    check_settles(&nodes, || set().code != Some(0));
    let names_disk = eventually(|| set().errors.contains(": the disk is full, for "));
    assert!(names_disk, "{:?}", set());
    let says_full = |place: &usize| {
        let full = "accepts no commands, or only small ones: its disk is full";
        nodes[*place].errors().contains(full)
    };
    assert!(eventually(|| (0..3).filter(says_full).count() >= 2), "a majority has room");

    for place in up_to_date(&nodes) {
        check_some(&nodes, place, &acknowledged, &value, 20);
        assert_eq!(nodes.value(place), "0");
    }

    // Killed and started again it is as full as before, and has all that it had. A member may have had room for a
    // small entry that the others refuse. It comes last: as their leader it could commit nothing.
    let mut places = [0, 1, 2];
    places.sort_by_cached_key(|place| {
        let log = &nodes.until(*place, "there", |_| true)["log"];
        (log["last_term"].as_u64(), log["last"].as_u64())
    });
    nodes.kill_all();
    places[..2].iter().for_each(|place| nodes.start(*place));
    nodes.leader();
    nodes.start(places[2]);
    nodes.until(nodes.leader(), "up to date", |status| status["applied"] == status["log"]["last"]);
    check_some(&nodes, nodes.leader(), &acknowledged, &value, 1);

    for filler in &fillers {
        fs::remove_file(filler).unwrap();
    }
    let goes_on = |nodes: &Cluster| nodes.client(&["--timeout", "1s", "set", "room", "1"]);
    assert!(eventually(|| goes_on(&nodes).code == Some(0)), "{:?}", goes_on(&nodes));
    for _ in 0..60 {
        let key = format!("key{}", acknowledged.len());
        nodes.done(&["set", &key, &value]);
        acknowledged.push(key);
    }
    nodes.kill_all();
    nodes.start_all();
    nodes.settle();
    for place in 0..3 {
        check_some(&nodes, place, &acknowledged, &value, 3);
    }
    for key in not_set {
        assert_eq!(nodes.done(&["get", &key]), format!("{key} is not set"));
    }
    nodes.kill_all();
    drop(mounts);
}

#[test]
#[ignore = "needs root and mount: run tests/run disks"]
fn on_a_small_disk_the_next_segment_leaves_room_for_the_next_snapshot() {
    let mut nodes = Cluster::of(1).durable().with(SMALL);
    let mount = Mount::new(nodes.data(0), "768k");
    nodes.start_all();
    nodes.leader();
    let value = "v".repeat(1000);
    for number in 0..1000 {
        nodes.done(&["set", &format!("key{}", number % 32), &value]);
    }
    nodes.kill_all();
    drop(mount);
}

#[test]
#[ignore = "needs root and mount: run tests/run disks"]
fn a_disk_without_room_for_the_next_snapshot_is_named_until_there_is_room() {
    let mut nodes = Cluster::of(1).durable().with(SMALL);
    let mount = Mount::new(nodes.data(0), "768k");
    nodes.start_all();
    nodes.leader();
    let value = "v".repeat(1000);
    let set = |nodes: &Cluster, number: u32| {
        nodes.client(&["--timeout", "1s", "set", &format!("key{number}"), &value])
    };
    let refused = (0..1000)
        .map(|number| set(&nodes, number))
        .find(|ended| ended.code != Some(0))
        .expect("a full disk");
    check_refused(&refused);
    assert!(refused.errors.contains("node 1: the disk is full, for "), "{refused:?}");
    nodes[0].expect_error("Node 1 has no room on its disk for the next snapshot");
    let warnings = nodes.status_of(0)["warnings"].to_string();
    assert!(warnings.contains("disk_full"), "{warnings}");
    mount.grow("16m");
    assert!(eventually(|| set(&nodes, 0).code == Some(0)), "{:?}", nodes.status(0));
    nodes[0].expect_error("Node 1 has saved a snapshot again: its disk has room");
    let has_warning =
        || nodes.status(0).is_some_and(|it| it["warnings"].to_string().contains("disk"));
    assert!(eventually(|| !has_warning()));
    nodes.kill_all();
    drop(mount);
}

#[track_caller]
fn check_refused(ended: &Ended) {
    // It was asked for, and a client cannot know that no node will take it up later.
    assert!(matches!(ended.code, Some(1 | 3)), "{ended:?}");
    assert_eq!(ended.output, "", "{ended:?}");
    assert!(ended.errors.contains("the cluster is busy or out of room"), "{ended:?}");
    assert!(ended.errors.contains(" within 1 s"), "{ended:?}");
}

/// One leader must stay for five refused commands in a row: all members are as full.
#[track_caller]
fn check_settles(nodes: &Cluster, mut is_refused: impl FnMut() -> bool) {
    let term = || nodes.status_of(nodes.leader())["term"].clone();
    let (mut before, mut stayed) = (term(), 0);
    for _ in 0..20 {
        let is_refused = is_refused();
        let now = term();
        stayed = if is_refused && now == before { stayed + 1 } else { 0 };
        before = now;
        if stayed == 5 {
            return;
        }
    }
    panic!("the leader changes all the time, in term {before} now");
}

/// The places of a majority that has applied the same: the other may have had no room for the last of it.
#[track_caller]
fn up_to_date(nodes: &Cluster) -> Vec<usize> {
    let places = awaited(|| {
        let applied = [0, 1, 2].map(|place| nodes.status_of(place)["applied"].as_u64());
        let most = applied.into_iter().max()?;
        let places: Vec<usize> = (0..3).filter(|place| applied[*place] == most).collect();
        (places.len() >= 2).then_some(places)
    });
    places.expect("a majority has applied the same")
}

/// Reads the last key, and this many keys before it.
#[track_caller]
fn check_some(nodes: &Cluster, place: usize, keys: &[String], value: &str, each: usize) {
    let server = nodes.server(place);
    for key in keys.iter().rev().step_by(each) {
        let ended = client(&server, &["get", key]);
        assert_eq!(ended.output.trim_end(), format!("{key} = {value}"), "{ended:?}");
    }
}

/// A log that soon needs a snapshot.
const SMALL: &[&str] = &["--log-bytes", "64KiB", "--log-entries", "256"];
/// The initial free space of each file system.
const LEFT: usize = 320 << 10;
