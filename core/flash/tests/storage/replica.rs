//! Replicas on flash and in retained memory: their starts, and the outcomes of their requests.

use std::time::Duration;

use coracle::{
    Config, Destination, OpenError, Replica, ReplicaEvent, StartError, State, Unanswered,
};
use coracle_flash::{Flash, FlashError, Layout, Ram, Ring};
use serde::{Deserialize, Serialize};

use crate::nor::{Ageing, Nor};

#[derive(Default, Serialize, Deserialize)]
struct Sum(u64);

impl State for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, number: u64) -> u64 {
        self.0 += number;
        self.0
    }
}

type Chip = Nor<1, 4, 1024>;
type Member<F> = Replica<Sum, Flash<F>, usize>;
type Outcome = ReplicaEvent<'static, usize, u64>;

const RING: Ring = Ring::new(Layout::new(0..32 << 10, 4096), 32 << 10);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Trio {
    chips: Vec<Chip>,
    members: Vec<Member<Chip>>,
    now: Duration,
    boots: u64,
    cut: Option<usize>,
    flying: Vec<(usize, usize, Vec<u8>)>,
    outcomes: Vec<Outcome>,
}

impl Trio {
    /// Returns a cluster in which a follower has added 1, and that follower's place.
    fn new() -> (Self, usize) {
        let mut trio = Self { chips: (0..3).map(|_| Chip::new(32)).collect(), ..Self::default() };
        trio.members = (0..3).map(|place| trio.boot(place)).collect();
        trio.run(SECOND);
        let follower = trio.members[0].node().raft().leader().unwrap().0 as usize % 3;
        assert_eq!(trio.add(follower, 1), [ReplicaEvent::Done(1)]);
        (trio, follower)
    }

    fn boot(&mut self, place: usize) -> Member<Chip> {
        self.boots += 1;
        let config = Config::new([1, 2, 3][place], &[1, 2, 3], self.boots);
        Member::start(config, (self.chips[place].clone(), RING), Sum(0)).unwrap()
    }

    fn add(&mut self, place: usize, number: u64) -> Vec<Outcome> {
        self.members[place].command(&number, SECOND).unwrap();
        self.run(SECOND)
    }

    /// Runs a command, and returns at once, so that the next one need not check its session.
    fn warm_up(&mut self, place: usize) {
        self.members[place].command(&0, SECOND).unwrap();
        assert_eq!(self.run(SECOND / 100), [ReplicaEvent::Done(1)]);
    }

    fn run(&mut self, span: Duration) -> Vec<Outcome> {
        for _ in 0..span.as_millis() {
            self.now += Duration::from_millis(1);
            let arrived = std::mem::take(&mut self.flying);
            (0..3).for_each(|place| self.turn(place, &arrived));
        }
        std::mem::take(&mut self.outcomes)
    }

    fn turn(&mut self, place: usize, arrived: &[(usize, usize, Vec<u8>)]) {
        let member = &mut self.members[place];
        member.tick(self.now);
        for (from, _, datagram) in arrived.iter().filter(|(_, to, _)| *to == place) {
            let _counted = member.step(*from, datagram);
        }
        while let Some(event) = member.poll(&mut [0; 1200]).unwrap() {
            match event {
                ReplicaEvent::Send { to, datagram } => {
                    let to = match to {
                        Destination::Peer(id, _) => id.0 as usize - 1,
                        Destination::Client(client) => client,
                    };
                    if self.cut.is_none_or(|cut| cut != place && cut != to) {
                        self.flying.push((place, to, datagram.to_vec()));
                    }
                }
                ReplicaEvent::Done(sum) => self.outcomes.push(ReplicaEvent::Done(sum)),
                ReplicaEvent::Read => self.outcomes.push(ReplicaEvent::Read),
                ReplicaEvent::Unknown(why) => self.outcomes.push(ReplicaEvent::Unknown(why)),
                ReplicaEvent::NothingHappened(why) => {
                    self.outcomes.push(ReplicaEvent::NothingHappened(why));
                }
                ReplicaEvent::Node(_) => {}
            }
        }
        assert!(self.cut != Some(place) || !member.next_timeout().is_zero(), "it would spin");
    }
}

#[test]
fn a_command_on_a_member_that_is_cut_off_ends_at_its_deadline_and_is_not_sent_later() {
    let (mut trio, follower) = Trio::new();
    trio.warm_up(follower);
    trio.cut = Some(follower);
    assert_eq!(trio.add(follower, 10), [ReplicaEvent::Unknown(Unanswered::Deadline)]);
    // By now it knows no leader, and sends nothing.
    assert_eq!(trio.add(follower, 100), [ReplicaEvent::NothingHappened(Unanswered::Deadline)]);
    trio.cut = None;
    assert_eq!(trio.run(3 * SECOND), []);
    assert_eq!(trio.add(follower, 2), [ReplicaEvent::Done(3)]);
}

#[test]
fn a_response_that_arrives_after_the_deadline_is_not_reported() {
    // The round trip through the leader and a follower takes four turns, after the one that sends.
    for (turns, outcome) in
        [(5, ReplicaEvent::Unknown(Unanswered::Deadline)), (6, ReplicaEvent::Done(3))]
    {
        let (mut trio, follower) = Trio::new();
        trio.warm_up(follower);
        trio.members[follower].command(&2, Duration::from_millis(turns)).unwrap();
        assert_eq!(trio.members[follower].command(&2, SECOND), Err(StartError::Busy));
        assert_eq!(trio.run(SECOND), [outcome]);
        assert_eq!(trio.members[follower].state().unwrap().0, 3);
    }
}

#[test]
fn a_read_waits_for_a_majority_and_then_sees_every_command() {
    let (mut trio, follower) = Trio::new();
    trio.cut = Some(follower);
    assert_eq!(trio.add((follower + 1) % 3, 2), [ReplicaEvent::Done(3)]);
    trio.members[follower].read(SECOND).unwrap();
    assert_eq!(trio.run(SECOND), [ReplicaEvent::NothingHappened(Unanswered::Deadline)]);
    trio.members[follower].read(SECOND).unwrap();
    trio.cut = None;
    let outcome = std::iter::repeat_with(|| trio.run(SECOND / 1000)).flatten().next();
    assert_eq!((outcome, trio.members[follower].state().unwrap().0), (Some(ReplicaEvent::Read), 3));
}

#[test]
fn a_member_whose_session_was_displaced_while_it_was_idle_gets_its_response() {
    let (mut trio, idle) = Trio::new();
    let other = (idle + 1) % 3;
    for sum in 2..12 {
        trio.members[other] = trio.boot(other);
        trio.run(SECOND);
        assert_eq!(trio.add(other, 1), [ReplicaEvent::Done(sum)]);
    }
    assert_eq!(trio.add(idle, 1), [ReplicaEvent::Done(12)]);
}

#[test]
fn a_member_that_slept_while_its_session_was_displaced_gets_its_response() {
    let (mut trio, asleep) = Trio::new();
    let other = (asleep + 1) % 3;
    trio.cut = Some(asleep);
    for sum in 2..12 {
        trio.members[other] = trio.boot(other);
        trio.run(SECOND);
        assert_eq!(trio.add(other, 1), [ReplicaEvent::Done(sum)]);
    }
    trio.cut = None;
    assert_eq!(trio.add(asleep, 1), [ReplicaEvent::Done(12)]);
}

#[test]
fn flash_that_is_unreadable_or_another_members_is_no_blank_start() {
    let (trio, _) = Trio::new();
    let start =
        |id, chip| Member::start(Config::new(id, &[1, 2, 3], 7), (chip, RING), Sum(0)).err();
    let foreign = OpenError::Storage(coracle_flash::StartError::Flash(FlashError::Foreign));
    assert_eq!(start(1, trio.chips[0].copy()), None);
    assert_eq!(start(2, trio.chips[0].copy()), Some(foreign));
    assert_eq!(start(4, Chip::new(32)), Some(OpenError::NotListed));
    let unreadable = trio.chips[0].copy();
    unreadable.age(Ageing { failing_reads: 0..u64::MAX, ..Ageing::default() });
    assert!(matches!(start(1, unreadable), Some(OpenError::Storage(_))));
}

#[test]
fn a_state_that_has_lost_a_field_does_not_start() {
    #[derive(Default, Serialize, Deserialize)]
    struct Shorter;

    impl State for Shorter {
        type Command = u64;
        type Response = u64;

        fn apply(&mut self, number: u64) -> u64 {
            number
        }
    }

    let mut memory = vec![0; 16 << 10];
    // Enough for a snapshot.
    assert_eq!((1..=40).filter_map(|seed| add_in(&mut memory, seed)).last(), Some(200));
    let (config, medium) = (Config::new(1, &[1], 41), Ram::medium(&mut memory[..]));
    let started = Replica::<Shorter, Flash<_>, usize>::start(config, medium, Shorter);
    assert!(matches!(started, Err(OpenError::Snapshot(_))));
}

/// Starts a cluster of one, adds 5 and returns the sum.
fn add_in(memory: &mut [u8], seed: u64) -> Option<u64> {
    let mut member = Member::start(Config::new(1, &[1], seed), Ram::medium(memory), Sum(0)).ok()?;
    member.command(&5, SECOND).unwrap();
    for now in 0..1000 {
        member.tick(Duration::from_millis(now));
        while member.poll(&mut [0; 1200]).unwrap().is_some() {}
    }
    Some(member.state().unwrap().0)
}

#[test]
fn memory_is_blank_only_if_it_is_zero() {
    let mut memory = vec![0; 16 << 10];
    assert_eq!([1, 2, 3].map(|seed| add_in(&mut memory, seed)), [5, 10, 15].map(Some));
    // Other code may overwrite the start of the memory, and leave the mark at its end.
    let overwritten = |start: &[u8]| [start, &memory[start.len()..]].concat();
    assert_eq!(add_in(&mut overwritten(&[0xff; 16_376]), 1), None);
    for seed in 0..50 {
        let noise = Chip::new(16);
        noise.fill(seed);
        assert_eq!(add_in(&mut overwritten(&noise.bytes()[..16_376]), 1), None, "seed {seed}");
        assert_eq!(add_in(&mut noise.bytes(), 1), None, "seed {seed}");
    }
    assert_eq!(add_in(&mut [0xff; 16 << 10], 1), None);
    assert_eq!(add_in(&mut [0; 8 << 10], 1), None);
}
