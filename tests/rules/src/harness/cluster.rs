//! Complete members and their clients.

use coracle::internal::StatusInternals;
use coracle::internal::message::{Answer, Message, Reply, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Introduction, Route};
use coracle::{
    Admin, AdminAnswer, BadSnapshot, ChangeError, Checksum, ClientId, Destination, EntryId, Epoch,
    Event, FoundAloneError, Full, Index, Members, Node, NodeId, PeerPage, PeerStatus, Platform,
    Raft, Refusal, RoleName, SessionId, Sink, Source, StateMachine, Status, Term, Ticks,
    TransferError, WITNESS_RECORD, Witness, WitnessEvent,
};

pub use super::medium::{Broken, Medium, Mode};
use super::{CLUSTER, DATAGRAM, HEARTBEAT, MEMBERS, Random, Small, options, others};

/// Complete members on a lossless network, and their clients.
pub struct Cluster<const N: usize> {
    /// The nodes, by id.
    pub nodes: heapless::Vec<Member, N>,
    queue: heapless::Deque<Mail, 12>,
    /// The last member, if it is a small `Witness`. Its node then never runs.
    pub third: Option<Third>,
    /// The witness's stored record.
    pub record: Option<[u8; WITNESS_RECORD]>,
    /// The number of its writes.
    pub stores: u32,
    /// The answers to clients.
    pub mail: heapless::Deque<Mail, 4>,
    /// The last command that the leader has reported as applied.
    pub applied: Option<(EntryId, i64)>,
    /// Whether nodes started from now on claim durable storage.
    pub is_durable: bool,
    /// The nodes that are not running.
    pub is_down: [bool; N],
    /// The nodes that are cut off from all others.
    pub is_cut: [bool; N],
    /// The epoch of the clients' sessions.
    pub epoch: Epoch,
    number: u64,
}

/// A datagram in flight.
pub struct Mail {
    /// The sender's position.
    from: usize,
    to: usize,
    /// The whole datagram.
    pub bytes: heapless::Vec<u8, DATAGRAM>,
}

/// A reply to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "there is no heap to box a status in")]
pub enum Told {
    /// The session is open.
    Opened(SessionId),
    /// The command took effect, with this entry and this sum.
    Applied(EntryId, i64),
    /// The query was answered from a state that includes this entry.
    Answered(Index, i64),
    /// The node's status.
    Status(Status),
    /// The status of its peers.
    Peers {
        /// The number of peers skipped.
        first: u8,
        /// The total number of peers.
        total: u8,
        /// The page.
        peers: [Option<PeerStatus>; MEMBERS],
    },
    /// Another node leads.
    NotLeader(Option<NodeId>),
    /// A table is full.
    Busy,
    /// The command's outcome is unknown.
    Unknown,
    /// There is no such session.
    Expired,
    /// The request is permanently refused.
    Refused(Refusal),
    /// The members have changed, as of this entry.
    Changed(Index),
    /// The members are unchanged.
    NotChanged(ChangeError),
    /// This node will lead.
    Transferring(NodeId),
    /// Leadership was not transferred.
    NotTransferred(TransferError),
    /// The node has founded this epoch alone, starting at this entry.
    Founded(Epoch, EntryId),
    /// It has refused to found one.
    NotFounded(FoundAloneError),
    /// The configuration's entry, whether it is committed, and the number of members.
    Members(Index, bool, usize),
}

impl<const N: usize> Cluster<N> {
    /// No members yet. It is large, so it is filled in place.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            nodes: heapless::Vec::new(),
            queue: heapless::Deque::new(),
            third: None,
            record: None,
            stores: 0,
            mail: heapless::Deque::new(),
            applied: None,
            is_durable: false,
            is_down: [false; N],
            is_cut: [false; N],
            epoch: Epoch(0),
            number: 0,
        }
    }

    /// Starts blank members, and runs until they have a leader that accepts proposals.
    pub fn form(&mut self) {
        for place in 0..N {
            let node = member(place, N, 60, self.is_durable);
            assert!(self.nodes.push(node).is_ok(), "there is room for all");
        }
        self.wait_for_epoch();
    }

    fn wait_for_epoch(&mut self) {
        for _beat in 0..20 {
            self.pass(HEARTBEAT);
        }
        let leader = self.leader().expect("blank nodes form an epoch");
        self.epoch = self.nodes[leader].raft().hard_state().epoch;
    }

    /// Replaces a node's process with a blank one that has a new seed.
    #[inline(never)]
    pub fn start_again(&mut self, place: usize, seed: u64) {
        self.nodes[place] = member(place, N, seed, self.is_durable);
    }

    /// Likewise, but the last member is a witness: a full node or a small `Witness`.
    pub fn form_with_witness(&mut self, is_small: bool) {
        for place in 0..N {
            let node = match place + 1 == N {
                true => witness(place, N, 60, self.is_durable),
                false => member(place, N, 60, self.is_durable),
            };
            assert!(self.nodes.push(node).is_ok(), "there is room for all");
        }
        self.third = is_small.then(|| third(N, None, 60));
        self.wait_for_epoch();
    }

    /// The running leader with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        (0..N)
            .filter(|place| !self.is_down[*place])
            .filter(|place| self.nodes[*place].raft().role() == RoleName::Leader)
            .max_by_key(|place| self.nodes[*place].raft().term())
    }

    /// The sum at a node.
    #[must_use]
    pub fn sum(&self, place: usize) -> i64 {
        self.nodes[place].machine().sum
    }

    /// Restarts the small witness, with or without its record.
    pub fn start_third(&mut self, record: Option<&[u8]>, seed: u64) {
        self.third = Some(third(N, record, seed));
    }

    /// Restarts a node without its data, so that it draws a new incarnation.
    pub fn start_blank(&mut self, place: usize, seed: u64) {
        self.nodes[place] = member(place, N, seed, self.is_durable);
        self.is_down[place] = false;
    }

    /// Lets time pass on every node that runs, delivering all datagrams after each tick.
    pub fn pass(&mut self, ticks: Ticks) {
        for _tick in 0..ticks.0 {
            for place in (0..N).filter(|place| !self.is_down[*place]) {
                match &mut self.third {
                    Some(third) if place + 1 == N => third.tick(Ticks(1)),
                    Some(_) | None => self.nodes[place].tick(Ticks(1)),
                }
            }
            self.run();
        }
    }

    /// Polls and delivers until nothing is in flight.
    pub fn run(&mut self) {
        (0..N).for_each(|place| self.drive(place));
        for _datagram in 0..1000 {
            let Some(mail) = self.queue.pop_front() else { return };
            if !self.is_down[mail.to] && !self.is_cut[mail.from] && !self.is_cut[mail.to] {
                // The receiver may drop it.
                let _dropped = match &mut self.third {
                    Some(third) if mail.to + 1 == N => third.step(0, &mail.bytes).is_ok(),
                    Some(_) | None => self.nodes[mail.to].step(0, &mail.bytes).is_ok(),
                };
                self.drive(mail.to);
            }
        }
        panic!("the datagrams never end");
    }

    fn drive(&mut self, place: usize) {
        if self.is_down[place] {
            return;
        }
        if self.third.is_some() && place + 1 == N {
            return self.drive_third();
        }
        let leads = self.leader() == Some(place);
        let mut buffer = [0; DATAGRAM];
        for _output in 0..100 {
            let event = self.nodes[place].poll(&mut buffer).expect("the node is well");
            match event {
                None => return,
                Some(Event::Send { to, datagram }) => self.send(place, to, datagram),
                Some(Event::Applied { entry, response }) if leads => {
                    self.applied = Some((entry, response));
                }
                Some(
                    Event::Applied { .. }
                    | Event::Reads(_)
                    | Event::Restored { .. }
                    | Event::LeftEpoch { .. },
                ) => {}
            }
        }
        panic!("poll has always something left");
    }

    /// What the small witness stores is durable at once.
    fn drive_third(&mut self) {
        let mut buffer = [0; DATAGRAM];
        while let Some(third) = &mut self.third
            && let Some(event) = third.poll(&mut buffer).expect("the buffer is large enough")
        {
            match event {
                WitnessEvent::Store(record) => {
                    self.record = Some(record);
                    self.stores += 1;
                    third.stored();
                }
                WitnessEvent::Send { to, datagram } => self.send(N - 1, to, datagram),
            }
        }
    }

    fn send(&mut self, from: usize, to: Destination<u8>, datagram: &[u8]) {
        let bytes = heapless::Vec::from_slice(datagram).expect("within its limit");
        match to {
            Destination::Peer(to, _) => {
                let to = usize::try_from(to.0).expect("a small id") - 1;
                // One that was added may never have been started.
                if to < N {
                    // A full queue loses it.
                    let _lost = self.queue.push_back(Mail { from, to, bytes });
                }
            }
            Destination::Client(to) => {
                let mail = Mail { from, to: usize::from(to), bytes };
                self.mail.push_back(mail).ok().expect("more answers than a test looks at");
            }
        }
    }

    /// Completes the pending write.
    pub fn finish(&mut self, place: usize) {
        if let Some(receipt) = self.nodes[place].storage_mut().take_receipt() {
            self.nodes[place].durable(receipt);
        }
    }

    /// Whether a node's storage is saving a snapshot.
    pub fn is_saving(&self, place: usize) -> bool {
        self.nodes[place].storage().is_saving()
    }

    /// Completes the pending snapshot, which may not fit.
    pub fn finish_saving(&mut self, place: usize) {
        if let Some(outcome) = self.nodes[place].storage_mut().take_outcome() {
            self.nodes[place].saved(outcome);
        }
    }

    /// Delivers a scripted message from another node, and polls the receiver.
    pub fn hears(&mut self, place: usize, from: usize, message: Message<'_>) {
        self.gives(place, from, message);
        self.drive(place);
    }

    /// Delivers a scripted message from another node.
    pub fn gives(&mut self, place: usize, from: usize, message: Message<'_>) {
        self.number += 1;
        let [from, to] = [from, place].map(|place| self.nodes[place].raft().member());
        let introduction = Introduction { cluster: CLUSTER, epoch: self.epoch, from, to };
        let header = Header { number: self.number, route: Route::Full(introduction) };
        let mut buffer = [0; DATAGRAM];
        let length = wire::encode(&header, &message, &Checksum, &mut buffer).expect("it fits");
        self.nodes[place].step(0, &buffer[..length]).expect("it is from a member");
    }

    /// A client asks a node something, with enough padding for most answers.
    pub fn ask(&mut self, place: usize, client: u64, want: Want<'_>) {
        self.ask_padded(place, client, want, 60);
    }

    /// Likewise, and returns the request's number.
    pub fn ask_numbered(&mut self, place: usize, client: u64, want: Want<'_>) -> u64 {
        self.ask(place, client, want);
        self.number
    }

    /// Likewise with this padding, and returns the request's length.
    pub fn ask_padded(
        &mut self,
        place: usize,
        client: u64,
        want: Want<'_>,
        padding: usize,
    ) -> usize {
        self.ask_with(place, client, want, &[0; DATAGRAM][..padding])
    }

    /// Sends an operator's request that is valid only in this term.
    pub fn wish_in_term(&mut self, place: usize, client: u64, wish: Admin, term: Term) {
        let mut padding = [0; 60];
        padding[0] = 2;
        padding[1..9].copy_from_slice(&term.0.to_le_bytes());
        self.ask_with(place, client, Want::Admin(wish), &padding);
    }

    fn ask_with(&mut self, place: usize, client: u64, want: Want<'_>, padding: &[u8]) -> usize {
        self.number += 1;
        let (cluster, epoch) = (CLUSTER, self.epoch);
        let route = ClientRoute { cluster, epoch, client: ClientId(client) };
        let header = Header { number: self.number, route: Route::Client(route) };
        let request = Message::Request(Request { want, padding });
        let mut buffer = [0; 2 * DATAGRAM];
        let length = wire::encode(&header, &request, &Checksum, &mut buffer).expect("it fits");
        let address = u8::try_from(client).expect("a few clients");
        let taken = match &mut self.third {
            Some(third) if place + 1 == N => third.step(address, &buffer[..length]).is_ok(),
            Some(_) | None => self.nodes[place].step(address, &buffer[..length]).is_ok(),
        };
        assert!(taken, "a client's request");
        length
    }

    /// A client's next reply.
    pub fn told(&mut self) -> Option<Told> {
        self.run();
        let mail = self.mail.pop_front()?;
        let (_, message) = wire::decode(&mail.bytes, &Checksum).expect("an answer can be read");
        let Message::Reply(Reply { answer, .. }) = message else { panic!("{message:?}") };
        let value = |bytes: &[u8]| postcard::from_bytes(bytes).expect("the state machine's answer");
        Some(match answer {
            Answer::Opened(session) | Answer::OpenedWide(session) => Told::Opened(session),
            Answer::Applied { entry, response } => Told::Applied(entry, value(response)),
            Answer::Answered { index, answer } => Told::Answered(index, value(answer)),
            Answer::Status(status) => Told::Status(Status::decode(status).expect("a status")),
            Answer::Admin(AdminAnswer::Changed(version)) => Told::Changed(version),
            Answer::Admin(AdminAnswer::NotChanged(error)) => Told::NotChanged(error),
            Answer::Admin(AdminAnswer::Transferring(to)) => Told::Transferring(to),
            Answer::Admin(AdminAnswer::NotTransferred(error)) => Told::NotTransferred(error),
            Answer::Admin(AdminAnswer::Founded { epoch, last }) => Told::Founded(epoch, last),
            Answer::Admin(AdminAnswer::NotFounded(error)) => Told::NotFounded(error),
            Answer::Admin(AdminAnswer::Members { version, is_committed, members }) => {
                let members = Members::parse(members).expect("well-formed members");
                Told::Members(version, is_committed, members.count())
            }
            Answer::Peers { first, total, peers } => {
                let mut page = PeerPage::parse(peers).expect("a page").iter();
                Told::Peers { first, total, peers: [(); MEMBERS].map(|()| page.next()) }
            }
            Answer::NotLeader(leader) => Told::NotLeader(leader),
            Answer::Busy => Told::Busy,
            Answer::Unknown => Told::Unknown,
            Answer::SessionExpired => Told::Expired,
            Answer::Refused(refusal) => Told::Refused(refusal),
        })
    }

    /// A client opens a session at the leader.
    pub fn open(&mut self, client: u64) -> SessionId {
        let leader = self.leader().expect("somebody leads");
        self.ask(leader, client, Want::Open);
        match self.told() {
            Some(Told::Opened(session)) => session,
            other => panic!("{other:?}"),
        }
    }

    /// A client sends the leader an addition.
    pub fn commands(
        &mut self,
        client: u64,
        session: SessionId,
        sequence: u64,
        add: i64,
    ) -> Option<Told> {
        let leader = self.leader().expect("somebody leads");
        let mut space = [0; 10];
        let bytes = postcard::to_slice(&add, &mut space).expect("a number fits");
        self.ask(leader, client, command(session, sequence, bytes));
        self.told()
    }
}

impl<const N: usize> Default for Cluster<N> {
    fn default() -> Self {
        Self::new()
    }
}

/// A blank member.
#[inline(never)]
fn member(place: usize, count: usize, seed: u64, is_durable: bool) -> Member {
    Node::new(blank(place, count, seed), Medium::that_keeps(is_durable), Sum::default())
}

/// A blank witness.
#[inline(never)]
fn witness(place: usize, count: usize, seed: u64, is_durable: bool) -> Member {
    let mut raft = blank(place, count, seed);
    raft.be_witness(EntryId::default());
    Node::new(raft, Medium::that_keeps(is_durable), Sum::default())
}

fn blank(place: usize, count: usize, seed: u64) -> Raft<Small, Random, Checksum, MEMBERS> {
    let [id, count] = [place + 1, count].map(|it| u32::try_from(it).expect("a few"));
    let (options, others) = (options(NodeId(id)), others(NodeId(id), count));
    let random = Random::new(seed + u64::from(id));
    Raft::new(&options, &others, Small::fresh(), random, Checksum).expect("a sound set-up")
}

/// A complete member.
type Member = Node<Board, MEMBERS, SESSIONS, PENDING>;

/// A small witness as the last of `count`, blank or recovered from its record.
#[must_use]
pub fn third(count: usize, record: Option<&[u8]>, seed: u64) -> Third {
    let count = u32::try_from(count).expect("a few");
    let (options, others) = (options(NodeId(count)), others(NodeId(count), count));
    let random = Random::new(seed + u64::from(count));
    let third = Witness::recover(&options, &others, record, random, Checksum);
    third.expect("a sound set-up")
}

/// The witness for microcontrollers.
pub type Third = Witness<u8, Random, Checksum, MEMBERS>;

/// A client's command in a session; `[10]` is the number 5.
#[must_use]
pub const fn command(session: SessionId, sequence: u64, command: &[u8]) -> Want<'_> {
    Want::Command { session, sequence, command }
}

/// A sum, which reveals any command that runs twice.
#[derive(Clone, Debug, Default)]
pub struct Sum {
    /// All numbers added.
    pub sum: i64,
}

impl StateMachine for Sum {
    type Command<'a> = i64;
    type Response = i64;
    type Query = u8;
    type Answer<'a> = i64;

    fn apply(&mut self, command: i64) -> i64 {
        self.sum += command;
        self.sum
    }

    fn query(&self, _: &u8) -> i64 {
        self.sum
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.sum.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.sum = i64::from_le_bytes(bytes);
        Ok(())
    }
}

/// The members' platform.
pub struct Board;

impl Platform for Board {
    type Memory = Small;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Medium;
    type Machine = Sum;
    type Address = u8;
}

/// The session capacity.
pub const SESSIONS: usize = 2;
/// The capacity for pending requests.
pub const PENDING: usize = 2;
