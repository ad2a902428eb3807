//! Handles another cluster that addresses this node's id.
//!
//! A blank node asks that cluster's leader to take it back, and asks again if it is dropped meanwhile. A
//! member of a cluster tells the sender its own epoch, so that both clusters raise an alarm.

use std::net::SocketAddr;

use coracle::internal::message::{HelloReply, Message, Standing};
use coracle::internal::wire::{self, Header, Introduction, Route};
use coracle::internal::{Nonce, RaftInternals};
use coracle::{
    Address, Change, Epoch, MemberId, NodeId, Part, RoleName, Sizes, StateMachine, Ticks,
};
use log::{error, warn};

use super::moving::Moving;
use crate::addressing::encode;
use crate::addressing::roster::Roster;
use crate::datagram::seal::FastChecksum;
use crate::environment::Network;
use crate::failure::refusals::{change_error, may_follow_success};
use crate::inquiry::{Inquiries, NoAnswer, Task};
use crate::platform::HostNode;
use crate::report::Listing;
use crate::settings::Settings;

pub struct OtherCluster {
    inquiries: Inquiries,
    heartbeat: Ticks,
    /// When the next sender may be answered.
    answer_at: Ticks,
    /// A leader that has addressed an earlier incarnation of this blank node, and its address.
    leader: Option<(NodeId, SocketAddr)>,
    /// The address of another cluster's node that has addressed this member.
    sender: Option<SocketAddr>,
    /// Whether it has done so since the last `take_sender`.
    has_sent: bool,
    /// When to ask the leader; never while the node waits for an operator to add it.
    ask_at: Ticks,
    /// When to remind that operator.
    warn_at: Ticks,
    /// Why the request to be taken back has failed, if it has.
    outcome: Task<Result<(), Refusal>>,
}

/// Why a blank node was not taken back.
enum Refusal {
    /// Its earlier incarnation had a data directory, and this one has none.
    NoDirectory,
    Other(String),
}

impl OtherCluster {
    pub fn new(settings: &Settings, inquiries: Inquiries) -> Self {
        Self {
            inquiries,
            heartbeat: settings.timing.heartbeat,
            answer_at: Ticks(0),
            leader: None,
            sender: None,
            has_sent: false,
            ask_at: if settings.waits() { Ticks::NEVER } else { Ticks(0) },
            warn_at: Ticks(0),
            outcome: Task::NONE,
        }
    }

    /// Inspects a datagram that the node has dropped. Returns the receiver and the length of an
    /// answer in `buffer`, if one is due.
    #[cold]
    pub fn on_dropped<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        from: SocketAddr,
        datagram: &[u8],
        buffer: &mut [u8],
        now: Ticks,
    ) -> Option<(NodeId, usize)> {
        let raft = node.raft();
        let (us, epoch) = (raft.member(), raft.hard_state().epoch);
        let (Header { route: Route::Full(theirs), .. }, message) =
            wire::decode(datagram, &FastChecksum).ok()?
        else {
            return None;
        };
        let is_other = theirs.epoch != Epoch(0) && theirs.epoch != epoch;
        if !is_other || theirs.cluster != raft.cluster() || theirs.to.id != us.id {
            return None;
        }
        if raft.role() == RoleName::Blank {
            if matches!(message, Message::Append(_)) {
                self.leader = Some((theirs.from.id, from));
            }
            return None;
        }
        (self.sender, self.has_sent) = (Some(from), true);
        if now < self.answer_at {
            return None;
        }
        self.answer_at = now.plus(self.heartbeat);
        // The answer is unsolicited, so no request has this nonce.
        let standing = Standing::In { epoch, hopeless: false, leader: raft.leader() };
        let reply =
            HelloReply { nonce: Nonce(0), standing, sizes: raft.sizes(), address: Address::EMPTY };
        let ours = Introduction { epoch: Epoch(0), from: us, to: theirs.from, ..theirs };
        let header = Header { number: 1, route: Route::Full(ours) };
        let length = wire::encode(&header, &Message::HelloReply(reply), &FastChecksum, buffer)?;
        Some((theirs.from.id, length))
    }

    /// The leader that has addressed this blank node since the last [`rejoin`](Self::rejoin).
    pub const fn leader(&self) -> Option<(NodeId, SocketAddr)> {
        self.leader
    }

    /// The node of another cluster that has addressed this member since the last call.
    pub fn take_sender(&mut self) -> Option<SocketAddr> {
        self.sender.filter(|_| std::mem::take(&mut self.has_sent))
    }

    /// The last such node.
    pub const fn last_sender(&self) -> Option<SocketAddr> {
        self.sender
    }

    /// The node was a member a moment ago, so it need not wait for an operator.
    pub const fn allow_rejoining(&mut self) {
        self.ask_at = Ticks(0);
    }

    /// Asks a leader that expects this blank node to take it back. A leader that was started with the same
    /// list of nodes does so by itself.
    pub fn rejoin<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        roster: &Roster,
        moving: &mut Moving,
        network: &dyn Network,
        now: Ticks,
    ) {
        self.start_rejoining(node, roster, moving, network, now);
        let why = match self.outcome.poll().filter(|_| node.raft().leader().is_none()) {
            None | Some(Ok(())) => return,
            Some(Err(Refusal::Other(why))) => why,
            Some(Err(Refusal::NoDirectory)) => {
                // It can never join, so the cluster's silence must not make it form a second one.
                node.listen_before_forming(Ticks::NEVER);
                "it had a data directory until now; start it with one".to_owned()
            }
        };
        error!("node {} has not joined its cluster again: {why}", roster.id);
    }

    /// Asks the leader for this node's place, if the incarnation that has it is listed at our address.
    /// That happens after a start from a wrong directory, or when delayed datagrams of an earlier
    /// incarnation have made the leader drop this one.
    pub fn on_displaced<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        listing: &Listing,
        own: SocketAddr,
        now: Ticks,
    ) {
        let (raft, places) = (node.raft(), listing.list.places());
        let member = raft.member();
        if self.ask_at == Ticks::NEVER && now >= self.warn_at {
            self.warn_at = now.plus(WARNING_INTERVAL);
            warn!(
                "Node {} has lost its place to another incarnation: if that one has ended, run `coracle member add` again",
                member.id
            );
        }
        if now < self.ask_at || self.outcome.is_running() || !places.contains(&(member.id, own)) {
            return;
        }
        let Some((_, leader, _)) = listing.leader() else { return };
        let Some(&(_, address)) = places.iter().find(|(id, _)| *id == leader) else { return };
        warn!(
            "Node {} joins again: the cluster lists only another incarnation at its address",
            member.id
        );
        let inquiries = self.inquiries.clone();
        self.outcome =
            Task::new(ask_to_rejoin(inquiries, address, member, raft.sizes(), Some(own)));
    }

    fn start_rejoining<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        roster: &Roster,
        moving: &mut Moving,
        network: &dyn Network,
        now: Ticks,
    ) {
        let raft = node.raft();
        let member = raft.member();
        let Some((leader, address)) = self.leader.take() else { return };
        let is_peer = roster.others.iter().any(|peer| peer.id == leader);
        let has_same_list = is_peer && raft.counters().other_ids == 0;
        if has_same_list || !raft.is_expected() || now < self.ask_at || self.outcome.is_running() {
            return;
        }
        self.ask_at = now.plus(RETRY_INTERVAL);
        warn!(
            "Node {} holds no data, but node {leader} at {address} leads a cluster that has it as a member: it \
             joins that cluster again, and starts no new one",
            member.id
        );
        let (own, sizes) = (moving.toward(std::iter::once(address), network), raft.sizes());
        self.outcome =
            Task::new(ask_to_rejoin(self.inquiries.clone(), address, member, sizes, own));
    }
}

/// Whether two nodes belong to different clusters. A blank node belongs to none.
pub fn is_foreign(ours: Epoch, theirs: Epoch) -> bool {
    ours != theirs && ours != Epoch(0) && theirs != Epoch(0)
}

/// Asks for this incarnation to take the place of its predecessor, with the same part.
async fn ask_to_rejoin(
    inquiries: Inquiries,
    leader: SocketAddr,
    member: MemberId,
    sizes: Sizes,
    own: Option<SocketAddr>,
) -> Result<(), Refusal> {
    let text = |why: NoAnswer| Refusal::Other(why.to_string());
    let list = inquiries.members(&[leader], ANSWER_LIMIT).await.map_err(text)?.list;
    let earlier = || list.members.iter().filter(|it| it.member.id == member.id);
    if earlier().next().is_none() {
        return Err(Refusal::Other(
            "it was removed; let it join to make it a member again".to_owned(),
        ));
    }
    if !member.incarnation.is_stored() && earlier().any(|it| it.member.incarnation.is_stored()) {
        return Err(Refusal::NoDirectory);
    }
    if earlier().any(|it| it.is_witness() != sizes.is_witness()) {
        return Err(Refusal::Other(
            "a server and a witness cannot replace each other; give it another id".to_owned(),
        ));
    }
    let is_voter = earlier().any(|it| it.part != Part::Learner);
    let address = own.map_or(Address::EMPTY, encode);
    let change = Change::Add { member, sizes, address, is_voter };
    match inquiries.change(&[leader], change, ANSWER_LIMIT).await.map_err(text)? {
        Err(error) if !may_follow_success(error) => Err(Refusal::Other(change_error(error))),
        // A node that stays blank asks again.
        Ok(_) | Err(_) => Ok(()),
    }
}

const WARNING_INTERVAL: Ticks = Ticks(60_000_000);
const RETRY_INTERVAL: Ticks = Ticks(2_000_000);
const ANSWER_LIMIT: Ticks = Ticks(5_000_000);
