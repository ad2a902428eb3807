//! A survivor founds a cluster only if it can apply its whole log.

use coracle::internal::{LONG_LEVEL, NodeInternals};
use coracle::{Entry, EntryId, EntryKind, FoundAloneError};

use super::notes::{NOTE, Note, Notes};
use super::setup::{BOARD, Drive, HOST, LIMITS, Member, command, formed, ready, with_level};

const LATER: Note<'static> = Note { level: 2, ..NOTE };

#[test]
fn a_survivor_applies_a_long_command_only_if_it_has_all_parts() {
    for (length, applied) in [(3000, &[3000, 0][..]), (20_000, &[0])] {
        let (mut cluster, session) = ready([HOST; 3]);
        cluster.deliver(1, command(session, 1, &NOTE.padded(length)));
        let survivor = cluster.node(0);
        survivor.propose_parts();
        survivor.propose(&NOTE).unwrap();
        survivor.found_alone().unwrap();
        assert_eq!(survivor.machine().lengths, applied);
    }
}

#[test]
fn a_survivor_refuses_a_command_of_a_later_level_whether_short_or_long() {
    for length in [10, 3000] {
        let (mut cluster, session) = ready([HOST; 3]);
        cluster.note(LATER);
        cluster.deliver(1, command(session, 1, &LATER.padded(length)));
        cluster.node(0).propose_parts();
        let mut older = with_level(cluster.node(0), 1);
        assert_eq!(older.found_alone(), Err(FoundAloneError::Undecodable));
        assert!(!older.has_stopped());
        with_level(cluster.node(0), 2).found_alone().unwrap();
    }
}

#[test]
fn a_survivors_incarnation_shows_what_it_applies() {
    let mark = |mut node: Member| {
        node.found_alone().unwrap();
        node.raft().member().incarnation.0 & 0xffff
    };
    let mut cluster = formed([HOST, BOARD, BOARD]);
    assert_eq!(mark(with_level(cluster.node(0), 3)), 0x1e83);
    assert_eq!(mark(with_level(cluster.node(1), 3)), 0x1e03);
    cluster.node(2).allow_long_commands(LIMITS);
    assert_eq!(mark(cluster.nodes[2].take().unwrap()), 0x1e82);
}

#[test]
fn an_entry_is_decodable_if_its_level_is_known_and_its_content_is_whole() {
    let plain = [&[0][..], &NOTE.encode()].concat();
    let timed = [&[7][..], &plain].concat();
    let cases: [(u8, &[u8], bool); 16] = [
        (1, &plain, true),
        (1, &plain[..3], false),
        (1, &[], false),
        (1, &[1, 0, 0, 0, 0, 0, 0, 0, 0, 1], true),
        (1, &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0], false),
        (1, &[1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0], false),
        (2, &timed, true),
        (2, &[7], true),
        (2, &[7, 9], false),
        (3, &timed, false),
        (LONG_LEVEL, &[0, 0, 9, 1], true),
        (LONG_LEVEL, &[1, 9], true),
        (LONG_LEVEL, &[1, 9, 0], false),
        (LONG_LEVEL, &[2, 9], true),
        (LONG_LEVEL, &[2, 9, 0], false),
        (LONG_LEVEL, &[3, 9], false),
    ];
    let machine = Notes::new(Some(2));
    for (level, data, is_decodable) in cases {
        let entry = Entry { id: EntryId::default(), kind: EntryKind::Command, data, level };
        assert_eq!(Member::can_decode(&machine, &entry), is_decodable, "{entry:?}");
        assert!(Member::can_decode(&machine, &Entry { kind: EntryKind::Noop, ..entry }));
    }
}
