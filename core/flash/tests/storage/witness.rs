//! A witness that keeps its vote in flash, beside two servers.

use coracle::{Checksum, Destination, RoleName, Ticks, WITNESS_RECORD, Witness, WitnessEvent};
use coracle_flash::LastRecord;

use crate::kit::cluster::{HEARTBEAT, Nodes, options};
use crate::kit::{self, disk::Medium, seeded::Random, sum::Sum};
use crate::nor::Nor;
use crate::script::IDENTITY;

type Chip = Nor<1, 8, 512>;
type Third = Witness<usize, Random, Checksum, 4>;

/// The witness's place in the cluster.
const WITNESS: usize = 2;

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
        let (options, others) = options(WITNESS);
        let random = Random::new(seed);
        let record = record.as_ref().map(|record| &record[..]);
        let witness = Witness::recover(&options, &others, record, random, Checksum).unwrap();
        Self { chip: chip.clone(), store, witness, written: 0 }
    }
}

struct World {
    servers: Nodes<kit::board::Board<Sum, Medium, 16_384, 256>, 4>,
    board: Board,
}

impl World {
    fn new(chip: &Chip) -> Self {
        let mut servers = Nodes::new(1);
        servers.attach(WITNESS);
        (0..2).for_each(|place| servers.start(place, true));
        Self { servers, board: Board::start(chip, 3) }
    }

    fn beats(&mut self, count: u64) {
        let Self { servers, board: Board { store, witness, written, .. } } = self;
        let end = servers.now + count * HEARTBEAT;
        while servers.now < end {
            let before = servers.now;
            servers.step(end).unwrap();
            witness.tick(Ticks(servers.now - before));
            while let Some(packet) = servers.receive(WITNESS) {
                let _dropped = witness.step(packet.from, &packet.datagram);
            }
            while let Some(event) = witness.poll(&mut [0; 1200]).unwrap() {
                match event {
                    WitnessEvent::Store(record) => {
                        store.write(&record).unwrap();
                        witness.stored();
                        *written += 1;
                    }
                    WitnessEvent::Send { to: Destination::Peer(to, _), datagram } => {
                        servers.send(WITNESS, to, datagram);
                    }
                    WitnessEvent::Send { to: Destination::Client(_), .. } => panic!("no client"),
                }
            }
        }
    }

    fn isolate(&mut self, server: Option<usize>) {
        self.servers.network.isolated = server;
    }

    fn leader(&self) -> usize {
        self.servers
            .running()
            .position(|it| it.raft().role() == RoleName::Leader)
            .expect("a leader")
    }

    /// Proposes a command, and returns whether it is committed soon.
    fn commits(&mut self) -> bool {
        let leader = self.leader();
        let index = self.servers.node(leader).propose(&1).unwrap().index;
        self.servers.settle();
        self.beats(20);
        self.servers.node(leader).raft().commit() >= index
    }
}

#[test]
fn a_witness_writes_only_while_it_is_needed_and_goes_on_after_each_restart() {
    let chip = Chip::new(4);
    let mut world = World::new(&chip);
    world.beats(100);
    assert!(world.commits());
    let written = chip.steps();
    for _command in 0..20 {
        assert!(world.commits());
    }
    assert_eq!(chip.steps(), written, "nothing is written while both servers are there");

    let leader = world.leader();
    world.isolate(Some(1 - leader));
    for restart in 0..20 {
        assert!(world.commits(), "restart {restart}");
        let (before, member) = (world.board.witness.seen(), world.board.witness.member());
        assert!(before.index.0 > 20);
        world.board = Board::start(&world.board.chip.copy(), restart + 10);
        let witness = &world.board.witness;
        assert_eq!((witness.seen(), witness.member()), (before, member));
    }

    // The server that lacks those entries gets no vote, and the other leads again when it returns.
    world.isolate(Some(leader));
    world.beats(200);
    let other = world.servers.node(1 - leader).raft();
    assert_ne!(other.role(), RoleName::Leader);
    world.isolate(None);
    world.beats(100);
    assert!(world.commits());
}

/// docs/embed/boards.md relies on these figures.
#[test]
fn a_witness_writes_two_records_for_an_election_and_one_for_each_command_without_a_server() {
    let mut world = World::new(&Chip::new(4));
    let mut written = 0;
    let mut since = |world: &World| {
        let before = std::mem::replace(&mut written, world.board.written);
        world.board.written - before
    };
    world.beats(100);
    assert_eq!(since(&world), 2, "it has joined");
    for round in 0..10 {
        world.isolate(Some(world.leader()));
        world.beats(50);
        assert_eq!(since(&world), 2, "round {round}: another server leads");
        (0..10).for_each(|_| assert!(world.commits()));
        assert_eq!(since(&world), 10, "round {round}");
        world.isolate(None);
        world.beats(50);
        world.isolate(Some(1 - world.leader()));
        world.beats(50);
        world.isolate(None);
        world.beats(50);
        assert_eq!(since(&world), 0, "round {round}: a follower was away while there was nothing");
    }
}
