//! A witness that keeps its vote in flash, beside two servers.

use std::collections::VecDeque;

use coracle::{
    Array, Checksum, Destination, NodeId, Options, Output, Raft, RoleName, Ticks, Timing,
    WITNESS_RECORD, Witness, WitnessEvent,
};
use coracle_flash::LastRecord;
use rand_core::SeedableRng;

use crate::nor::Nor;
use crate::script::{Chance, IDENTITY};

type Chip = Nor<1, 8, 512>;
type Server = Raft<Array<16_384, 256>, Chance, Checksum, 4>;
type Third = Witness<u8, Chance, Checksum, 4>;

fn options(id: u32) -> (Options, [NodeId; 2]) {
    let options = Options::new(IDENTITY.cluster, NodeId(id), Timing::from_heartbeat(Ticks(10)));
    let others = if id == 1 {
        [2, 3]
    } else if id == 2 {
        [1, 3]
    } else {
        [1, 2]
    };
    (options, others.map(NodeId))
}

/// The board: its witness and its flash.
struct Board {
    chip: Chip,
    store: LastRecord<Chip, WITNESS_RECORD>,
    witness: Third,
    /// How many records it has written.
    written: u32,
}

impl Board {
    fn start(chip: &Chip, seed: u64) -> Self {
        let (store, record) = LastRecord::open(chip.clone(), 0..2048, IDENTITY).unwrap();
        let (options, others) = options(3);
        let random = Chance::seed_from_u64(seed);
        let record = record.as_ref().map(|record| &record[..]);
        let witness = Witness::recover(&options, &others, record, random, Checksum).unwrap();
        Self { chip: chip.clone(), store, witness, written: 0 }
    }
}

struct World {
    servers: [Server; 2],
    /// Which of them is gone.
    gone: Option<u32>,
    board: Board,
}

impl World {
    fn new(chip: &Chip) -> Self {
        let server = |id: u32| {
            let (options, others) = options(id);
            let random = Chance::seed_from_u64(u64::from(id));
            Raft::new(&options, &others, Array::zeroed(), random, Checksum).unwrap()
        };
        Self { servers: [server(1), server(2)], gone: None, board: Board::start(chip, 3) }
    }

    fn pass(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.servers.iter_mut().for_each(|server| server.tick(Ticks(1)));
            self.board.witness.tick(Ticks(1));
            let mut network = VecDeque::new();
            self.work(&mut network);
            while let Some((from, to, datagram)) = network.pop_front() {
                if self.gone == Some(from) || self.gone == Some(to) {
                    continue;
                }
                if to == 3 {
                    let from = u8::try_from(from).unwrap();
                    let _dropped = self.board.witness.receive(from, &datagram);
                } else {
                    let place = usize::try_from(to).unwrap() - 1;
                    let _dropped = self.servers[place].receive(&datagram);
                }
                self.work(&mut network);
            }
        }
    }

    fn work(&mut self, network: &mut VecDeque<(u32, u32, Vec<u8>)>) {
        let mut buffer = [0; 1200];
        for (id, server) in (1..).zip(&mut self.servers) {
            while let Some(output) = server.poll() {
                match output {
                    Output::Transmit(transmit) => {
                        let NodeId(to) = transmit.to();
                        let length = transmit.write(&mut buffer).unwrap();
                        network.push_back((id, to, buffer[..length].to_vec()));
                    }
                    Output::Persist(persist) => persist.done(),
                    Output::Apply(apply) => apply.done(),
                    other => panic!("{other:?}"),
                }
            }
        }
        let Board { store, witness, written, .. } = &mut self.board;
        while let Some(event) = witness.poll(&mut buffer).unwrap() {
            match event {
                WitnessEvent::Store(record) => {
                    store.write(&record).unwrap();
                    witness.stored();
                    *written += 1;
                }
                WitnessEvent::Send { to: Destination::Peer(NodeId(to), _), datagram } => {
                    network.push_back((3, to, datagram.to_vec()));
                }
                WitnessEvent::Send { to: Destination::Client(_), .. } => panic!("no client"),
            }
        }
    }

    fn leader(&self) -> u32 {
        let leads = |id: &u32| {
            let server = &self.servers[usize::try_from(*id).unwrap() - 1];
            self.gone != Some(*id) && server.role() == RoleName::Leader
        };
        (1..=2).find(leads).expect("a leader")
    }

    /// Has the leader take a command, and says whether it is committed soon.
    fn commits(&mut self) -> bool {
        let leader = usize::try_from(self.leader()).unwrap() - 1;
        let index = self.servers[leader].propose(b"a command").unwrap().index;
        self.pass(200);
        self.servers[leader].commit() >= index
    }
}

#[test]
fn a_witness_writes_only_while_it_is_needed_and_goes_on_after_each_restart() {
    let chip = Chip::new(4);
    let mut world = World::new(&chip);
    world.pass(1000);
    assert!(world.commits());
    let written = chip.steps();
    for _command in 0..20 {
        assert!(world.commits());
    }
    assert_eq!(chip.steps(), written, "nothing is written while both servers are there");

    let leader = world.leader();
    world.gone = Some(3 - leader);
    for restart in 0..20 {
        assert!(world.commits(), "restart {restart}");
        let (before, member) = (world.board.witness.seen(), world.board.witness.member());
        assert!(before.index.0 > 20);
        world.board = Board::start(&world.board.chip.copy(), restart + 10);
        let witness = &world.board.witness;
        assert_eq!((witness.seen(), witness.member()), (before, member));
    }

    // The server that lacks all of that gets no vote, and the other one leads on when it is back.
    world.gone = Some(leader);
    world.pass(2000);
    let other = &world.servers[usize::try_from(2 - leader).unwrap()];
    assert_ne!(other.role(), RoleName::Leader);
    world.gone = None;
    world.pass(1000);
    assert!(world.commits());
}

/// docs/embed/boards.md counts on these figures.
#[test]
fn a_witness_writes_two_records_for_an_election_and_one_for_each_command_without_a_server() {
    let mut world = World::new(&Chip::new(4));
    let mut written = 0;
    let mut since = |world: &World| {
        let before = std::mem::replace(&mut written, world.board.written);
        world.board.written - before
    };
    world.pass(1000);
    assert_eq!(since(&world), 2, "it has joined");
    for round in 0..10 {
        world.gone = Some(world.leader());
        world.pass(500);
        assert_eq!(since(&world), 2, "round {round}: another server leads");
        (0..10).for_each(|_| assert!(world.commits()));
        assert_eq!(since(&world), 10, "round {round}");
        world.gone = None;
        world.pass(500);
        world.gone = Some(3 - world.leader());
        world.pass(500);
        world.gone = None;
        world.pass(500);
        assert_eq!(since(&world), 0, "round {round}: a follower was away while there was nothing");
    }
}
