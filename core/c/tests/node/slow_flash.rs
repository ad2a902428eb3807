//! Three members in virtual time, each of which blocks while its flash erases or writes.

use core::ops::RangeInclusive;
use core::ptr::{null, null_mut};
use std::collections::VecDeque;

use coracle_c::calls::*;
use coracle_c::{DATAGRAM_BYTES, Event, FlashOptions, Kind, Status};
use coracle_kit::seeded::Random;

use crate::support::{Flash, Program};

/// The usual erase time of SPI NOR flash, in milliseconds.
const USUAL: Chip = Chip { erase: 45..=60, heartbeat: 50 };
const MINUTE: u64 = 60_000;

#[test]
#[cfg_attr(miri, ignore = "it takes hours there")]
fn ten_minutes_of_writes_cause_no_election_with_the_default_timing() {
    assert_eq!(Program::with_seed(0).options().heartbeat, USUAL.heartbeat);
    for pause in [1000, 170, 60, 10] {
        assert_eq!(elections(USUAL, pause, 10 * MINUTE), 0, "a command every {pause} ms");
    }
}

/// The rule in docs/embed/boards.md, for an nRF52840, a W25Q at its slowest and an STM32H743.
#[test]
#[cfg_attr(miri, ignore = "it takes hours there")]
fn a_heartbeat_as_long_as_the_longest_erase_keeps_the_leader() {
    for erase in [85..=85, 45..=400, 400..=400, 1000..=4000] {
        let heartbeat = *erase.end();
        for pause in [heartbeat * 4, heartbeat / 2] {
            let chip = Chip { erase: erase.clone(), heartbeat };
            assert_eq!(elections(chip, pause, 3000 * pause), 0, "{erase:?} ms, pause {pause}");
        }
    }
}

#[test]
#[cfg_attr(miri, ignore = "it takes hours there")]
fn an_erase_that_outlasts_the_election_timeout_costs_the_leadership() {
    assert!(elections(Chip { erase: 400..=400, ..USUAL }, 100, MINUTE) > 0);
}

/// The last replies before such an erase are older than an election timeout when it ends.
#[test]
#[cfg_attr(miri, ignore = "it takes hours there")]
fn a_leader_reads_the_replies_of_an_erase_before_it_checks_its_quorum() {
    let mut cluster = Cluster::formed(Chip { erase: 1..=1, ..USUAL }, 0);
    let leader = cluster.boards.iter().position(Board::is_leader).unwrap();
    let (term, erases) = (cluster.term(), cluster.boards[leader].erases());
    cluster.boards[leader].chip.erase = 130..=130;
    cluster.run(10 * MINUTE, Some(313));
    assert!(cluster.boards[leader].erases() > erases + 30);
    assert_eq!(cluster.term(), term);
}

#[test]
#[cfg_attr(miri, ignore = "it takes hours there")]
fn a_follower_restarts_and_catches_up_without_an_election() {
    for seed in 0..10 {
        let mut cluster = Cluster::formed(USUAL, seed);
        let term = cluster.term();
        let follower = cluster.boards.iter().position(|board| !board.is_leader()).unwrap();
        // The second absence is long enough to need the leader's snapshot.
        for absence in [100, 20_000] {
            cluster.run(5000, Some(40));
            cluster.boards[follower].busy_until = u64::MAX;
            cluster.run(absence, Some(40));
            cluster.boards[follower].start(cluster.now);
        }
        cluster.run(5000, Some(40));
        cluster.assert_agreement();
        assert!(cluster.boards[follower].installs > 0, "seed {seed}");
        assert_eq!(cluster.term(), term, "seed {seed}");
    }
}

/// Proposes a command after each pause, and returns the number of terms that this has cost.
/// `FLASH_SEEDS` in the environment replaces the number of clusters.
fn elections(chip: Chip, pause: u64, duration: u64) -> u64 {
    let seeds = std::env::var("FLASH_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    let run = |seed| {
        let mut cluster = Cluster::formed(chip.clone(), seed);
        let term = cluster.term();
        cluster.run(duration, Some(pause));
        cluster.assert_agreement();
        assert!(cluster.boards.iter().all(|board| board.erases() > 30), "too few snapshots");
        cluster.term() - term
    };
    (0..seeds).map(run).sum()
}

/// A chip's erase time, and the heartbeat that is configured for it.
#[derive(Clone)]
struct Chip {
    erase: RangeInclusive<u64>,
    heartbeat: u64,
}

struct Cluster {
    boards: [Board; 3],
    now: u64,
}

impl Cluster {
    fn formed(chip: Chip, seed: u64) -> Self {
        let boards = [1, 2, 3].map(|id| Board::new(id, chip.clone(), seed));
        let mut cluster = Self { boards, now: 0 };
        cluster.run(200 * chip.heartbeat, None);
        assert!(cluster.boards.iter().any(Board::is_leader), "seed {seed}");
        cluster
    }

    /// Lets time pass. With a pause, the leader proposes a command after each.
    fn run(&mut self, duration: u64, pause: Option<u64>) {
        let end = self.now + duration;
        loop {
            let due = |board: &&mut Board| board.next_turn(pause);
            let board = self.boards.iter_mut().min_by_key(due).unwrap();
            self.now = board.next_turn(pause).clamp(self.now, end);
            if self.now == end {
                return;
            }
            for (to, arrival, datagram) in board.turn(self.now, pause) {
                let inbox = &mut self.boards[to as usize - 1].inbox;
                inbox.insert(inbox.partition_point(|(at, _)| *at <= arrival), (arrival, datagram));
            }
        }
    }

    fn term(&self) -> u64 {
        self.boards.iter().map(|board| board.status().term).max().unwrap()
    }

    fn assert_agreement(&mut self) {
        self.run(100 * self.boards[0].chip.heartbeat, None);
        let sums = self.boards.each_ref().map(|board| board.program.machine().sum);
        assert!(sums[0] > 100 && sums == [sums[0]; 3], "{sums:?}");
    }
}

struct Board {
    id: u32,
    program: Program,
    flash: *mut Flash,
    driver: FlashOptions,
    chip: Chip,
    random: Random,
    /// Whether a turn takes one datagram, as the firmware's does, instead of all that have arrived.
    takes_one: bool,
    /// The datagrams, in the order of their arrival times.
    inbox: VecDeque<(u64, Vec<u8>)>,
    busy_until: u64,
    timer_at: u64,
    proposed_at: u64,
    installs: u32,
}

impl Board {
    fn new(id: u32, chip: Chip, seed: u64) -> Self {
        let own_seed = 3 * seed + u64::from(id);
        let flash = Box::into_raw(Box::new(Flash::of(64 << 10)));
        let mut board = Self {
            id,
            program: Program::with_seed(own_seed),
            flash,
            driver: unsafe { (*flash).driver() },
            chip,
            random: Random::new(own_seed),
            takes_one: seed % 2 == 1,
            inbox: VecDeque::new(),
            busy_until: 0,
            timer_at: 0,
            proposed_at: 0,
            installs: 0,
        };
        board.start(0);
        board
    }

    fn start(&mut self, now: u64) {
        self.program = Program::with_seed(self.random.next());
        let (mut options, others) =
            (self.program.options(), [self.id % 3 + 1, (self.id + 1) % 3 + 1]);
        options.id = self.id;
        options.others = others.as_ptr();
        options.others_count = others.len();
        options.heartbeat = self.chip.heartbeat;
        let (node, size) = (self.program.node().cast(), coracle_node_size());
        assert_eq!(
            unsafe { coracle_start_with_ring(node, size, &options, &self.driver, 64 << 10) },
            0
        );
        self.inbox.clear();
        self.busy_until = now;
        self.timer_at = now;
    }

    fn next_turn(&self, pause: Option<u64>) -> u64 {
        let arrival = self.inbox.front().map_or(u64::MAX, |(at, _)| *at);
        let proposal = pause.map_or(u64::MAX, |pause| self.proposed_at + pause);
        self.timer_at.min(arrival).min(proposal).max(self.busy_until)
    }

    /// One pass of the manual's loop. Returns each datagram with its receiver and its arrival time.
    fn turn(&mut self, now: u64, pause: Option<u64>) -> Vec<(u32, u64, Vec<u8>)> {
        let (node, erases) = (self.program.node(), self.erases());
        self.busy_until = now;
        assert_eq!(unsafe { coracle_tell_time(node, now) }, 0);
        while let Some((_, datagram)) = self.inbox.pop_front_if(|(at, _)| *at <= now) {
            let (bytes, length) = (datagram.as_ptr().cast(), datagram.len());
            self.timed(|_| unsafe { coracle_receive(node, null(), 0, bytes, length) });
            if self.takes_one {
                break;
            }
        }
        let mut sent = self.drain();
        if pause.is_some_and(|pause| now >= self.proposed_at + pause) {
            self.proposed_at = now;
            // A follower refuses it, and so does a full log.
            let command = 1_u64.to_ne_bytes();
            unsafe { coracle_propose(node, command.as_ptr().cast(), 8, null_mut(), null_mut()) };
            sent.extend(self.drain());
        }
        assert!(self.erases() <= erases + 1, "{} erases in a turn", self.erases() - erases);
        self.timer_at = self.busy_until.saturating_add(unsafe { coracle_next_timeout(node) });
        sent
    }

    fn drain(&mut self) -> Vec<(u32, u64, Vec<u8>)> {
        let (mut sent, mut buffer) = (Vec::new(), [0; DATAGRAM_BYTES]);
        while let Some(event) = self.timed(|program| program.next(&mut buffer).unwrap()) {
            assert_ne!(event.kind, Event::WARNING);
            self.installs += u32::from(event.kind == Kind::Restored as u32);
            if event.kind == Kind::SendToPeer as u32 {
                let data = unsafe { core::slice::from_raw_parts(event.data.cast(), event.length) };
                sent.push((event.peer, self.busy_until + 1, data.to_vec()));
            }
        }
        sent
    }

    /// Makes a call, and adds the time of its erases and a millisecond for each write.
    fn timed<T>(&mut self, call: impl FnOnce(&Program) -> T) -> T {
        let (erases, writes) = (self.erases(), unsafe { (*self.flash).writes });
        let result = call(&self.program);
        let (shortest, longest) = self.chip.erase.clone().into_inner();
        for _ in erases..self.erases() {
            self.busy_until += shortest + self.random.below(longest - shortest + 1);
        }
        self.busy_until += unsafe { (*self.flash).writes } - writes;
        result
    }

    fn erases(&self) -> u64 {
        unsafe { (*self.flash).erases.iter().sum() }
    }

    fn status(&self) -> Status {
        let (node, mut status) = (self.program.node(), unsafe { core::mem::zeroed() });
        assert_eq!(unsafe { coracle_status_into(node, &mut status, size_of::<Status>()) }, 0);
        status
    }

    fn is_leader(&self) -> bool {
        let status = self.status();
        status.has_leader == 1 && status.leader == self.id
    }
}

impl Drop for Board {
    fn drop(&mut self) {
        drop(unsafe { Box::from_raw(self.flash) });
    }
}
