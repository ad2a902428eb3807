//! Clients of a cluster, reduced to single datagrams so that a test controls every copy.

use coracle::internal::message::{Answer, Message, Reply, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{Checksum, ClientId, SessionId};

use super::cluster::{ClusterOf, FirstState, HEARTBEAT};

impl<M: FirstState, const ROOM: usize> ClusterOf<M, ROOM> {
    /// Delivers a client's request to the node at `place`, and returns the datagram's length.
    pub fn request(
        &mut self,
        place: usize,
        client: u64,
        number: u64,
        request: Request<'_>,
    ) -> usize {
        let epoch = self.node(place).raft().hard_state().epoch;
        let route = ClientRoute { cluster: self.id, epoch, client: ClientId(client) };
        let (mut buffer, header) = ([0; 1200], Header { number, route: Route::Client(route) });
        let message = Message::Request(request);
        let length = wire::encode(&header, &message, &Checksum, &mut buffer).unwrap();
        let datagram = &buffer[..length];
        assert!(wire::is_request(datagram) && !wire::is_reply(datagram));
        self.node(place).step(9, datagram).unwrap();
        self.settle();
        length
    }

    /// Like `request`, with enough padding for a short reply.
    pub fn want(&mut self, place: usize, client: u64, number: u64, want: Want<'_>) {
        self.request(place, client, number, Request { want, padding: &[0; 100] });
    }

    /// Takes the replies sent so far, each as its client, its echo and the result of `read`.
    pub fn replies<R>(&mut self, read: impl Fn(Answer<'_>) -> R) -> Vec<(u64, u64, R)> {
        let datagrams = std::mem::take(&mut self.answers);
        let replies = datagrams.iter().map(|datagram| decode_reply(datagram));
        replies.map(|(client, reply)| (client.0, reply.echo, read(reply.answer))).collect()
    }

    /// Opens a session for `client`.
    pub fn open(&mut self, leader: usize, client: u64) -> SessionId {
        self.want(leader, client, 1, Want::Open);
        self.pass(HEARTBEAT / 2);
        let opened = self.replies(|answer| match answer {
            Answer::Opened(session) => session,
            answer => panic!("{answer:?}"),
        });
        let [(to, echo, session)] = opened[..] else { panic!("{opened:?}") };
        assert_eq!((to, echo), (client, 1));
        session
    }
}

pub fn decode_reply(datagram: &[u8]) -> (ClientId, Reply<'_>) {
    assert!(wire::is_reply(datagram) && !wire::is_request(datagram));
    match wire::decode(datagram, &Checksum).unwrap() {
        (Header { route: Route::Client(route), .. }, Message::Reply(reply)) => {
            (route.client, reply)
        }
        other => panic!("not a reply: {other:?}"),
    }
}
