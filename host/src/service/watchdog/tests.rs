use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::pty;
use tempfile::TempDir;

use super::*;

const TTL: Duration = Duration::from_secs(10);
const IDLE: Option<Grant> = Some(Grant { seconds: 1500, before: Duration::MAX });

/// A file as the device, and the agents of two services.
fn machine() -> (TempDir, [Watchdog; 2]) {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("device"), "").unwrap();
    let agents = ["a", "b"].map(|name| agent(&folder, name));
    (folder, agents)
}

fn agent(folder: &TempDir, name: &str) -> Watchdog {
    Watchdog::new(&folder.path().join("device"), TTL, folder.path(), name).unwrap()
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
    for file in [&a.file, &b.file, &a.folder.join(FEED_FILE)] {
        fs::create_dir(file.with_extension("new")).unwrap();
    }
    assert!(b.feed(IDLE).is_err() && a.feed(IDLE).is_err());
    assert_eq!(writes(&folder), "..");
}

#[test]
fn a_device_that_refuses_every_timeout_is_fed_and_disarmed() {
    // A terminal is a character device that shows what is written to it.
    let terminal = pty::openpt(pty::OpenptFlags::RDWR | pty::OpenptFlags::NOCTTY).unwrap();
    pty::unlockpt(&terminal).unwrap();
    let path = pty::ptsname(&terminal, Vec::new()).unwrap().into_string().unwrap();
    let folder = TempDir::new().unwrap();
    let mut watchdog = Watchdog::new(Path::new(&path), TTL, folder.path(), "a").unwrap();
    for _ in 0..2 {
        let refusal = watchdog.try_and_feed(IDLE).unwrap_err();
        assert!(refusal.to_string().contains("neither set nor read"), "{refusal}");
    }
    watchdog.close().unwrap();
    let mut written = [0; 3];
    File::from(terminal).read_exact(&mut written).unwrap();
    assert_eq!(&written, b"..V");
}

#[test]
fn the_working_timeout_is_tried_once_and_the_idle_one_restored() {
    let (folder, [mut a, _]) = machine();
    for _ in 0..2 {
        a.try_and_feed(IDLE).unwrap();
        assert_eq!((writes(&folder).as_str(), &a.timeout), ("...", &Some(Ok(2))));
    }
    assert_eq!(read::<Feed>(&a.folder.join(FEED_FILE)).unwrap().unwrap().seconds, 1500);
}

#[test]
fn a_device_with_long_timeouts_names_the_ttl_that_it_needs() {
    let (plain, intel) = (Driver::default(), Driver { is_intel: true, ..Driver::default() });
    let judge = |driver: Driver, ttl, shortest| driver.judge(Duration::from_secs(ttl), shortest);
    assert!(judge(plain, 10, Some(3)).unwrap_err().contains("--ttl 13s"));
    assert_eq!(judge(plain, 13, Some(3)), Ok(None));
    assert!(judge(plain, 60, None).is_err());
    assert!(judge(intel, 10, Some(3)).unwrap_err().contains("--ttl 30s"));
    assert!(judge(intel, 13, Some(3)).unwrap().unwrap().contains("--ttl 30s"));
    assert_eq!(judge(intel, 30, Some(3)), Ok(None));
    assert_eq!(intel.suitable_ttl().map(|ttl| intel.timeout_for(ttl)), Some(3));
    assert_eq!(plain.suitable_ttl(), None);
}

#[test]
fn the_last_feed_comes_early_enough_for_a_device_that_expires_twice() {
    let intel = Driver { is_intel: true, ..Driver::default() };
    let lead = |driver: Driver, ttl| driver.lead(Duration::from_secs(ttl), 3).as_secs();
    assert_eq!([lead(intel, 13), lead(intel, 17), lead(Driver::default(), 13)], [1, 0, 0]);

    let (folder, [mut a, _]) = machine();
    a.try_and_feed(IDLE).unwrap();
    a.lead = Duration::from_secs(3600);
    let fed = writes(&folder);
    a.feed(Some(active())).unwrap();
    assert_eq!(writes(&folder), fed);
}
