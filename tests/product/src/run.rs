//! One run from its seed: a cluster forms, and goes through a few episodes under load.

mod addresses;
mod backups;
mod copies;
mod counters;
mod directories;
mod disasters;
mod founders;
mod handovers;
mod load;
mod operator;
mod outages;
mod probe;
mod reluctance;
mod retuning;
mod roles;
mod samples;
mod settle;
mod storm;
pub mod workload;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use coracle::{Epoch, Key, Status};
use coracle_devices::chance::Chance;
use coracle_server::Keyring;
use coracle_store::Client;

use crate::excuses;
use crate::plan::{Choice, Dimension, Plan};
use coracle_world::clock::micros;
use coracle_world::task::TaskId;
use coracle_world::trace::{self, Trace};
use coracle_world::{Entry, Program, Spec};
use coracle_world::{Outcome, Sim};
use workload::history::History;
use workload::ledger::{self, Gateway, Native};
use workload::locks::Claim;
use workload::{bulk, bursts, expiry, locks, registers};

pub use load::Load;

/// The state that the script and the clients of a run share.
pub(crate) struct Run {
    pub sim: Sim,
    pub plan: Plan,
    pub history: RefCell<History>,
    pub claim: Cell<Claim>,
    /// For each epoch, an index by which it had reached level 2.
    versions_from: RefCell<BTreeMap<u64, u64>>,
    uses_versions: Cell<bool>,
    chance: RefCell<Chance>,
    counter: Cell<u64>,
    /// The members that the operator wants.
    members: RefCell<Vec<u32>>,
    /// The keys of clients, and of the operator.
    keys: Option<(Keyring, Keyring)>,
    /// Since when a majority is healthy, if it is.
    healthy_since: Cell<Option<Duration>>,
    /// When members were stopped or handed over while a majority was healthy.
    failovers: RefCell<Vec<Range<Duration>>>,
    /// The members that have failed until the next repair, although they may run.
    failed: RefCell<Vec<u32>>,
    /// The members that have got an earlier copy of their directory.
    restored: RefCell<Vec<u32>>,
    /// Whether a new epoch is expected.
    may_lose_data: Cell<bool>,
    /// The epochs of founders that were cut off while they started without their data.
    second_epochs: RefCell<Vec<Epoch>>,
    /// The last cluster that a founder has formed while it was cut off.
    pub second_cluster: Cell<Option<SecondCluster>>,
    /// How often the operator has started a new cluster from a survivor or a backup.
    pub rebuilds: Cell<u32>,
    /// Opens the gateway of a node, if clients use one.
    gateways: Option<Gateways>,
}

#[derive(Clone, Copy)]
pub(crate) struct SecondCluster {
    pub epoch: Epoch,
    /// The latest time at which one of its datagrams may arrive.
    pub end: Duration,
}

/// Opens the gateway of the node with this id.
pub type Gateways = fn(&Sim, u32) -> Rc<dyn Gateway>;

type Episode = fn(&Rc<Run>);

const EPISODES: &[(Dimension, Episode)] = &[
    (Dimension::Storms, storm::episode),
    (Dimension::Storms, storm::episode),
    (Dimension::Minorities, outages::minority),
    (Dimension::Majorities, outages::majority),
    (Dimension::FullDisks, outages::full_disks),
    (Dimension::HungDisks, outages::hung_disks),
    (Dimension::FullStores, operator::fill_store),
    (Dimension::LargeStores, operator::fill_store),
    (Dimension::Restarts, operator::restart_all),
    (Dimension::Upgrades, operator::restart_all),
    (Dimension::Changes, operator::change_members),
    (Dimension::Rotations, operator::rotate_keys),
    (Dimension::Restores, operator::restore),
    (Dimension::Recoveries, operator::recover),
    (Dimension::Moves, addresses::relocate),
    (Dimension::Takeovers, addresses::swap),
    (Dimension::Takeovers, addresses::renumber),
    (Dimension::Takeovers, addresses::relocate_running),
    (Dimension::Roles, roles::episode),
    (Dimension::Roles, roles::episode),
    (Dimension::Disasters, disasters::episode),
    (Dimension::Copies, copies::episode),
    (Dimension::Copies, copies::episode),
    (Dimension::Backups, backups::episode),
    (Dimension::Outgrowth, founders::episode),
    (Dimension::Outgrowth, founders::episode),
    (Dimension::Retuning, retuning::episode),
    (Dimension::Retuning, retuning::episode),
    (Dimension::Reluctance, handovers::episode),
    (Dimension::Directories, directories::episode),
    (Dimension::Directories, directories::episode),
    (Dimension::NeverLead, reluctance::episode),
    (Dimension::FailedAdds, roles::fail_to_add),
];

/// Plays the run of a seed.
#[must_use]
pub fn run(seed: u64, choice: &Choice, trace: Trace) -> Outcome {
    let plan = Plan::draw(seed, choice);
    Sim::run(seed, trace, move |sim| Rc::new(Run::new(sim.clone(), plan, seed)).play())
}

/// Plays runs in which more clients write, list, watch and hold leases through the nodes' gateways.
/// `GATEWAY_SEEDS` in the environment replaces the seeds by a range, such as `0..200`.
///
/// # Panics
/// If a promise is broken, after printing that run's trace.
pub fn check_gateways(seeds: &[u64], gateways: Gateways) {
    let range = std::env::var("GATEWAY_SEEDS").ok().map(|range| {
        let (from, to) = range.split_once("..").expect("GATEWAY_SEEDS is a range");
        (from.parse().expect("a seed")..to.parse().expect("a seed")).collect()
    });
    // The native ledger changes keys twice in a transaction, which etcd's API reports as once.
    let choice = Choice { with: Vec::new(), without: vec![Dimension::Ledger] };
    for seed in range.unwrap_or_else(|| seeds.to_vec()) {
        let play = |trace| {
            let plan = Plan::draw(seed, &choice);
            let new = move |sim| Run { gateways: Some(gateways), ..Run::new(sim, plan, seed) };
            Sim::run(seed, trace, move |sim| Rc::new(new(sim.clone())).play()).verdict
        };
        if let Err(why) = play(Trace::Off) {
            panic!("seed {seed}: {why}; its replay: {:?}", play(Trace::On));
        }
    }
}

impl Run {
    fn new(sim: Sim, plan: Plan, seed: u64) -> Self {
        let keys = plan.has(Dimension::Seals).then(|| {
            let derived = |key: Option<Key>| Keyring::new(key.as_slice());
            (derived(FIRST_KEY.client()), derived(FIRST_KEY.operator()))
        });
        Self {
            history: RefCell::default(),
            claim: Cell::default(),
            versions_from: RefCell::default(),
            uses_versions: Cell::new(false),
            chance: RefCell::new(Chance::new(seed, 4)),
            counter: Cell::new(0),
            members: RefCell::default(),
            keys,
            healthy_since: Cell::new(Some(Duration::ZERO)),
            failovers: RefCell::default(),
            failed: RefCell::default(),
            restored: RefCell::default(),
            may_lose_data: Cell::new(false),
            second_epochs: RefCell::default(),
            second_cluster: Cell::new(None),
            rebuilds: Cell::new(0),
            gateways: None,
            sim,
            plan,
        }
    }

    fn play(self: &Rc<Self>) {
        self.sim.say(format_args!("{:?}", self.plan));
        trace::set_level(self.pick(&[log::Level::Warn, log::Level::Warn, log::Level::Info]));
        self.form();
        let episodes: Vec<_> =
            EPISODES.iter().filter(|(it, _)| self.plan.has(*it)).copied().collect();
        for _ in 0..if episodes.is_empty() { 0 } else { self.between(2, 3) } {
            if self.plan.has(Dimension::Takeovers) && self.permille(250) {
                self.lose_address();
            }
            let (dimension, episode) = self.pick(&episodes);
            self.sim.say(format_args!("episode: {dimension:?}"));
            let clients = self.start_clients();
            self.sim.sleep(self.up_to(2 * self.plan.election()));
            episode(self);
            self.settle();
            clients.into_iter().for_each(|task| self.sim.kill_task(task));
            if self.permille(300) {
                self.probe(&self.members());
            }
        }
        self.probe(&self.members());
        self.await_no_warnings();
        let history = self.history.borrow().clone();
        history.check().unwrap_or_else(|why| self.sim.fail(why));
        let is_first = |epoch: &u64| !self.second_epochs.borrow().contains(&Epoch(*epoch));
        let epochs = history.epochs().into_iter().filter(is_first).count();
        if epochs > 1 && !excuses::HALTED_CLUSTER.covers(self.may_lose_data.get()) {
            self.sim.fail("the cluster formed again, though a majority kept its data");
        }
    }

    fn form(self: &Rc<Self>) {
        let is_old = self.plan.has(Dimension::Upgrades);
        if self.plan.has(Dimension::Outgrowth) {
            founders::grow(self);
        } else {
            self.start_founders();
        }
        let mut client = self.client_of(&self.members());
        self.persist("the first write", || registers::write(self, &mut client, 0, None));
        if !is_old && !self.plan.has(Dimension::LateLevel) {
            self.persist("raising the level", || client.need_versions());
            self.use_versions();
        }
        self.restart_rival_founders();
        if self.plan.has(Dimension::EarlyFailure) {
            // A running node is added within round trips and syncs, whatever the heartbeat is.
            self.sim.sleep(
                Duration::from_secs(1) + self.plan.spec.start_delay + 40 * self.plan.spec.sync,
            );
            outages::minority(self);
        }
        self.settle();
    }

    /// Starts the founders in any order, some of them late.
    fn start_founders(&self) {
        let Plan { servers, witnesses, .. } = self.plan;
        let is_old = self.plan.has(Dimension::Upgrades);
        let is_first_start = self.plan.has(Dimension::FirstStart) && self.plan.spec.has_disk;
        let ids: Vec<u32> = (1..=servers + witnesses).collect();
        let reluctant = self.draw_reluctant();
        for id in &ids {
            let program = match (*id > servers, is_old) {
                (true, _) => Program::Witness,
                (false, true) => Program::FirstLevel,
                (false, false) => Program::Store,
            };
            let entry = Entry::Forms { peers: ids.clone(), is_first_start };
            let never_leads = reluctant == Some(*id);
            self.sim.install(Spec { program, entry, never_leads, ..self.spec(&[FIRST_KEY]) });
        }
        self.members.replace(ids);
        for id in self.shuffled(self.members()) {
            self.sim.start(id);
            // The option is for the first start only.
            self.sim.configure(id, Spec::end_first_start);
            self.sim.sleep(self.up_to(self.plan.election()) * self.pick(&[0, 0, 1, 2]));
        }
    }

    /// Empties the directories of nodes whose own first start has lost, as the manual says.
    fn restart_rival_founders(&self) {
        let leader = self.sim.leader().and_then(|id| self.sim.status(id));
        let Some(leader) = leader.filter(|_| self.plan.has(Dimension::FirstStart)) else { return };
        let has_lost =
            |it: Status| ![leader.epoch, Epoch(0)].contains(&it.epoch) && it.commit.0 == 0;
        let mut rivals = self.members();
        rivals.retain(|id| leader.commit.0 > 0 && self.sim.status(*id).is_some_and(has_lost));
        rivals.retain(|_| excuses::LOST_FIRST_START.covers(true));
        for id in &rivals {
            self.sim.kill(*id);
            self.sim.wipe(*id);
            self.sim.start(*id);
        }
        if !rivals.is_empty() {
            self.settle();
        }
    }

    /// The options of a new member. Each has its own key file.
    fn spec(&self, keys: &[Key]) -> Spec {
        Spec { keys: self.keys.as_ref().map(|_| Keyring::new(keys)), ..self.plan.spec.clone() }
    }

    /// Like [`spec`](Self::spec), with the keys that the members have now.
    fn current_spec(&self) -> Spec {
        let ring = self.sim.spec(self.members()[0]).keys;
        self.spec(&ring.map(|ring| ring.keys()).unwrap_or_default())
    }

    /// Whether the other voters form a valid cluster without this one.
    fn can_spare(&self, id: u32) -> bool {
        let others: Vec<u32> = self.voters().into_iter().filter(|other| *other != id).collect();
        let witnesses = others.iter().filter(|id| self.is_witness(**id)).count();
        !others.is_empty() && 2 * witnesses <= others.len()
    }

    /// Starts some of the workloads. Without writers, the cluster is idle.
    fn start_clients(self: &Rc<Self>) -> Vec<TaskId> {
        let mut workloads: Vec<fn(&Self)> = vec![registers::work; self.pick(&[0, 0, 1, 2, 3])];
        if self.uses_versions() {
            workloads.extend(vec![registers::watch as fn(&Self); self.pick(&[0, 1])]);
            workloads.extend(vec![bursts::work as fn(&Self); self.pick(&[0, 1, 2])]);
            workloads.extend(vec![locks::contend as fn(&Self); self.pick(&[0, 0, 2])]);
            workloads.extend(self.plan.has(Dimension::Expiry).then_some(expiry::work as fn(&Self)));
            if self.plan.has(Dimension::Bulk) {
                workloads.extend([bulk::work as fn(&Self), bulk::work, bulk::mirror]);
            }
        }
        let start = |work: fn(&Self)| self.spawn(move |run| work(run));
        let mut tasks: Vec<TaskId> = workloads.into_iter().map(start).collect();
        for gateway in self.open_gateways() {
            for work in ledger::WORKLOADS {
                let gateway = Rc::clone(&gateway);
                tasks.push(self.spawn(move |run| work(run, &*gateway)));
            }
        }
        tasks
    }

    /// The ways in which clients reach the ledger.
    fn open_gateways(self: &Rc<Self>) -> Vec<Rc<dyn Gateway>> {
        let mut all: Vec<Rc<dyn Gateway>> = Vec::new();
        if self.uses_versions() && self.plan.has(Dimension::Ledger) {
            all.push(Rc::new(Native(Rc::clone(self))));
        }
        if let Some(open) = self.gateways.filter(|_| self.uses_versions()) {
            all.extend(self.shuffled(self.servers()).iter().take(2).map(|id| open(&self.sim, *id)));
        }
        all
    }

    fn spawn(self: &Rc<Self>, body: impl FnOnce(&Rc<Self>) + 'static) -> TaskId {
        let run = Rc::clone(self);
        self.sim.spawn(move || body(&run))
    }

    fn members(&self) -> Vec<u32> {
        self.members.borrow().clone()
    }

    fn voters(&self) -> Vec<u32> {
        self.members().into_iter().filter(|id| self.sim.spec(*id).entry.is_voter()).collect()
    }

    /// The voters that hold data.
    fn servers(&self) -> Vec<u32> {
        self.voters().into_iter().filter(|id| !self.is_witness(*id)).collect()
    }

    fn has_old_member(&self) -> bool {
        self.members().iter().any(|id| self.sim.spec(*id).program == Program::FirstLevel)
    }

    fn is_witness(&self, id: u32) -> bool {
        self.sim.spec(id).program == Program::Witness
    }

    /// Whether clients use operations of level 2.
    pub fn uses_versions(&self) -> bool {
        self.uses_versions.get()
    }

    fn use_versions(&self) {
        self.uses_versions.set(true);
    }

    /// Whether this is certainly the version of a key's own write. Keys from level 1 share the one
    /// at which level 2 was reached, and a cluster that forms again starts at level 1.
    pub fn is_own_version(&self, epoch: Epoch, version: u64) -> bool {
        let mut known = self.versions_from.borrow_mut();
        if !known.contains_key(&epoch.0) {
            let servers = self.servers().into_iter().filter_map(|id| self.sim.status(id));
            let has_versions =
                |it: &Status| it.epoch == epoch && it.upgrade.is_some_and(|it| it.level >= 2);
            let reached = servers.filter(has_versions).map(|it| it.applied.0).min();
            known.extend(reached.map(|index| (epoch.0, index)));
        }
        known.get(&epoch.0).is_some_and(|reached| version > *reached)
    }

    /// A client on a new machine.
    pub fn client(&self) -> Client {
        self.client_on(self.sim.add_client_host())
    }

    /// A client whose time limit allows for slow disks.
    fn patient_client(&self) -> Client {
        let mut client = self.client();
        client.session().limit(self.plan.bound() / 2);
        client
    }

    pub fn client_on(&self, host: usize) -> Client {
        let keys = self.keys.as_ref().map(|(client, _)| client);
        Client::new(self.sim.session_on(host, &self.known(&self.members()), keys))
    }

    /// A client that knows exactly these members.
    fn client_of(&self, ids: &[u32]) -> Client {
        let keys = self.keys.as_ref().map(|(client, _)| client);
        Client::new(self.sim.session_on(self.sim.add_client_host(), ids, keys))
    }

    /// The members that a client knows, in its order. One of them is among `healthy`.
    fn known(&self, healthy: &[u32]) -> Vec<u32> {
        let mut known = self.members();
        if self.plan.has(Dimension::FewServers) {
            let kept = self.pick(healthy);
            known.retain(|id| *id == kept || self.permille(300));
        }
        self.shuffled(known)
    }

    /// Retries an operation. It must complete within the plan's bound once a majority is healthy.
    fn persist<T, E: Display>(&self, what: &str, attempt: impl FnMut() -> Result<T, E>) -> T {
        self.persist_for(self.plan.bound(), what, attempt)
    }

    fn persist_for<T, E: Display>(
        &self,
        bound: Duration,
        what: &str,
        mut attempt: impl FnMut() -> Result<T, E>,
    ) -> T {
        let began = self.sim.now();
        loop {
            let tried = self.sim.now();
            let error = match attempt() {
                Ok(done) => return done,
                Err(error) => error,
            };
            let from = began.max(self.election_possible_at());
            let is_past =
                |span| self.healthy_since.get().is_some_and(|it| tried > it.max(from) + span);
            if is_past(bound) {
                self.sim.fail(format!(
                    "a majority is healthy, but {what} fails for {bound:?}: {error}"
                ));
            }
            self.sim.sleep(self.plan.election() / 5);
        }
    }

    fn set_healthy(&self, is_healthy: bool) {
        self.healthy_since.set(is_healthy.then(|| self.sim.now()));
    }

    /// Records that the leader may change now. Heartbeats that an earlier storm has delayed postpone
    /// the election. Several failovers share that wait.
    fn expect_failover(&self) {
        let start = self.sim.now().max(self.election_possible_at());
        let end = self.last_arrival().max(start) + self.failover();
        self.failovers.borrow_mut().push(start..end);
    }

    /// When all datagrams that are in flight will have arrived.
    fn last_arrival(&self) -> Duration {
        let (last, soon) = (self.sim.last_arrival(), self.sim.now() + self.plan.election());
        if last <= soon || excuses::LATE_DATAGRAMS.covers(true) { last } else { soon }
    }

    /// When the last delayed datagram from before the latest failover arrives.
    fn election_possible_at(&self) -> Duration {
        self.failovers.borrow().last().map_or(Duration::ZERO, |it| it.end - self.failover())
    }

    /// For how long the cluster has certainly served since `from`, without interruption but for failovers.
    pub fn served_since(&self, from: Duration) -> Duration {
        let since = self.healthy_since.get();
        let Some(from) = since.map(|since| (since + self.plan.bound()).max(from)) else {
            return Duration::ZERO;
        };
        let failovers = self.failovers.borrow();
        let recent = failovers.iter().filter(|it| it.end > from);
        let lost: Duration = recent.map(|it| it.end.saturating_sub(it.start)).sum();
        self.sim.now().saturating_sub(from + lost)
    }

    /// The time without service that one change of the leader may cost.
    pub fn failover(&self) -> Duration {
        Duration::from_secs(1) + 4 * self.plan.election()
    }

    /// Counts the elections so far on slow disks, where a leader may hand over by itself.
    pub fn slow_elections(&self) -> u32 {
        let all = self.members().into_iter().filter_map(|id| self.sim.status(id));
        let term = all.map(|status| status.term.0).max().unwrap_or(0);
        if excuses::SLOW_DISKS.covers(self.plan.has(Dimension::SlowDisks)) {
            u32::try_from(term).unwrap_or(0)
        } else {
            0
        }
    }

    /// A number that no other call returns.
    pub fn fresh(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1)
    }

    pub fn permille(&self, often: u64) -> bool {
        self.chance.borrow_mut().permille(often)
    }

    pub fn between(&self, low: u32, high: u32) -> u32 {
        u32::try_from(self.chance.borrow_mut().between(low.into(), high.into())).unwrap_or(high)
    }

    pub fn pick<T: Copy>(&self, from: &[T]) -> T {
        self.chance.borrow_mut().pick(from)
    }

    /// A duration above zero and up to `longest`.
    pub fn up_to(&self, longest: Duration) -> Duration {
        Duration::from_micros(1 + self.chance.borrow_mut().below(micros(longest)))
    }

    fn shuffled(&self, mut ids: Vec<u32>) -> Vec<u32> {
        ids.sort_by_cached_key(|_| self.chance.borrow_mut().number());
        ids
    }
}

const FIRST_KEY: Key = Key::Member([1; 32]);
