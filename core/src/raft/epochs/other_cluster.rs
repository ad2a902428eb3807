//! Detection of another cluster that addresses this node's id.
//!
//! Founders that have lost their storage cannot know that their cluster lives on with other
//! members. But its leader still sends to their addresses. So a blank node can listen before it
//! forms a cluster, and forms none while it is being addressed. A node that is in an epoch only
//! reports the other cluster, because a stray node must not be able to stop anything.

use rand_core::Rng;

use crate::log::Memory;
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::raft::status::sighting::Symptom;
use crate::seal::Seal;
use crate::types::{Epoch, NodeId, Ticks};
use crate::wire::body::Kind;
use crate::wire::{self, Header, Route};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Makes a blank node wait this long before it forms a cluster, and for as long as a leader or
    /// candidate of an existing cluster addresses its id. Call it before the first tick.
    ///
    /// Use it whenever a cluster may gain voters other than its founders. Otherwise, founders that
    /// have lost their storage immediately form a second cluster. The sum of the longest election
    /// timeout, the shortest one and a heartbeat is enough to hear a live majority. With sealed
    /// datagrams, add the time for a handshake. If the node's radio sleeps to save power, add its
    /// longest nap. In a [first start](crate::Options::is_first_start) the node does not wait, and
    /// only a leader stops it.
    pub const fn listen_before_forming(&mut self, duration: Ticks) {
        self.listens_for = Some(if self.options.is_first_start { Ticks(0) } else { duration });
    }

    /// Whether this node is blank, and an existing cluster still addresses an earlier incarnation
    /// of it.
    ///
    /// If that cluster's leader was started with the same ids, it adds the node automatically.
    /// Otherwise it must be sent a [`Change::Add`](crate::Change::Add), as `coracle-server` does.
    #[must_use]
    pub(crate) fn is_expected(&self) -> bool {
        matches!(self.role, Role::Blank(_)) && self.now < self.other_cluster.until()
    }

    /// The earliest time at which a blank node may form a cluster. Each sign of another cluster
    /// restarts its listening, since the next may take as long to arrive.
    #[inline(never)]
    pub(in crate::raft) fn forms_at(&self) -> Ticks {
        let Some(duration) = self.listens_for else { return Ticks(0) };
        let seen_at = self.other_cluster.seen_at(&self.options.timing);
        seen_at.plus(duration).max(self.other_cluster.until())
    }

    #[inline(never)]
    pub(super) fn may_form(&self) -> bool {
        self.now >= self.forms_at()
    }

    /// A node of another cluster that addresses this member, or answers at a member's address.
    #[must_use]
    pub fn other_cluster(&self) -> Option<NodeId> {
        let is_member = !matches!(self.role, Role::Blank(_));
        self.other_cluster.persistent(self.now, &self.options.timing).filter(|_| is_member)
    }

    /// Records the epoch that a node has reported.
    pub(super) fn note_epoch(&mut self, node: NodeId, epoch: Epoch) {
        if epoch != Epoch(0) && epoch != self.hard.epoch {
            self.other_cluster.record(node, self.now, &self.options.timing);
        }
    }

    /// Checks a misdirected datagram for signs of another cluster.
    #[cold]
    pub(in crate::raft) fn note_misdirected(&mut self, datagram: &[u8]) {
        let Ok((header, kind, rest)) = Header::read(datagram) else { return };
        let is_blank = matches!(self.role, Role::Blank(_));
        let is_campaign = matches!(kind, Kind::PreVote | Kind::Vote);
        let is_heeded = kind == Kind::Append || is_campaign && !self.is_first_start();
        if !is_heeded || wire::open(datagram, rest, &self.seal).is_err() {
            return;
        }
        match header.route {
            Route::Full(full)
                if full.cluster == self.options.cluster && full.to.id == self.options.id =>
            {
                self.note_epoch(full.from.id, full.epoch);
                self.ask_founder_again(full.from.id);
            }
            // A leader sends a full header only once the receiver has been silent for a while.
            Route::Tagged(_) if is_blank => {
                self.other_cluster.record(NodeId(0), self.now, &self.options.timing);
            }
            Route::Full(_) | Route::Tagged(_) | Route::Client(_) => {}
        }
    }

    pub(super) fn forget_other_cluster(&mut self) {
        self.other_cluster = Symptom::NONE;
    }
}
