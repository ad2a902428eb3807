//! The example `storage` of `coracle`.

use std::collections::{BTreeMap, VecDeque};

use coracle::rand_core::UnwrapErr;
use coracle::{
    Array, Checksum, ClusterId, EntryId, Full, HardState, Head, Index, Members, NodeId, Options,
    Output, Raft, Received, Saved, Sink, SnapshotName, Summary, Ticks, Timing, Violation,
    encode_members,
};
use getrandom::SysRng;

/// What survives a restart. A real storage syncs each change before it tells the node, and has
/// checksums for the hard state and the entries too.
#[derive(Clone, Default)]
struct Disk {
    hard: Option<HardState>,
    /// The encoded entries. After a power cut, some may be left at or before `base`.
    entries: BTreeMap<Index, Vec<u8>>,
    base: EntryId,
    /// The protocol's head, followed by the state. Empty until there is a snapshot.
    snapshot: Vec<u8>,
    checksum: u32,
}

impl Disk {
    /// Replaces the snapshot and the base. This must be one atomic step, such as a rename.
    fn replace_snapshot(&mut self, snapshot: Vec<u8>, summary: Summary, base: EntryId) {
        (self.snapshot, self.checksum, self.base) = (snapshot, summary.checksum, base);
    }

    fn has_intact_snapshot(&self) -> bool {
        write_snapshot(&|sink| sink.write(&self.snapshot)).1.checksum == self.checksum
    }
}

/// A member whose state is the sum of the bytes of all commands.
struct Member {
    raft: Raft<Array<2048, 64>, UnwrapErr<SysRng>, Checksum, MEMBERS>,
    sum: u64,
    disk: Disk,
    /// The pieces of a leader's snapshot. They need not survive a restart.
    staged: (SnapshotName, Vec<u8>),
}

impl Member {
    /// Starts from an empty disk, or from what an earlier process has left on it.
    fn start(id: NodeId, disk: Disk) -> Self {
        let options = Options::new(ClusterId(7), id, Timing::from_heartbeat(Ticks(10)));
        let others: Vec<NodeId> = IDS.into_iter().filter(|other| *other != id).collect();
        let (memory, random) = (Array::zeroed(), UnwrapErr(SysRng));
        let Some(hard) = disk.hard else {
            let raft = Raft::new(&options, &others, memory, random, Checksum).unwrap();
            return Self { raft, sum: 0, disk, staged: Default::default() };
        };

        let (applied, configuration) = (Index::ZERO, Index::ZERO);
        let mut saved = Saved { hard, applied, base: disk.base, configuration, members: None };
        let (mut sum, mut space) = (0, [0; DATAGRAM_BYTES]);
        if !disk.snapshot.is_empty() {
            assert!(disk.has_intact_snapshot(), "the stored snapshot is damaged");
            let head;
            (head, sum) = decode(&disk.snapshot).unwrap();
            let length = encode_members(&head.configuration.members, &mut space).unwrap();
            (saved.applied, saved.configuration) = (head.last.index, head.configuration.index);
            saved.members = Members::parse(&space[..length]);
        }
        let mut raft = Raft::recover(&options, &others, memory, random, Checksum, &saved).unwrap();
        // An encoding has no index, so the node takes the first one for the entry after the base.
        let entries = disk.entries.range(disk.base.index.next()..);
        entries.for_each(|(_, entry)| raft.recover_run(entry).unwrap());
        Self { raft, sum, disk, staged: Default::default() }
    }

    fn step(&mut self, datagram: &[u8]) {
        let Ok(Received::Piece(piece)) = self.raft.step(datagram) else { return };
        // A storage without the space for it says so, and the leader backs off.
        let fits = piece.name.length <= MAX_SNAPSHOT_BYTES;
        if fits {
            if self.staged.0 != piece.name {
                self.staged = (piece.name, vec![0; to_usize(piece.name.length)]);
            }
            self.staged.1[to_usize(piece.offset)..][..piece.bytes.len()]
                .copy_from_slice(piece.bytes);
        }
        let has_head = self.raft.on_piece(&piece, fits);
        if has_head && Head::<MEMBERS>::read(&mut &self.staged.1[..]).is_err() {
            self.raft.refuse_head();
        }
    }

    /// Does everything that the node asks for. Call it after each `tick`, `step` and `propose`.
    fn poll(&mut self, mut send: impl FnMut(NodeId, &[u8])) {
        let mut buffer = [0; DATAGRAM_BYTES];
        loop {
            self.compact();
            let (to, length) = match self.raft.poll() {
                None => return,
                Some(Output::Transmit(datagram)) => (datagram.to(), datagram.write(&mut buffer)),
                Some(Output::Chunk(chunk)) => {
                    // A real storage has a checksum for each block, and checks only what it reads.
                    let is_intact = self.disk.has_intact_snapshot();
                    let read = |offset, into: &mut [u8]| {
                        into.copy_from_slice(&self.disk.snapshot[to_usize(offset)..][..into.len()]);
                        is_intact
                    };
                    let written = (chunk.to(), chunk.write(&mut buffer, read));
                    if !is_intact {
                        self.raft.snapshot_lost();
                    }
                    written
                }
                Some(Output::Persist(persist)) => {
                    // The hard state goes first. The entries replace all stored ones from `first` on.
                    let write = persist.write();
                    self.disk.hard = write.hard.or(self.disk.hard);
                    if write.has_entries() {
                        self.disk.entries.split_off(&write.first);
                    }
                    for (entry, encoded) in write.entries() {
                        self.disk.entries.insert(entry.id.index, encoded.to_vec());
                    }
                    persist.done();
                    continue;
                }
                Some(Output::Install(install)) => {
                    let (name, bytes) = (install.name(), &self.staged.1);
                    let (stored, summary) = write_snapshot(&|sink| sink.write(bytes));
                    let snapshot = decode(&stored).filter(|(head, _)| {
                        summary.checksum == name.checksum
                            && (head.last, head.epoch) == (name.last, install.epoch())
                    });
                    let Some((head, sum)) = snapshot else {
                        install.damaged();
                        continue;
                    };
                    // Here the entries must go in the same atomic step: they may contradict it.
                    self.disk.replace_snapshot(stored, summary, head.last);
                    self.disk.entries.clear();
                    self.sum = sum;
                    install.done(head);
                    continue;
                }
                Some(Output::Apply(apply)) => {
                    let command = apply.entry().map_or(&[][..], |entry| entry.data);
                    self.sum += command.iter().copied().map(u64::from).sum::<u64>();
                    apply.done();
                    continue;
                }
                Some(Output::Reads(_)) => continue,
                Some(Output::Failed(violation)) => {
                    // The disk is an old copy. With it, the next start could elect a short log.
                    if violation == Violation::RolledBack {
                        self.disk = Disk::default();
                    }
                    panic!("the node has stopped: {violation:?}");
                }
            };
            let length = length.expect("the buffer has the size of `Options::datagram`");
            if length > 0 {
                send(to, &buffer[..length]);
            }
        }
    }

    /// Takes a snapshot if one is due, and drops the entries that it covers.
    fn compact(&mut self) {
        let raft = &mut self.raft;
        // 1. The log is filling up, or a follower needs a snapshot. 2. Now is a good moment.
        if !(raft.needs_compaction() || raft.wants_snapshot()) || !raft.may_save_snapshot() {
            return;
        }
        // 3. The snapshot ends at this entry. 4. The log will start after that one.
        let Some(applied) = raft.applied_entry() else { return };
        let index = raft.base_behind_snapshot();
        let Some(term) = raft.term_at(index) else { return };
        // 5. The head comes before the state.
        let (snapshot, summary) = write_snapshot(&|sink| {
            raft.write_snapshot_head(sink)?;
            sink.write(&self.sum.to_le_bytes())
        });
        // 6. The node may go on while it is written to a new file. Chunks come from the old one.
        raft.snapshot_submitted(applied, index);
        // 7. Report that it is durable. If it could not be stored, call `snapshot_refused` instead.
        self.disk.replace_snapshot(snapshot, summary, EntryId { term, index });
        raft.snapshot_saved(applied, summary);
        // 8. Only now may entries be dropped, from memory and from the disk.
        raft.compact(index);
        self.disk.entries = self.disk.entries.split_off(&index.next());
    }
}

/// Collects a snapshot's bytes, with their length and checksum.
fn write_snapshot(contents: coracle::Contents<'_>) -> (Vec<u8>, Summary) {
    struct Bytes(Vec<u8>);

    impl Sink for Bytes {
        fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
            self.0.extend(bytes);
            Ok(())
        }
    }

    let mut bytes = Bytes(Vec::new());
    let summary = Summary::of(contents, &mut bytes).expect("a vector is never full");
    (bytes.0, summary)
}

fn decode(mut snapshot: &[u8]) -> Option<(Head<MEMBERS>, u64)> {
    let head = Head::read(&mut snapshot).ok()?;
    Some((head, u64::from_le_bytes(snapshot.try_into().ok()?)))
}

fn to_usize(bytes: u64) -> usize {
    bytes.try_into().expect("a snapshot fits in memory")
}

#[test]
fn members_catch_up_and_restart_from_their_own_storage() {
    let mut members = Vec::from(IDS.map(|id| Member::start(id, Disk::default())));
    add(&mut members, 10);

    // Member 3 misses more than a log holds, so it needs the leader's snapshot.
    let absent = members.pop().unwrap();
    add(&mut members, 200);
    members.push(Member::start(IDS[2], absent.disk));
    add(&mut members, 10);
    assert!(members[2].raft.counters().snapshots_installed > 0);

    // All restart, each from its snapshot and the entries after it.
    let restart = |(id, member): (NodeId, Member)| Member::start(id, member.disk);
    members = IDS.into_iter().zip(members).map(restart).collect();
    add(&mut members, 10);
    assert!(members.iter().all(|member| member.sum == 230));
}

/// Adds one `count` times, and waits each time until all of these members have applied it.
fn add(members: &mut [Member], count: u64) {
    let mut network = VecDeque::new();
    let mut run_until = |members: &mut [Member], is_done: &dyn Fn(&mut [Member]) -> bool| {
        for _ in 0..10_000 {
            for member in &mut *members {
                member.raft.tick(Ticks(1));
                member.poll(|to, datagram| network.push_back((to, datagram.to_vec())));
            }
            while let Some((to, datagram)) = network.pop_front() {
                if let Some(member) = members.iter_mut().find(|it| it.raft.member().id == to) {
                    member.step(&datagram);
                    member.poll(|to, datagram| network.push_back((to, datagram.to_vec())));
                }
            }
            if is_done(members) {
                return;
            }
        }
        panic!("the cluster makes no progress");
    };
    for _ in 0..count {
        run_until(members, &|members| members.iter_mut().any(|it| it.raft.propose(&[1]).is_ok()));
        let last = members.iter().map(|it| it.raft.last().index).max();
        run_until(members, &|members| members.iter().all(|it| Some(it.raft.applied()) >= last));
    }
}

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// One more than the cluster has, for replacing a member.
const MEMBERS: usize = 4;
const DATAGRAM_BYTES: usize = 1200;
const MAX_SNAPSHOT_BYTES: u64 = 1 << 20;
