use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;

use super::*;

const IDLE: Option<Grant> = Some(Grant { seconds: 1500, before: Duration::MAX });

/// A file as the device, and the agents of two services.
fn machine() -> (TempDir, [Watchdog; 2]) {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("device"), "").unwrap();
    let agents = ["a", "b"].map(|name| agent(&folder, name));
    (folder, agents)
}

fn agent(folder: &TempDir, name: &str) -> Watchdog {
    Watchdog::new(&folder.path().join("device"), folder.path(), name).unwrap()
}

fn writes(folder: &TempDir) -> String {
    fs::read_to_string(folder.path().join("device")).unwrap()
}

/// Each call gives a later grant, which makes the owner feed at once.
fn active() -> Grant {
    Grant { seconds: 1000, before: now() + Duration::from_secs(3600) }
}

#[test]
fn a_silent_agents_deadline_stands_until_its_successor_gives_a_grant() {
    let (folder, [mut a, mut b]) = machine();
    a.feed(IDLE).unwrap();
    b.feed(Some(Grant { before: now(), ..active() })).unwrap();
    drop(b);
    let mut successor = agent(&folder, "b");
    successor.feed(None).unwrap();
    a.feed(Some(active())).unwrap();
    assert_eq!(writes(&folder), ".");
    drop(a);
    let mut a = agent(&folder, "a");
    assert!(a.feed(IDLE).unwrap_err().to_string().contains("it is not fed"));
    assert_eq!(writes(&folder), ".");
    successor.feed(IDLE).unwrap();
    assert_eq!(writes(&folder), "..");
}

#[test]
fn a_stop_that_has_failed_starves_the_device_at_once() {
    let (folder, [mut a, mut b]) = machine();
    a.feed(IDLE).unwrap();
    b.feed(Some(active())).unwrap();
    b.feed(None).unwrap();
    a.feed(Some(active())).unwrap();
    assert_eq!(writes(&folder), ".");
}

#[test]
fn the_device_is_disarmed_only_when_all_services_have_stopped() {
    for does_b_take_over in [true, false] {
        let (folder, [mut a, mut b]) = machine();
        a.feed(IDLE).unwrap();
        b.feed(Some(active())).unwrap();
        a.close().unwrap();
        assert_eq!(writes(&folder), ".");
        if does_b_take_over {
            b.feed(IDLE).unwrap();
        }
        b.close().unwrap();
        assert_eq!(writes(&folder), if does_b_take_over { "..V" } else { ".V" });
    }
}

#[test]
fn nothing_starts_before_the_owner_has_obeyed_its_grant() {
    let (_folder, [mut a, mut b]) = machine();
    a.feed(IDLE).unwrap();
    assert!(b.arm(active()).unwrap_err().to_string().contains("hangs"));
    let is_armed = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_armed.load(Ordering::Relaxed) {
                a.feed(IDLE).unwrap();
                thread::yield_now();
            }
        });
        // The machine may stall for longer than one attempt waits.
        let armed = (0..30).any(|_| b.arm(active()).is_ok());
        is_armed.store(true, Ordering::Relaxed);
        assert!(armed);
    });
}

#[test]
fn each_agent_learns_why_the_device_cannot_be_opened() {
    let (folder, mut agents) = machine();
    fs::remove_file(folder.path().join("device")).unwrap();
    for agent in &mut agents {
        assert_eq!(agent.arm(active()).unwrap_err().kind(), ErrorKind::NotFound);
    }
}

#[test]
fn the_device_is_fed_although_no_file_can_be_written() {
    let (folder, [mut a, mut b]) = machine();
    a.feed(Some(active())).unwrap();
    b.feed(Some(Grant { before: now(), ..active() })).unwrap();
    for file in [&a.file, &b.file, &a.folder.join(FED)] {
        fs::create_dir(file.with_extension("new")).unwrap();
    }
    assert!(b.feed(IDLE).is_err() && a.feed(IDLE).is_err());
    assert_eq!(writes(&folder), "..");
}
