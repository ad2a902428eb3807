//! `receive` on each type of the core: two nodes, a witness, a caller and two clients.

use coracle::{
    Array, BadSnapshot, Caller, Checksum, Client, ClientDropped, ClientEvent, ClientOptions,
    ClusterId, Destination, Dropped, Event, Full, MachineClient, MachineEvent, Node, NodeId,
    Options, Outcome, Platform, Raft, Received, Server, Sink, Source, StateMachine, Ticks, Timing,
    Volatile, Witness, WitnessEvent,
};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus as Random;

#[derive(Default)]
struct Sum(u8);

impl StateMachine for Sum {
    type Command<'a> = u8;
    type Response = u8;
    type Query = ();
    type Answer<'a> = u8;

    fn apply(&mut self, more: u8) -> u8 {
        self.0 += more;
        self.0
    }

    fn query(&self, (): &()) -> u8 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[self.0])
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        source.read(std::slice::from_mut(&mut self.0))
    }
}

struct Board;

impl Platform for Board {
    type Memory = Array<4096, 64>;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Volatile;
    type Machine = Sum;
    type Address = u32;
}

const CLUSTER: ClusterId = ClusterId(7);
const WITNESS: u32 = 3;
const CLIENT: u32 = 4;
const TYPED: u32 = 5;

fn options(id: u32) -> Options {
    Options::new(CLUSTER, NodeId(id), Timing::from_heartbeat(Ticks(10)))
}

fn others(id: u32) -> Vec<NodeId> {
    (1..=3).filter(|other| *other != id).map(NodeId).collect()
}

fn random(seed: u32) -> Random {
    Random::seed_from_u64(seed.into())
}

fn raft(id: u32) -> Raft<Array<4096, 64>, Random, Checksum, 4> {
    Raft::new(&options(id), &others(id), Array::zeroed(), random(id), Checksum).unwrap()
}

fn client(address: u32) -> Client<u32, Checksum, Random, 2, 64> {
    let servers = [1, 2].map(|address| Server { address, id: Some(NodeId(address)) });
    Client::new(ClientOptions::new(CLUSTER, Ticks(20)), &servers, random(address), Checksum)
        .unwrap()
}

fn address(to: Destination<u32>) -> u32 {
    match to {
        Destination::Peer(NodeId(id), _) => id,
        Destination::Client(address) => address,
    }
}

#[test]
fn a_bare_raft_receives_the_datagram_of_another() {
    let (mut first, mut second) = (raft(1), raft(2));
    let (mut buffer, mut received) = ([0; 1200], 0);
    first.tick(Ticks(10));
    while let Some(output) = first.poll() {
        match output {
            coracle::Output::Transmit(transmit) => {
                let (to, length) = (transmit.to(), transmit.write(&mut buffer).unwrap());
                let outcome: Result<Received<'_>, Dropped> = second.receive(&buffer[..length]);
                assert_eq!(outcome.is_ok(), to == NodeId(2));
                received += usize::from(outcome.is_ok());
            }
            coracle::Output::Persist(persist) => persist.done(),
            other => panic!("{other:?}"),
        }
    }
    assert!(received > 0);
}

#[test]
fn nodes_a_witness_a_caller_and_clients_receive_each_other() {
    let [mut first, mut second] =
        [1, 2].map(|id| Node::<Board, 4, 4, 4>::new(raft(id), Volatile, Sum::default()));
    let mut caller = Caller::<_, _, 64>::new(&first, 1, Checksum, random(9), Ticks(20)).unwrap();
    let witness = Witness::new(&options(WITNESS), &others(WITNESS), random(WITNESS), Checksum);
    let mut witness: Witness<u32, Random, Checksum, 4> = witness.unwrap();
    let mut plain = client(CLIENT);
    let mut typed: MachineClient<Sum, u32, Checksum, Random, 2, 64> =
        MachineClient::new(client(TYPED));
    caller.command(&1).unwrap();
    plain.command(&[2]).unwrap();
    typed.command(&4).unwrap();

    let (mut buffer, mut sums) = ([0; 1200], Vec::new());
    for now in (0..1000).map(Ticks) {
        let mut network = Vec::new();
        let mut send = |from: u32, to: u32, bytes: &[u8]| network.push((from, to, bytes.to_vec()));
        first.tell_time(now);
        second.tell_time(now);
        witness.tell_time(now);
        plain.tell_time(now);
        typed.tell_time(now);
        while let Some(event) = caller.poll(&mut first, &mut buffer).unwrap() {
            if let Event::Send { to, datagram } = event {
                send(1, address(to), datagram);
            }
        }
        if let Some(MachineEvent::Applied { response, .. }) = caller.finished(&mut buffer) {
            sums.push(response);
        }
        while let Some(event) = second.poll(&mut buffer).unwrap() {
            if let Event::Send { to, datagram } = event {
                send(2, address(to), datagram);
            }
        }
        while let Some(event) = witness.poll(&mut buffer).unwrap() {
            match event {
                WitnessEvent::Store(_) => witness.stored(),
                WitnessEvent::Send { to, datagram } => send(WITNESS, address(to), datagram),
            }
        }
        while let Some(event) = plain.poll(&mut buffer) {
            match event {
                ClientEvent::Send { to, datagram } => send(CLIENT, to, datagram),
                ClientEvent::Finished { outcome: Outcome::Applied { response, .. }, .. } => {
                    sums.push(response[0]);
                }
                ClientEvent::Finished { outcome, .. } => panic!("{outcome:?}"),
            }
        }
        while let Some(event) = typed.poll(&mut buffer) {
            match event {
                MachineEvent::Send { to, datagram } => send(TYPED, to, datagram),
                MachineEvent::Applied { response, entry: _ } => sums.push(response),
                MachineEvent::Answered { answer: _, index: _ } => panic!("nothing was asked"),
                MachineEvent::Ended(outcome) => panic!("{outcome:?}"),
            }
        }
        for (from, to, datagram) in network {
            match to {
                1 => {
                    let _: Result<(), Dropped> = caller.receive(&mut first, from, &datagram);
                }
                2 => {
                    let _: Result<(), Dropped> = second.receive(from, &datagram);
                }
                WITNESS => {
                    let _: Result<Option<NodeId>, Dropped> = witness.receive(from, &datagram);
                }
                CLIENT => {
                    let _: Result<(), ClientDropped> = plain.receive(from, &datagram);
                }
                _ => {
                    let _: Result<(), ClientDropped> = typed.receive(from, &datagram);
                }
            }
        }
    }
    assert_eq!((sums.len(), sums.iter().max()), (3, Some(&7)));
    assert_eq!((first.machine().0, second.machine().0), (7, 7));
    assert!(witness.leader().is_some());
}
