//! Programs on every member can run commands, whichever member leads.

use std::collections::VecDeque;

use coracle::internal::message::{Answer, Message, Reply};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{
    Array, Caller, Checksum, ClientId, ClusterId, Destination, Epoch, Event, MachineEvent, Node,
    NodeId, Options, Raft, RoleName, Ticks, Timing, Volatile,
};

use crate::support::board::Board;
use crate::support::seeded::Random;
use crate::support::sum::Sum;

type Member = Node<Board<Sum>, 4, 4, 8>;

/// Three programs, each with a node and a caller. Ids serve as addresses.
struct Programs {
    now: u64,
    members: Vec<(Member, Caller<Board<Sum>, Random, 64>)>,
    network: VecDeque<(u32, u32, Vec<u8>)>,
    /// The node whose datagrams are all lost.
    cut: Option<u32>,
    /// The loss rate of the other datagrams, in thousandths.
    loss: u64,
    dice: Random,
}

impl Programs {
    fn new(seed: u64, loss: u64) -> Self {
        let member = |id: u32| {
            let mut options =
                Options::new(ClusterId(7), NodeId(id), Timing::from_heartbeat(Ticks(50)));
            options.datagram = 512;
            let others: Vec<_> = (1..=3).filter(|other| *other != id).map(NodeId).collect();
            let random = Random::new(seed * 10 + u64::from(id));
            let raft = Raft::new(&options, &others, Array::zeroed(), random, Checksum).unwrap();
            let node = Member::new(raft, Volatile, Sum(0));
            let random = Random::new(seed * 10 + 5 + u64::from(id));
            let caller = Caller::new(&node, id, Checksum, random, Ticks(10)).unwrap();
            (node, caller)
        };
        let members = (1..=3).map(member).collect();
        let network = VecDeque::new();
        Self { now: 0, members, network, cut: None, loss, dice: Random::new(seed) }
    }

    /// Advances by a millisecond.
    fn turn(&mut self) {
        self.now += 1;
        let mut buffer = [0; 512];
        for (to, from, datagram) in std::mem::take(&mut self.network) {
            let is_lost = self.dice.below(1024) < self.loss;
            if !is_lost && self.cut != Some(to) && self.cut != Some(from) {
                let (node, caller) = &mut self.members[to as usize - 1];
                // It may be stale.
                let _dropped = caller.step(node, from, &datagram);
            }
        }
        for ((node, caller), id) in self.members.iter_mut().zip(1..) {
            node.tell_time(Ticks(self.now));
            while let Some(event) = caller.poll(node, &mut buffer).unwrap() {
                if let Event::Send { to, datagram } = event {
                    let to = match to {
                        Destination::Peer(NodeId(to), _) | Destination::Client(to) => to,
                    };
                    assert_ne!(to, id, "nobody writes to itself over the network");
                    self.network.push_back((to, id, datagram.to_vec()));
                }
            }
        }
    }

    /// Each program adds a number and gets the sum. The sums differ if each command took effect
    /// once.
    fn each_adds(&mut self, who: &[usize], number: u64) -> Vec<u64> {
        for at in who {
            self.members[*at].1.command(&number).unwrap();
        }
        let mut sums = vec![None; who.len()];
        let end = self.now + 20_000;
        while sums.contains(&None) {
            assert!(self.now < end, "no response within 20 s: {sums:?}");
            self.turn();
            for (at, sum) in who.iter().zip(&mut sums) {
                let mut buffer = [0; 512];
                match self.members[*at].1.finished(&mut buffer) {
                    None => {}
                    Some(MachineEvent::Applied { response, .. }) => *sum = Some(response),
                    Some(other) => panic!("{other:?}"),
                }
            }
        }
        let mut sums: Vec<u64> = sums.into_iter().flatten().collect();
        sums.sort_unstable();
        sums
    }

    fn leader(&self) -> Option<usize> {
        self.members.iter().position(|(node, _)| node.raft().role() == RoleName::Leader)
    }
}

#[test]
fn every_member_has_commands_take_effect_once() {
    for (seed, loss) in [(1, 0), (2, 100), (3, 300)] {
        let mut programs = Programs::new(seed, loss);
        for round in 0..20 {
            let before = 15 * round;
            assert_eq!(
                programs.each_adds(&[0, 1, 2], 5),
                [before + 5, before + 10, before + 15],
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_program_sleeps_until_its_node_or_its_command_needs_it() {
    let mut programs = Programs::new(1, 0);
    programs.each_adds(&[0, 1, 2], 1);
    (0..200).for_each(|_| programs.turn());
    for (node, caller) in &mut programs.members {
        let idle = caller.next_timeout(node);
        assert_eq!(idle, node.next_timeout());
        assert!(idle > Some(Ticks(0)));
        caller.command(&1).unwrap();
        assert_eq!(caller.next_timeout(node), Some(Ticks(0)));
    }
}

#[test]
fn a_command_finds_the_next_leader() {
    for seed in 0..10 {
        let mut programs = Programs::new(seed, 0);
        programs.each_adds(&[0, 1, 2], 1);
        let leader = programs.leader().unwrap();
        let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
        programs.cut = Some(u32::try_from(leader).unwrap() + 1);
        assert_eq!(programs.each_adds(&others, 1), [4, 5]);
        // The old leader's program learns that too, and sees the current state.
        programs.members[leader].1.query(&()).unwrap();
        (0..500).for_each(|_| programs.turn());
        let mut buffer = [0; 512];
        assert_eq!(programs.members[leader].1.finished(&mut buffer), None, "it is cut off");
        programs.cut = None;
        let answer = loop {
            programs.turn();
            assert!(programs.now < 60_000);
            if let Some(event) = programs.members[leader].1.finished(&mut buffer) {
                let MachineEvent::Answered { answer, .. } = event else { panic!("{event:?}") };
                break answer.read::<u64>();
            }
        };
        assert_eq!(answer, Some(5));
    }
}

/// Each start of a program opens a session, and the table has four.
#[test]
fn an_idle_program_loses_no_command_after_eight_resets_of_another() {
    for idle in 0..3 {
        let (mut programs, other) = (Programs::new(1, 0), (idle + 1) % 3);
        assert_eq!(programs.each_adds(&[idle], 1), [1]);
        for reset in 0..8 {
            let (node, caller) = &mut programs.members[other];
            let (own, random) = (node.raft().member().id.0, Random::new(100 + reset));
            *caller = Caller::new(node, own, Checksum, random, Ticks(10)).unwrap();
            programs.each_adds(&[other], 1);
            (0..50).for_each(|_| programs.turn());
        }
        assert_eq!(programs.each_adds(&[idle], 1), [10]);
    }
}

/// It would look as if the command had been accepted.
#[test]
fn an_answer_to_another_client_is_dropped_with_an_error() {
    let mut programs = Programs::new(1, 0);
    let (node, caller) = &mut programs.members[0];
    let route = ClientRoute { cluster: ClusterId(7), epoch: Epoch(0), client: ClientId(77) };
    let header = Header { number: 1, route: Route::Client(route) };
    let reply = Reply { echo: 1, from: NodeId(2), answer: Answer::Busy };
    let mut buffer = [0; 100];
    let length = wire::encode(&header, &Message::Reply(reply), &Checksum, &mut buffer).unwrap();
    assert!(caller.step(node, 2, &buffer[..length]).is_err());
}
