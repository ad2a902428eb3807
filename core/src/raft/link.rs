//! The links to the other nodes: their addresses, and what each of them is owed.

use rand_core::Rng;

use super::Raft;
use super::dead_epoch::Seen;
use super::election::Granted;
use super::lend::Ask;
use crate::configuration::Address;
use crate::hash::Hash;
use crate::log::Memory;
use crate::seal::Seal;
use crate::sizes::Sizes;
use crate::types::{ClusterId, EntryId, Epoch, Incarnation, Index, MemberId, NodeId, Nonce, Ticks};
use crate::wire::{Introduction, Route, tags};

/// What we know of another node, and what we owe it.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) id: NodeId,
    /// Which incarnation of it belongs to our epoch; zero while unknown.
    pub(crate) incarnation: Incarnation,
    /// Whether the configuration names that incarnation.
    pub(crate) is_named: bool,
    /// Until when it is told of the configuration without it. `NEVER` while it is named.
    pub(crate) leaves_at: Ticks,
    /// Whether it has spoken from inside the epoch, so that it knows our tag.
    pub(crate) inside: bool,
    tag_out: u64,
    pub(crate) tag_in: u64,
    /// The number of the last datagram sent to it.
    pub(crate) number: u64,
    /// What it has room for.
    pub(crate) sizes: Sizes,
    /// How it is reached, if it or the configuration has said.
    pub(crate) address: Address,
    /// Which incarnation answered the current hello round, blank; at a leader, one that says hello and
    /// is not taken in, since it stores nothing.
    pub(crate) blank: Incarnation,
    /// The number of the datagram in which it did: of its consent to a proposal, what it sent before that
    /// belongs to an earlier round.
    pub(crate) blank_at: u64,
    /// What the node has answered when we heard no leader.
    pub(crate) seen: Seen,
    /// A newer reply replaces an unsent one: to Raft that is one lost datagram.
    pub(crate) reply: Option<Owed>,
}

/// A reply that has not been sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Owed {
    Hello {
        to: Incarnation,
        nonce: Nonce,
        same_ids: bool,
    },
    /// Whether an incarnation that says hello is there now.
    Question {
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
        request: Granted,
    },
    PreVote(Granted),
    Vote(Granted),
    /// Up to where we match is read off when it is sent, and never exceeds what is durable. It is
    /// sent when `ready_at` is durable, which is at once for a heartbeat.
    Matched {
        echo: u64,
        ready_at: Index,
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
    /// How far a snapshot is here.
    Chunk {
        echo: u64,
        last: Index,
        upto: u32,
        taken: u64,
    },
    /// There is no room for a snapshot.
    ChunkRefused {
        echo: u64,
        last: Index,
    },
    /// A question for the entries behind this one, of a voter that has refused us.
    Ask {
        at: EntryId,
    },
    /// What a candidate has asked for.
    Lend(Ask),
    /// A reminder of what it has acknowledged.
    Reminder,
}

impl Owed {
    /// The reply's content, for fingerprints.
    pub(crate) fn words(self) -> [u64; 6] {
        match self {
            Self::Hello { to, nonce, same_ids } => [1, to.0, nonce.0, same_ids.into(), 0, 0],
            Self::Boot { to, epoch, accepted } => [2, to.0, epoch.0, accepted.into(), 0, 0],
            Self::BlankPreVote { to, epoch, request: Granted { asked, granted } } => {
                [3, to.0, epoch.0, asked.0, granted.into(), 0]
            }
            Self::PreVote(Granted { asked, granted }) => [4, asked.0, granted.into(), 0, 0, 0],
            Self::Vote(Granted { asked, granted }) => [5, asked.0, granted.into(), 0, 0, 0],
            Self::Matched { echo, ready_at } => [6, echo, ready_at.0, 0, 0, 0],
            Self::Mismatch { echo, hint } => [7, echo, hint.term.0, hint.index.0, 0, 0],
            Self::Stale { echo } => [8, echo, 0, 0, 0, 0],
            Self::Read { echo, nonce, index } => [9, echo, nonce.0, index.0, 0, 0],
            Self::Chunk { echo, last, upto, taken } => [10, echo, last.0, upto.into(), taken, 0],
            Self::ChunkRefused { echo, last } => [11, echo, last.0, 0, 0, 0],
            Self::Question { to, nonce } => [12, to.0, nonce.0, 0, 0, 0],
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
            is_named: false,
            leaves_at: Ticks(0),
            inside: false,
            tag_out: 0,
            tag_in: 0,
            number: 0,
            sizes: Sizes::SMALLEST,
            address: Address::EMPTY,
            blank: Incarnation(0),
            blank_at: 0,
            seen: Seen::NONE,
            reply: None,
        }
    }

    /// Which incarnation of which node it is, as far as that is known.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) const fn member(&self) -> MemberId {
        MemberId { id: self.id, incarnation: self.incarnation }
    }

    /// Whether it is this incarnation of this node.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn is(&self, member: MemberId) -> bool {
        self.id == member.id && self.incarnation == member.incarnation
    }

    /// Whether this incarnation has answered the current round of hellos blank.
    pub(crate) fn is_blank_as(&self, member: MemberId) -> bool {
        self.id == member.id && self.blank == member.incarnation
    }

    /// Learns which incarnation of it belongs to the epoch.
    pub(crate) fn meet(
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

    /// Whether it has this tag and is known at all.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn has_tag(&self, tag: u64) -> bool {
        self.tag_in == tag && self.incarnation.0 != 0
    }
}

/// A hash of the whole id list, the same on every node that was started with the same ids. The others are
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
    /// Which node a link is to.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn id_of(&self, peer: usize) -> NodeId {
        self.links.get(peer).map_or(NodeId(0), |link| link.id)
    }

    /// How that node is reached, as far as it or the configuration has said.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn address_of(&self, peer: usize) -> Address {
        self.links.get(peer).map_or(Address::EMPTY, |link| link.address)
    }

    /// How to address a message of the epoch: by tag once the peer has spoken from inside.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn route(&self, link: &Link) -> Route {
        if link.inside {
            Route::Tagged(link.tag_out)
        } else {
            self.route_outside(link.id, link.incarnation, self.hard.epoch)
        }
    }

    /// How to address a message to a node that may not be in the epoch.
    pub(super) fn route_outside(&self, id: NodeId, to: Incarnation, epoch: Epoch) -> Route {
        Route::Full(Introduction {
            cluster: self.options.cluster,
            epoch,
            from: self.member(),
            to: MemberId { id, incarnation: to },
        })
    }

    /// Owes a peer a reply, in place of any that it has not got yet.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(super) fn owe(&mut self, peer: usize, owed: Owed) {
        if let Some(link) = self.links.get_mut(peer) {
            link.reply = Some(owed);
            self.replies.insert(peer);
        }
    }

    /// Forgets the replies that belong to the term that ends.
    pub(super) fn forget_replies(&mut self) {
        for link in &mut self.links {
            link.reply = None;
        }
        self.replies = PeerSet::EMPTY;
    }
}

/// A set of links, by their place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct PeerSet(u32);

impl PeerSet {
    pub(crate) const EMPTY: Self = Self(0);

    /// Places are below `MAX_MEMBERS`, and there is a bit for each.
    #[cfg_attr(target_pointer_width = "64", inline)]
    fn bit(peer: usize) -> u32 {
        let [place, ..] = peer.to_le_bytes();
        1_u32.wrapping_shl(u32::from(place))
    }

    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn insert(&mut self, peer: usize) {
        self.0 |= Self::bit(peer);
    }

    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn remove(&mut self, peer: usize) {
        self.0 &= !Self::bit(peer);
    }

    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn contains(self, peer: usize) -> bool {
        self.0 & Self::bit(peer) != 0
    }

    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn len(self) -> usize {
        usize::try_from(self.0.count_ones()).unwrap_or(0)
    }

    /// What is in either set.
    pub(crate) const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// What is in both sets.
    pub(crate) const fn both(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// What is in this set and not in the other.
    pub(crate) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The first place in the set.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn first(self) -> Option<usize> {
        (self.0 != 0).then(|| usize::try_from(self.0.trailing_zeros()).unwrap_or(0))
    }

    /// The set's content as a number, for fingerprints.
    pub(crate) const fn bits(self) -> u32 {
        self.0
    }
}
