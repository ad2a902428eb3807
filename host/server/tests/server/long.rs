//! Long operations during which a member keeps serving: waiting queries, and snapshots of large
//! states.

mod snapshots;
mod waiting;

use std::time::Duration;

use coracle_server::{Server, Session, ThreadMachine};
use coracle_udp::members::{placed, session};

use crate::members::ports;

/// The member at this place among others on these ports.
fn member<M: ThreadMachine>(machine: M, ports: &[u16], place: usize) -> Server<M> {
    placed(Server::new(machine), ports, place).heartbeat(Duration::from_millis(20))
}

/// A client of one member alone.
fn client(port: u16) -> Session {
    session(&[port])
}
