//! A machine on which `coracle hold` runs: the real decisions and the real client, a guard and a command.

use std::time::Duration;

use coracle::{Checksum, Client, ClientEvent, ClientOptions, ClusterId, Outcome, Server, Ticks};
use coracle_devices::chance::Chance;
use coracle_machines::store::{Answer, Response};
use coracle_store::lock::{Ask, Contender, Held, LockStatus, Next, Question, Reply, Trouble};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

use super::server::{Party, Sent};
use coracle_world::clock::{Clock, micros};

type HoldClient = Client<u32, Checksum, Xoshiro256PlusPlus, 8, 1200>;

/// One machine with one process that wants the lock.
pub struct Holder {
    pub clock: Clock,
    /// The clock's reading at the client's last tick.
    told: u64,
    /// The end of its process's pause, and of the whole machine's sleep.
    pub stopped_until: u64,
    pub asleep_until: u64,
    /// Whether it is switched on.
    pub is_up: bool,
    pub address: u32,
    pub inbox: Vec<Box<[u8]>>,
    client: Box<HoldClient>,
    contender: Contender,
    asked: Option<Asked>,
    command: Command,
    /// The last grant, while it is valid.
    held: Option<Held>,
    /// The clock's reading at which it queues again.
    begins_at: Option<u64>,
    /// The error of its date, in seconds.
    date: u64,
    /// The number of its timer.
    pub timer: u64,
    pub habits: Habits,
}

/// How its command behaves.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// How long it runs if left alone, in microseconds.
    pub job: u64,
    /// How long it takes to stop when asked; forever if it ignores the request.
    pub grace: u64,
    /// How long `hold` takes to start it.
    pub start: u64,
    /// How long `hold` waits before it queues again.
    pub idle: u64,
}

/// A pending request: when it was sent and when it times out, by the machine's clock.
#[derive(Clone, Copy, Debug)]
struct Asked {
    sent: Duration,
    until: Duration,
}

/// The state of the command that the lock protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    No,
    /// The guard is armed, and the command starts at `at`.
    Coming {
        token: u64,
        at: u64,
        guard: u64,
    },
    Runs(Runs),
    Over,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Runs {
    /// The clock's reading at which the kernel kills it.
    guard: u64,
    /// The true time at which it exits on its own.
    ends_at: u64,
    /// It was asked to stop, which cannot be undone.
    is_ending: bool,
}

/// An observable result of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// It holds the lock from now on.
    Holds(u64),
    /// Its command starts, with this token.
    Starts(u64),
    /// Its command has ended, or never begins.
    Ends,
}

impl Holder {
    /// Creates a machine that queues for the lock at once.
    #[must_use]
    pub fn new(address: u32, servers: usize, clock: Clock, date: u64, chance: &mut Chance) -> Self {
        let (client, contender) = begin(servers, chance);
        Self {
            clock,
            told: 0,
            stopped_until: 0,
            asleep_until: 0,
            is_up: true,
            address,
            inbox: Vec::new(),
            client,
            contender,
            asked: None,
            command: Command::No,
            held: None,
            begins_at: None,
            date,
            timer: 0,
            habits: Habits { job: u64::MAX, grace: u64::MAX, start: 0, idle: 0 },
        }
    }

    /// Whether its command is running. The kernel's timer fires even while processes are stopped,
    /// and fires first when the machine wakes up.
    #[must_use]
    pub fn runs(&self, now: u64) -> bool {
        match self.command {
            Command::Runs(Runs { guard, ends_at, .. }) => {
                self.is_up
                    && self.asleep_until <= now
                    && self.clock.shows(now) < guard
                    && now < ends_at
            }
            Command::No | Command::Coming { .. } | Command::Over => false,
        }
    }

    /// Whether its grant says that it may count on the lock now.
    #[must_use]
    pub fn counts_on_it(&self, now: u64) -> bool {
        let until = self.held.map_or(0, |held| micros(held.until));
        self.is_up && self.clock.shows(now) < until
    }

    /// Whether it waits behind others, or holds the lock.
    #[must_use]
    pub fn is_in_line(&self, now: u64) -> bool {
        match self.contender.stand(Duration::from_micros(self.clock.shows(now))) {
            LockStatus::Waiting { .. } => true,
            LockStatus::Held(_) => self.runs(now),
            LockStatus::Coming
            | LockStatus::Refused(_)
            | LockStatus::Closed { .. }
            | LockStatus::Lost(_)
            | LockStatus::Left => false,
        }
    }

    /// Whether its command keeps running, and the lock is renewed on schedule.
    #[must_use]
    pub fn is_settled(&self, now: u64) -> bool {
        let since = self.held.map_or(0, |held| micros(held.since));
        matches!(self.command, Command::Runs(Runs { is_ending: false, .. }))
            && self.clock.shows(now) < since + RENEWAL
    }

    /// The number of waiters ahead of it, if it is waiting.
    #[must_use]
    pub fn ahead(&self, now: u64) -> Option<usize> {
        match self.contender.stand(Duration::from_micros(self.clock.shows(now))) {
            LockStatus::Waiting { ahead } => Some(ahead),
            _ => None,
        }
    }

    /// The place before its own, which a watch observes.
    #[must_use]
    pub fn watched(&self) -> Option<(&[u8], u64)> {
        self.contender.before()
    }

    /// Signals that the preceding place may be gone.
    pub const fn look(&mut self) {
        self.contender.look();
    }

    /// Its state, for a trace.
    #[must_use]
    pub fn tell(&self, now: u64) -> String {
        let stand = self.contender.stand(Duration::from_micros(self.clock.shows(now)));
        format!("{stand:?}, {:?}", self.command)
    }

    /// Makes the command exit now.
    pub fn end_command(&mut self, now: u64) {
        if let Command::Runs(runs) = &mut self.command {
            runs.ends_at = now;
        }
    }

    /// Makes the command run indefinitely, unless it was already asked to stop.
    pub const fn go_on(&mut self) {
        if let Command::Runs(runs) = &mut self.command
            && !runs.is_ending
        {
            runs.ends_at = u64::MAX;
        }
    }

    /// Cuts the power.
    pub fn die(&mut self) {
        (self.is_up, self.command, self.held) = (false, Command::No, None);
        self.inbox.clear();
    }

    /// Starts a new process that queues for the lock, replacing the previous one.
    pub fn begin(&mut self, now: u64, address: u32, servers: usize, chance: &mut Chance) {
        (self.client, self.contender) = begin(servers, chance);
        (self.told, self.address, self.is_up) = (self.clock.shows(now), address, true);
        (self.asked, self.command, self.held) = (None, Command::No, None);
        self.begins_at = None;
        self.inbox.clear();
    }

    /// Whether it has left, and queues again now.
    #[must_use]
    pub fn queues_again(&self, now: u64) -> bool {
        self.is_up && self.begins_at.is_some_and(|at| at <= self.clock.shows(now))
    }

    /// Runs one turn, and returns the next deadline.
    pub fn turn(&mut self, now: u64, sent: &mut Sent, deeds: &mut Vec<Deed>) -> Option<u64> {
        let shown = self.clock.shows(now);
        let clock = Duration::from_micros(shown);
        self.client.tick(Ticks(shown - self.told));
        self.told = shown;
        for datagram in std::mem::take(&mut self.inbox) {
            let from = u32::from(datagram[0]);
            let _dropped = self.client.step(from, &datagram[1..]);
        }
        self.see_command(now, shown, deeds);
        let pause = loop {
            self.poll(now, clock, sent);
            if let Some(Asked { until, .. }) = self.asked {
                if clock < until {
                    break until - clock;
                }
                let _fate = self.client.cancel();
                self.end_question(Err(Trouble::Unanswered), clock);
            }
            match self.contender.next(clock) {
                Next::Ask(question) => self.ask(&question, clock),
                Next::Wait(pause) => break pause,
                Next::Nothing => {
                    self.begins_at.get_or_insert(shown + self.habits.idle);
                    break Duration::MAX;
                }
            }
        };
        self.see_lock(now, shown, deeds);
        self.wake_at(shown, pause)
    }

    fn wake_at(&self, shown: u64, pause: Duration) -> Option<u64> {
        let pause = u64::try_from(pause.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX);
        let pause = self.client.next_timeout().map_or(pause, |ticks| pause.min(ticks.0));
        let clock = [Some(shown.saturating_add(pause.min(FOREVER))), self.begins_at];
        let at = clock.into_iter().flatten().min().map(|at| self.clock.when(at));
        let command = match self.command {
            Command::No | Command::Over => None,
            Command::Coming { at, .. } => Some(at),
            Command::Runs(Runs { guard, ends_at, is_ending }) => {
                // Wake up when it is time to ask the command to stop.
                let term = self.held.map(|held| self.clock.when(micros(held.at(60))));
                let next = ends_at.min(self.clock.when(guard));
                Some(term.filter(|_| !is_ending).map_or(next, |term| term.min(next)))
            }
        };
        at.into_iter().chain(command).min()
    }

    fn ask(&mut self, question: &Question, clock: Duration) {
        let started = match &question.ask {
            Ask::Command(command) => self.client.command(command),
            Ask::Query(query) => {
                let bytes = postcard::to_stdvec(query).expect("a vector takes all");
                self.client.query(&bytes)
            }
            Ask::Status => self.client.status(None),
        };
        started.expect("it asks one question at a time, and short ones");
        self.asked = Some(Asked { sent: clock, until: clock.saturating_add(question.longest) });
    }

    fn end_question(&mut self, end: Result<Reply<'_>, Trouble>, clock: Duration) {
        if let Some(Asked { sent, .. }) = self.asked.take() {
            self.contender.take(end, sent, clock);
        }
    }

    fn poll(&mut self, now: u64, clock: Duration, sent: &mut Sent) {
        let mut buffer = [0; 1200];
        loop {
            let (epoch, outcome) = match self.client.poll(&mut buffer) {
                None => return,
                Some(ClientEvent::Send { to, datagram }) => {
                    sent.push((Party::Server(to as usize), datagram.into()));
                    continue;
                }
                Some(ClientEvent::Finished { epoch, outcome, .. }) => (epoch, outcome),
            };
            let Some(Asked { sent, .. }) = self.asked.take() else { continue };
            let end = match outcome {
                Outcome::Applied { entry, response } => {
                    let response = postcard::from_bytes::<Response>(response);
                    response.map(|response| Reply::Applied(entry.index.0, response)).ok()
                }
                Outcome::Answered { answer, .. } => {
                    let answer = postcard::from_bytes::<Answer<'_>>(answer);
                    answer.map(|answer| Reply::Answered(epoch, answer)).ok()
                }
                Outcome::Status(status) => {
                    let date = Duration::from_secs(self.date) + Duration::from_micros(now);
                    Some(Reply::Status(status, date))
                }
                Outcome::EpochEnded => {
                    self.contender.take(Err(Trouble::FormedAnew), sent, clock);
                    continue;
                }
                _ => None,
            };
            self.contender.take(end.ok_or(Trouble::Unanswered), sent, clock);
        }
    }

    /// Handles the start of the command, and the end of the command or its guard.
    fn see_command(&mut self, now: u64, shown: u64, deeds: &mut Vec<Deed>) {
        if let Command::Coming { token, at, guard } = self.command
            && at <= now
        {
            let runs =
                Runs { guard, ends_at: now.saturating_add(self.habits.job), is_ending: false };
            self.command = Command::Runs(runs);
            if shown < guard {
                deeds.push(Deed::Starts(token));
            }
        }
        if matches!(self.command, Command::Runs(_)) && !self.runs(now) {
            self.command = Command::Over;
            self.held = None;
            self.contender.leave();
            deeds.push(Deed::Ends);
        }
    }

    /// Acts on the lock's status, following the table of `coracle hold`.
    fn see_lock(&mut self, now: u64, shown: u64, deeds: &mut Vec<Deed>) {
        let stand = self.contender.stand(Duration::from_micros(shown));
        let before = self.held;
        if let LockStatus::Held(held) = stand {
            self.held = Some(held);
        }
        match (&mut self.command, stand) {
            (Command::No, LockStatus::Held(held)) if shown < micros(held.at(60)) => {
                let at = now.saturating_add(self.habits.start);
                self.command =
                    Command::Coming { token: held.token, at, guard: micros(held.at(90)) };
                deeds.push(Deed::Holds(held.token));
            }
            // The grant came too late to start the command.
            (Command::No, LockStatus::Held(_) | LockStatus::Lost(_)) => {
                (self.command, self.held) = (Command::Over, None);
                self.contender.leave();
            }
            (Command::Runs(runs), stand) if !runs.is_ending => {
                let is_late = before.is_none_or(|held| micros(held.at(60)) <= shown);
                match stand {
                    LockStatus::Held(held) if !is_late => runs.guard = micros(held.at(90)),
                    _ => {
                        runs.is_ending = true;
                        let grace = now.saturating_add(self.habits.grace);
                        runs.ends_at = runs.ends_at.min(grace);
                    }
                }
            }
            _ => {}
        }
    }
}

fn begin(servers: usize, chance: &mut Chance) -> (Box<HoldClient>, Contender) {
    let options = ClientOptions {
        cluster: ClusterId(1),
        retry_min: Ticks(20_000),
        retry_max: Ticks(200_000),
        datagram: 1200,
    };
    let address = |place: usize| u32::try_from(place).unwrap_or(u32::MAX);
    let servers: Vec<_> =
        (0..servers).map(|place| Server { address: address(place), id: None }).collect();
    let random = Xoshiro256PlusPlus::seed_from_u64(chance.number());
    let client = Client::new(options, &servers, random, Checksum).expect("sound options");
    let span = Duration::from_secs(10);
    let contender = Contender::new("db", "holder", chance.number(), span).expect("a sound name");
    (Box::new(client), contender)
}

/// The maximum age of a renewal without faults: a little over a fifth of the lock's TTL.
const RENEWAL: u64 = 2_100_000;
/// An hour.
const FOREVER: u64 = 3_600_000_000;
