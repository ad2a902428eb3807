//! One run: a seed's cluster, from its first datagram to the end.

mod ambush;
mod calm;
mod copies;
pub(crate) mod leftover;
mod levels;
mod load;
mod local;
mod loyalty;
mod moves;
mod operate;
mod outgrow;
mod post;
mod rollback;
mod siege;
mod singly;
pub(crate) mod step;
mod trouble;
pub(crate) mod turn;
pub(crate) mod warm;
#[cfg(feature = "alloc")]
mod wide;
mod witnesses;

use std::cell::Cell;
use std::rc::Rc;

use crate::chance::{Chance, mix};
use crate::clients::LEFTOVER;
use crate::clients::{Client, Records};
use crate::describe::describe;
use crate::dimensions::Choice;
use crate::disk::{News, Shared, Witness};
use crate::excuses;
use crate::faults::{Trouble, Victim};
use crate::history::History;
use crate::host::{Arrived, Host};
use crate::invariants::{Chronicle, Verdict, ensure};
use crate::network::{Address, Network};
use crate::places::{Places, Way};
use crate::plan::Plan;
use crate::queue::{Micros, Queue};
use crate::report::Counts;
use crate::sealed::Sealed;
use coracle::{EntryId, Index, NodeId};
use leftover::Leftover;
use local::Locals;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether every invariant held.
    pub verdict: Verdict,
    /// A hash of everything that happened.
    pub hash: u64,
    /// Event counts by name.
    pub counts: Counts,
    /// How many events there were.
    pub events: u64,
    /// The clients' operations and answers.
    pub history: History,
}

/// Whether each event is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// Print nothing.
    Off,
    /// Print to standard output.
    On,
}

/// Runs a seed.
#[must_use]
pub fn run(seed: u64, trace: Trace) -> Outcome {
    run_of(seed, &Choice::default(), trace)
}

/// Runs a seed with the dimensions in `choice`.
#[must_use]
pub fn run_of(seed: u64, choice: &Choice, trace: Trace) -> Outcome {
    run_plan(Plan::of(seed, choice), trace)
}

/// Runs a plan.
#[must_use]
pub fn run_plan(plan: Plan, trace: Trace) -> Outcome {
    Run::new(plan, trace).end()
}

/// Runs a plan with an observer on each disk.
#[must_use]
pub fn run_witnessed<W: Witness + 'static>(plan: Plan, witness: impl Fn() -> W) -> Outcome {
    let run = Run::new(plan, Trace::Off);
    for disk in &run.disks {
        disk.0.borrow_mut().witness = Some(Box::new(witness()));
    }
    run.end()
}

/// A scheduled event.
#[derive(Debug)]
enum Event {
    /// A datagram reaches its destination.
    Arrive { from: Address, to: Address, way: Way, datagram: Box<[u8]> },
    /// A node checks its clock and its inbox.
    Wake { node: usize },
    /// Records become durable.
    Sync { node: usize, life: u32, upto: u64 },
    /// A node is notified of a disk completion.
    News { node: usize, life: u32, news: News },
    /// A node that is down is started.
    Start { node: usize, life: u32 },
    /// A client checks its clock.
    Client { client: usize },
    /// An embedder sends its node a local request.
    Local,
    /// A node gets a read that probes for staleness.
    Probe,
    /// A deposed leader gets such a read.
    ProbeDeposed { node: usize },
    /// An operator changes the members.
    Operate,
    /// An ambush makes the operator request one change.
    OperateOnce,
    /// An ambush restarts a node instantly.
    Reboot(Victim),
    /// A slow clock returns to its normal rate.
    ClockMended { node: usize },
    /// The cluster outgrows its founders by one step.
    Outgrow(outgrow::Step),
    /// The next step of a disk rollback, and the attempts left.
    Rollback(rollback::Step, u32),
    /// In runs with one failure at a time, the next one starts or ends.
    Singly,
    /// A node's program is upgraded.
    Upgrade { node: usize },
    /// Hosts look for silent members.
    Search,
    /// A phase begins.
    Phase(usize),
    /// A flapping partition is cut or healed.
    Flap { phase: usize, is_cut: bool },
    /// A leader is cut off.
    Hunt { node: usize, phase: usize },
    /// A fault strikes a node.
    Trouble(Trouble),
    /// The steady load in the calm issues a command.
    Load,
    /// The steady load ends.
    LoadEnds,
    /// An operator sends an admin request.
    Wish,
    /// An operator asks for wide sessions, or adds a board.
    #[cfg(feature = "alloc")]
    Widen,
    /// The adversary replays the datagrams of a node that is down.
    Haunt { node: usize, life: u32 },
    /// A leader dies although the faults have stopped.
    Siege,
    /// A new leader is due, and the old one restarts.
    Relief,
    /// The faults stop.
    Calm,
    /// The round trip of the calm changes, and there must be a leader before and after.
    Turn,
    /// A leader is due; clients start no more operations.
    LeaderDue,
    /// Clients stop sending.
    Silence,
    /// All nodes must agree, and the run ends.
    AgreementDue,
}

/// The state of the world.
struct Run {
    plan: Plan,
    trace: Trace,
    queue: Queue<Event>,
    network: Network,
    hosts: Vec<Host>,
    /// The hosts' addresses, in runs where they move.
    places: Option<Places>,
    /// The envelopes of all processes, if there are any.
    sealed: Option<Box<Sealed>>,
    /// The leader that is down for the siege.
    besieged: Option<usize>,
    /// The current failure, in runs with one at a time.
    failure: Option<singly::Failure>,
    disks: Vec<Shared>,
    clients: Vec<Client>,
    /// When each client is woken next.
    client_at: Vec<Option<Micros>>,
    locals: Locals,
    /// The node of an earlier epoch that clients know, if there is one.
    leftover: Option<Leftover>,
    lookout: ambush::Lookout,
    /// The node that runs from an earlier image of its disk.
    restored: Option<usize>,
    records: Records,
    chronicle: Chronicle,
    chance: Chance,
    counts: Counts,
    is_aligned: Rc<Cell<bool>>,
    phase: usize,
    /// Set once the faults have stopped.
    calm: Option<calm::Calm>,
    /// Whether so many nodes restarted without data that no quorum remained.
    has_gone_beyond: bool,
    /// When the last leader was first seen to lead.
    led_since: Micros,
    /// The node whose disk hangs for good, the commit index before that, and when a node was added.
    hung: Option<usize>,
    committed_before: Index,
    recruited: Option<Micros>,
    /// The latest entry sent to a witness, if a disk is to fail for good.
    shown: EntryId,
    /// The last entry of each node that was searched for a switch to wide sessions.
    #[cfg(feature = "alloc")]
    switches_seen: Vec<(coracle::Epoch, EntryId)>,
    /// Whether clients may start operations, and whether they have stopped sending.
    may_begin: bool,
    is_silent: bool,
    /// Whether commands keep coming in the calm.
    is_loaded: bool,
    is_over: bool,
    buffer: Vec<u8>,
    /// A buffer for re-encoding sent datagrams.
    again: Vec<u8>,
    /// How often a host stopped polling before its node was idle.
    broken_off: u64,
    hash: u64,
    events: u64,
}

impl Run {
    fn new(plan: Plan, trace: Trace) -> Self {
        let nodes = plan.nodes();
        let (hosts, disks) = (0..nodes).map(|place| Host::new(&plan, place)).unzip();
        let mut network = Network::new(plan.calm, Chance::new(plan.seed, 2));
        network.narrowness = plan.narrowness(&plan.calm);
        let clients: Vec<Client> =
            (0..plan.clients.count).map(|place| Client::new(&plan, place)).collect();
        Self {
            trace,
            queue: Queue::default(),
            network,
            hosts,
            places: plan.has_moves.then(|| Places::new(plan.election())),
            sealed: Sealed::new(&plan),
            besieged: None,
            failure: None,
            disks,
            client_at: vec![None; clients.len()],
            clients,
            locals: Locals::default(),
            leftover: None,
            restored: None,
            lookout: ambush::Lookout::new(&plan),
            records: Records::default(),
            chronicle: Chronicle::new(nodes),
            chance: Chance::new(plan.seed, 3),
            counts: Counts::default(),
            is_aligned: Rc::default(),
            phase: 0,
            calm: None,
            has_gone_beyond: false,
            led_since: Micros(0),
            hung: None,
            committed_before: Index::ZERO,
            recruited: None,
            shown: EntryId::default(),
            #[cfg(feature = "alloc")]
            switches_seen: vec![(coracle::Epoch(0), EntryId::default()); nodes],
            may_begin: true,
            is_silent: false,
            is_loaded: false,
            is_over: false,
            buffer: vec![0; 2048],
            again: vec![0; 2048],
            broken_off: 0,
            hash: mix(plan.seed, 0),
            events: 0,
            plan,
        }
    }

    fn end(mut self) -> Outcome {
        let verdict = self.play().and_then(|()| self.judge());
        self.outcome(verdict)
    }

    /// Processes all events in order.
    fn play(&mut self) -> Verdict {
        self.note(|| self.plan.to_string());
        if self.plan.has_leftover {
            self.leftover = Some(Leftover::new(&self.plan)?);
        }
        for node in 0..self.hosts.len() {
            let life = self.hosts[node].life;
            let first = Micros(self.chance.below(self.plan.election().0));
            let late = self.plan.late.iter().find(|(place, _)| *place == node);
            let first = late.map_or(first, |(_, at)| *at);
            self.queue.put_at(first, Event::Start { node, life });
        }
        for client in 0..self.clients.len() {
            let at = self.clients[client].begins_at();
            self.wake_client(client, at);
        }
        self.queue.put_at(Micros(0), Event::Phase(0));
        self.queue.put_in(self.plan.election(), Event::Local);
        self.queue.put_in(self.plan.election(), Event::Probe);
        if self.plan.is_operated {
            self.queue.put_in(self.plan.election().times(3), Event::Operate);
        }
        if self.plan.fails_singly {
            self.queue.put_in(self.plan.pace(), Event::Singly);
        }
        if self.places.is_some() {
            self.queue.put_in(self.plan.election(), Event::Search);
        }
        if self.sealed.is_some() {
            self.queue.put_in(self.plan.election().times(2), Event::Wish);
        }
        #[cfg(feature = "alloc")]
        if !self.plan.programs.is_empty() {
            self.queue.put_in(self.plan.election(), Event::Widen);
        }
        let levels = self.plan.levels.iter();
        for (node, at) in levels.flat_map(|levels| levels.old.iter().copied()) {
            self.queue.put_at(at, Event::Upgrade { node });
        }
        while let Some(event) = self.queue.take() {
            self.events += 1;
            ensure(13, self.events < MAX_EVENTS, || "the run does not end".to_owned())?;
            self.happen(event)?;
            if self.is_over {
                break;
            }
        }
        Ok(())
    }

    fn happen(&mut self, event: Event) -> Verdict {
        match event {
            Event::Arrive { from: Address::Node(from), to: Address::Node(to), way, datagram }
                if !self.finds(from, to, way, &datagram) =>
            {
                Ok(())
            }
            Event::Arrive { from, to, way, datagram } => {
                self.arrive(to, Arrived { from, way, datagram })
            }
            Event::Wake { node } => self.on_wake(node),
            Event::Sync { node, life, upto } => self.on_sync(node, life, upto),
            Event::News { node, life, news } => self.on_news(node, life, news),
            Event::Start { node, life } => self.on_start(node, life),
            Event::Client { client } => self.on_client(client),
            Event::Local => self.on_local(),
            Event::Probe => self.on_probe(),
            Event::ProbeDeposed { node } => self.probe_now(node),
            Event::Operate => self.on_operate(),
            Event::OperateOnce => self.operate(),
            Event::ClockMended { node } => {
                self.mend_clock(node);
                Ok(())
            }
            Event::Reboot(victim) => {
                self.reboot(victim);
                Ok(())
            }
            Event::Rollback(step, left) => self.on_rollback(step, left),
            Event::Outgrow(step) => self.on_outgrow(step),
            Event::Singly => self.on_singly(),
            Event::Upgrade { node } => self.on_upgrade(node),
            Event::Search => self.on_search(),
            Event::Phase(phase) => self.on_phase(phase),
            Event::Flap { phase, is_cut } => self.on_flap(phase, is_cut),
            Event::Hunt { node, phase } => self.on_hunt(node, phase),
            Event::Trouble(trouble) => self.on_trouble(trouble),
            Event::Wish => self.on_wish(),
            #[cfg(feature = "alloc")]
            Event::Widen => self.on_widen(),
            Event::Haunt { node, life } => self.on_haunt(node, life),
            Event::Siege => self.on_siege(),
            Event::Relief => self.on_relief(),
            Event::Calm => self.on_calm(),
            Event::Load => self.on_load(),
            Event::LoadEnds => self.on_load_ends(),
            Event::Turn => self.on_turn(),
            Event::LeaderDue => self.on_leader_due(),
            Event::Silence => self.on_silence(),
            Event::AgreementDue if self.waits_for_last_leader() => Ok(()),
            Event::AgreementDue => {
                if self.is_coming_on() {
                    // A retransmission timer may still go by the slow links of the faults.
                    let pause = self.plan.pace().times(calm::BETWEEN_LOOKS);
                    self.queue.put_in(
                        pause.max(self.plan.slowness.longest.times(4)),
                        Event::AgreementDue,
                    );
                    return Ok(());
                }
                self.is_over = true;
                self.on_agreement_due()?;
                self.nothing_is_overdue()
            }
        }
    }

    /// Runs the final checks, of the histories and of the checker itself.
    fn judge(&mut self) -> Verdict {
        for operation in &self.records.denied {
            ensure(11, self.chronicle.application(*operation).is_none(), || {
                format!("operation {} took effect, although it was denied", operation.0)
            })?;
        }
        if excuses::HALTED_CLUSTER.covers(self.chronicle.worlds() > 1) {
            // A new epoch loses the effects of the old one, and clients are notified of that.
            self.counts.add("runs with more than one world", 1);
            return Ok(());
        }
        let history = &self.records.history;
        let searched = history.doubtful_keys().count() as u64;
        self.counts.add("keys searched for another order", searched);
        let unexplained = history.unexplained_key();
        ensure(11, unexplained.is_none(), || {
            format!("no order of the operations on key {unexplained:?} explains their answers")
        })?;
        let Some((lying, key)) = history.with_a_lie(&mut self.chance) else { return Ok(()) };
        self.counts.add("histories with a lie, rejected", 1);
        ensure(11, !lying.is_key_explained_as_applied(key), || {
            format!("a lie about key {key} is explained by what machines did: the judge is blind")
        })?;
        let is_cheap = lying.most_at_once(key) <= MAX_AT_ONCE;
        self.counts.add("histories with a lie, rejected by the search", u64::from(is_cheap));
        ensure(11, !is_cheap || !lying.is_key_linearizable(key), || {
            format!("a lie about key {key} is not found by the search: the judge is blind")
        })
    }

    fn arrive(&mut self, to: Address, arrived: Arrived) -> Verdict {
        let from = arrived.from;
        match (from, to) {
            (Address::Client(_), _) | (_, Address::Client(_)) if self.is_silent => Ok(()),
            (_, LEFTOVER) => self.ask_leftover(&arrived),
            _ if self.is_sealed_cut(from, to) => Ok(()),
            (_, Address::Node(node)) => {
                let host = &mut self.hosts[node];
                if host.peer.is_none() {
                    return Ok(());
                }
                host.inbox.push_back(arrived);
                let look_at = self.queue.now().plus(self.plan.batching);
                self.wake(node, look_at);
                Ok(())
            }
            (_, Address::Client(client)) => {
                let Some(datagram) = self.open(to, arrived)? else { return Ok(()) };
                self.note(|| format!("client {client} gets {}", describe(&datagram)));
                // The operator does not wait for answers.
                let Some(core) = self.clients.get_mut(client) else { return Ok(()) };
                core.receive(from, &datagram);
                self.step_client(client)
            }
        }
    }

    fn on_client(&mut self, client: usize) -> Verdict {
        if self.client_at[client] != Some(self.queue.now()) || self.is_silent {
            return Ok(());
        }
        self.client_at[client] = None;
        self.step_client(client)
    }

    fn step_client(&mut self, client: usize) -> Verdict {
        let now = self.queue.now();
        let (plan, may_begin) = (self.plan.clients, self.may_begin);
        if self.plan.levels.is_some() {
            self.records.endings.leader = self.leader().map(|leader| self.plan.ids[leader]);
        }
        let stepped =
            self.clients[client].step(now, &plan, may_begin, &mut self.records, &self.chronicle);
        let wants = stepped?;
        for (to, datagram) in wants.datagrams {
            self.send(Address::Client(client), to, &datagram);
        }
        if let Some(at) = wants.wake_at {
            self.wake_client(client, at.max(now.plus(Micros(1))));
        }
        Ok(())
    }

    fn wake_client(&mut self, client: usize, at: Micros) {
        if self.client_at[client].is_none_or(|earlier| at < earlier) {
            self.client_at[client] = Some(at);
            self.queue.put_at(at, Event::Client { client });
        }
    }

    /// Schedules a node's wakeup, unless an earlier one is pending.
    fn wake(&mut self, node: usize, at: Micros) {
        let host = &mut self.hosts[node];
        let at = at.max(host.paused_until);
        if host.run_at.is_none_or(|earlier| at < earlier) {
            host.run_at = Some(at);
            self.queue.put_at(at, Event::Wake { node });
        }
    }

    /// The leader with the highest term, if any node leads.
    fn leader(&self) -> Option<usize> {
        let leads = |place: &usize| {
            let peer = self.hosts[*place].peer.as_ref();
            peer.is_some_and(|peer| peer.raft().role() == coracle::RoleName::Leader)
        };
        let term = |place: &usize| self.hosts[*place].peer.as_ref().map(|peer| peer.raft().term());
        (0..self.hosts.len()).filter(leads).max_by_key(term)
    }

    fn place_of(&self, id: NodeId) -> Option<usize> {
        self.plan.ids.iter().position(|of| *of == id)
    }

    fn mix(&mut self, word: u64) {
        self.hash = mix(self.hash, word);
    }

    /// Prints a line, if the run is traced.
    fn note(&self, line: impl FnOnce() -> String) {
        if self.trace == Trace::On {
            println!("{:>12} {}", self.queue.now(), line());
        }
    }
}

/// The search must reject a falsified answer only if at most this many operations on its key
/// overlap. Rejecting takes an exhaustive search, which is exponential in that number.
const MAX_AT_ONCE: usize = 6;

/// A run with this many events is assumed to be livelocked.
const MAX_EVENTS: u64 = 2_000_000;
