//! A machine on which `coracle hold` runs: the real driver and watcher, a guard and a command.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use coracle_devices::network::Address;
use coracle_devices::queue::Micros;
use coracle_server::internal::SessionInternals;
use coracle_store::Client;
use coracle_store::lock::{Held, LockOptions, LockStatus, Watcher};
use coracle_world::clock::micros;
use coracle_world::{Sim, TaskId};

use super::site::Site;

/// One machine with one process that wants the lock.
pub struct Holder {
    pub host: usize,
    pub habits: Cell<Habits>,
    /// The threads of its process. There are none while it is switched off.
    tasks: RefCell<Vec<TaskId>>,
    /// How often `hold` has been started on it.
    attempts: Cell<u32>,
    /// What its process has last seen of the lock.
    pub status: Cell<LockStatus>,
    /// The last grant, until its command is over.
    held: Cell<Option<Held>>,
    command: Cell<Option<Command>>,
}

/// How its command behaves.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// How long it runs if left alone.
    pub job: Duration,
    /// How long `hold` takes to start it.
    pub start: Duration,
    /// How long `hold` waits before it queues again.
    pub idle: Duration,
}

/// The command that the lock protects.
#[derive(Clone, Copy, Debug)]
struct Command {
    /// The clock's reading at which the kernel kills it.
    guard: Duration,
    /// The true time at which it exits on its own.
    ends_at: Duration,
    /// It was asked to stop, so its guard is no longer extended.
    is_ending: bool,
}

impl Holder {
    pub fn new(host: usize) -> Self {
        let habits = Habits { job: Duration::MAX, start: Duration::ZERO, idle: Duration::ZERO };
        Self {
            host,
            habits: Cell::new(habits),
            tasks: RefCell::default(),
            attempts: Cell::default(),
            status: Cell::new(LockStatus::Coming),
            held: Cell::default(),
            command: Cell::default(),
        }
    }

    pub const fn address(&self) -> Address {
        Address::Client(self.host)
    }

    /// Describes its place in the queue, and tells it from those of its earlier processes.
    pub fn who(&self) -> String {
        format!("holder {}, attempt {}", self.host, self.attempts.get())
    }

    pub fn is_up(&self) -> bool {
        !self.tasks.borrow().is_empty()
    }

    /// Whether its command is running. The kernel's timer fires even while processes are stopped.
    pub fn runs(&self, sim: &Sim) -> bool {
        self.command.get().is_some_and(|it| self.clock(sim) < it.guard && sim.now() < it.ends_at)
    }

    /// Whether its grant says that it may count on the lock now.
    pub fn counts_on_it(&self, sim: &Sim) -> bool {
        self.held.get().is_some_and(|held| self.clock(sim) < held.until)
    }

    /// Whether its command keeps running, and the lock is renewed on schedule.
    pub fn is_settled(&self, sim: &Sim) -> bool {
        self.command.get().is_some_and(|it| !it.is_ending && it.ends_at == Duration::MAX)
            && self.held.get().is_some_and(|held| self.clock(sim) < held.since + RENEWAL)
    }

    /// Makes the command exit at this true time, unless it was asked to stop.
    pub fn end_command_at(&self, ends_at: Duration) {
        let change = |it: Command| if it.is_ending { it } else { Command { ends_at, ..it } };
        self.command.set(self.command.get().map(change));
    }

    /// Stops its process for a while. Its command keeps running.
    pub fn pause(&self, sim: &Sim, span: Duration) {
        sim.say(format_args!("the process of holder {} is stopped for {span:?}", self.host));
        let until = Micros(micros(self.paused_until(sim).max(sim.now() + span)));
        sim.net().clients[self.host].paused_until = until;
    }

    /// The true time at which its last pause ends.
    pub fn paused_until(&self, sim: &Sim) -> Duration {
        Duration::from_micros(sim.net().clients[self.host].paused_until.0)
    }

    /// Cuts the power.
    pub fn die(&self, sim: &Sim) {
        sim.say(format_args!("holder {} loses power", self.host));
        self.tasks.take().into_iter().for_each(|task| sim.kill_task(task));
        self.status.set(LockStatus::Coming);
        self.forget_lock();
    }

    fn forget_lock(&self) {
        self.held.set(None);
        self.command.set(None);
    }

    fn clock(&self, sim: &Sim) -> Duration {
        let net = sim.net();
        Duration::from_micros(net.clients[self.host].clock.shows(net.now().0))
    }
}

impl Site {
    /// Switches a holder's machine on. Its process queues after `delay`, and again after each command.
    pub fn boot(self: &Rc<Self>, at: usize, delay: Duration) {
        let site = Rc::clone(self);
        let process = self.sim.spawn(move || {
            site.sim.sleep(delay);
            loop {
                site.hold(at);
                site.sim.sleep(site.holders[at].habits.get().idle);
            }
        });
        self.holders[at].tasks.replace(vec![process]);
    }

    /// One run of `coracle hold`.
    fn hold(&self, at: usize) {
        let (sim, holder) = (&self.sim, &self.holders[at]);
        holder.attempts.update(|count| count + 1);
        let all: Vec<u32> = (1..).take(sim.machines()).collect();
        let mut client = Client::new(sim.session_on(holder.host, &all, None));
        let options = LockOptions::new().who(holder.who()).span(Duration::from_secs(10));
        let Ok((mut driver, watcher)) = client.lock_driver("db", &options) else { return };
        driver.set_date(sim.date() + self.up_to(Duration::from_secs(4)));
        let watcher = watcher.map(|watcher| spawn_watcher(sim, watcher));
        holder.tasks.borrow_mut().extend(watcher);

        let mut is_over = false;
        while let Some(delay) = driver.step() {
            let wakes_at = holder.clock(sim).saturating_add(delay);
            loop {
                holder.status.set(driver.stand());
                if !is_over && !self.supervise(at) {
                    is_over = true;
                    holder.forget_lock();
                    driver.leave();
                }
                let left = wakes_at.saturating_sub(holder.clock(sim));
                if left.is_zero() || driver.is_woken() {
                    break;
                }
                client.session().sleep(left.min(POLL));
            }
        }
        let watcher = holder.tasks.borrow_mut().split_off(1);
        watcher.into_iter().for_each(|task| sim.kill_task(task));
    }

    /// Acts on the lock's status, following the table of `coracle hold`. Returns false once it is
    /// time to leave.
    fn supervise(&self, at: usize) -> bool {
        let (sim, holder) = (&self.sim, &self.holders[at]);
        let (status, before) = (holder.status.get(), holder.held.get());
        let is_timely = |held: Held| holder.clock(sim) < held.at(60);
        if let LockStatus::Held(held) = status {
            holder.held.set(Some(held));
        }
        let Some(mut command) = holder.command.get() else {
            return match status {
                LockStatus::Held(held) if is_timely(held) => {
                    self.on_grant(at, held.token);
                    self.start_command(at, held);
                    true
                }
                // The grant came too late to start the command.
                LockStatus::Held(_) | LockStatus::Lost(_) => false,
                _ => true,
            };
        };
        if !holder.runs(sim) {
            return false;
        }
        match status {
            LockStatus::Held(held) if !command.is_ending && before.is_some_and(is_timely) => {
                command.guard = held.at(90);
            }
            _ => command.is_ending = true,
        }
        holder.command.set(Some(command));
        true
    }

    /// Arms the guard, and starts the command after a delay.
    fn start_command(&self, at: usize, held: Held) {
        let (sim, holder) = (&self.sim, &self.holders[at]);
        sim.sleep(holder.habits.get().start);
        let ends_at = sim.now().saturating_add(holder.habits.get().job);
        holder.command.set(Some(Command { guard: held.at(90), ends_at, is_ending: false }));
        if holder.runs(sim) {
            self.on_start(at);
        }
    }
}

fn spawn_watcher(sim: &Sim, mut watcher: Watcher) -> TaskId {
    let handle = sim.clone();
    sim.spawn(move || {
        while let Some(delay) = watcher.step() {
            handle.sleep(delay.min(POLL));
        }
    })
}

/// How often a task looks for what would wake a thread.
const POLL: Duration = Duration::from_millis(50);
/// The maximum age of a renewal without faults: a little over a fifth of the lock's TTL.
const RENEWAL: Duration = Duration::from_millis(2100);
