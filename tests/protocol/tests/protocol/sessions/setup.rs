//! A cluster of servers with sixteen sessions, and real clients.

use coracle::internal::{ClientInternals, Grant, Lane, NodeInternals, SessionKind};
use coracle::{
    Admin, AdminAnswer, Array, BadSnapshot, ChangeError, Checksum, Client, ClientEvent,
    ClientOptions, Full, LongLimits, Node, NodeId, Outcome, Raft, Server, SessionId, Sink, Source,
    StateMachine, Ticket, Ticks, VolatileSnapshots,
};

use crate::support::board::Board;
use crate::support::cluster::{HEARTBEAT, LATENCY, Nodes, options};
use crate::support::seeded::Random;

/// Counts its commands. Each says how many bytes its response has beside the count.
pub struct Counter(pub u64);

#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Count(u64, #[serde(with = "bytes")] Vec<u8>);

/// The tests' serde has no `Vec`.
mod bytes {
    pub fn serialize<S: serde::Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        <&[u8] as serde::Deserialize>::deserialize(from).map(<[u8]>::to_vec)
    }
}

impl StateMachine for Counter {
    type Command<'a> = usize;
    type Response = Count;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, bytes: usize) -> Count {
        self.0 += 1;
        Count(self.0, vec![0; bytes])
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

pub type Host = Board<Counter, VolatileSnapshots<Vec<u8>>, 16_384, 256>;
pub type Asker = Client<usize, Checksum, Random, 3, 1200>;

pub const SESSIONS: usize = 16;
/// A client checks its session after this much time without a command.
pub const RETRY_MAX: Ticks = Ticks(20 * HEARTBEAT);

/// A node that has not been told to allow anything. The first `founders` places form the cluster.
pub fn blank<const ROOM: usize>(place: usize, founders: usize) -> Node<Host, 4, ROOM, 16> {
    incarnation(place, founders, 0)
}

/// The same after this many restarts.
pub fn incarnation<const ROOM: usize>(
    place: usize,
    founders: usize,
    restarts: u64,
) -> Node<Host, 4, ROOM, 16> {
    let (mut options, mut others) = options(place);
    options.is_joining = place >= founders;
    others.retain(|id| id.0 as usize <= founders && place < founders);
    let random = Random::new(u64::from(options.id.0) + 100 * restarts);
    let raft = Raft::new(&options, &others, Array::zeroed(), random, Checksum).unwrap();
    Node::new(raft, VolatileSnapshots::new(vec![0; 100_000], vec![0; 100_000]), Counter(0))
}

/// How an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The command was the machine's nth.
    Applied(u64),
    Answered,
    Expired,
    Changed,
    NotChanged(ChangeError),
}

pub struct Servers {
    pub nodes: Box<Nodes<Host, 4, SESSIONS, 16>>,
    pub leader: usize,
    clients: u64,
}

impl Servers {
    /// Three servers that have switched.
    pub fn wide() -> Self {
        let mut servers = Self::new(&[true; 3]);
        assert_eq!(servers.switched(), [true; 3]);
        servers
    }

    /// A server for each flag, which says whether it allows wide sessions. The first one leads.
    pub fn new(allowed: &[bool]) -> Self {
        let mut nodes = Box::new(Nodes::new(1));
        for (place, is_allowed) in allowed.iter().enumerate() {
            let mut node = blank(place, allowed.len());
            node.allow_long_commands(LongLimits::new(50_000, 2500));
            if *is_allowed {
                node.allow_wide_sessions();
            }
            nodes.nodes[place] = Some(node);
        }
        nodes.settle();
        let leader = nodes.leader();
        let mut servers = Self { nodes, leader, clients: 0 };
        servers.hand_over(0);
        servers
    }

    pub fn hand_over(&mut self, to: usize) {
        self.nodes.pass(4 * HEARTBEAT);
        if to != self.leader {
            let id = self.nodes.member(to).id;
            self.nodes.node(self.leader).transfer(Some(id)).unwrap();
            self.nodes.settle();
            self.nodes.pass(4 * HEARTBEAT);
            self.leader = self.nodes.leader();
            assert_eq!(self.leader, to);
        }
    }

    /// Which servers have wide sessions, once all have heard of the last commit.
    pub fn switched(&mut self) -> Vec<bool> {
        self.nodes.pass(2 * HEARTBEAT);
        self.nodes.running().map(NodeInternals::has_wide_sessions).collect()
    }

    /// Whether a session is open, on which all servers must agree.
    pub fn has(&mut self, session: SessionId) -> bool {
        self.nodes.pass(2 * HEARTBEAT);
        let is_open = self.nodes.node(self.leader).has_session(session);
        assert!(self.nodes.running().all(|node| node.has_session(session) == is_open));
        is_open
    }

    pub fn count(&mut self) -> u64 {
        self.nodes.node(self.leader).machine().0
    }

    pub fn snapshot(&mut self, place: usize) -> Vec<u8> {
        let mut bytes = Box::new(heapless::Vec::<u8, 100_000>::new());
        self.nodes.node(place).snapshot(&mut *bytes).unwrap();
        bytes.to_vec()
    }

    /// A new client, whose requests all go to the leader.
    pub fn client(&mut self) -> Asker {
        self.clients += 1;
        let options = ClientOptions::new(self.nodes.id, Ticks(HEARTBEAT));
        let options = ClientOptions { retry_max: RETRY_MAX, ..options };
        Client::new(options, &[Server::new(0)], Random::new(100 + self.clients), Checksum).unwrap()
    }

    /// A client that has opened a session, and that session.
    pub fn open(&mut self, kind: SessionKind) -> (Asker, SessionId) {
        let mut client = self.client();
        client.open(kind).unwrap();
        assert_eq!(self.finish(&mut client), End::Answered);
        let (session, _) = client.command_id().unwrap();
        (client, session)
    }

    pub fn grant(&mut self, kind: SessionKind) -> Grant {
        self.open(kind).0.grant().expect("the cluster has switched")
    }

    pub fn member(id: u32) -> SessionKind {
        SessionKind::Member(NodeId(id))
    }

    /// Runs a command with a short response.
    pub fn command(&mut self, client: &mut Asker) -> End {
        client.command(&[0]).unwrap();
        self.finish(client)
    }

    /// Runs a command in a lane.
    pub fn in_lane(&mut self, grant: Grant, lane: Lane) -> End {
        let mut client = self.client();
        client.enter_lane(grant, lane);
        self.command(&mut client)
    }

    /// The ticket of a command in a lane, whose only request was lost.
    pub fn ticket(&mut self, grant: Grant, lane: Lane, response_bytes: usize) -> Vec<u8> {
        let mut client = self.client();
        client.enter_lane(grant, lane);
        client.command(&postcard::to_vec(&response_bytes).unwrap()).unwrap();
        client.poll(&mut [0; 1200]).unwrap();
        let _unknown = client.cancel();
        let mut bytes = [0; 64];
        let length = client.ticket().unwrap().encode(&mut bytes).unwrap();
        bytes[..length].to_vec()
    }

    pub fn resume(&mut self, ticket: &[u8]) -> End {
        let mut client = self.client();
        client.resume(&Ticket::decode(ticket).unwrap()).unwrap();
        self.finish(&mut client)
    }

    pub fn upgrade(&mut self) -> End {
        let mut operator = self.client();
        operator.admin(None, Admin::Upgrade).unwrap();
        self.finish(&mut operator)
    }

    /// Sends the client's notice that it has ended. Returns whether there was one.
    pub fn close(&mut self, client: &mut Asker) -> bool {
        let mut buffer = [0; 1200];
        let Some((_, length)) = client.close(&mut buffer) else { return false };
        self.deliver(&buffer[..length]);
        assert!(self.nodes.answers.is_empty(), "a notice has no reply");
        true
    }

    pub fn deliver(&mut self, request: &[u8]) {
        self.nodes.node(self.leader).step(9, request).unwrap();
        self.nodes.settle();
    }

    /// Runs a client's operation to its end.
    pub fn finish(&mut self, client: &mut Asker) -> End {
        let (mut buffer, start) = ([0; 1200], self.nodes.now);
        loop {
            assert!(self.nodes.now - start < 200 * HEARTBEAT, "the operation never ends");
            match client.poll(&mut buffer) {
                Some(ClientEvent::Send { datagram, .. }) => self.deliver(datagram),
                Some(ClientEvent::Finished { outcome, .. }) => return End::of(&outcome),
                None => {
                    self.nodes.pass(LATENCY);
                    client.tick(Ticks(LATENCY));
                }
            }
            for reply in self.nodes.answers.drain(..) {
                let _stale = client.step(0, &reply);
            }
        }
    }
}

impl End {
    pub fn of(outcome: &Outcome<'_>) -> Self {
        match *outcome {
            Outcome::Applied { response, .. } => {
                Self::Applied(postcard::from_bytes::<Count>(response).unwrap().0)
            }
            Outcome::Answered { .. } => Self::Answered,
            Outcome::SessionExpired => Self::Expired,
            Outcome::Admin(AdminAnswer::Changed(_)) => Self::Changed,
            Outcome::Admin(AdminAnswer::NotChanged(error)) => Self::NotChanged(error),
            _ => panic!("{outcome:?}"),
        }
    }
}
