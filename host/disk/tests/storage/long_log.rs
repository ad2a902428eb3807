//! When the log on disk may outgrow the one in memory, and when a snapshot is due (thesis 5.1.2).

use coracle::Storage;
use coracle_disk::internal::{DiskInternals, Load};
use coracle_disk::{Disk, Files, Recovered};

use crate::rig::Rig;
use crate::script::{IDENTITY, OPTIONS};
use crate::watched::Action;

const MEMORY: u64 = 1000;
/// The free space that a long log needs, besides that for the next snapshot.
const SLACK: u64 = 2 * MEMORY + 4 * OPTIONS.segment_bytes;

fn allowed() -> Rig {
    let (mut rig, _) = Rig::stepped(OPTIONS);
    rig.disk.allow_long_log(MEMORY);
    rig
}

fn reopened(rig: &Rig) -> Disk<impl Files> {
    Disk::open_stepped(rig.files.files.copy(), IDENTITY, OPTIONS).unwrap().0
}

/// Whether the log is long. The node, the newest segment's version and a restart must agree.
#[track_caller]
fn is_long(rig: &Rig) -> bool {
    let newest = rig.files.list().unwrap().into_iter().rfind(|name| name.starts_with("log-"));
    let version = rig.files.files.bytes(&newest.unwrap()).unwrap()[8];
    let is_long = rig.disk.keeps_long_log();
    assert_eq!((version, reopened(rig).needs_replay()), (1 + u8::from(is_long), is_long));
    is_long
}

#[test]
fn a_segment_is_long_only_with_space_for_a_snapshot_that_every_entry_has_enlarged() {
    let needed = 5000 + 42 * 100 + SLACK;
    for (free, expected) in [(None, true), (Some(needed), true), (Some(needed - 1), false)] {
        let mut rig = allowed();
        rig.save(5000);
        assert!(!is_long(&rig), "the first segment began without a snapshot");
        rig.files.report_free(free);
        rig.append(42, 100);
        assert_eq!(is_long(&rig), expected, "{free:?}");
    }
}

#[test]
fn entries_that_a_leaders_snapshot_has_replaced_need_no_space() {
    for (free, expected) in [(5000 + SLACK, true), (5000 + SLACK - 1, false)] {
        let mut rig = allowed();
        rig.append(35, 100);
        rig.files.report_free(Some(free));
        rig.install(5000);
        assert_eq!(is_long(&rig), expected, "{free}");
        assert_eq!((rig.disk.snapshot_bytes(), rig.disk.wants_snapshot()), (5000, false));
    }
}

#[test]
fn a_log_stays_short_without_permission_or_beside_a_small_state() {
    for (mut rig, length) in [(Rig::stepped(OPTIONS).0, 5000), (allowed(), 1000)] {
        rig.save(length);
        rig.append(42, 100);
        assert!(!is_long(&rig), "{length}");
    }
}

#[test]
fn a_start_leaves_a_log_on_the_disk_that_may_not_fit_the_memory() {
    for (mut rig, is_long) in [(allowed(), true), (Rig::stepped(OPTIONS).0, false)] {
        rig.save(5000);
        rig.append(42, 100);
        let open = |load| {
            Disk::open_stepped_loading(load, rig.files.files.copy(), IDENTITY, OPTIONS).unwrap()
        };
        let (_, _, whole) = open(Load::Always);
        assert_eq!(whole.run.len(), 4200);
        let outline = Recovered { run: Vec::new(), ..whole.clone() };
        assert_eq!(&open(Load::UnlessLong).2, if is_long { &outline } else { &whole });
        let (disk, _, recovered) = open(Load::Never);
        assert_eq!(recovered, outline);
        assert!(disk.wants_snapshot(), "the entries count although they are not loaded");
    }
}

#[test]
fn opening_reads_the_contents_of_the_snapshot_once() {
    let mut rig = allowed();
    rig.save(5000);
    let files = rig.files.clone();
    drop(rig);
    let reads =
        || files.calls(Action::Read, "snapshot").iter().filter(|it| it.offset == 4096).count();
    let before = reads();
    Disk::open_stepped(files.clone(), IDENTITY, OPTIONS).unwrap();
    assert_eq!(reads() - before, 1);
}

#[test]
fn a_restart_replays_while_any_needed_segment_is_long() {
    let mut rig = allowed();
    rig.install(9000);
    rig.append(42, 100);
    assert!(is_long(&rig));
    rig.files.report_free(Some(SLACK));
    rig.append(42, 100);
    assert!(!rig.disk.keeps_long_log() && reopened(&rig).needs_replay());
    rig.save(9000);
    assert!(!is_long(&rig));
}

#[test]
fn a_founded_cluster_starts_with_a_short_log() {
    let mut rig = allowed();
    rig.install(5000);
    rig.append(42, 100);
    rig.found(6000).unwrap();
    assert!(!is_long(&rig) && !rig.disk.wants_snapshot());
    assert_eq!(rig.disk.snapshot_bytes(), 6000);
}

#[test]
fn a_snapshot_is_due_at_two_thirds_of_the_state_before_and_after_a_restart() {
    let mut rig = allowed();
    assert_eq!(rig.disk.snapshot_bytes(), 0);
    rig.save(3000);
    for (count, is_due) in [(19, false), (1, true)] {
        rig.append(count, 100);
        let again = reopened(&rig);
        assert_eq!((rig.disk.wants_snapshot(), again.wants_snapshot()), (is_due, is_due));
        assert_eq!((rig.disk.snapshot_bytes(), again.snapshot_bytes()), (3000, 3000));
    }
}
