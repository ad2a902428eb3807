//! What a start reports about a file that lacks its end, and what it repairs.

use coracle_disk::{DiskError, Options};

use crate::fake::Fake;
use crate::rig::Rig;
use crate::script::{OPTIONS, open};

const LOG: &str = "log-00000001";

/// A stopped node's files: an empty snapshot, and five records of which the last four have 160
/// bytes each.
fn stopped() -> Fake {
    let (mut rig, _) = Rig::stepped(OPTIONS);
    rig.save(0);
    (0..4).for_each(|_| rig.append(1, 104));
    rig.files.files.copy()
}

/// The offset and the description of the damage that this change causes.
fn damage(name: &str, change: impl FnOnce(&mut Vec<u8>)) -> (u64, String) {
    let files = stopped();
    let mut bytes = files.bytes(name).unwrap();
    change(&mut bytes);
    files.replace(name, bytes);
    let Err(DiskError::Damaged(damage)) = open(&files) else { panic!("{name} is accepted") };
    assert_eq!(damage.file, name);
    (damage.offset, damage.what)
}

#[test]
fn lost_records_are_counted() {
    for (at, what) in [
        (624, "a confirmed record is corrupt"),
        (464, "the last 2 confirmed records are corrupt"),
        (144, "the last 4 confirmed records are corrupt"),
    ] {
        assert_eq!(damage(LOG, |bytes| bytes[at..].fill(0)), (at as u64, what.to_owned()));
    }
}

#[test]
fn a_truncated_header_is_damaged_where_it_ends() {
    for (name, length) in [(LOG, 0), (LOG, 79), ("snapshot", 0), ("snapshot", 4095)] {
        let expected = (length as u64, "the header is truncated".to_owned());
        assert_eq!(damage(name, |bytes| bytes.truncate(length)), expected, "{name}");
    }
}

#[test]
fn a_whole_header_is_not_reported_as_truncated() {
    let expected = (80, "the file ends here instead of at 4096".to_owned());
    assert_eq!(damage(LOG, |bytes| bytes.truncate(80)), expected);
    assert_eq!(open(&stopped()).unwrap().1.snapshot.unwrap().length, 0);
}

#[test]
fn a_torn_record_is_measured_and_zeroed() {
    let files = stopped();
    let whole = files.bytes(LOG).unwrap();
    let mut torn = whole.clone();
    torn[784..884].fill(1);
    files.replace(LOG, torn);
    assert_eq!(open(&files).unwrap().1.summary.torn, 100);
    assert!(files.bytes(LOG).unwrap() == whole);
}

#[test]
fn a_lost_last_mark_is_written_again() {
    let files = stopped();
    let whole = files.bytes(LOG).unwrap();
    let mut unmarked = whole.clone();
    unmarked[768..784].fill(0);
    files.replace(LOG, unmarked);
    drop(open(&files).unwrap());
    assert!(files.cut_off_at(0).bytes(LOG).unwrap() == whole);
}

/// A crash can keep the renamed snapshot, and lose the hard state that follows it.
#[test]
fn a_founding_snapshot_overrides_the_former_hard_state() {
    let (mut rig, _) = Rig::stepped(OPTIONS);
    let former = rig.files.files.bytes("state").unwrap();
    rig.found(100).unwrap();
    let files = rig.files.files.copy();
    files.replace("state", former);
    let hard = open(&files).unwrap().1.hard.unwrap();
    assert_eq!((hard.incarnation.0, hard.term.0), (8, 2));
}

#[test]
fn a_torn_record_may_reach_the_end_of_its_segment() {
    let (rig, _) = Rig::stepped(Options { segment_bytes: 8192, ..OPTIONS });
    let files = rig.files.files.copy();
    let mut bytes = files.bytes(LOG).unwrap();
    bytes[144..].fill(1);
    files.replace(LOG, bytes);
    assert_eq!(open(&files).unwrap().1.summary.torn, 8192 - 144);
}
