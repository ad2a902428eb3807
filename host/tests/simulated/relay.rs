//! A relay between a client and a node that withholds answers from the client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use coracle::Checksum;
use coracle::internal::message::{Answer, Message};
use coracle::internal::wire;

use crate::os::{UdpSocket, thread};
use crate::simulated::kit::{Ended, client, loopback};

/// Passes on what a client asks of a node, and its answers, but never that a command was applied.
pub struct Relay {
    pub address: SocketAddr,
    kept: Arc<AtomicU32>,
}

impl Relay {
    pub fn start(node: u16) -> Self {
        let (socket, node) = (UdpSocket::bind(loopback(0)).unwrap(), loopback(node));
        let relay = Self { address: socket.local_addr().unwrap(), kept: Arc::default() };
        let kept = Arc::clone(&relay.kept);
        thread::spawn(move || {
            let (mut buffer, mut client) = ([0; 2000], None);
            while let Ok((length, sender)) = socket.recv_from(&mut buffer) {
                let datagram = &buffer[..length];
                if sender != node {
                    client = Some(sender);
                    socket.send_to(datagram, node).unwrap();
                } else if is_news(datagram) {
                    kept.fetch_add(1, Ordering::Relaxed);
                } else {
                    socket.send_to(datagram, client.unwrap()).unwrap();
                }
            }
        });
        relay
    }

    /// Runs a client through the relay until it times out.
    pub fn client(&self, words: &[&str]) -> Ended {
        client(&self.address.to_string(), &[&["--timeout", "700ms"], words].concat())
    }

    /// The number of withheld answers.
    pub fn kept(&self) -> u32 {
        self.kept.load(Ordering::Relaxed)
    }
}

fn is_news(datagram: &[u8]) -> bool {
    let (_, message) = wire::decode(datagram, &Checksum).unwrap();
    matches!(message, Message::Reply(reply) if matches!(reply.answer, Answer::Applied { .. }))
}
