//! The machines, their network, and the true time that the checks use.

use std::collections::BTreeMap;

use coracle::{Condition, StateMachine};
use coracle_devices::chance::Chance;
use coracle_machines::store::{Answer, Command, Query};
use coracle_store::Key;

use super::holder::{Deed, Habits, Holder};
use super::server::{Party, Sent, Server};
use coracle_world::clock::{Clock, SECOND};

/// A scheduled event.
#[derive(Debug)]
enum Event {
    /// A datagram reaches a node, or the client with this address.
    ToServer(usize, u32, Box<[u8]>),
    ToClient(u32, Box<[u8]>),
    /// The timer of a node or a holder. Timer number zero is never stale.
    Server(usize, u64),
    Holder(usize, u64),
    /// A disk completes the writes up to this record, unless the node has since ended.
    Synced(usize, u32, u64),
    /// A node starts, unless it has been started in the meantime.
    Starts(usize, u32),
    /// A holder's machine wakes up.
    Wakes(usize),
    /// A holder hears from any node whether the place before its own is gone.
    Watches(usize),
}

/// Network fault rates, in thousandths.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    pub lost: u64,
    pub doubled: u64,
    pub slow: u64,
}

/// Event counts of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub commands: u64,
    pub locks: u64,
    pub events: u64,
    /// How often an operator had to restart all nodes, since they found no leader.
    pub restarts: u64,
}

/// The state of a run.
pub struct World {
    pub now: u64,
    pub chance: Chance,
    pub servers: Vec<Server>,
    pub holders: Vec<Holder>,
    /// Each machine's side of the partition, nodes first. Only those on the same side hear each
    /// other.
    pub sides: Vec<u32>,
    pub weather: Weather,
    /// The sole survivor of a cluster with disks, if any.
    pub alone: Option<usize>,
    /// When commands were started, and by which holder.
    pub started: Vec<(u64, usize)>,
    pub counts: Counts,
    is_traced: bool,
    last_token: u64,
    next_address: u32,
    events: BTreeMap<(u64, u64), Event>,
    order: u64,
}

/// The promise that was broken, if any.
pub type Verdict = Result<(), String>;

impl World {
    #[must_use]
    pub fn new(seed: u64, is_traced: bool) -> Self {
        let mut chance = Chance::new(seed, 0x6c6f_636b);
        let count = if chance.permille(700) { 3 } else { 5 };
        let has_disk = chance.coin();
        let servers = (0..count)
            .map(|place| {
                let clock = Clock::any(0, &mut chance);
                Server::new(seed, (place, count), has_disk, clock)
            })
            .collect();
        let holders = (0..HOLDERS).map(|at| {
            let (clock, date) = (Clock::any(0, &mut chance), DATE + chance.below(4));
            Holder::new(FIRST_ADDRESS + at, count, clock, date, &mut chance)
        });
        let holders: Vec<Holder> = holders.collect();
        let mut world = Self {
            now: 0,
            servers,
            sides: vec![0; count + holders.len()],
            holders,
            weather: Weather::default(),
            alone: None,
            started: Vec::new(),
            counts: Counts::default(),
            is_traced,
            last_token: 0,
            next_address: FIRST_ADDRESS + HOLDERS,
            events: BTreeMap::new(),
            order: 0,
            chance,
        };
        for place in 0..count {
            world.start(place);
        }
        for at in 0..world.holders.len() {
            world.schedule(0, Event::Holder(at, 0));
            world.schedule(0, Event::Watches(at));
        }
        world
    }

    /// Prints a line, if the run is traced.
    pub fn say(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:10.3} {}", self.now as f64 / SECOND as f64, text());
        }
    }

    fn schedule(&mut self, at: u64, event: Event) {
        self.order += 1;
        self.events.insert((at.max(self.now), self.order), event);
    }

    /// Runs events up to the time `end`.
    ///
    /// # Errors
    /// The promise that was broken.
    pub fn run_until(&mut self, end: u64) -> Verdict {
        while let Some(entry) = self.events.first_entry()
            && entry.key().0 <= end
        {
            let ((at, _), event) = entry.remove_entry();
            self.now = at;
            self.counts.events += 1;
            self.on_event(event)?;
        }
        self.now = end;
        Ok(())
    }

    fn on_event(&mut self, event: Event) -> Verdict {
        match event {
            Event::ToServer(place, from, datagram) => {
                let server = &mut self.servers[place];
                if server.node.is_some() && server.inbox.len() < SOCKET {
                    server.inbox.push((from, datagram));
                    return self.turn_server(place);
                }
            }
            Event::ToClient(address, datagram) => {
                let holder = self.holders.iter().position(|holder| holder.address == address);
                if let Some(at) = holder.filter(|at| self.holders[*at].is_up) {
                    self.holders[at].inbox.push(datagram);
                    return self.turn_holder(at);
                }
            }
            Event::Server(place, timer) => {
                if timer == 0 || timer == self.servers[place].timer {
                    return self.turn_server(place);
                }
            }
            Event::Holder(at, timer) => {
                if timer == 0 || timer == self.holders[at].timer {
                    return self.turn_holder(at);
                }
            }
            Event::Synced(place, life, upto) => {
                if self.servers[place].life == life {
                    self.servers[place].sync(upto);
                    return self.turn_server(place);
                }
            }
            Event::Starts(place, life) => {
                if self.servers[place].life == life && self.servers[place].node.is_none() {
                    self.start(place);
                }
            }
            Event::Wakes(at) => {
                if self.holders[at].runs(self.now) {
                    self.judge_run(at)?;
                }
                return self.turn_holder(at);
            }
            Event::Watches(at) => {
                self.schedule(self.now + WATCH, Event::Watches(at));
                if self.is_next_gone(at) {
                    self.holders[at].look();
                    return self.turn_holder(at);
                }
            }
        }
        Ok(())
    }

    /// Whether a reachable node reports that the place before this holder's is gone.
    fn is_next_gone(&mut self, at: usize) -> bool {
        let count = self.servers.len();
        let up = (0..count).filter(|place| self.servers[*place].node.is_some());
        let up: Vec<usize> = up.collect();
        if up.is_empty() {
            return false;
        }
        let place = self.chance.pick(&up);
        let (server, holder) = (&self.servers[place], &self.holders[at]);
        let is_heard =
            self.sides[place] == self.sides[count + at] && server.stopped_until <= self.now;
        let (Some(node), Some((key, version))) = (&server.node, holder.watched()) else {
            return false;
        };
        let key = Key::new(key).unwrap_or_default();
        let answer = node.machine().query(&Query::Read { key, offset: 0, version: 0 });
        let is_there = matches!(answer, Answer::Piece(Some(piece)) if piece.version == version);
        is_heard && !is_there && node.raft().applied().0 > version
    }

    fn turn_server(&mut self, place: usize) -> Verdict {
        let now = self.now;
        let server = &mut self.servers[place];
        if server.node.is_none() || server.stopped_until > now {
            return Ok(());
        }
        let mut sent = Sent::new();
        let next = server.turn(now, &mut sent).map_err(|error| format!("node {place}: {error}"))?;
        server.timer += 1;
        let timer = server.timer;
        let (is_pending, upto) = server.disk.0.borrow().pending();
        let syncs = is_pending && server.syncing < upto;
        if syncs {
            server.syncing = upto;
            let (life, span) = (server.life, self.chance.between(100, 5000));
            self.schedule(now + span, Event::Synced(place, life, upto));
        }
        if let Some(at) = next {
            self.schedule(at, Event::Server(place, timer));
        }
        let from = u32::try_from(place).unwrap_or(u32::MAX);
        for (to, datagram) in sent {
            self.send(place, from, to, &datagram);
        }
        Ok(())
    }

    fn turn_holder(&mut self, at: usize) -> Verdict {
        let (now, count) = (self.now, self.servers.len());
        let holder = &mut self.holders[at];
        if !holder.is_up || holder.stopped_until.max(holder.asleep_until) > now {
            return Ok(());
        }
        if holder.queues_again(now) {
            self.next_address += 1;
            holder.begin(now, self.next_address, count, &mut self.chance);
        }
        let (mut sent, mut deeds) = (Sent::new(), Vec::new());
        let next = holder.turn(now, &mut sent, &mut deeds);
        holder.timer += 1;
        let (timer, from) = (holder.timer, holder.address);
        if let Some(next) = next {
            self.schedule(next, Event::Holder(at, timer));
        }
        for (to, datagram) in sent {
            self.send(count + at, from, to, &datagram);
        }
        for deed in deeds {
            self.judge(at, deed)?;
        }
        Ok(())
    }

    fn judge(&mut self, at: usize, deed: Deed) -> Verdict {
        match deed {
            Deed::Holds(token) => {
                self.say(|| format!("holder {at} has the lock, token {token}"));
                self.counts.locks += 1;
                let counts = |other: &usize| self.holders[*other].counts_on_it(self.now);
                if let Some(other) = (0..self.holders.len()).filter(|it| *it != at).find(counts) {
                    return Err(format!("{at} holds the lock while {other} counts on it"));
                }
                if token <= self.last_token {
                    return Err(format!("token {token} comes after {}", self.last_token));
                }
                self.last_token = token;
            }
            Deed::Starts(token) => {
                self.say(|| format!("holder {at} runs its command, token {token}"));
                self.counts.commands += 1;
                self.started.push((self.now, at));
                self.judge_run(at)?;
            }
            Deed::Ends => self.say(|| format!("the command of holder {at} has ended")),
        }
        Ok(())
    }

    fn judge_run(&self, at: usize) -> Verdict {
        let runs = |other: &usize| self.holders[*other].runs(self.now);
        match (0..self.holders.len()).filter(|other| *other != at).find(runs) {
            Some(other) => Err(format!("commands run on {at} and {other} at once")),
            None => Ok(()),
        }
    }

    /// Sends a datagram, which may be lost, delayed or duplicated.
    fn send(&mut self, side: usize, from: u32, to: Party, datagram: &[u8]) {
        let copies = 1 + u64::from(self.chance.permille(self.weather.doubled));
        for _ in 0..copies {
            let place = match to {
                Party::Server(place) => Some(place),
                Party::Client(address) => {
                    let holder = self.holders.iter().position(|holder| holder.address == address);
                    holder.map(|at| self.servers.len() + at)
                }
            };
            let Some(place) = place.filter(|place| self.sides[side] == self.sides[*place]) else {
                return;
            };
            debug_assert!(place < self.sides.len(), "everybody is on a side");
            if self.chance.permille(self.weather.lost) {
                continue;
            }
            let is_slow = self.chance.permille(self.weather.slow);
            let way =
                if is_slow { self.chance.below(25 * SECOND) } else { self.chance.between(50, 500) };
            let event = match to {
                Party::Server(place) => Event::ToServer(place, from, datagram.into()),
                Party::Client(address) => {
                    let from = u8::try_from(from).unwrap_or(u8::MAX);
                    Event::ToClient(address, [&[from], datagram].concat().into())
                }
            };
            self.schedule(self.now + way, event);
        }
    }

    /// Switches a node on.
    pub fn start(&mut self, place: usize) {
        if self.alone.is_none_or(|survivor| survivor == place) {
            self.servers[place].start(self.now);
            self.schedule(self.now, Event::Server(place, 0));
        }
    }

    /// Kills a node's process and restarts it later. Without a disk it loses its state.
    pub fn kill(&mut self, place: usize, down: u64) {
        self.say(|| format!("node {place} is killed, for {} ms", down / 1000));
        self.servers[place].stop();
        let life = self.servers[place].life;
        self.schedule(self.now + down, Event::Starts(place, life));
    }

    pub fn pause_server(&mut self, place: usize, span: u64, is_amid: bool) {
        self.say(|| format!("node {place} is stopped for {} ms", span / 1000));
        let until = self.now + span;
        self.servers[place].pause(self.now, until, is_amid);
        self.schedule(until, Event::Server(place, 0));
    }

    pub fn pause_holder(&mut self, at: usize, span: u64) {
        self.say(|| format!("the process of holder {at} is stopped for {} ms", span / 1000));
        self.holders[at].stopped_until = self.now + span;
        self.schedule(self.now + span, Event::Holder(at, 0));
    }

    pub fn put_to_sleep(&mut self, at: usize, span: u64) {
        self.say(|| format!("the machine of holder {at} sleeps for {} ms", span / 1000));
        self.holders[at].asleep_until = self.now + span;
        self.schedule(self.now + span, Event::Wakes(at));
    }

    /// Starts another process on a machine whose last one is gone.
    pub fn begin_holder(&mut self, at: usize, span: u64) {
        self.next_address += 1;
        let count = self.servers.len();
        self.holders[at].begin(self.now, self.next_address, count, &mut self.chance);
        (self.holders[at].stopped_until, self.holders[at].asleep_until) = (self.now + span, 0);
        self.schedule(self.now + span, Event::Holder(at, 0));
    }

    /// Permanently loses all nodes but one, which continues with its data.
    ///
    /// # Errors
    /// If the survivor cannot continue.
    pub fn recover(&mut self, survivor: usize) -> Verdict {
        let (now, has_disk) = (self.now, self.servers[survivor].has_disk());
        if !has_disk && self.servers[survivor].condition().is_none_or(|it| it == Condition::Blank) {
            return Ok(());
        }
        for place in (0..self.servers.len()).filter(|place| *place != survivor) {
            self.servers[place].wipe();
            let (life, down) = (self.servers[place].life, self.chance.below(SECOND));
            self.schedule(now + down, Event::Starts(place, life));
        }
        let server = &mut self.servers[survivor];
        server.stopped_until = 0;
        if has_disk {
            server.stop();
            server.start(now);
        }
        let founded = server.node.as_mut().map(|node| node.found_alone());
        self.say(|| format!("node {survivor} goes on alone: {founded:?}"));
        if !matches!(founded, Some(Ok(_))) {
            // It has joined no cluster yet: an operator starts all of them again.
            self.servers[survivor].wipe();
            self.servers[survivor].start(now);
        } else if has_disk {
            self.alone = Some(survivor);
            self.servers[survivor].start(now);
        }
        self.schedule(now, Event::Server(survivor, 0));
        Ok(())
    }

    /// Makes an unrelated client write something.
    pub fn write(&mut self) {
        let value = self.chance.number().to_le_bytes();
        let Some(place) = (0..self.servers.len()).find(|place| self.servers[*place].leads()) else {
            return;
        };
        if let Some(node) = &mut self.servers[place].node {
            let _refused = node.propose(&Command::Set { key: b"other", value: &value });
        }
        self.schedule(self.now, Event::Server(place, 0));
    }

    /// Sets the behavior of commands that start from now on.
    pub fn set_habits(&mut self, mut draw: impl FnMut(&mut Chance) -> Habits) {
        for holder in &mut self.holders {
            holder.habits = draw(&mut self.chance);
        }
    }

    /// Drops datagrams that are much delayed.
    pub fn clear_the_air(&mut self) {
        let soon = self.now + SECOND / 1000;
        self.events.retain(|(at, _), event| {
            *at < soon || !matches!(event, Event::ToServer(..) | Event::ToClient(..))
        });
    }

    /// Schedules a turn of a holder.
    pub fn wake(&mut self, at: usize) {
        self.schedule(self.now, Event::Wakes(at));
    }

    /// Schedules a turn of a node.
    pub fn wake_server(&mut self, place: usize) {
        self.schedule(self.now, Event::Server(place, 0));
    }

    /// The node that leads the latest term.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |place: &usize| self.servers[*place].leads();
        let term = |place: &usize| self.servers[*place].node.as_ref().map(|it| it.raft().term());
        (0..self.servers.len()).filter(leads).max_by_key(term)
    }

    /// The holder whose command runs.
    #[must_use]
    pub fn running(&self) -> Option<usize> {
        (0..self.holders.len()).find(|at| self.holders[*at].runs(self.now))
    }
}

const HOLDERS: u32 = 3;
/// The delay until a watch reports a change, in microseconds.
const WATCH: u64 = 100_000;
const FIRST_ADDRESS: u32 = 100;
/// The capacity of a socket, in datagrams.
const SOCKET: usize = 300;
/// An arbitrary date, in seconds since 1970.
const DATE: u64 = 1_800_000_000;
