use std::fs;

use coracle::{
    BadSnapshot, Epoch, FoundAloneError, Full, HardState, Incarnation, MemberId, Sink, Sizes,
    Source, Term, encode_members,
};
use coracle_disk::{Batch, Directory, Medium};
use tempfile::TempDir;

use super::*;
use crate::platform::CLUSTER;

/// Adds up bytes. Its snapshot has `WIDTH` bytes.
#[derive(Default)]
struct Sum<const WIDTH: usize = 1>(u8);

impl<const WIDTH: usize> StateMachine for Sum<WIDTH> {
    type Command<'a> = u8;
    type Response = ();
    type Query = ();
    type Answer<'a> = u8;

    fn apply(&mut self, addend: u8) {
        self.0 += addend;
    }

    fn query(&self, (): &()) -> u8 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[self.0; WIDTH])
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; WIDTH];
        source.read(&mut bytes)?;
        self.0 = bytes[0];
        Ok(())
    }
}

const IDENTITY: Identity = Identity::new(CLUSTER, NodeId(1));
const SUM: Sum = Sum(0);

/// An encoded entry of term 1.
fn entry(kind: u8, data: &[u8]) -> Vec<u8> {
    [&u16::try_from(data.len() + 2).unwrap().to_le_bytes()[..], &[1, kind], data].concat()
}

fn add(addend: u8) -> Vec<u8> {
    entry(2, &[0, addend])
}

/// A configuration of voters, each with its id and the entries of its log. An entry has 64 bytes.
fn voters(logs: &[(u32, usize)]) -> Vec<u8> {
    let voter = |(id, entries): &(u32, usize)| {
        let sizes = Sizes { datagram: DATAGRAM_BYTES, log: LogSize::new(entries * 64, *entries) };
        Member::voter(MemberId { id: NodeId(*id), incarnation: Incarnation(7) }, sizes)
    };
    let mut space = [0; 512];
    let length = encode_members(&logs.iter().map(voter).collect::<Vec<_>>(), &mut space).unwrap();
    entry(1, &space[..length])
}

/// The directory of node 1, with these entries.
fn directory(entries: &[Vec<u8>]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let options = coracle_disk::Options::new(DATAGRAM_BYTES, 5);
    let files = Directory::take(folder.path()).unwrap();
    let (mut medium, _) = Medium::open(files, IDENTITY, options).unwrap();
    let (incarnation, epoch, term) = (Incarnation(7), Epoch(4), Term(1));
    let hard = Some(HardState { incarnation, epoch, term, ..HardState::default() });
    medium.write(&Batch { hard, runs: vec![(Index(1), entries.concat())] }).unwrap();
    folder
}

fn stored(folder: &TempDir) -> Recovered {
    Recovered::read(&ReadOnly::look(folder.path()).unwrap()).unwrap()
}

fn open(folder: &TempDir) -> io::Result<(Box<HostNode<Sum>>, Recovered)> {
    survivor(folder.path(), IDENTITY, Address::EMPTY, SUM)
}

#[test]
fn a_program_recovers_its_own_state_machine() {
    let folder = directory(&[voters(&[(1, 256), (2, 256), (3, 256)]), add(2), add(3)]);
    let first = recover(folder.path(), SUM).unwrap();
    let (node, found) = open(&folder).unwrap();
    assert_eq!((node.machine().0, found.last), (5, first));
    assert_eq!(listed(&found).len(), 1);
}

#[test]
fn an_entry_that_does_not_decode_is_refused_and_nothing_is_written() {
    let (longer, no_command) = (entry(2, &[0, 1, 1]), entry(2, &[9]));
    let (later_level, later_kind) = (entry(3, &[0, 0, 1]), entry(99, &[]));
    for unknown in [longer, no_command, later_level, later_kind] {
        let folder = directory(&[voters(&[(1, 256)]), add(2), unknown.clone(), add(3)]);
        let (before, state) = (stored(&folder), fs::read(folder.path().join("state")).unwrap());
        let Err(Failure::Refused(why)) = recover(folder.path(), SUM) else { panic!("{unknown:?}") };
        assert!(why.to_string().contains("cannot decode entry 3 in "), "{why}");
        assert_eq!(fs::read(folder.path().join("state")).unwrap(), state);
        assert!(open(&folder).is_err());
        assert_eq!(stored(&folder), before);
    }
}

/// A part of a long command, which starts with its level.
fn part(offset: u8, total: u8, bytes: &[u8]) -> Vec<u8> {
    entry(coracle::internal::LONG_LEVEL + 1, &[&[0, offset, total], bytes].concat())
}

#[test]
fn whole_long_commands_are_recovered_and_an_unfinished_one_is_dropped() {
    let (first, last, unfinished) = (part(0, 3, &[1, 0]), part(2, 3, &[7]), part(0, 3, &[1]));
    let folder = directory(&[voters(&[(1, 256)]), first, add(2), last, unfinished]);
    recover(folder.path(), SUM).unwrap();
    assert_eq!(open(&folder).unwrap().0.machine().0, 9);
}

#[test]
fn a_long_command_that_does_not_decode_is_refused() {
    let longer = [part(0, 4, &[1, 0]), part(2, 4, &[7, 7])];
    let later_level = [part(0, 4, &[2, 0]), part(2, 4, &[0, 7])];
    let with_gap = [part(0, 3, &[1]), part(2, 3, &[7])];
    for [first, last] in [longer, later_level, with_gap] {
        let folder = directory(&[voters(&[(1, 256)]), first, last]);
        let before = stored(&folder);
        let Err(Failure::Refused(why)) = recover(folder.path(), SUM) else { panic!() };
        assert!(why.to_string().contains("cannot decode"), "{why}");
        assert_eq!(stored(&folder), before);
    }
}

#[test]
fn a_member_list_that_does_not_decode_is_refused() {
    let folder = directory(&[voters(&[(1, 256), (2, 256)]), entry(1, &[0xff; 3]), add(3)]);
    let Err(Failure::Refused(why)) = Recovery::read(folder.path(), SUM) else { panic!() };
    assert!(why.to_string().contains("cannot decode entry 2 in "), "{why}");
}

#[test]
fn a_restored_directory_holds_the_state_far_beyond_the_old_log() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join(".restore/left by a crash")).unwrap();
    let last = EntryId { term: Term(7), index: Index(1 << 49) };
    let restore = Restore::new(folder.path(), 1).log(1 << 16, 256);
    let first = restore.clone().run(Sum::<1>(5), last).unwrap();
    assert!(first.index.since(last.index) >= 1 << 40 && first.term > last.term, "{first:?}");
    let (node, found) = open(&folder).unwrap();
    assert_eq!((node.machine().0, found.last), (5, first));
    assert_eq!(stated_log(&found), Some(LogSize::new(1 << 16, 256)));
    let marks = node.raft().member().incarnation.0 & 0xffff;
    assert_eq!(marks, 0x1e81, "level 1 and long commands, as core/WIRE.md encodes them");
    drop(node);
    assert!(!folder.path().join(".restore").exists());

    let Err(Failure::Refused(why)) = restore.run(SUM, last) else { panic!() };
    assert!(why.to_string().contains("is not empty"), "{why}");
    assert_eq!(open(&folder).unwrap().0.machine().0, 5);
}

#[test]
fn what_a_file_manager_has_left_does_not_block_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["desktop.ini", "Thumbs.db", ".DS_Store"] {
        fs::write(folder.path().join(name), name).unwrap();
    }
    let last = EntryId { term: Term(1), index: Index(1) };
    Restore::new(folder.path(), 1).run(Sum::<1>(5), last).unwrap();
    assert_eq!(open(&folder).unwrap().0.machine().0, 5);
}

#[test]
fn a_restore_that_was_interrupted_is_not_taken_for_an_empty_directory() {
    let folder = tempfile::tempdir().unwrap();
    let last = EntryId { term: Term(1), index: Index(1) };
    Restore::new(folder.path(), 1).run(SUM, last).unwrap();
    // The reverse of the order in which they arrive.
    let mut names: Vec<_> =
        fs::read_dir(folder.path()).unwrap().map(|it| it.unwrap().path()).collect();
    names.retain(|name| !name.ends_with("snapshot") && !name.ends_with("lock"));
    names.sort_by_key(|name| !name.ends_with("state"));
    for name in names {
        fs::remove_file(&name).unwrap();
        assert!(open(&folder).is_err(), "without {}", name.display());
    }
}

#[test]
fn the_core_founds_no_cluster_on_an_entry_that_does_not_decode() {
    let folder = directory(&[voters(&[(1, 256), (2, 256)]), add(2), entry(2, &[0, 1, 1])]);
    let (storage, found) = open_storage(&folder);
    let mut node = node_on(storage, &found);
    assert_eq!(node.found_alone(), Err(FoundAloneError::Undecodable));
    assert_eq!(node.machine().0, 0);
    drop(node);
    assert_eq!(stored(&folder), found);
}

fn open_storage(folder: &TempDir) -> (HostStorage, Recovered) {
    let mut random = random().unwrap();
    HostStorage::open(folder.path(), IDENTITY, &mut random, || (), Traffic::default()).unwrap()
}

fn node_on(storage: HostStorage, found: &Recovered) -> Box<HostNode<Sum>> {
    let options = Options::new(CLUSTER, NodeId(1), Timing::from_heartbeat(Ticks(1)));
    let options = Options { datagram: DATAGRAM_BYTES, ..options };
    let raft = found.raft(&options, &[], (memory(1 << 16, 256), random().unwrap(), FastChecksum));
    Box::new(Node::new(raft.unwrap(), storage, SUM))
}

#[test]
fn a_snapshot_of_another_state_machine_is_refused_also_if_its_front_decodes() {
    let folder = directory(&[voters(&[(1, 256)]), add(2)]);
    recover(folder.path(), Sum::<2>(0)).unwrap();
    let before = stored(&folder);
    for refusal in [recover(folder.path(), Sum::<1>(0)), recover(folder.path(), Sum::<3>(0))] {
        let Err(Failure::Refused(why)) = refusal else { panic!("{refusal:?}") };
        assert!(
            why.to_string().contains("snapshot was written by a program with another state"),
            "{why}"
        );
    }
    assert_eq!(stored(&folder), before);
}

#[test]
fn a_read_error_during_a_restore_is_not_blamed_on_another_program() {
    let folder = directory(&[voters(&[(1, 256)]), add(2)]);
    recover(folder.path(), SUM).unwrap();
    let (storage, found) = open_storage(&folder);
    fs::write(folder.path().join("snapshot"), "").unwrap();
    let error = restore_stored(&mut node_on(storage, &found), found).unwrap_err().to_string();
    assert!(error.contains("snapshot cannot be read ("), "{error}");
}

#[test]
fn a_survivor_that_its_log_does_not_list_keeps_a_log_of_a_real_size() {
    let others = voters(&[(2, 4096), (3, 2048)]);
    let removed = vec![voters(&[(1, 8192), (2, 4096), (3, 2048)]), others.clone()];
    for (entries, size) in [(removed, 8192), (vec![others], 2048)] {
        let folder = directory(&entries);
        recover(folder.path(), SUM).unwrap();
        assert_eq!(stated_log(&stored(&folder)), Some(LogSize::new(size * 64, size)));
    }
}

#[test]
fn a_survivor_that_holds_more_than_its_stated_log_is_recovered_whole() {
    let folder = directory(&[vec![voters(&[(2, 64)])], vec![add(1); 200]].concat());
    recover(folder.path(), SUM).unwrap();
    assert_eq!(open(&folder).unwrap().0.machine().0, 200);
}

#[test]
fn a_directory_that_has_changed_since_it_was_read_is_refused() {
    let folder = directory(&[voters(&[(1, 256)]), add(2)]);
    let recovery = Recovery::read(folder.path(), SUM).unwrap();
    assert_eq!(recovery.stored().last.index, Index(2));
    recover(folder.path(), SUM).unwrap();
    assert!(
        matches!(recovery.run(), Err(Failure::Refused(why)) if why.to_string().contains("has changed"))
    );
}
