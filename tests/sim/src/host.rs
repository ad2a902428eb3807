//! The machine that a node runs on: its disk and its clock outlive the node.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

use coracle::{EntryId, Index, Moment, NodeId, Term, Ticks, Timing};

use crate::chance::{Chance, Draws};
use crate::clock::Clock;
use crate::disk::Shared;
use crate::invariants::{Violation, ensure};
use crate::machine::{Diary, Machine, Tape};
use crate::network::{Address, NODES};
use crate::peer::{Peer, boot};
use crate::places::Way;
use crate::plan::Plan;
use crate::queue::Micros;
use crate::run::turn::Next;
use crate::run::warm::{Image, is_void};

/// A datagram in a socket.
#[derive(Debug)]
pub struct Arrived {
    /// Who has sent it, as it says.
    pub from: Address,
    /// How it has come, if members move.
    pub way: Way,
    /// Its bytes.
    pub datagram: Box<[u8]>,
}

/// One machine.
pub struct Host {
    /// The node, while it runs.
    pub peer: Option<Box<dyn Peer>>,
    /// What it notes as it applies commands.
    pub tape: Tape,
    /// What it notes beside that, if it knows time.
    pub diary: Diary,
    /// The latest level of commands that its program knows.
    pub known: u8,
    /// Up to which entry its proposals were looked at.
    pub looked_at: EntryId,
    /// Where its machine was seen to be in time.
    pub moment: Option<Moment>,
    /// What it takes for the time.
    pub clock: Clock,
    /// Whether a lease depended on it when the latest request for a pre-vote came from each node.
    pub must_refuse: [bool; NODES],
    /// What has arrived and was not looked at yet.
    pub inbox: VecDeque<Arrived>,
    /// When it is woken next.
    pub run_at: Option<Micros>,
    /// Until when it does nothing at all.
    pub paused_until: Micros,
    /// After how many more steps it crashes.
    pub crash_in: Option<(u64, Micros)>,
    /// After how many more steps its process is stopped, and for how long.
    pub stop_in: Option<(u64, Micros)>,
    /// Whether its process has ended for good, as its node was no longer a member.
    pub has_ended: bool,
    /// Until when nothing becomes durable on its disk.
    pub hangs_until: Micros,
    /// What its loop does next.
    pub next: Next,
    /// What was committed when reads were asked for that nobody has taken up yet.
    pub probes: Vec<Index>,
    /// How long it is down when it crashes in its next write.
    pub crash_in_write: Option<Micros>,
    /// How often it was started: what belonged to an earlier life is ignored.
    pub life: u32,
    /// The node's spans of time.
    pub timing: Timing,
    /// The number of the last record of which a sync is under way.
    pub syncing: u64,
    /// How many ticks went by in this life, and which configuration it has counted since when.
    pub ticks: u64,
    pub counts_since: (Index, u64),
    /// The configuration that the node was seen to have last, and whether that was a joint one.
    pub configuration: (Index, bool),
    /// How long a broadcast took at most since it began to lead.
    pub broadcast: Ticks,
    /// As the leader of which term, and with which configuration, a quorum was heard last, and at which tick.
    pub heard: (Term, Index, u64),
    /// How often it was woken without any time going by.
    pub idle_wakes: u32,
    /// What the node has left in memory for the next one.
    pub image: Option<Image>,
    /// Whether the node goes on in the life that left that.
    pub is_resumed: bool,
}

impl Host {
    /// A machine that is switched off, and its disk.
    #[must_use]
    pub fn new(plan: &Plan, place: usize) -> (Self, Shared) {
        let chance = Chance::new(plan.seed, 0x6469_7300 + place as u64);
        let host = Self {
            peer: None,
            tape: Tape::default(),
            diary: Diary::default(),
            known: plan.first_level(place),
            looked_at: EntryId::default(),
            moment: None,
            clock: Clock::new(plan.tick, Micros(0)),
            must_refuse: [false; NODES],
            inbox: VecDeque::new(),
            run_at: None,
            paused_until: Micros(0),
            crash_in: None,
            stop_in: None,
            has_ended: false,
            hangs_until: Micros(0),
            next: Next::Begin,
            probes: Vec::new(),
            crash_in_write: None,
            life: 0,
            timing: plan.timing,
            syncing: 0,
            ticks: 0,
            counts_since: (Index::ZERO, 0),
            configuration: (Index::ZERO, false),
            broadcast: Ticks(0),
            heard: (Term(0), Index::ZERO, 0),
            idle_wakes: 0,
            image: None,
            is_resumed: false,
        };
        let mut habits = plan.disk.habits;
        habits.is_witness = plan.is_witness(place);
        if plan.small_rooms.contains(&place) {
            habits.snapshot_room = SMALL_ROOM;
        }
        (host, Shared::new(habits, chance))
    }

    /// Starts the node from what its disk holds.
    ///
    /// # Errors
    /// The core refuses what it wrote itself.
    pub fn start(
        &mut self,
        plan: &Plan,
        place: usize,
        disk: &Shared,
        is_aligned: &Rc<Cell<bool>>,
        now: Micros,
    ) -> Result<(), Violation> {
        self.life += 1;
        self.clock = Clock::new(plan.tick, now);
        self.inbox.clear();
        self.tape.borrow_mut().clear();
        self.diary.borrow_mut().clear();
        self.looked_at = EntryId::default();
        self.moment = None;
        self.run_at = None;
        self.idle_wakes = 0;
        self.ticks = 0;
        self.configuration = (Index::ZERO, false);
        self.heard = (Term(0), Index::ZERO, 0);
        self.counts_since = (Index::ZERO, 0);
        self.syncing = 0;
        disk.0.borrow_mut().cut_unconfirmed();
        let random = Draws::new(plan.seed, place, self.life, is_aligned);
        self.timing = plan.timing_of(place, self.life);
        let mut machine = Machine::new(&self.tape);
        if let Some(levels) = &plan.levels {
            machine = machine.with_era(levels.era(self.known), &self.diary);
            self.clock.set_fine_rate(now, levels.rates[place]);
        }
        let booted = boot(plan, (place, self.life), random, disk, machine);
        let failure = booted.as_ref().err().cloned();
        ensure(14, failure.is_none(), || {
            format!("node {} does not start: {}", plan.ids[place], failure.unwrap_or_default())
        })?;
        self.peer = booted.ok();
        if let Some(peer) = self.peer.as_mut().filter(|_| plan.states_millisecond) {
            peer.set_millisecond(Ticks(1000 / plan.tick.0));
        }
        self.take_up_image(plan.ids[place])
    }

    /// Goes on in the life that left an image, if there is one and nothing is wrong with it.
    fn take_up_image(&mut self, id: NodeId) -> Result<(), Violation> {
        self.is_resumed = false;
        let (Some(peer), Some(mut image)) = (&mut self.peer, self.image.take()) else {
            return Ok(());
        };
        let resumed = peer.resume(&mut image.bytes);
        ensure(14, resumed.is_ok() == image.is_intact, || {
            format!("node {id} says {resumed:?} of an image that is intact: {}", image.is_intact)
        })?;
        self.is_resumed = resumed.is_ok();
        let verdict = is_void(&image.bytes);
        // It stays in memory, and must not be believed again after a crash.
        self.image = Some(Image { is_intact: false, ..image });
        verdict
    }

    /// The power goes.
    pub fn stop(&mut self, disk: &Shared) {
        self.peer = None;
        self.inbox.clear();
        self.crash_in = None;
        self.stop_in = None;
        self.next = Next::Begin;
        self.probes.clear();
        self.crash_in_write = None;
        self.run_at = None;
        disk.0.borrow_mut().crash();
    }

    /// Whether one more step is the last one before a crash.
    pub fn is_last_step(&mut self) -> Option<Micros> {
        let (steps, down) = self.crash_in?;
        if steps == 0 {
            return Some(down);
        }
        self.crash_in = Some((steps - 1, down));
        None
    }
}

/// In bytes: hardly any snapshot is as short.
const SMALL_ROOM: u64 = 150;
