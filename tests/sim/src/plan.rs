//! The plan that a seed generates before its run: the cluster, its sizes and its timing.

mod aims;
mod directories;
mod levels;
mod links;
mod long;
mod media;
mod moves;
mod naps;
mod narrow;
mod options;
mod parts;
mod rooms;
mod stops;
mod timings;
mod wide;
mod witnesses;

pub use aims::{Ambush, Cue, Tactic, Target};
pub use levels::{Levels, Spans};
pub use links::Slowness;
pub use naps::Naps;
pub use options::Own;
pub use parts::{Part, Trait};
pub use wide::Program;

use std::fmt;

use coracle::{ClusterId, Lease, NodeId, Ticks, Timing};

use crate::chance::Chance;
use crate::dimensions::{Choice, Dimension, Telling};
use crate::disk::Habits;
use crate::excuses;
use crate::faults::{Phase, phases, quiet};
use crate::network::{LinkConditions, NODES};
use crate::queue::Micros;
use witnesses::Shape;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed that determines everything else.
    pub seed: u64,
    /// The cluster's name.
    pub cluster: ClusterId,
    /// The nodes.
    pub ids: Vec<NodeId>,
    /// How many of them form the cluster; the others wait until they are added.
    pub founders: usize,
    /// Whether an operator changes the members.
    pub is_operated: bool,
    /// Whether crashed nodes restart without data, as long as the rest keep a quorum.
    pub is_forgetful: bool,
    /// Set if no node stores anything; limits how many may restart at once.
    pub storm: Option<Storm>,
    /// Whether nodes store nothing, but may leave an image when they exit.
    pub is_warm: bool,
    /// Whether nodes start with the first-start option, except on replaced disks. The founders then
    /// share one log size and datagram size, so that latecomers fit.
    pub is_first_start: bool,
    /// When each initially absent founder first starts.
    pub late: Vec<(usize, Micros)>,
    /// Each node's log size.
    pub logs: Vec<LogSize>,
    /// Each node's maximum datagram size.
    pub datagrams: Vec<u16>,
    /// Each node's capacity for sessions and pending requests.
    pub tables: Tables,
    /// The maximum bytes in flight to one follower.
    pub window_bytes: usize,
    /// How long a tick is.
    pub tick: Micros,
    /// The default heartbeat and timeouts.
    pub timing: Timing,
    /// Per-node timings for each successive life, if they differ.
    pub timings: Vec<Vec<Timing>>,
    /// The allowed clock drift, in runs with lease reads.
    pub lease: Option<Lease>,
    /// Whether nodes wake only when something is due, instead of at every tick.
    pub is_tickless: bool,
    /// The delay before a node handles an arrived datagram, which lets others queue up.
    pub batching: Micros,
    /// How many times in a thousand a node handles new datagrams before it has finished polling.
    pub impatience: u64,
    /// How the disks behave.
    pub disk: DiskPlan,
    /// The client workload.
    pub clients: ClientPlan,
    /// Network conditions without faults.
    pub calm: LinkConditions,
    /// The fault phases, in order.
    pub phases: Vec<Phase>,
    /// How slow the links are.
    pub slowness: Slowness,
    /// Whose radios sleep.
    pub naps: Naps,
    /// Whether a process exits for good when its node reports that it was removed.
    pub heeds_removal: bool,
    /// Whether the disk of a leader hangs through the whole calm.
    pub hangs_in_calm: bool,
    /// Whether the disk of a leader is full through the whole calm.
    pub is_full_in_calm: bool,
    /// Whether commands keep coming in the calm, while a node is added.
    pub has_load: bool,
    /// Whether members move.
    pub has_moves: bool,
    /// The nodes that have little space for snapshots until the calm.
    pub small_rooms: Vec<usize>,
    /// How many datagrams besides heartbeats a link carries per round trip, if that is limited.
    pub link_burst: Option<u64>,
    /// How many bytes machines add to their snapshots.
    pub ballast: usize,
    /// The maximum padding of a long command, or zero if there are none.
    pub long_bytes: usize,
    /// When hosts tick their nodes.
    pub telling: Telling,
    /// Whether datagrams are sealed.
    pub is_sealed: bool,
    /// Set if machines use cluster time; says which programs start at the old level.
    pub levels: Option<Levels>,
    /// Which nodes are witnesses: they vote, and keep no log.
    pub witnesses: Vec<usize>,
    /// Whether they are the small ones for microcontrollers.
    pub has_boards: bool,
    /// Whether one thing fails at a time, and nothing else until all have caught up.
    pub fails_singly: bool,
    /// Faults that wait for a step of the protocol instead of a time.
    pub ambushes: Vec<Ambush>,
    /// Per-node options for each successive life, if they differ.
    pub options: Vec<Vec<Own>>,
    /// How many copies each node requires; empty where one is enough.
    pub copies: Vec<u8>,
    /// Whether clients also know a node of an earlier epoch.
    pub has_leftover: bool,
    /// Whether the cluster grows in the calm, and then all founders lose their disks.
    pub is_outgrown: bool,
    /// Whether blank servers listen for a living cluster before they form one.
    pub listens: bool,
    /// Whether nodes know how long a tick is, so that their heartbeats may differ beside leases.
    pub states_millisecond: bool,
    /// Whether a follower is restored to an earlier image of its disk in the calm.
    pub has_rollback: bool,
    /// Each node's program, in runs with wide sessions.
    pub programs: Vec<Program>,
}

/// The severity of restarts when nothing is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storm {
    /// A quorum always remains while others are down or recovering.
    Borne,
    /// Any number may restart at once.
    Beyond,
}

/// The memory of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSize {
    /// Bytes of entries.
    pub bytes: usize,
    /// How many entries.
    pub slots: usize,
}

/// The capacities that are a part of a node's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tables {
    /// Two sessions, one pending request.
    Tiny,
    /// Four of each.
    Small,
    /// Sixteen sessions, eight pending requests.
    Roomy,
}

/// How the disks of a run behave.
#[derive(Clone, Copy, Debug)]
pub struct DiskPlan {
    /// Settings shared by all disks.
    pub habits: Habits,
    /// The maximum duration of an asynchronous write.
    pub sync: Micros,
    /// The maximum further delay until the node is notified.
    pub news: Micros,
}

impl DiskPlan {
    /// If `is_memory`, turns the disk into memory, where writes complete at once and never fail.
    const fn or_memory(mut self, is_memory: bool) -> Self {
        if is_memory {
            self.habits.is_memory = true;
            self.habits.at_once = 1000;
            self.habits.failing = 0;
        }
        self
    }
}

/// The client workload of a run.
#[derive(Clone, Copy, Debug)]
pub struct ClientPlan {
    /// How many there are.
    pub count: usize,
    /// The number of keys that they use.
    pub keys: u64,
    /// How long they think between two operations, at most.
    pub think: Micros,
    /// Their initial retry timeout.
    pub patience: Micros,
    /// The maximum padding of a command, in bytes.
    pub padding: u64,
    /// The largest burst of operations given to a leader, so that its uncommitted entries exceed
    /// one datagram.
    pub burst: u64,
    /// How many operations in a thousand are abandoned while pending.
    pub quitting: u64,
    /// The maximum total number of operations.
    pub operations: u64,
    /// The lifetimes of expiring values, if there are any.
    pub spans: Option<Spans>,
}

impl Plan {
    /// Generates a seed's plan with the default dimensions.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::of(seed, &Choice::default())
    }

    /// Generates a seed's plan with the dimensions in `choice`.
    #[must_use]
    pub fn of(seed: u64, choice: &Choice) -> Self {
        let choice = &choice.of_seed(seed);
        let chance = &mut Chance::new(seed, PURPOSE);
        let mut shape = Shape::draw(choice, seed);
        let founders = shape.as_ref().map_or(cluster_size(chance), |shape| shape.founders);
        let growth = choice.draws(Dimension::Outgrowth, seed).filter(|_| shape.is_none());
        let growth = growth.map(growth_of);
        let founders = growth.map_or(founders, |(founders, _)| founders);
        let fails_singly = shape.as_ref().is_some_and(|shape| shape.fails_singly);
        let has_boards = shape.as_ref().is_some_and(|shape| shape.has_boards);
        let is_operated = choice.has(Dimension::Changes, chance.permille(300)) && !fails_singly;
        let spares = if is_operated { chance.below((NODES - founders) as u64 + 1) } else { 0 };
        let is_outgrown = growth.is_some();
        let is_operated = is_operated || is_outgrown;
        let nodes = growth.map_or(founders + spares as usize, |(_, nodes)| nodes);
        let ids = ids(nodes, chance);
        let (tick, timing) = timing(chance);
        let lease = lease(timing, choice, chance);
        let election = Micros(timing.election_max.0 * tick.0);
        let calm = calm(election, chance);
        let logs = log_sizes(nodes, chance);
        let is_forgetful = draws_lost_disks(seed, choice) && !fails_singly;
        let storm = storm(Chance::new(seed, STORMS)).filter(|_| !is_operated && founders < NODES);
        let storm = storm.filter(|_| choice.has(Dimension::Losses, true) && !fails_singly);
        let is_forgetful =
            !is_operated && storm.is_none() && founders > 2 && founders < NODES && is_forgetful;
        // A witness leaves no image.
        let is_warm = is_forgetful && shape.is_none() && Chance::new(seed, WARMTH).permille(700);
        Self {
            seed,
            cluster: ClusterId(chance.number()),
            ids,
            founders,
            is_operated,
            is_forgetful,
            storm,
            is_warm,
            is_first_start: false,
            late: Vec::new(),
            datagrams: datagrams(nodes, chance),
            tables: chance.pick(&TABLES),
            window_bytes: chance.pick(&[64, 512, 4096, 65536]),
            tick,
            timing,
            timings: Vec::new(),
            lease,
            is_tickless: chance.permille(700),
            batching: Micros(chance.pick(&[0, 0, election.0 / 200])),
            impatience: chance.pick(&[0, 0, 100, 500]),
            disk: disk(election, chance).or_memory(is_warm || storm.is_some()),
            clients: clients(election, chance),
            calm,
            phases: phases(nodes, election, calm, lease.is_some(), chance),
            logs,
            slowness: Slowness::default(),
            naps: Naps::default(),
            telling: Telling::default(),
            heeds_removal: false,
            link_burst: None,
            ballast: 0,
            long_bytes: 0,
            small_rooms: Vec::new(),
            hangs_in_calm: false,
            is_full_in_calm: false,
            has_moves: false,
            has_load: is_operated && !is_outgrown && choice.draws(Dimension::Load, seed).is_some(),
            // Drawn independently of other dimensions, since every kind of run must work sealed.
            is_sealed: choice.has(Dimension::Seals, Chance::new(seed, SEALING).permille(SEALED)),
            levels: None,
            witnesses: shape.as_mut().map(|shape| shape.witnesses(nodes)).unwrap_or_default(),
            has_boards,
            fails_singly,
            ambushes: Vec::new(),
            programs: Vec::new(),
            options: Vec::new(),
            copies: Vec::new(),
            has_leftover: choice.draws(Dimension::Leftovers, seed).is_some(),
            is_outgrown,
            listens: is_outgrown,
            states_millisecond: false,
            has_rollback: choice.draws(Dimension::Rollbacks, seed).is_some(),
        }
        .with_dimensions(choice)
    }

    fn with_dimensions(mut self, choice: &Choice) -> Self {
        let has_options = choice.draws(Dimension::Options, self.seed).is_some();
        self.states_millisecond = has_options && self.tick == Micros(1);
        if self.is_outgrown {
            // Seven members with addresses, and a new incarnation, must fit one entry.
            self.datagrams.iter_mut().for_each(|bytes| *bytes = (*bytes).max(512));
            self.logs.iter_mut().for_each(|log| log.bytes = log.bytes.max(1024));
        }
        let starting = &mut Chance::new(self.seed, STARTING);
        self.with_window_for_load()
            .with_first_start(choice, starting)
            .with_troubles(choice)
            .with_own_timings(choice)
            .with_slow_links(choice)
            .with_naps(choice)
            .with_stops(choice)
            .with_narrow_links(choice)
            .with_small_rooms(choice)
            .with_sleep(choice)
            .with_hanging_disks(choice)
            .with_full_disks(choice)
            .with_wrong_directories(choice)
            .with_moves(choice)
            .with_long_commands(choice)
            .with_levels(choice)
            .with_filters(choice)
            .with_slow_clocks(choice)
            .with_ambushes(choice)
            .with_wide_sessions(choice)
            .with_own_options(choice)
            .with_copies(choice)
            .with_single_failures()
    }

    /// The window must fit a round trip's worth of commands, or a new member never catches up.
    fn with_window_for_load(mut self) -> Self {
        if excuses::LIGHTER_LOAD.covers(self.has_load && self.window_bytes < 4096) {
            self.window_bytes = 4096;
        }
        self
    }

    /// Makes every phase fault-free if troubles are disabled.
    fn with_troubles(mut self, choice: &Choice) -> Self {
        if !choice.has(Dimension::Troubles, true) {
            let calm = self.calm;
            self.phases.iter_mut().for_each(|phase| *phase = quiet(phase.length, calm));
        }
        self
    }

    /// Makes a quarter of the runs with reliable disks first starts. In most of these, a minority
    /// is absent for a while.
    fn with_first_start(mut self, choice: &Choice, chance: &mut Chance) -> Self {
        let is_sound = !self.is_forgetful
            && self.storm.is_none()
            && self.founders > 2
            && self.founders < NODES;
        if !is_sound || !choice.has(Dimension::FirstStarts, chance.permille(250)) {
            return self;
        }
        self.is_first_start = true;
        self.logs = vec![self.logs[0]; self.nodes()];
        self.datagrams = vec![self.datagrams[0]; self.nodes()];
        let most = (self.founders as u64 - 1) / 2;
        let mut founders: Vec<usize> = (0..self.founders).collect();
        for _ in 0..chance.between(0, most) {
            let place = founders.remove(chance.place(founders.len()));
            let at = Micros(self.election().0 * chance.between(1, 300) / 10);
            self.late.push((place, at));
        }
        self
    }

    /// The longest election timeout on an accurate clock.
    #[must_use]
    pub fn election(&self) -> Micros {
        Micros(self.timing.election_max.0 * self.tick.0)
    }

    /// How many nodes there are.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.ids.len()
    }
}

impl fmt::Display for Plan {
    /// Formats the plan for the head of a trace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Timing { heartbeat, election_min, election_max, .. } = self.timing;
        write!(
            f,
            "{} nodes {:?}, {} of them from the start, operated: {}, forgetful: {}, storm: {:?}, warm: {}, first start: {} without {:?}, lease: {:?}, ticks of {} us, heartbeat {heartbeat}, election {election_min} to \
             {election_max}, logs {:?}, datagrams {:?}, tables {:?}, window {}, {:?}, {:?}, calm {:?}, {:?}, {:?}, timings {:?}, sealed: {}, levels {:?}, witnesses {:?}, boards: {}, fails singly: {}, \
             ambushes {:?}, options {:?}, copies {:?}, leftover: {}, outgrown: {}, listens: {}, rollback: {}, programs {:?}",
            self.ids.len(),
            self.ids,
            self.founders,
            self.is_operated,
            self.is_forgetful,
            self.storm,
            self.is_warm,
            self.is_first_start,
            self.late,
            self.lease,
            self.tick.0,
            self.logs,
            self.datagrams,
            self.tables,
            self.window_bytes,
            self.disk,
            self.clients,
            self.calm,
            self.slowness,
            self.naps,
            self.timings,
            self.is_sealed,
            self.levels,
            self.witnesses,
            self.has_boards,
            self.fails_singly,
            self.ambushes,
            self.options,
            self.copies,
            self.has_leftover,
            self.is_outgrown,
            self.listens,
            self.has_rollback,
            self.programs,
        )
    }
}

const TABLES: [Tables; 5] =
    [Tables::Tiny, Tables::Tiny, Tables::Small, Tables::Small, Tables::Roomy];

const PURPOSE: u64 = 1;
const FORGETTING: u64 = 11;
const STORMS: u64 = 12;
const WARMTH: u64 = 13;
const STARTING: u64 = 14;
const SEALING: u64 = 15;

/// How many runs in a thousand are sealed. One takes as long as five others.
const SEALED: u64 = 30;

fn cluster_size(chance: &mut Chance) -> usize {
    match chance.below(100) {
        0..4 => 1,
        4..12 => 2,
        12..60 => 3,
        60..68 => 4,
        68..96 => 5,
        _ => NODES,
    }
}

/// The founders and all nodes of a cluster whose later members are a majority by themselves.
fn growth_of(mut chance: Chance) -> (usize, usize) {
    let founders = chance.pick(&[1, 1, 2, 3]);
    (
        founders as usize,
        chance.between(2 * founders + 1, (2 * founders + 3).min(NODES as u64)) as usize,
    )
}

/// Draws distinct ids, unrelated to the nodes' order.
fn ids(nodes: usize, chance: &mut Chance) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = Vec::with_capacity(nodes);
    let highest = chance.pick(&[9, 9, 65_535, u64::from(u32::MAX)]);
    while ids.len() < nodes {
        let id = NodeId(u32::try_from(chance.between(1, highest)).unwrap_or(u32::MAX));
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids
}

/// Draws a timing, from microsecond ticks to ticks so coarse that a timeout has only two possible
/// lengths.
fn timing(chance: &mut Chance) -> (Micros, Timing) {
    let heartbeat = match chance.below(10) {
        0 => return (Micros(10_000), ticks(1, 2, 3)),
        1 => return (Micros(10_000), ticks(1, 3, 5)),
        2 | 3 => {
            let heartbeat = chance.between(2, 5);
            let shortest = heartbeat * chance.between(2, 4);
            return (Micros(5_000), ticks(heartbeat, shortest, shortest + chance.between(2, 15)));
        }
        _ => chance.between(5_000, 30_000),
    };
    let shortest = heartbeat * chance.between(2, 5);
    let longest = shortest + shortest * chance.between(5, 20) / 10;
    (Micros(1), ticks(heartbeat, shortest, longest))
}

const fn ticks(heartbeat: u64, election_min: u64, election_max: u64) -> Timing {
    Timing {
        heartbeat: Ticks(heartbeat),
        election_min: Ticks(election_min),
        election_max: Ticks(election_max),
        retransmit_min: Ticks(1),
    }
}

/// Draws whether the run uses leases. Its clocks then drift by at most a sixteenth.
fn lease(timing: Timing, choice: &Choice, chance: &mut Chance) -> Option<Lease> {
    let lease = Lease { drift_permille: 63 };
    let is_long = timing.election_min.0 * 937 / 1063 > timing.heartbeat.0 + 1;
    (is_long && choice.has(Dimension::Leases, chance.permille(250))).then_some(lease)
}

/// Round trips of a fiftieth to a tenth of an election timeout.
fn calm(election: Micros, chance: &mut Chance) -> LinkConditions {
    let latency = Micros(election.0 / chance.between(40, 400));
    LinkConditions {
        latency,
        jitter: Micros(latency.0 * chance.between(0, 20) / 10),
        slow: 0,
        slow_by: Micros(0),
        lost: 0,
        doubled: 0,
        replayed: 0,
        replayed_by: Micros(0),
        damaged: 0,
    }
}

/// One size for all nodes, or, rarely, one for each.
fn log_sizes(nodes: usize, chance: &mut Chance) -> Vec<LogSize> {
    let one = log_size(nodes, chance);
    let differ = chance.permille(150);
    (0..nodes).map(|_| if differ { log_size(nodes, chance) } else { one }).collect()
}

fn log_size(nodes: usize, chance: &mut Chance) -> LogSize {
    // The configuration must fit a quarter of the ring.
    let least = 256.max(4 * (19 * (nodes as u64 + 1) + 24));
    let (bytes, slots) = match chance.below(10) {
        0..4 => (chance.between(least, least.max(2048)), chance.pick(&[16, 16, 32])),
        4..8 => (chance.between(2048, 16 * 1024), chance.pick(&[16, 64, 256])),
        _ => (64 * 1024, 1024),
    };
    LogSize { bytes: bytes as usize, slots }
}

fn datagrams(nodes: usize, chance: &mut Chance) -> Vec<u16> {
    let one = chance.pick(&[280, 300, 512, 1200, 1400]);
    let differ = chance.permille(100);
    (0..nodes).map(|_| if differ { chance.pick(&[280, 512, 1200]) } else { one }).collect()
}

fn draws_lost_disks(seed: u64, choice: &Choice) -> bool {
    choice.has(Dimension::Losses, Chance::new(seed, FORGETTING).permille(200))
}

/// A fifth of the seeds have a storm, half of them unbounded.
fn storm(mut chance: Chance) -> Option<Storm> {
    let storm = if chance.coin() { Storm::Borne } else { Storm::Beyond };
    chance.permille(200).then_some(storm)
}

fn disk(election: Micros, chance: &mut Chance) -> DiskPlan {
    let at_once = chance.pick(&[1000, 1000, 0, 500]);
    let habits = Habits {
        at_once,
        hard_first: chance.coin(),
        merges: false,
        snapshot_is_barrier: chance.coin(),
        failing: chance.pick(&[0, 0, 0, 2]),
        snapshot_room: chance.pick(&[u64::MAX, u64::MAX, u64::MAX, 250]),
        hangs: false,
        damaging: 0,
        is_full: false,
        crash_in_write: false,
        is_memory: false,
        is_witness: false,
    };
    DiskPlan {
        habits,
        sync: Micros(election.0 / chance.pick(&[3, 20, 200])),
        news: Micros(election.0 / chance.pick(&[10, 100, 10_000])),
    }
}

fn clients(election: Micros, chance: &mut Chance) -> ClientPlan {
    ClientPlan {
        count: chance.between(1, 5) as usize,
        keys: chance.between(1, 8),
        think: Micros(election.0 * chance.between(1, 20) / 10),
        patience: Micros(election.0 / chance.between(1, 8)),
        padding: chance.pick(&[0, 0, 20, 100, 1000]),
        burst: chance.pick(&[1, 1, 4, 12]),
        quitting: chance.pick(&[0, 10, 50]),
        operations: chance.between(50, 500),
        spans: None,
    }
}
