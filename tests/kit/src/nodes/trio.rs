//! Three bare `Raft`s on a network without delay, for tests that handle every output themselves.

use coracle::internal::{NarrowPath, RaftInternals};
use coracle::{
    Buffers, Checksum, ClusterId, Head, NodeId, Options, Output, Raft, Reads, Receipt, Received,
    RoleName, Seal, Slot, Summary, Ticks, Timing,
};

use super::network::{CALM, Network, Packet};
use super::seeded::Random;

const MEMBERS: usize = 4;

type Bare = Raft<Buffers<Vec<u8>, Vec<Slot>>, Random, Checksum, MEMBERS>;

pub struct Member {
    pub raft: Box<Bare>,
    /// The number of commands applied, which is its state.
    pub applied: u64,
    /// The commands that it has applied itself, and the outcomes of its reads.
    pub commands: Vec<Vec<u8>>,
    pub reads: Vec<Reads>,
    kept: heapless::Vec<u8, 8192>,
    staged: [u8; 8192],
    /// The writes pending on its hung disk.
    pub is_hung: bool,
    pub hung: Vec<Receipt>,
}

/// Three nodes on a network without delay.
pub struct Trio {
    pub members: Vec<Member>,
    pub network: Network,
    /// A node that receives nothing.
    pub deaf: Option<usize>,
    /// The datagrams that their receivers have dropped.
    pub dropped: usize,
}

impl Default for Trio {
    fn default() -> Self {
        Self::new()
    }
}

impl Trio {
    pub fn new() -> Self {
        Self::with_log(65536, 1024)
    }

    pub fn with_log(bytes: usize, slots: usize) -> Self {
        let ids = [1, 2, 3].map(NodeId);
        let member = |id: NodeId| {
            let others: Vec<_> = ids.into_iter().filter(|other| *other != id).collect();
            let options = Options::new(ClusterId(7), id, Timing::from_heartbeat(HEARTBEAT));
            let random = Random::new(u64::from(id.0));
            let memory = Buffers::new(vec![0; bytes], vec![Slot::ZERO; slots]);
            let raft = Raft::new(&options, &others, memory, random, Checksum).unwrap();
            Member {
                raft: Box::new(raft),
                applied: 0,
                commands: Vec::new(),
                reads: Vec::new(),
                kept: heapless::Vec::new(),
                staged: [0; 8192],
                is_hung: false,
                hung: Vec::new(),
            }
        };
        let mut trio = Self {
            members: ids.into_iter().map(member).collect(),
            network: Network::new(5, CALM),
            deaf: None,
            dropped: 0,
        };
        trio.settle();
        assert_eq!(trio.leader().role(), RoleName::Leader, "formation takes no time");
        trio.beats(4);
        assert_eq!(trio.leader().role(), RoleName::Leader);
        trio
    }

    pub fn leader(&self) -> &Bare {
        &self.members[0].raft
    }

    pub fn narrow_paths(&self) -> Vec<NarrowPath> {
        self.leader().narrow_paths().collect()
    }

    /// Proposes commands that travel together.
    pub fn propose(&mut self, count: usize, bytes: usize) {
        self.drop_what_all_have();
        for _command in 0..count {
            self.members[0].raft.propose(&vec![7; bytes]).unwrap();
        }
        self.settle();
    }

    pub fn drop_what_all_have(&mut self) {
        for member in &mut self.members {
            let upto = member.raft.compactable();
            member.raft.compact(upto);
        }
    }

    pub fn beats(&mut self, count: u64) {
        for _tick in 0..count * HEARTBEAT.0 {
            self.members.iter_mut().for_each(|member| member.raft.tick(Ticks(1)));
            self.settle();
        }
    }

    pub fn settle(&mut self) {
        (0..3).for_each(|at| self.poll(at));
        while let Some(Packet { to, datagram, .. }) = self.network.receive(u64::MAX) {
            if self.deaf == Some(to) {
                continue;
            }
            let member = &mut self.members[to];
            let received = member.raft.step(&datagram);
            self.dropped += usize::from(received.is_err());
            if let Ok(Received::Piece(piece)) = received {
                let offset = usize::try_from(piece.offset).unwrap();
                member.staged[offset..offset + piece.bytes.len()].copy_from_slice(piece.bytes);
                let _has_head = member.raft.on_piece(&piece, true);
            }
            self.poll(to);
        }
    }

    fn poll(&mut self, at: usize) {
        let mut buffer = [0; 1200];
        let Member { raft, applied, commands, reads, kept, staged, is_hung, hung } =
            &mut self.members[at];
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
                    commands.push(apply.entry().unwrap().data.to_vec());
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
                Output::Reads(outcome) => {
                    reads.push(outcome);
                    continue;
                }
                Output::Failed(violation) => panic!("{violation:?}"),
            };
            if length > 0 {
                self.network.send(0, at, to, &buffer[..length]);
            }
        }
    }

    /// The leader keeps a snapshot of this many bytes and drops the entries that it covers.
    pub fn compact(&mut self, padding: usize) {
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

    /// Asserts that no node has campaigned since the first election.
    #[track_caller]
    pub fn keeps_its_leader(&self) {
        let stood = |member: &Member| member.raft.counters().pre_elections;
        assert_eq!(self.members.iter().map(stood).sum::<u32>(), self.stood_at_first());
        assert_eq!(self.leader().role(), RoleName::Leader);
    }

    fn stood_at_first(&self) -> u32 {
        Self::new().members.iter().map(|member| member.raft.counters().pre_elections).sum()
    }

    #[track_caller]
    pub fn have_applied(&self, count: u64) {
        let applied: Vec<u64> = self.members.iter().map(|member| member.applied).collect();
        assert_eq!(applied, [count; 3]);
    }
}

const HEARTBEAT: Ticks = Ticks(50);
