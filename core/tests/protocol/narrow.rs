//! Paths that drop large datagrams without a word, as tunnels do.

use std::collections::VecDeque;

use coracle::{
    Array, Checksum, ClusterId, Head, NarrowPath, NodeId, Options, Output, Raft, Receipt, Received,
    RoleName, Seal, Summary, Ticks, Timing,
};

use crate::support::dice::Dice;

const MEMBERS: usize = 4;

struct Member {
    raft: Box<Raft<Array<65536, 1024>, Dice, Checksum, MEMBERS>>,
    /// How many commands it has applied, which is its state.
    applied: u64,
    kept: heapless::Vec<u8, 8192>,
    staged: [u8; 8192],
    /// Its disk hangs, with these writes.
    is_hung: bool,
    hung: Vec<Receipt>,
}

/// Three nodes on a network without delay.
struct Trio {
    members: Vec<Member>,
    network: VecDeque<(usize, Vec<u8>)>,
    /// The largest datagram that a path takes.
    longest: usize,
    /// Of a thousand datagrams, how many are lost.
    lost: u64,
    dice: Dice,
    /// A node that hears nobody.
    deaf: Option<usize>,
}

impl Trio {
    fn new() -> Self {
        let ids = [1, 2, 3].map(NodeId);
        let member = |id: NodeId| {
            let others: Vec<_> = ids.into_iter().filter(|other| *other != id).collect();
            let options = Options::new(ClusterId(7), id, Timing::from_heartbeat(HEARTBEAT));
            let dice = Dice(u64::from(id.0));
            let raft = Raft::new(&options, &others, Array::zeroed(), dice, Checksum).unwrap();
            Member {
                raft: Box::new(raft),
                applied: 0,
                kept: heapless::Vec::new(),
                staged: [0; 8192],
                is_hung: false,
                hung: Vec::new(),
            }
        };
        let mut trio = Self {
            members: ids.into_iter().map(member).collect(),
            network: VecDeque::new(),
            longest: usize::MAX,
            lost: 0,
            dice: Dice(5),
            deaf: None,
        };
        trio.settle();
        trio.beats(4);
        assert_eq!(trio.leader().role(), RoleName::Leader);
        trio
    }

    fn leader(&self) -> &Raft<Array<65536, 1024>, Dice, Checksum, MEMBERS> {
        &self.members[0].raft
    }

    fn narrow_paths(&self) -> Vec<NarrowPath> {
        self.leader().narrow_paths().collect()
    }

    /// Proposes commands that travel together.
    fn propose(&mut self, count: usize, bytes: usize) {
        self.drop_what_all_have();
        for _command in 0..count {
            self.members[0].raft.propose(&vec![7; bytes]).unwrap();
        }
        self.settle();
    }

    fn drop_what_all_have(&mut self) {
        for member in &mut self.members {
            let upto = member.raft.compactable();
            member.raft.compact(upto);
        }
    }

    fn beats(&mut self, count: u64) {
        for _tick in 0..count * HEARTBEAT.0 {
            self.members.iter_mut().for_each(|member| member.raft.tick(Ticks(1)));
            self.settle();
        }
    }

    fn settle(&mut self) {
        (0..3).for_each(|at| self.poll(at));
        while let Some((to, datagram)) = self.network.pop_front() {
            let is_lost = self.dice.below(1000) < self.lost;
            if is_lost || datagram.len() > self.longest || self.deaf == Some(to) {
                continue;
            }
            let member = &mut self.members[to];
            if let Ok(Received::Piece(piece)) = member.raft.receive(&datagram) {
                let offset = usize::try_from(piece.offset).unwrap();
                member.staged[offset..offset + piece.bytes.len()].copy_from_slice(piece.bytes);
                let _has_head = member.raft.on_piece(&piece, true);
            }
            self.poll(to);
        }
    }

    fn poll(&mut self, at: usize) {
        let mut buffer = [0; 1200];
        let Member { raft, applied, kept, staged, is_hung, hung } = &mut self.members[at];
        while let Some(output) = raft.poll() {
            let (to, length) = match output {
                Output::Transmit(transmit) => (transmit.to(), transmit.write(&mut buffer).unwrap()),
                Output::Chunk(chunk) => {
                    let read = |offset: u64, into: &mut [u8]| {
                        let offset = usize::try_from(offset).unwrap();
                        into.copy_from_slice(&kept[offset..][..into.len()]);
                        true
                    };
                    (chunk.to(), chunk.write(&mut buffer, read).unwrap())
                }
                Output::Persist(persist) if *is_hung => {
                    hung.push(persist.submit());
                    continue;
                }
                Output::Persist(persist) => {
                    persist.done();
                    continue;
                }
                Output::Apply(apply) => {
                    *applied += 1;
                    apply.done();
                    continue;
                }
                Output::Install(install) => {
                    let length = usize::try_from(install.name().length).unwrap();
                    let mut source = &staged[..length];
                    let head = Head::read(&mut source).unwrap();
                    *applied = u64::from_le_bytes(*source.first_chunk().unwrap());
                    install.done(head);
                    continue;
                }
                Output::Reads(_) => continue,
                Output::Failed(violation) => panic!("{violation:?}"),
            };
            if length > 0 {
                self.network.push_back((to.0 as usize - 1, buffer[..length].to_vec()));
            }
        }
    }

    /// The leader keeps a snapshot of this many bytes and drops the entries that it covers.
    fn compact(&mut self, padding: usize) {
        let Member { raft, applied, kept, .. } = &mut self.members[0];
        let last = raft.applied_entry().unwrap();
        kept.clear();
        raft.write_snapshot_head(kept).unwrap();
        kept.extend_from_slice(&applied.to_le_bytes()).unwrap();
        kept.resize(kept.len() + padding, 9).unwrap();
        let mut sum = [0; 4];
        Checksum.seal(kept, &mut sum);
        let checksum = u32::from_le_bytes(sum);
        raft.snapshot_saved(last, Summary { length: kept.len() as u64, checksum });
        assert_eq!(raft.compact(last.index), last.index);
    }

    /// Nobody has stood for election since the first one.
    #[track_caller]
    fn keeps_its_leader(&self) {
        let stood = |member: &Member| member.raft.counters().pre_elections;
        assert_eq!(self.members.iter().map(stood).sum::<u32>(), self.stood_at_first());
        assert_eq!(self.leader().role(), RoleName::Leader);
    }

    fn stood_at_first(&self) -> u32 {
        Self::new().members.iter().map(|member| member.raft.counters().pre_elections).sum()
    }

    #[track_caller]
    fn have_applied(&self, count: u64) {
        let applied: Vec<u64> = self.members.iter().map(|member| member.applied).collect();
        assert_eq!(applied, [count; 3]);
    }
}

#[test]
fn a_path_that_drops_large_datagrams_costs_a_few_heartbeats_and_no_election() {
    for longest in [1000, 600, 508] {
        let mut trio = Trio::new();
        trio.longest = longest;
        trio.propose(30, 100);
        assert_eq!(trio.members[0].applied, 0, "they are lost at first");
        trio.beats(12);
        trio.have_applied(30);
        trio.keeps_its_leader();
        let paths = trio.narrow_paths();
        assert_eq!(paths.iter().map(|path| path.to).collect::<Vec<_>>(), [NodeId(2), NodeId(3)]);
        assert!(paths.iter().all(|path| usize::from(path.datagram) <= longest), "{paths:?}");
        assert!(paths.iter().all(|path| path.blocked_by.is_none()), "{paths:?}");
        // From now on nothing waits but where a larger one is tried.
        for round in 1..=100 {
            trio.propose(20, 100);
            trio.beats(1);
            trio.have_applied(30 + 20 * round);
        }
        trio.keeps_its_leader();
    }
}

#[test]
fn a_path_that_takes_large_datagrams_again_gets_them() {
    let mut trio = Trio::new();
    trio.longest = 1000;
    trio.propose(30, 100);
    trio.beats(12);
    assert_eq!(trio.narrow_paths().len(), 2);
    trio.longest = usize::MAX;
    for _beat in 0..20 {
        trio.propose(30, 100);
        trio.beats(1);
    }
    assert_eq!(trio.narrow_paths(), []);
}

#[test]
fn a_snapshot_arrives_in_smaller_chunks() {
    let mut trio = Trio::new();
    trio.deaf = Some(2);
    trio.propose(30, 100);
    trio.beats(1);
    trio.compact(6000);
    (trio.deaf, trio.longest) = (None, 1000);
    trio.beats(80);
    trio.have_applied(30);
    assert_eq!(trio.members[2].raft.counters().snapshots_installed, 1);
    assert_eq!(trio.narrow_paths().iter().map(|path| path.to).collect::<Vec<_>>(), [NodeId(3)]);
}

#[test]
fn an_entry_that_is_too_large_for_the_path_is_told_and_arrives_when_it_can() {
    let mut trio = Trio::new();
    trio.longest = 1000;
    trio.propose(1, 1050);
    trio.beats(40);
    trio.have_applied(0);
    trio.keeps_its_leader();
    let blocked = |path: &NarrowPath| path.blocked_by.is_some_and(|size| size > 1050);
    assert!(trio.narrow_paths().iter().all(blocked), "{:?}", trio.narrow_paths());
    assert_eq!(trio.narrow_paths().len(), 2);
    trio.longest = usize::MAX;
    trio.beats(2);
    trio.have_applied(1);
    assert!(trio.narrow_paths().iter().all(|path| path.blocked_by.is_none()));
}

#[test]
fn loss_at_random_does_not_make_datagrams_smaller_for_long() {
    for (lost, most) in [(100, 0), (300, 20), (500, 200)] {
        let (mut trio, mut narrow) = (Trio::new(), 0);
        trio.lost = lost;
        for _beat in 0..2000 {
            trio.drop_what_all_have();
            for member in &mut trio.members {
                // Only the leader takes them, while its log has room.
                while member.raft.last().index.0 < member.raft.commit().0 + 20
                    && member.raft.propose(&[7; 100]).is_ok()
                {}
            }
            trio.settle();
            trio.beats(1);
            narrow += trio.members.iter().flat_map(|member| member.raft.narrow_paths()).count();
        }
        assert!(trio.members[0].applied > 20_000, "{}", trio.members[0].applied);
        assert!(narrow <= most, "for {narrow} heartbeats of two paths with {lost} of 1000 lost");
    }
}

#[test]
fn a_disk_that_hangs_is_not_taken_for_a_narrow_path() {
    let mut trio = Trio::new();
    trio.members[2].is_hung = true;
    trio.propose(30, 100);
    trio.beats(50);
    assert_eq!(trio.narrow_paths(), []);
    let member = &mut trio.members[2];
    member.is_hung = false;
    for receipt in member.hung.split_off(0) {
        member.raft.durable(receipt);
    }
    trio.beats(1);
    trio.have_applied(30);
    trio.keeps_its_leader();
}

const HEARTBEAT: Ticks = Ticks(50);
