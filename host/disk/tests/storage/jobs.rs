//! How the writer divides its work, which thread does it, and what ends it.

use std::io::ErrorKind;
use std::thread;

use coracle::{Index, Place, Sink, Storage};
use coracle_disk::internal::DiskInternals;
use coracle_disk::{Batch, DiskError, Files, Medium};

use crate::rig::{Rig, hard};
use crate::script::{IDENTITY, OPTIONS, with_snapshot};
use crate::slow::is_soon;
use crate::watched::{Action, Watched};

#[test]
fn neither_another_job_nor_tidying_starts_during_a_job() {
    let (mut rig, stepper) = Rig::stepped(OPTIONS);
    assert!(rig.disk.is_durable());
    rig.submit(1, 100);
    assert!(stepper.begin());
    rig.submit(1, 100);
    assert!(!stepper.begin());
    stepper.write();
    let steps = rig.files.files.steps();
    stepper.tidy();
    assert!(!stepper.begin() && rig.files.files.steps() == steps);
    stepper.complete();
    assert!(stepper.begin());
}

#[test]
fn a_snapshot_is_written_in_one_step_and_put_in_place_by_one_job() {
    let (mut rig, stepper) = Rig::stepped(OPTIONS);
    let run_job = || {
        assert!(stepper.begin());
        stepper.write();
        stepper.complete();
    };
    rig.submit_save(100);
    assert!(!stepper.has_snapshot());
    run_job();
    assert!(stepper.has_snapshot() && rig.files.length("snapshot.new").is_none());
    stepper.write_snapshot();
    assert!(!stepper.has_snapshot() && rig.files.length("snapshot.new") == Some(4196));
    stepper.write_snapshot();
    run_job();
    assert!(!stepper.begin() && rig.files.length("snapshot") == Some(4196));
}

#[test]
fn covered_segments_are_deleted_four_at_a_time() {
    let (mut rig, stepper) = Rig::stepped(OPTIONS);
    let files = rig.files.clone();
    let segments = || files.list().unwrap().iter().filter(|it| it.starts_with("log-")).count();
    rig.append(400, 100);
    rig.submit_save(100);
    let mut counts = Vec::new();
    while stepper.begin() {
        stepper.write();
        stepper.complete();
        stepper.write_snapshot();
        counts.push(segments());
    }
    assert_eq!(counts, [11, 7, 3, 1]);
}

#[test]
fn a_snapshot_is_written_in_blocks_of_64_kib_and_synced_every_256_kib() {
    let (rig, _) = Rig::stepped(OPTIONS);
    let (files, snapshot_state) = (rig.files.clone(), rig.snapshot_state(1 << 20));
    drop(rig);
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, OPTIONS).unwrap();
    let contents = |sink: &mut dyn Sink| {
        snapshot_state.contents.chunks(1024).try_for_each(|it| sink.write(it))
    };
    assert!(with_snapshot(&snapshot_state, |it| medium.save(it, &contents)).unwrap().is_some());
    let count = |action| files.calls(action, "snapshot.new").len();
    // The header is one more write.
    assert_eq!((count(Action::Write), count(Action::Sync)), (17, 4));
}

#[test]
fn a_stepped_disk_uses_no_other_thread() {
    let (mut rig, stepper) = Rig::stepped(OPTIONS);
    rig.files.report_length("snapshot.new", 1 << 30);
    rig.save(100);
    rig.disk.read_snapshot(Place::Kept, 0, &mut [0; 8]).unwrap();
    rig.stage(100);
    rig.disk.discard_staged();
    assert_eq!(rig.files.length("staged"), None);
    rig.install(100);
    stepper.flush();
    assert_eq!(rig.files.calls(Action::Close, "snapshot.new").len(), 1);
    assert!(rig.files.is_single_threaded());
}

/// Closing a deleted file frees its blocks, which takes long if it has many.
#[test]
fn a_replaced_snapshot_is_closed_by_the_writer_unless_it_is_large() {
    for (length, closer) in [(100, "disk"), (32 << 20, "disk"), ((32 << 20) + 1, "closing")] {
        let mut rig = Rig::threaded(OPTIONS);
        rig.files.report_length("snapshot.new", length);
        rig.save(100);
        rig.save(100);
        let closed = || rig.files.calls(Action::Close, "snapshot.new");
        assert!(is_soon(|| !closed().is_empty()));
        assert_eq!(closed()[0].thread.name(), Some(closer), "{length}");
    }
}

#[test]
fn a_leaders_snapshot_is_retried_only_by_a_thread_and_only_on_a_full_disk() {
    let rigs = [Rig::stepped(OPTIONS).0, Rig::threaded(OPTIONS)];
    for (mut rig, kind) in rigs.into_iter().zip([ErrorKind::StorageFull, ErrorKind::Other]) {
        let staged = rig.stage(100);
        rig.files.refuse(Action::Write, "staged", kind);
        rig.submit_install(&staged);
        let error = rig.finish(|news| news.is_installed).unwrap_err();
        assert_eq!(error.is_full(), kind == ErrorKind::StorageFull);
    }
}

#[test]
fn a_disk_that_is_dropped_stops_waiting_for_space() {
    let mut rig = Rig::threaded(OPTIONS);
    let staged = rig.stage(100);
    rig.files.refuse(Action::Write, "staged", ErrorKind::StorageFull);
    rig.submit_install(&staged);
    let dropping = thread::spawn(|| drop(rig));
    assert!(is_soon(|| dropping.is_finished()));
}

#[test]
fn an_abandoned_snapshot_that_cannot_be_deleted_stops_the_disk() {
    for mut rig in [Rig::stepped(OPTIONS).0, Rig::threaded(OPTIONS)] {
        rig.stage(100);
        rig.files.refuse(Action::Remove, "staged", ErrorKind::Other);
        rig.disk.discard_staged();
        // Founding waits for the deletion.
        let error = rig.found(100).unwrap_err();
        assert!(matches!(error, DiskError::Io { doing: "removed", .. }), "{error}");
        assert!(rig.disk.take_news().is_err() && rig.files.length("snapshot").is_none());
    }
}

#[test]
fn a_record_of_the_end_that_cannot_be_opened_is_not_replaced() {
    let files = Watched::default();
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, OPTIONS).unwrap();
    let runs = vec![(Index(1), vec![2, 0, 1, 0])];
    medium.write(&Batch { hard: Some(hard(1)), runs }).unwrap();
    files.refuse(Action::Open, "end", ErrorKind::PermissionDenied);
    assert!(matches!(medium.settle(), Err(DiskError::Io { file, .. }) if file == "end"));
}

/// After a kill, the rename that made them obsolete may not be durable.
#[test]
fn a_start_syncs_the_directory_before_it_deletes_covered_segments() {
    let (mut rig, stepper) = Rig::stepped(OPTIONS);
    rig.append(400, 100);
    rig.submit_save(100);
    while rig.files.length("snapshot").is_none() {
        assert!(stepper.begin());
        stepper.write();
        stepper.complete();
        stepper.write_snapshot();
    }
    let killed = &rig.files.files;
    let deleted = (0..10).find_map(|step| {
        let files = killed.copy();
        files.die_at(killed.steps() + step);
        assert!(Medium::open(files.clone(), IDENTITY, OPTIONS).is_err());
        files.bytes("log-00000005").is_none().then_some(files)
    });
    assert!(deleted.unwrap().syncs() > killed.syncs());
}
