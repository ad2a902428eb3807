//! Storms of faults, and the calm after them.

use coracle::{Condition, StateMachine};
use coracle_devices::chance::Chance;
use coracle_machines::store::{Answer, Query};
use coracle_store::Key;

use super::holder::Habits;
use super::server::Server;
use super::world::{Verdict, Weather, World};
use coracle_world::clock::{SECOND, any_rate};

impl World {
    /// Causes random faults for `span`.
    ///
    /// # Errors
    /// The promise that was broken.
    pub fn storm(&mut self, span: u64) -> Verdict {
        self.set_habits(|chance| Habits {
            job: chance.below(40 * SECOND),
            grace: if chance.coin() { u64::MAX } else { chance.below(8 * SECOND) },
            start: if chance.permille(900) { chance.below(5000) } else { chance.below(9 * SECOND) },
            idle: chance.below(3 * SECOND),
        });
        self.weather = weather(&mut self.chance);
        let pause = self.chance.between(SECOND / 10, 5 * SECOND);
        let end = self.now + span;
        while self.now < end {
            self.disturb()?;
            let next = self.now + self.chance.below(2 * pause);
            self.run_until(next.min(end))?;
        }
        Ok(())
    }

    fn disturb(&mut self) -> Verdict {
        let long = if self.chance.permille(300) { 30 * SECOND } else { 2 * SECOND };
        let span = self.chance.below(long);
        let (count, holders) = (self.servers.len(), self.holders.len());
        let (mut place, at) = (self.chance.place(count), self.chance.place(holders));
        if self.chance.coin() {
            place = self.leader().unwrap_or(place);
        }
        match self.chance.below(44) {
            0..5 => {
                let is_amid = self.chance.coin();
                self.pause_server(place, span, is_amid);
            }
            5..7 => {
                // The machine sleeps, and its clock may stop too.
                if self.chance.coin() {
                    self.servers[place].clock.stop_until(self.now, self.now + span);
                }
                self.pause_server(place, span, false);
            }
            7..11 => self.pause_holder(at, span),
            11..14 => self.put_to_sleep(at, span),
            14..17 => {
                self.say(|| format!("node {place} and holder {at} are cut off"));
                self.sides.fill(0);
                (self.sides[place], self.sides[count + at]) = (1, 1);
            }
            17..20 => {
                self.say(|| "the network is cut".to_owned());
                let groups = self.chance.between(1, 3);
                for side in &mut self.sides {
                    *side = u32::try_from(self.chance.below(groups)).unwrap_or(0);
                }
            }
            20..25 => self.sides.fill(0),
            25 | 26 => self.weather = weather(&mut self.chance),
            27 | 28 => {
                let rate = any_rate(&mut self.chance);
                self.servers[place].clock.set_rate(self.now, rate);
                self.turn_all(place, at)?;
            }
            29 | 30 => {
                let rate = any_rate(&mut self.chance);
                self.holders[at].clock.set_rate(self.now, rate);
                self.turn_all(place, at)?;
            }
            31..34 => self.kill(place, span / 4),
            34 | 35 => {
                self.holders[at].die();
                self.begin_holder(at, span);
            }
            36 => self.lose_all(span / 8),
            37 if self.chance.coin() && self.alone.is_none() => {
                self.hide_holder();
                self.recover(place)?;
            }
            38..40 => {
                if let Some(node) = &mut self.servers[place].node {
                    let _refused = node.transfer(None);
                }
                self.turn_all(place, at)?;
            }
            _ => self.write(),
        }
        Ok(())
    }

    /// Kills all nodes at once. Those without disks lose their state.
    fn lose_all(&mut self, longest: u64) {
        self.hide_holder();
        for place in 0..self.servers.len() {
            let down = self.chance.below(longest + 1);
            self.servers[place].stopped_until = 0;
            self.kill(place, down);
        }
    }

    /// Half of the time, cuts the lock's holder off from the cluster.
    fn hide_holder(&mut self) {
        if self.chance.coin()
            && let Some(holder) = self.running()
        {
            let count = self.servers.len();
            self.sides.fill(0);
            self.sides[count + holder] = 9;
            self.weather = Weather::default();
        }
    }

    /// Ends all faults, and waits until one command runs and all other holders are queued.
    ///
    /// # Errors
    /// If a promise is broken, or the cluster does not settle.
    pub fn calm(&mut self) -> Verdict {
        self.say(|| "all is well again".to_owned());
        self.weather = Weather::default();
        self.clear_the_air();
        self.sides.fill(0);
        self.set_habits(|chance| Habits {
            job: u64::MAX,
            grace: u64::MAX,
            start: chance.below(5000),
            idle: 0,
        });
        for place in 0..self.servers.len() {
            let rate = any_rate(&mut self.chance);
            self.servers[place].clock.set_rate(self.now, rate);
            self.servers[place].stopped_until = 0;
            if self.servers[place].node.is_none() {
                self.start(place);
            }
        }
        for at in 0..self.holders.len() {
            if !self.holders[at].is_up {
                self.begin_holder(at, 0);
            }
            self.holders[at].go_on();
            (self.holders[at].stopped_until, self.holders[at].asleep_until) = (0, 0);
            self.wake(at);
        }
        for place in 0..self.servers.len() {
            self.wake_server(place);
        }
        let end = self.now + LONGEST_REST;
        while self.now < end {
            self.run_until(self.now + SECOND / 2)?;
            if self.is_at_rest() {
                return Ok(());
            }
            self.replace_halted();
            if self.now + LONGEST_REST / 2 > end && self.leader().is_none() {
                self.restart_all()?;
            }
        }
        let holders: Vec<String> = self.holders.iter().map(|it| it.tell(self.now)).collect();
        let nodes: Vec<_> = self.servers.iter().map(Server::condition).collect();
        Err(format!("the cluster does not settle: {holders:?}, {nodes:?}"))
    }

    fn is_at_rest(&self) -> bool {
        let is_ready = |place: usize| {
            self.alone.is_some_and(|survivor| survivor != place)
                || self.servers[place].condition() == Some(Condition::Ready)
        };
        self.running().is_some_and(|at| self.holders[at].is_settled(self.now))
            && self.places() == self.holders.len()
            && (0..self.servers.len()).all(is_ready)
            && self.holders.iter().all(|holder| holder.is_in_line(self.now))
    }

    /// The length of the queue on the leader. Places of dead processes remain for a while.
    fn places(&self) -> usize {
        let node = self.leader().and_then(|leader| self.servers[leader].node.as_ref());
        let prefix = Key::new(b"\0lock\0db\0").unwrap_or_default();
        let answer = node.map(|node| node.machine().query(&Query::List { prefix, after: None }));
        if let Some(Answer::Keys { keys, .. }) = answer { keys.len() } else { 0 }
    }

    /// Restarts halted nodes, as an operator would.
    fn replace_halted(&mut self) {
        for place in 0..self.servers.len() {
            if self.servers[place].condition() == Some(Condition::Halted) {
                self.kill(place, 0);
            }
        }
    }

    /// Restarts all nodes without disks, as an operator would after half a minute without a leader.
    fn restart_all(&mut self) -> Verdict {
        if !self.servers[0].has_disk() {
            self.counts.restarts += 1;
            for place in 0..self.servers.len() {
                self.kill(place, 0);
            }
            // They need time to form a cluster.
            self.run_until(self.now + 5 * SECOND)?;
        }
        Ok(())
    }

    /// Checks that nothing is written while the lock is held and others wait for it.
    ///
    /// # Errors
    /// If an entry is written.
    pub fn rest(&mut self, span: u64) -> Verdict {
        let last = |world: &Self| {
            let last = |server: &Server| server.node.as_ref().map(|it| it.raft().last());
            world.servers.iter().filter_map(last).max()
        };
        // First let the leases of dead processes expire.
        self.run_until(self.now + 12 * SECOND)?;
        let before = last(self);
        self.run_until(self.now + span)?;
        let after = last(self);
        if before == after {
            Ok(())
        } else {
            Err(format!("{after:?} was written after {before:?}"))
        }
    }

    fn turn_all(&mut self, place: usize, at: usize) -> Verdict {
        self.wake_server(place);
        self.wake(at);
        self.run_until(self.now)
    }
}

fn weather(chance: &mut Chance) -> Weather {
    if chance.permille(300) {
        return Weather::default();
    }
    Weather { lost: chance.below(300), doubled: chance.below(300), slow: chance.below(100) }
}

/// The deadline for a running command: twice the longest TTL of a lock, plus the time to form a
/// cluster.
const LONGEST_REST: u64 = 80 * SECOND;
