//! What takes its time at a member while that serves others: queries that wait for news, and snapshots of
//! large states.

mod snapshots;
mod waiting;

use std::time::Duration;

use coracle_server::address::{loopback, server};
use coracle_server::{Server, Session, ThreadMachine};

use crate::members::ports;

/// The member at this place among others on these ports.
fn member<M: ThreadMachine>(machine: M, ports: &[u16], place: usize) -> Server<M> {
    let address = |port: &u16| loopback(*port).to_string();
    let id = |place: usize| u32::try_from(place).unwrap() + 1;
    let start = Server::new(machine)
        .id(id(place))
        .listen(address(&ports[place]))
        .heartbeat(Duration::from_millis(20));
    let others = ports.iter().enumerate().filter(|(other, _)| *other != place);
    others.fold(start, |server, (other, port)| server.peer(id(other), address(port)))
}

/// A client of one member alone.
fn client(port: u16) -> Session {
    let mut session = Session::new(&[server(loopback(port))]).unwrap();
    session.limit(Duration::from_secs(30));
    session
}
