//! A machine that runs one member: its options, its process, its clock and the timing of its disk.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use coracle::Ticks;
use coracle_devices::queue::Micros;
use coracle_disk::internal::Stepper;
use coracle_server::End;
use coracle_server::internal::{Endpoint, Job, Network, Outbox};

use crate::clock::{Clock, micros};
use crate::disk::{Disk, Work};
use crate::host::{Host, Naming, PORT};
use crate::net::{Chore, Event, MAX_WAIT, SharedNet};
use crate::program::{self, Inbox, Process, Spec, id_of};
use crate::trace;

/// The reason that a process exited on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    Left,
    Removed,
    Failed(String),
}

pub(crate) struct Machine {
    pub spec: Spec,
    pub ip: Rc<Cell<IpAddr>>,
    pub disk: Rc<RefCell<Disk>>,
    pub clock: Clock,
    pub process: Option<Box<dyn Process>>,
    pub exit: Option<Exit>,
    /// Whether the machine has power, so that it reports a closed port.
    pub has_power: bool,
    /// Whether a start is scheduled.
    pub is_restarting: bool,
    pub paused_until: Micros,
    pub hung_until: Micros,
    /// Until then, the thread that executes commands makes no progress.
    pub stalled_until: Micros,
    /// The power fails in the next write, for this long.
    pub crashes_in_write: Option<Duration>,
    /// The addresses in its options. They go stale when other machines move.
    pub addresses: BTreeMap<u32, SocketAddr>,
    /// Counts the starts and ends of its process.
    pub life: u64,
    net: SharedNet,
    place: usize,
    run: Running,
}

/// The state that ends with the process.
#[derive(Default)]
struct Running {
    /// The clock at its start.
    started: u64,
    inbox: Inbox,
    /// Until then its loop is blocked, and datagrams queue.
    blocked_until: Micros,
    /// The member's deadline, and the time of the earliest timer event.
    due: Option<Micros>,
    armed: Option<Micros>,
    /// Chores that wait for the end of a pause or a hang.
    deferred: Vec<Chore>,
    is_disk_busy: bool,
    is_tidying: bool,
    is_saving: bool,
    job: Rc<Cell<Option<Job>>>,
}

struct Socket<'a> {
    host: &'a Host,
    bound: SocketAddr,
}

impl Machine {
    pub fn new(net: &SharedNet, place: usize, ip: IpAddr, spec: Spec) -> Self {
        let mut locked = net.lock();
        Self {
            spec,
            ip: Rc::new(Cell::new(ip)),
            disk: Rc::default(),
            clock: Clock::any(locked.now().0, &mut locked.chance),
            process: None,
            exit: None,
            has_power: true,
            is_restarting: false,
            paused_until: Micros(0),
            hung_until: Micros(0),
            stalled_until: Micros(0),
            crashes_in_write: None,
            addresses: BTreeMap::new(),
            life: 0,
            net: net.clone(),
            place,
            run: Running::default(),
        }
    }

    pub fn host(&self) -> Host {
        let Self { place, life, .. } = *self;
        Host {
            net: self.net.clone(),
            disk: Rc::clone(&self.disk),
            place,
            life,
            ip: Rc::clone(&self.ip),
            naming: self.spec.naming,
            log_bytes: self.spec.log.0,
            has_slow_commands: self.spec.has_slow_commands,
            job: Rc::clone(&self.run.job),
        }
    }

    fn now(&self) -> Micros {
        self.net.lock().now()
    }

    pub fn schedule(&self, delay: Micros, chore: Chore) {
        self.net
            .lock()
            .queue
            .put_in(delay, Event::Machine { place: self.place, life: self.life, chore });
    }

    pub fn start(&mut self) {
        self.kill();
        (self.has_power, self.exit) = (true, None);
        self.run.started = self.clock.shows(self.now().0);
        let name = |id: u32| match self.spec.naming {
            Naming::Addresses | Naming::Wildcard => self.addresses[&id].to_string(),
            Naming::Names | Naming::Debian => format!("node{id}:{PORT}"),
        };
        match trace::as_node(id_of(self.place), || program::start(&self.spec, self.host(), &name)) {
            Ok(process) => self.process = Some(process),
            Err(error) => return self.on_end(Err(error)),
        }
        let longest = micros(self.spec.start_delay);
        let delay = if longest > 0 { self.net.lock().chance.below(longest) } else { 0 };
        self.block(Micros(delay));
        self.turn();
    }

    /// Blocks the member's loop for this long, and for the work with which it has opened its directory.
    fn block(&mut self, delay: Micros) {
        let work = std::mem::take(&mut self.disk.borrow_mut().opening);
        if work.syncs > 0 || delay > Micros(0) {
            let delay = delay.plus(self.time_of(work));
            self.run.blocked_until = self.now().plus(delay);
            self.schedule(delay, Chore::Wake);
        }
    }

    /// When its loop can run again.
    fn runs_at(&self) -> Micros {
        self.paused_until.max(self.run.blocked_until)
    }

    /// Kills the process. Its writes stay, synced or not.
    pub fn kill(&mut self) {
        self.life += 1;
        (self.process, self.run) = (None, Running::default());
        (self.is_restarting, self.paused_until, self.crashes_in_write) = (false, Micros(0), None);
        self.stalled_until = Micros(0);
        self.disk.borrow_mut().close();
    }

    /// Cuts the power. Unsynced writes may be lost.
    pub fn crash(&mut self) {
        self.kill();
        self.has_power = false;
        let files = self.disk.borrow().after_crash(self.net.lock().chance.number());
        self.disk.borrow_mut().replace(files);
    }

    pub fn start_after(&mut self, delay: Duration) {
        self.is_restarting = true;
        self.schedule(Micros(micros(delay)), Chore::Start);
    }

    fn on_end(&mut self, end: io::Result<End>) {
        trace::say(format_args!("node {} ends: {end:?}", id_of(self.place)));
        self.disk.borrow().step(Stepper::flush);
        self.kill();
        match end {
            Ok(End::Removed) => self.exit = Some(Exit::Removed),
            Ok(_) => self.exit = Some(Exit::Left),
            // A service keeps asking the cluster that it is to join.
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                self.start_after(Duration::from_secs(1));
            }
            Err(error) => self.exit = Some(Exit::Failed(error.to_string())),
        }
    }

    /// Takes a datagram that has reached the machine.
    pub fn receive(&mut self, from: SocketAddr, to: SocketAddr, bytes: Box<[u8]>) {
        let bound = self.process.as_ref().map(|process| process.listens_on().ip());
        if !bound.is_some_and(|ip| ip == to.ip() || ip.is_unspecified()) {
            if self.has_power {
                self.net
                    .lock()
                    .queue
                    .put_in(Micros(200), Event::Refusal { socket: from, server: to });
            }
        } else if self.run.inbox.len() < SOCKET_DATAGRAMS {
            self.run.inbox.push((Endpoint::from(from), bytes));
            self.turn();
        }
    }

    pub fn on_chore(&mut self, chore: Chore) {
        let now = self.now();
        let is_disk = matches!(chore, Chore::DiskWrite | Chore::DiskTidy | Chore::Snapshot)
            && self.spec.has_disk;
        let is_stalled = matches!(chore, Chore::Execute) && now < self.stalled_until;
        let is_held = now < self.runs_at() || is_disk && now < self.hung_until || is_stalled;
        if is_held && !matches!(chore, Chore::Wake) {
            return self.run.deferred.push(chore);
        }
        match chore {
            Chore::Start => return self.start(),
            Chore::Timer => {
                self.run.armed = self.run.armed.filter(|armed| *armed > now);
                if self.run.due.is_none_or(|due| due > now) {
                    return self.arm();
                }
            }
            Chore::Wake => {
                std::mem::take(&mut self.run.deferred)
                    .into_iter()
                    .for_each(|it| self.schedule(Micros(0), it));
            }
            Chore::Resolve(name) => {
                let result = self.host().resolve(&name);
                self.process.iter_mut().for_each(|process| process.resolved(&name, &result));
            }
            Chore::DiskWrite => return self.write(),
            Chore::DiskComplete => {
                self.disk.borrow().step(Stepper::complete);
                self.run.is_disk_busy = false;
            }
            Chore::DiskTidy => {
                self.run.is_tidying = false;
                if !self.run.is_disk_busy {
                    let work = self.disk.borrow().step(Stepper::tidy);
                    self.run.is_disk_busy = true;
                    self.schedule(self.time_of(work), Chore::DiskComplete);
                }
                return;
            }
            Chore::Snapshot => {
                self.run.is_saving = false;
                self.disk.borrow().write_snapshot();
            }
            Chore::Execute => return self.execute(),
        }
        self.turn();
    }

    /// Runs the job with commands, which has time for any number of them. The member learns of its
    /// end a moment later, so a crash can come in between.
    fn execute(&mut self) {
        let Some(job) = self.run.job.take() else { return };
        let mut has_time = || self.net.lock().chance.below(4) > 0;
        trace::as_node(id_of(self.place), || job(&mut has_time));
        let delay = Micros(self.net.lock().chance.between(10, 2000));
        self.schedule(delay, Chore::Wake);
    }

    /// Writes the job whose first sync is due. Its other syncs delay its completion.
    fn write(&mut self) {
        if let Some(down) = self.crashes_in_write {
            let disk = self.disk.borrow();
            disk.files.die_at(disk.files.steps() + self.net.lock().chance.below(4));
            disk.step(Stepper::write);
            drop(disk);
            self.crash();
            return self.start_after(down);
        }
        let Work { syncs, bytes } = self.disk.borrow().step(Stepper::write);
        let rest = Work { syncs: syncs.saturating_sub(1), bytes };
        self.schedule(self.time_of(rest), Chore::DiskComplete);
    }

    fn time_of(&self, Work { syncs, bytes }: Work) -> Micros {
        self.sync_time().times(syncs).plus(Micros(bytes * micros(self.spec.megabyte) / 1_000_000))
    }

    fn sync_time(&self) -> Micros {
        let longest = micros(self.spec.sync);
        Micros(self.net.lock().chance.between(longest / 2, longest))
    }

    /// Runs one round of the member's loop, unless its process is stopped.
    pub fn turn(&mut self) {
        let (now, host, runs_at) = (self.now(), self.host(), self.runs_at());
        let Some(process) = self.process.as_mut().filter(|_| now >= runs_at) else { return };
        let shown = self.clock.shows(now.0);
        let (ticks, inbox) = (Ticks(shown - self.run.started), &mut self.run.inbox);
        let socket = &mut Socket { host: &host, bound: process.listens_on() };
        if let Some(end) =
            trace::as_node(id_of(self.place), || process.turn(ticks, inbox, socket)).transpose()
        {
            return self.on_end(end);
        }
        // Even a busy loop takes time.
        let wait =
            process.deadline().map(|deadline| deadline.since(ticks).0.clamp(MIN_WAIT, MAX_WAIT));
        self.run.due = wait.map(|wait| Micros(self.clock.when(shown + wait)));
        self.arm();
        self.block(Micros(0));
        self.drive_disk();
    }

    /// Schedules a timer event, unless an earlier one is pending.
    fn arm(&mut self) {
        if let Some(due) =
            self.run.due.filter(|due| self.run.armed.is_none_or(|armed| *due < armed))
        {
            self.run.armed = Some(due);
            self.schedule(due.since(self.now()), Chore::Timer);
        }
    }

    fn drive_disk(&mut self) {
        let disk = self.disk.borrow();
        if !self.run.is_saving && disk.has_snapshot() {
            self.run.is_saving = true;
            // The new snapshot's size is not known yet, and the last one stands for it.
            let bytes = disk.files.bytes("snapshot").map_or(0, |it| it.len() as u64);
            let time =
                self.time_of(Work { syncs: 2, bytes }).plus(Micros(micros(self.spec.encoding)));
            self.schedule(time, Chore::Snapshot);
        }
        let Some(stepper) = disk.stepper.as_ref().filter(|_| !self.run.is_disk_busy) else {
            return;
        };
        if stepper.begin() {
            self.run.is_disk_busy = true;
            self.schedule(self.sync_time(), Chore::DiskWrite);
        } else if !self.run.is_tidying && !stepper.is_tidy() {
            self.run.is_tidying = true;
            self.schedule(TIDY_AFTER, Chore::DiskTidy);
        }
    }
}

impl Outbox for Socket<'_> {
    fn send(&mut self, to: Endpoint, datagram: &[u8]) {
        // A socket on the loopback interface reaches no other machine.
        if let Some(ip) = self.host.route(self.bound.ip(), to.remote) {
            self.host.net.lock().send(SocketAddr::new(ip, self.bound.port()), to.remote, datagram);
        }
    }
}

const SOCKET_DATAGRAMS: usize = 300;
const MIN_WAIT: u64 = 20;
/// Between the writer's two intervals: for the end of the log, and for a segment that did not fit.
const TIDY_AFTER: Micros = Micros(100_000);
