//! Random walks of some contenders whose clocks drift, whose machines sleep, and whose questions are lost, late or
//! answered by a cluster with other leaders or in another epoch.

use std::time::Duration;

use coracle::Epoch;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::super::{Ask, Contender, DEFAULT_HOLD, LockStatus, Next, Question, Trouble};
use super::cluster::{Cluster, Told};
use super::{LONG, SPAN};
use crate::STANDARD_CAPACITY;

struct Client {
    contender: Contender,
    /// The rate of its clock.
    rate: f64,
    asleep_until: Duration,
    question: Option<Asked>,
    /// A command that it has given up, and that may still arrive before its next one; and the epoch of that.
    late: Option<(Ask, Epoch)>,
    token: Option<u64>,
}

struct Asked {
    question: Question,
    /// By the clock of the client.
    sent: Duration,
    epoch: Epoch,
    told: Option<Told>,
}

struct Walk {
    cluster: Cluster,
    /// For how long a lock is held without a renewal.
    span: Duration,
    clients: Vec<Client>,
    random: SplitMix64,
    last_token: u64,
    /// The number of times that the lock was acquired.
    held: usize,
}

impl Walk {
    fn new(seed: u64, span: Duration) -> Self {
        let mut walk = Self {
            cluster: Cluster::new(STANDARD_CAPACITY),
            span,
            clients: Vec::new(),
            random: SplitMix64::seed_from_u64(seed),
            last_token: 0,
            held: 0,
        };
        walk.cluster.rate = walk.rate();
        for _ in 0..3 {
            let client = walk.client();
            walk.clients.push(client);
        }
        walk
    }

    fn client(&mut self) -> Client {
        // Only long spans must be the same.
        let is_short = self.span <= DEFAULT_HOLD && self.draw(3) == 0;
        let span = if is_short { super::SHORT } else { self.span };
        let contender = Contender::new("a lock", "", self.draw(u64::MAX), span).unwrap();
        Client {
            contender,
            rate: self.rate(),
            asleep_until: Duration::ZERO,
            question: None,
            late: None,
            token: None,
        }
    }

    /// A number below this one.
    fn draw(&mut self, below: u64) -> u64 {
        self.random.next_u64() % below
    }

    fn rate(&mut self) -> f64 {
        [0.99, 1.0, 1.01][usize::try_from(self.draw(3)).unwrap()]
    }

    fn step(&mut self, is_calm: bool) {
        let longest = [5, 100, 2000][usize::try_from(self.draw(3)).unwrap()];
        let pause = Duration::from_millis(self.draw(longest));
        self.cluster.pass(if is_calm { pause / 20 } else { pause });
        match self.draw(400) {
            _ if is_calm => {}
            0 => self.cluster.form_anew(false),
            1 => self.cluster.form_anew(true),
            2..12 => self.cluster.change_leader(),
            _ => {}
        }
        for place in 0..self.clients.len() {
            self.step_of(place, is_calm);
        }
        let holders = self.clients.iter().filter(|client| client.holds(self.cluster.now));
        assert!(holders.count() <= 1, "two hold the lock at {:?}", self.cluster.now);
    }

    fn step_of(&mut self, place: usize, is_calm: bool) {
        let now = self.cluster.now;
        if !is_calm && self.draw(300) == 0 {
            self.clients[place].asleep_until = now + Duration::from_millis(self.draw(25_000));
        }
        let (is_slow, is_lost) = (!is_calm && self.draw(3) == 0, !is_calm && self.draw(10) == 0);
        let leaves = self.draw(if is_calm { 20 } else { 60 }) == 0;
        let client = &mut self.clients[place];
        if now < client.asleep_until || is_slow {
            return;
        }
        client.go_on(&mut self.cluster, is_lost);
        let stand = client.contender.stand(now.mul_f64(client.rate));
        if let LockStatus::Held(held) = stand
            && client.token != Some(held.token)
        {
            assert!(held.token > self.last_token, "{held:?} after {}", self.last_token);
            assert_eq!(client.token, None);
            client.token = Some(held.token);
            self.last_token = held.token;
            self.held += 1;
        }
        if leaves && matches!(stand, LockStatus::Held(_) | LockStatus::Lost(_)) {
            client.contender.leave();
        }
        let has_left = stand == LockStatus::Left && client.question.is_none();
        if has_left && client.contender.next(now.mul_f64(client.rate)) == Next::Nothing {
            self.clients[place] = self.client();
        }
    }
}

impl Client {
    fn holds(&self, now: Duration) -> bool {
        matches!(self.contender.stand(now.mul_f64(self.rate)), LockStatus::Held(_))
    }

    /// Asks, has the cluster hear it, or takes the answer.
    fn go_on(&mut self, cluster: &mut Cluster, is_lost: bool) {
        let now = cluster.now.mul_f64(self.rate);
        let Some(mut asked) = self.question.take() else {
            if let Next::Ask(question) = self.contender.next(now) {
                let epoch = cluster.epoch();
                self.question = Some(Asked { question, sent: now, epoch, told: None });
            }
            return;
        };
        let is_command = matches!(asked.question.ask, Ask::Command(_));
        if now.saturating_sub(asked.sent) > asked.question.longest {
            if is_command {
                self.late = Some((asked.question.ask, asked.epoch));
            }
            return self.contender.take(Err(Trouble::Unanswered), asked.sent, now);
        }
        if let Some(told) = asked.told.take_if(|_| !is_lost) {
            return self.contender.take(told.reply(), asked.sent, now);
        }
        if asked.told.is_none() {
            if let Some((late, _)) = self.late.take_if(|(_, epoch)| *epoch == cluster.epoch()) {
                cluster.answer(&late);
            }
            // The session of a command is of its epoch, and that of a renewal.
            if asked.epoch != cluster.epoch() {
                return self.contender.take(Err(Trouble::FormedAnew), asked.sent, now);
            }
            asked.told = Some(cluster.answer(&asked.question.ask));
        }
        self.question = Some(asked);
    }
}

#[test]
fn no_two_hold_a_lock_and_each_token_is_above_all_before() {
    let mut held = 0;
    for seed in 0..450 {
        println!("seed {seed}");
        let span = if seed % 3 == 0 { LONG } else { SPAN };
        let mut walk = Walk::new(seed, span);
        (0..1500).for_each(|_| walk.step(false));
        // Once the faults stop, a contender soon gets the lock.
        let before = (walk.held, walk.cluster.now);
        while walk.held == before.0 {
            walk.step(true);
            assert!(walk.cluster.now - before.1 < span * 6, "nobody gets the lock any more");
        }
        held += walk.held;
    }
    assert!(held > 3000, "{held} times");
}
