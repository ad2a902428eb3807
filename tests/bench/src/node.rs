//! A member that is a full `Node`, with sessions, volatile storage and the key-value store.

use std::marker::PhantomData;

use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{
    ClientId, Destination, Event, Index, Node, NodeId, Platform, Seal, SessionId, StateMachine,
    Ticks, Volatile,
};
use coracle_machines::{Command, LIMIT_BYTES, Machine, Number, Slot, Standard};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::cluster::{Member, Polled, ROOM};
use crate::raft::{CLUSTER, Log, assert_logs_equal, protocol};
use crate::setup::Setup;

/// The key-value store, on the heap.
type Store = Standard<Box<[u8]>, Box<[Slot]>>;

/// The benchmark's platform.
pub struct Bench<S>(PhantomData<S>);

impl<S: Seal> Platform for Bench<S> {
    type Memory = Log;
    type Random = Xoshiro256PlusPlus;
    type Seal = S;
    type Storage = Volatile;
    type Machine = Store;
    type Address = NodeId;
}

/// A member at the `Node` layer.
pub struct NodeMember<S: Seal, const CLIENTS: usize = 8> {
    node: Node<Bench<S>, ROOM, CLIENTS, CLIENTS>,
    seal: S,
    /// The number of the last client request, and a buffer for it.
    asked: u64,
    request: Box<[u8]>,
}

impl<S: Seal + Copy, const CLIENTS: usize> NodeMember<S, CLIENTS> {
    /// A blank member.
    pub fn new(id: NodeId, setup: &Setup, seal: S) -> Self {
        let machine = Machine::new(
            vec![0; STORE_BYTES].into_boxed_slice(),
            vec![Slot::EMPTY; STORE_SLOTS].into_boxed_slice(),
            Number::<LIMIT_BYTES>::ZERO,
        );
        let request = vec![0; 4096].into_boxed_slice();
        let node = Node::new(protocol(id, setup, seal), Volatile, machine);
        Self { node, seal, asked: 0, request }
    }

    /// A client asks for a session.
    pub fn open(&mut self, client: usize) {
        self.ask(client, Want::Open, &mut [0; 200]);
    }

    /// A client sends the next command of its session.
    pub fn command(&mut self, client: usize, session: SessionId, sequence: u64, value: &[u8]) {
        let mut request = std::mem::take(&mut self.request);
        let (space, datagram) = request.split_at_mut(2048);
        let key = [value.first().map_or(0, |lowest| lowest % KEYS)];
        let command = postcard::to_slice(&Command::Set { key: &key, value }, space);
        let command = command.expect("a command fits");
        self.ask(client, Want::Command { session, sequence, command }, datagram);
        self.request = request;
    }

    fn ask(&mut self, client: usize, want: Want<'_>, buffer: &mut [u8]) {
        self.asked += 1;
        // Clients draw their ids at random.
        let id = (client as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (cluster, epoch) = (CLUSTER, self.node.raft().hard_state().epoch);
        let route = Route::Client(ClientRoute { cluster, epoch, client: ClientId(id) });
        let request = Message::Request(Request { want, padding: &[0; 60] });
        let header = Header { number: self.asked, route };
        let length = wire::encode(&header, &request, &self.seal, buffer);
        self.receive(NodeId(0), &buffer[..length.expect("a request fits")]);
    }
}

impl<S: Seal + Copy, const CLIENTS: usize> Member for NodeMember<S, CLIENTS> {
    #[inline]
    fn receive(&mut self, from: NodeId, datagram: &[u8]) {
        if let Err(why) = self.node.step(from, datagram) {
            panic!("a datagram was dropped: {why:?}");
        }
    }

    #[inline]
    fn poll(&mut self, buffer: &mut [u8]) -> Polled {
        match self.node.poll(buffer) {
            Ok(None) => Polled::Idle,
            Ok(Some(Event::Send { to: Destination::Peer(to, _), datagram })) => {
                Polled::Sends { to, length: datagram.len() }
            }
            Ok(Some(Event::Applied { .. })) => Polled::Worked,
            Ok(Some(Event::Send { to: Destination::Client(_), datagram })) => {
                Polled::Answers { length: datagram.len() }
            }
            Ok(Some(_)) => panic!("nobody reads and nobody is behind here"),
            Err(_) => panic!("the node has failed"),
        }
    }

    #[inline]
    fn tick(&mut self, elapsed: Ticks) {
        self.node.tick(elapsed);
    }

    fn next_timeout(&self) -> Option<Ticks> {
        self.node.next_timeout()
    }

    #[inline]
    fn propose(&mut self, command: &[u8]) {
        let key = [command.first().map_or(0, |lowest| lowest % KEYS)];
        if let Err(error) = self.node.propose(&Command::Set { key: &key, value: command }) {
            panic!("a command was refused: {error:?}");
        }
    }

    /// A `Node` compacts automatically.
    fn compact(&mut self) {}

    fn is_ready(&self) -> bool {
        crate::raft::is_ready(self.node.raft())
    }

    #[inline]
    fn applied(&self) -> Index {
        self.node.raft().applied()
    }

    fn assert_equal(&self, other: &Self) {
        assert_logs_equal(self.node.raft(), other.node.raft());
        let [one, other] = [self, other].map(|member| {
            let mut bytes = Snapshot(Vec::new());
            assert!(member.node.machine().snapshot(&mut bytes).is_ok(), "a vector is never full");
            bytes.0
        });
        assert!(one == other, "the stores are equal");
    }
}

/// The bytes of a snapshot.
struct Snapshot(Vec<u8>);

impl coracle::Sink for Snapshot {
    fn write(&mut self, bytes: &[u8]) -> Result<(), coracle::Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// The number of keys, set in turn. It is small because key lookup is not what is measured.
const KEYS: u8 = 16;

/// Capacity for every key with the largest value many times over, so that the store seldom
/// compacts.
const STORE_SLOTS: usize = 16;
const STORE_BYTES: usize = 1 << 20;
