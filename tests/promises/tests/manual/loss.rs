//! `docs/use/loss.md`. Its test of processes is in `host/tests/processes/promises/programs.rs`.

use std::time::Duration;

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_testing::{Faults, MachineSimulation, Relay, UdpCluster};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tickets {
    pub issued: u32,
    pub served: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    Draw,
    Serve,
}

impl StateMachine for Tickets {
    type Command<'a> = Command;
    type Response = u32;
    type Query = ();
    type Answer<'a> = u32;

    fn apply(&mut self, command: Command) -> u32 {
        match command {
            Command::Draw => self.issued += 1,
            Command::Serve => self.served = self.issued.min(self.served + 1),
        }
        self.issued
    }

    fn query(&self, (): &()) -> u32 {
        self.served
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write([self.issued, self.served].map(u32::to_le_bytes).as_flattened())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut words = [[0; 4]; 2];
        *self = Self::default();
        source.read(words.as_flattened_mut())?;
        [self.issued, self.served] = words.map(u32::from_le_bytes);
        Ok(())
    }
}

#[test]
fn no_ticket_is_drawn_twice() -> Result<(), Box<dyn std::error::Error>> {
    let mut cluster = UdpCluster::machine(3, Tickets::default)?;
    cluster.relay().set_faults(Faults::new().loss(0.1).duplicate(0.1).bursts(3));
    for number in 1..=30 {
        assert_eq!(cluster.command(Command::Draw)?, number);
        cluster.command(Command::Serve)?;
    }
    cluster.relay().cut(1, 2); // in this direction only
    cluster.restart(cluster.leader())?;
    assert_eq!(cluster.command(Command::Draw)?, 31);

    cluster.relay().heal();
    assert_eq!(cluster.read_agreed(Tickets::clone).served, 30);
    Ok(())
}

#[test]
fn a_cluster_works_again_after_every_fault_of_the_table() -> Result<(), Box<dyn std::error::Error>>
{
    let mut cluster = UdpCluster::machine(3, Tickets::default)?;
    let [shortest, longest, hold] = [1, 5, 10].map(Duration::from_millis);
    let faults = Faults::new().delay(shortest..=longest).reorder(0.1, hold).max_bytes(1000);
    let relay = cluster.relay();
    relay.set_seed(7);
    relay.set_link_faults(1, 2, faults);
    relay.isolate(3);
    relay.cut(1, Relay::CLIENTS);
    relay.mend(1, Relay::CLIENTS);
    relay.heal();
    assert_eq!(cluster.command(Command::Draw)?, 1);
    cluster.kill(1);
    cluster.restart(1)?;
    assert_eq!(cluster.member(1).command(&Command::Draw)?, 2);
    println!("{:?} among {}", cluster.relay().counts(), cluster.relay().members());

    let own = Relay::start(3)?;
    assert_ne!(own.address(1), own.listen_address(1));
    Ok(())
}

#[test]
fn tickets_survive_on_the_board() {
    MachineSimulation::new(Tickets::default, |random, _tickets| match random.percent(60) {
        true => Command::Draw,
        false => Command::Serve,
    })
    .log(4096, 128) // Array<4096, 128>
    .tables(8, 4) // Node<_, _, 8, 4>
    .snapshot_bytes(1024)
    .datagram_bytes(512)
    .loss(0.2)
    .compare(Tickets::clone)
    .invariant(|tickets| assert!(tickets.served <= tickets.issued))
    .seeds(0..1)
    .commands(100)
    .members(3)
    .run();
}
