//! Links to the other nodes: their addressing, and their pending replies.

use rand_core::Rng;

use super::Raft;
use super::election::vote::VoteDecision;
use super::epochs::dead_epoch::InquiryReply;
use crate::configuration::Address;
use crate::hash::Hash;
use crate::log::Memory;
use crate::message::Ask;
use crate::peer_set::PeerSet;
use crate::seal::Seal;
use crate::sizes::Sizes;
use crate::types::{ClusterId, EntryId, Epoch, Incarnation, Index, MemberId, NodeId, Nonce, Ticks};
use crate::wire::{Introduction, Route, tags};

/// The state kept for one peer.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) id: NodeId,
    /// Its incarnation in our epoch; zero while unknown.
    pub(crate) incarnation: Incarnation,
    /// Whether the configuration lists that incarnation.
    pub(crate) is_listed: bool,
    /// After its removal, when we stop replicating to it. `NEVER` while it is listed.
    pub(crate) leaves_at: Ticks,
    /// If it may be a board: the last configuration that listed or removed it. Later entries need
    /// not fit its sessions once it is removed.
    #[cfg(feature = "alloc")]
    pub(crate) small_until: Option<Index>,
    /// The last incarnation that has confirmed that it applies wide sessions.
    #[cfg(feature = "alloc")]
    pub(crate) wide_incarnation: Incarnation,
    /// Whether it has sent from inside the epoch, and therefore knows our tag.
    pub(crate) knows_tag: bool,
    tag_out: u64,
    pub(crate) tag_in: u64,
    /// The number of the last datagram sent to it.
    pub(crate) number: u64,
    /// Its datagram and log sizes.
    pub(crate) sizes: Sizes,
    /// Its address, if it or the configuration has provided one.
    pub(crate) address: Address,
    /// The incarnation that answered the current hello round as blank. On a leader, one that sends
    /// hellos but is not added because it has no storage.
    pub(crate) blank: Incarnation,
    /// The datagram number of that answer. An acceptance with a lower number belongs to an earlier
    /// round.
    pub(crate) blank_at: u64,
    /// Its answer to our dead-epoch inquiry.
    pub(crate) inquiry_reply: InquiryReply,
    /// A newer reply replaces an unsent one, which Raft treats as a lost datagram.
    pub(crate) pending_reply: Option<PendingReply>,
}

/// A reply that has not been sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PendingReply {
    Hello {
        to: Incarnation,
        nonce: Nonce,
        same_ids: bool,
    },
    /// A hello that checks which incarnation is running now.
    HelloRequest {
        to: Incarnation,
        nonce: Nonce,
    },
    Boot {
        to: Incarnation,
        epoch: Epoch,
        accepted: bool,
    },
    /// A blank node's answer to a pre-vote of an epoch it is not in.
    BlankPreVote {
        to: Incarnation,
        epoch: Epoch,
        request: VoteDecision,
    },
    PreVote(VoteDecision),
    Vote(VoteDecision),
    /// An acknowledgement, sent once `awaited_index` is durable, so immediately for a heartbeat.
    /// The match index is read when it is sent, and never exceeds the durable index.
    Matched {
        echo: u64,
        awaited_index: Index,
        /// An earlier append to answer first, because its retransmission has arrived; or zero.
        original: u64,
    },
    Mismatch {
        echo: u64,
        hint: EntryId,
    },
    Stale {
        echo: u64,
    },
    Read {
        echo: u64,
        nonce: Nonce,
        index: Index,
    },
    /// The progress of a snapshot transfer.
    Chunk {
        echo: u64,
        last: Index,
        upto: u32,
        taken: u64,
    },
    /// The snapshot does not fit.
    ChunkRefused {
        echo: u64,
        last: Index,
    },
    /// A request for the entries after `at`, to a voter that has refused us.
    Ask {
        at: EntryId,
    },
    /// The reply to a candidate's request for entries.
    Lend(Ask),
    /// A reminder of what it has acknowledged.
    Reminder,
}

impl PendingReply {
    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(self) -> [u64; 6] {
        match self {
            Self::Hello { to, nonce, same_ids } => [1, to.0, nonce.0, same_ids.into(), 0, 0],
            Self::Boot { to, epoch, accepted } => [2, to.0, epoch.0, accepted.into(), 0, 0],
            Self::BlankPreVote { to, epoch, request: VoteDecision { request_term, granted } } => {
                [3, to.0, epoch.0, request_term.0, granted.into(), 0]
            }
            Self::PreVote(VoteDecision { request_term, granted }) => {
                [4, request_term.0, granted.into(), 0, 0, 0]
            }
            Self::Vote(VoteDecision { request_term, granted }) => {
                [5, request_term.0, granted.into(), 0, 0, 0]
            }
            Self::Matched { echo, awaited_index, original } => {
                [6, echo, awaited_index.0, original, 0, 0]
            }
            Self::Mismatch { echo, hint } => [7, echo, hint.term.0, hint.index.0, 0, 0],
            Self::Stale { echo } => [8, echo, 0, 0, 0, 0],
            Self::Read { echo, nonce, index } => [9, echo, nonce.0, index.0, 0, 0],
            Self::Chunk { echo, last, upto, taken } => [10, echo, last.0, upto.into(), taken, 0],
            Self::ChunkRefused { echo, last } => [11, echo, last.0, 0, 0, 0],
            Self::HelloRequest { to, nonce } => [12, to.0, nonce.0, 0, 0, 0],
            Self::Reminder => [15, 0, 0, 0, 0, 0],
            Self::Ask { at } => [13, at.term.0, at.index.0, 0, 0, 0],
            Self::Lend(Ask { term, last, at }) => {
                [14, term.0, last.term.0, last.index.0, at.term.0, at.index.0]
            }
        }
    }
}

impl Link {
    pub(crate) const fn new(id: NodeId) -> Self {
        Self {
            id,
            incarnation: Incarnation(0),
            is_listed: false,
            leaves_at: Ticks(0),
            #[cfg(feature = "alloc")]
            small_until: None,
            #[cfg(feature = "alloc")]
            wide_incarnation: Incarnation(0),
            knows_tag: false,
            tag_out: 0,
            tag_in: 0,
            number: 0,
            sizes: Sizes::MIN,
            address: Address::EMPTY,
            blank: Incarnation(0),
            blank_at: 0,
            inquiry_reply: InquiryReply::NONE,
            pending_reply: None,
        }
    }

    /// The peer's id and incarnation, as far as known.
    pub(crate) const fn member(&self) -> MemberId {
        MemberId { id: self.id, incarnation: self.incarnation }
    }

    /// Whether this link refers to `member`.
    pub(crate) fn is(&self, member: MemberId) -> bool {
        self.id == member.id && self.incarnation == member.incarnation
    }

    /// Whether `member` has answered the current hello round as blank.
    pub(crate) fn is_blank_as(&self, member: MemberId) -> bool {
        self.id == member.id && self.blank == member.incarnation
    }

    /// Sets the peer's incarnation, and derives the tags.
    pub(crate) fn set_incarnation(
        &mut self,
        cluster: ClusterId,
        epoch: Epoch,
        us: MemberId,
        incarnation: Incarnation,
    ) {
        let them = MemberId { id: self.id, incarnation };
        self.incarnation = incarnation;
        (self.tag_out, self.tag_in) = tags(cluster, epoch, us, them);
    }

    /// Whether the peer's incarnation is known and sends with this tag.
    pub(crate) fn has_tag(&self, tag: u64) -> bool {
        self.tag_in == tag && self.incarnation.0 != 0
    }
}

/// A hash of the whole id list, equal on all nodes started with the same ids. `others` must be
/// sorted.
pub(crate) fn ids_hash(own: NodeId, others: &[NodeId]) -> Nonce {
    let mut hash = Hash::new(0);
    let below = others.iter().filter(|id| **id < own);
    let above = others.iter().filter(|id| **id > own);
    for id in below.chain([&own]).chain(above) {
        hash.add(u64::from(id.0));
    }
    Nonce(hash.nonzero())
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The link that refers to `member`.
    #[inline(never)]
    pub(super) fn peer_of(&self, member: MemberId) -> Option<usize> {
        self.links.iter().position(|link| link.is(member))
    }

    /// The id of a peer.
    pub(super) fn id_of(&self, peer: usize) -> NodeId {
        self.links.get(peer).map_or(NodeId(0), |link| link.id)
    }

    /// The address of a peer, or the empty address if unknown.
    pub(super) fn address_of(&self, peer: usize) -> Address {
        self.links.get(peer).map_or(Address::EMPTY, |link| link.address)
    }

    /// The route for a message within the epoch: tagged, once the peer has sent from inside it.
    pub(super) fn route(&self, link: &Link) -> Route {
        self.route_as(link, link.knows_tag)
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn route_as(&self, link: &Link, is_tagged: bool) -> Route {
        if is_tagged {
            Route::Tagged(link.tag_out)
        } else {
            self.route_outside(link.id, link.incarnation, self.hard.epoch)
        }
    }

    /// The route to a node that may be outside the epoch.
    pub(super) fn route_outside(&self, id: NodeId, to: Incarnation, epoch: Epoch) -> Route {
        Route::Full(Introduction {
            cluster: self.options.cluster,
            epoch,
            from: self.member(),
            to: MemberId { id, incarnation: to },
        })
    }

    /// Queues a reply, replacing any unsent one to that peer.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn queue_reply(&mut self, peer: usize, pending: PendingReply) {
        if let Some(link) = self.links.get_mut(peer) {
            link.pending_reply = Some(pending);
            self.pending_replies.insert(peer);
        }
    }

    /// Queues a reply unless another is pending, which may be a vote; the request will be retried.
    /// Otherwise two candidates that ask each other for entries in lockstep would never receive
    /// each other's votes.
    #[inline(never)]
    pub(super) fn queue_reply_unless_pending(&mut self, peer: usize, pending: PendingReply) {
        if self.links.get(peer).is_some_and(|link| link.pending_reply.is_none()) {
            self.queue_reply(peer, pending);
        }
    }

    /// Whether the unsent reply to this peer is a challenge (`membership/replace.rs`), an offer of
    /// entries (`election/lend.rs`) or a reminder (`storage/rollback.rs`). Without those, the peer would campaign in vain.
    #[inline(never)]
    pub(super) fn has_urgent_reply(&self, peer: usize) -> bool {
        match self.links.get(peer).and_then(|link| link.pending_reply) {
            Some(PendingReply::HelloRequest { to, .. }) => to.0 != 0,
            Some(PendingReply::Lend(_) | PendingReply::Reminder) => true,
            Some(_) | None => false,
        }
    }

    /// Discards pending replies when a term ends.
    #[inline(never)]
    pub(super) fn clear_replies(&mut self) {
        for link in &mut self.links {
            link.pending_reply = None;
        }
        self.pending_replies = PeerSet::EMPTY;
    }
}
