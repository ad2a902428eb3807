//! A machine with several addresses. A client accepts answers only from the address that it asked.

use std::net::{Ipv4Addr, UdpSocket};

use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{ClientRoute, Header, Route, encode};
use coracle::{Checksum, ClientId, ClusterId, Epoch};
use coracle_udp::Client;

use crate::kit::{PATIENCE, Process, Signal, free_ports};

#[test]
fn answers_that_leave_together_leave_each_from_the_address_that_was_asked() {
    let [port] = free_ports();
    let listen = format!("0.0.0.0:{port}");
    let node = Process::start(&["node", "--no-console", "--id", "1", "--listen", &listen]);
    let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let at = (Ipv4Addr::LOCALHOST, port).into();
    Client::new(bind(), &[at], 1).unwrap().status(0, PATIENCE).unwrap();

    // Datagrams that arrive while it is paused are answered in one batch.
    node.signal(Signal::STOP);
    let asking: Vec<UdpSocket> = (0..ASKED)
        .map(|number| {
            let socket = bind();
            // From now on, the system drops datagrams from other addresses.
            socket.connect((Ipv4Addr::new(127, 0, 0, 2 + number % 2), port)).unwrap();
            socket.send(&question(number)).unwrap();
            socket
        })
        .collect();
    node.signal(Signal::CONT);
    for (number, socket) in asking.iter().enumerate() {
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let answered = socket.recv(&mut [0; 1200]);
        assert!(answered.is_ok_and(|length| length > 0), "question {number} of {ASKED}");
    }
}

/// A status request.
fn question(client: u8) -> Vec<u8> {
    let route = ClientRoute {
        cluster: ClusterId(u64::from_le_bytes(*b"coracle\0")),
        epoch: Epoch(0),
        client: ClientId(1 + u64::from(client)),
    };
    let header = Header { number: 1, route: Route::Client(route) };
    let request = Message::Request(Request { want: Want::Status, padding: &[0; 1000] });
    let mut datagram = vec![0; 1200];
    let length = encode(&header, &request, &Checksum, &mut datagram).unwrap();
    datagram.truncate(length);
    datagram
}

/// More than a node takes from its socket at once.
const ASKED: u8 = 100;
