//! A member that is raft-rs's `RawNode`, with its `MemStorage` and its protobuf messages.

use std::collections::VecDeque;

use coracle::{Index, NodeId, Ticks};
use coracle_bench::{Digest, IDS, Member, Polled, Setup};
use protobuf::{CodedOutputStream, Message as _};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};

pub struct RawMember {
    node: RawNode<MemStorage>,
    /// Commands that the next poll proposes together, which is the cheapest way.
    fresh: Vec<Entry>,
    outgoing: VecDeque<Message>,
    state: Digest,
}

impl RawMember {
    /// A blank member. The first one campaigns at once, so that it leads in every run, as ours does.
    pub fn new(id: NodeId, setup: &Setup) -> Self {
        let config = Config {
            id: id.0.into(),
            heartbeat_tick: 1,
            election_tick: 10,
            max_size_per_msg: setup.datagram.into(),
            check_quorum: true,
            pre_vote: true,
            // As with ours, followers learn of a commit from the next append.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let storage = MemStorage::new_with_conf_state((IDS.map(|id| u64::from(id.0)), []));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut node = RawNode::new(&config, storage, &logger).expect("the settings are valid");
        if id == IDS[0] {
            node.campaign().expect("a voter may campaign");
        }
        Self { node, fresh: Vec::new(), outgoing: VecDeque::new(), state: Digest::default() }
    }

    fn propose_fresh(&mut self) {
        let mut message = Message { from: self.node.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(std::mem::take(&mut self.fresh).into());
        self.node.step(message).expect("the leader accepts commands");
    }

    /// Processes a `Ready`, in the order that raft-rs requires.
    fn on_ready(&mut self) {
        let mut ready = self.node.ready();
        assert!(ready.snapshot().is_empty(), "nobody is behind here");
        self.outgoing.extend(ready.take_messages());
        self.apply(&ready.take_committed_entries());
        {
            let mut storage = self.node.store().wl();
            storage.append(ready.entries()).expect("the entries follow the log");
            if let Some(state) = ready.hs() {
                storage.set_hardstate(state.clone());
            }
        }
        self.outgoing.extend(ready.take_persisted_messages());
        // The commit index need not be stored, and ours is not.
        let mut rest = self.node.advance(ready);
        self.outgoing.extend(rest.take_messages());
        self.apply(&rest.take_committed_entries());
        self.node.advance_apply();
    }

    fn apply(&mut self, entries: &[Entry]) {
        entries.iter().for_each(|entry| self.state.add(&entry.data));
    }
}

impl Member for RawMember {
    fn receive(&mut self, _from: NodeId, datagram: &[u8]) {
        let message = Message::parse_from_bytes(datagram).expect("the datagram is intact");
        self.node.step(message).expect("the message is from a member");
    }

    fn poll(&mut self, buffer: &mut [u8]) -> Polled {
        if let Some(message) = self.outgoing.pop_front() {
            message.write_to(&mut CodedOutputStream::bytes(buffer)).expect("the message fits");
            let to = NodeId(message.to.try_into().expect("ids are small"));
            return Polled::Sends { to, length: message.get_cached_size() as usize };
        }
        if !self.fresh.is_empty() {
            self.propose_fresh();
        }
        if !self.node.has_ready() {
            return Polled::Idle;
        }
        self.on_ready();
        Polled::Worked
    }

    fn tick(&mut self, elapsed: Ticks) {
        for _tick in 0..elapsed.0 {
            self.node.tick();
        }
    }

    fn next_timeout(&self) -> Option<Ticks> {
        Some(Ticks(1))
    }

    fn propose(&mut self, command: &[u8]) {
        self.fresh.push(Entry { data: command.to_vec().into(), ..Entry::default() });
    }

    fn compact(&mut self) {
        self.node.store().wl().compact(self.applied().0).expect("applied entries are stored");
    }

    fn is_ready(&self) -> bool {
        self.node.raft.state == StateRole::Leader && self.node.raft.commit_to_current_term()
    }

    fn applied(&self) -> Index {
        Index(self.node.raft.raft_log.applied)
    }

    fn assert_equal(&self, other: &Self) {
        assert_eq!(self.applied(), other.applied(), "the same is applied");
        assert_eq!(self.state, other.state, "the states are equal");
    }
}
