//! Measures how long writes wait while a snapshot is saved.
//!
//! `cargo run --release -p coracle-disk --example gap -- DIR` writes 950-byte entries to an empty
//! directory, each once the previous one is durable, and meanwhile saves a 10 MB snapshot, twenty
//! times. It prints the median and the maximum, in milliseconds, of four times: encoding a
//! snapshot, saving it, the longest gap between confirmed writes during the save, and the longest
//! gap in as many writes without one.

use std::error::Error;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use coracle::{
    Array, Checksum, ClusterId, EntryId, Epoch, Full, HardState, Incarnation, Index, LogSize,
    Member, MemberId, Members, NodeId, Output, Raft, Receipt, Sink, Sizes, Snapshot, Storage, Term,
    Ticks, Timing, Write, encode_members,
};
use coracle_disk::{Directory, Disk, Identity, Options};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args_os().nth(1).ok_or("which directory?")?;
    let mut writer = Writer::begin(Path::new(&path))?;
    let contents: Vec<u8> = (0..10_000_000_u32).map(|place| place.to_le_bytes()[0]).collect();
    for _ in 0..1000 {
        writer.write()?;
    }
    let mut times: [Vec<Duration>; 4] = std::array::from_fn(|_| Vec::with_capacity(20));
    for _round in 0..20 {
        let (began, before) = (Instant::now(), writer.last);
        writer.save(&contents)?;
        let encoded = Instant::now();
        let mut meanwhile = Duration::ZERO;
        while !writer.is_saved {
            meanwhile = meanwhile.max(writer.write()?);
        }
        let kept = encoded.elapsed();
        let count = writer.last.index.since(before.index).max(100);
        let mut otherwise = Duration::ZERO;
        for _ in 0..count {
            otherwise = otherwise.max(writer.write()?);
        }
        let all = [encoded - began, kept, meanwhile, otherwise];
        times.iter_mut().zip(all).for_each(|(times, time)| times.push(time));
    }
    let what = ["encoding", "until it is kept", "longest gap meanwhile", "longest gap otherwise"];
    what.into_iter().zip(times).for_each(|(what, times)| print(what, times));
    Ok(())
}

fn print(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let milliseconds = |time: Option<&Duration>| time.map_or(0.0, |time| time.as_secs_f64() * 1e3);
    let (median, most) = (milliseconds(times.get(times.len() / 2)), milliseconds(times.last()));
    println!("{what}: median {median:.1}, longest {most:.1}");
}

/// Writes entries one at a time.
struct Writer {
    disk: Disk<Directory>,
    news: Receiver<()>,
    receipt: Receipt,
    last: EntryId,
    is_saved: bool,
}

impl Writer {
    fn begin(path: &Path) -> Result<Self, Box<dyn Error>> {
        let (wake, news) = sync_channel(1);
        let identity = Identity { cluster: ClusterId(1), id: NodeId(1) };
        let options = Options { segment_bytes: 4 << 20, entry_bytes: 1200, salt: 1 };
        let woken = move || {
            // Wakeups coalesce.
            let _is_full = wake.try_send(());
        };
        let (disk, _) = Disk::open(Directory::take(path)?, identity, options, woken)?;
        let (life, receipt) = life_and_receipt(identity)?;
        let mut writer = Self { disk, news, receipt, last: EntryId::default(), is_saved: false };
        let hard = HardState { epoch: Epoch(1), term: TERM, ..life };
        writer.put(&Write {
            hard: Some(hard),
            first: Index(1),
            runs: [&[], &[]],
            last: writer.last,
        })?;
        Ok(writer)
    }

    /// Writes an entry, and returns how long it took.
    fn write(&mut self) -> Result<Duration, Box<dyn Error>> {
        let mut entry = vec![0; 950];
        let head = u16::try_from(entry.len() - 2)?.to_le_bytes();
        entry.splice(0..4, [head[0], head[1], 1, 2]);
        self.last = EntryId { term: TERM, index: self.last.index.next() };
        let began = Instant::now();
        let (first, last) = (self.last.index, self.last);
        self.put(&Write { hard: None, first, runs: [&entry, &[]], last })?;
        Ok(began.elapsed())
    }

    fn put(&mut self, write: &Write<'_>) -> Result<(), Box<dyn Error>> {
        let _submitted = self.disk.persist(write, self.receipt)?;
        loop {
            let news = self.disk.take_news()?;
            self.is_saved |= news.saved.is_some();
            if news.durable.is_some() {
                return Ok(());
            }
            self.news.recv()?;
        }
    }

    fn save(&mut self, contents: &[u8]) -> Result<(), Box<dyn Error>> {
        let mut space = [0; 256];
        let sizes = Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) };
        let id = MemberId { id: NodeId(1), incarnation: Incarnation(1) };
        let member = Member::voter(id, sizes);
        let length = encode_members(&[member], &mut space).ok_or("no member")?;
        let members = space.get(..length).and_then(Members::parse).ok_or("no members")?;
        let (applied, base) = (self.last, self.last);
        let snapshot = Snapshot { applied, base, configuration: Index(1), members };
        let write = |sink: &mut dyn Sink| -> Result<(), Full> { sink.write(contents) };
        self.is_saved = false;
        let _submitted = self.disk.save_snapshot(&snapshot, &write)?;
        Ok(())
    }
}

/// Only a node can create receipts, and any receipt will do.
fn life_and_receipt(identity: Identity) -> Result<(HardState, Receipt), Box<dyn Error>> {
    let timing = Timing::from_heartbeat(Ticks(10));
    let options = coracle::Options::new(identity.cluster, identity.id, timing);
    let memory = Array::<2048, 64>::zeroed();
    let random = Xoshiro256PlusPlus::seed_from_u64(1);
    let raft = Raft::<_, _, _, 1>::new(&options, &[], memory, random, Checksum);
    let mut raft = raft.map_err(|_| "no node")?;
    let life = raft.hard_state();
    match raft.poll() {
        Some(Output::Persist(persist)) => Ok((life, persist.receipt())),
        _ => Err("a new life is written first".into()),
    }
}

const TERM: Term = Term(1);
