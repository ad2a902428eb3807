//! Queries to chosen servers, without retries or padding.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::internal::message::{Answer, Message, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{ClientId, Epoch, Refusal};
use log::warn;

use super::Session;
use super::link::Received;
use crate::datagram::seal::FastChecksum;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::CLUSTER;
use crate::transfer::Echo;

/// Leaves queries at servers that [hold](crate::Server::waiting) them, and reports the replies.
///
/// A reply may belong to any query since the last [`forget`](Self::forget), so it is only a hint.
pub struct Courier {
    session: Session,
    client: ClientId,
    /// The number of the last request, and of the last one whose replies are ignored.
    number: u64,
    forgotten: u64,
}

/// What has become of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The answer of a node in this epoch.
    Answered(Epoch, Vec<u8>),
    /// There is an answer, but it is longer than the request.
    TooLong,
    /// The node cannot answer, or nothing listens at its address.
    Refused,
}

impl Courier {
    /// Takes over the socket and the keys of a session.
    #[must_use]
    pub fn new(mut session: Session) -> Self {
        let client = ClientId(session.random().max(1));
        Self { session, client, number: 0, forgotten: 0 }
    }

    /// Reads the transport's clock.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.session.link.transport.now()
    }

    /// Sends a query once, given as its postcard bytes. It replaces the one that the server holds.
    pub fn send(&mut self, to: SocketAddr, query: &[u8]) {
        self.number += 1;
        let route = ClientRoute { cluster: CLUSTER, epoch: Epoch(0), client: self.client };
        let header = Header { number: self.number, route: Route::Client(route) };
        let request = Message::Request(Request { want: Want::Query { query }, padding: &[] });
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        match wire::encode(&header, &request, &FastChecksum, &mut buffer) {
            Some(length) => self.session.link.send_held(to, &buffer[..length]),
            None => warn!("a query of {} bytes does not fit a datagram", query.len()),
        }
    }

    /// Ignores the replies to all queries so far.
    pub const fn forget(&mut self) {
        self.forgotten = self.number;
    }

    /// Waits for a reply until the clock reads `deadline`.
    pub fn receive(&mut self, deadline: Duration) -> Option<(SocketAddr, Delivery)> {
        loop {
            if let Some(server) = self.session.link.transport.next_refusal() {
                return Some((server, Delivery::Refused));
            }
            let left = deadline.checked_sub(self.now()).filter(|left| !left.is_zero())?;
            if let Received::Datagram(from, datagram, _) = self.session.link.receive(left)
                && let Some((echo, answer)) = Echo::read(datagram)
                && echo.route.client == self.client
                && echo.number > self.forgotten
            {
                let delivery = match answer {
                    Answer::Answered { answer, .. } => {
                        Delivery::Answered(echo.route.epoch, answer.to_vec())
                    }
                    Answer::Refused(Refusal::AnswerLongerThanRequest(_)) => Delivery::TooLong,
                    _ => Delivery::Refused,
                };
                return Some((from, delivery));
            }
        }
    }
}
