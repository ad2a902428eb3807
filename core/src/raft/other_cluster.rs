//! Another cluster that addresses this node's id.
//!
//! Founders that have lost their storage cannot know that their cluster has outgrown them and lives on.
//! But its leader still sends to their addresses. So a blank node can listen before it forms a cluster,
//! and forms none while it is addressed. A node that is in an epoch only reports the other cluster: a
//! stray node must not be able to stop anything.

use rand_core::Rng;

use super::Raft;
use super::role::Role;
use super::sighting::Sighting;
use crate::log::Memory;
use crate::seal::Seal;
use crate::types::{Epoch, NodeId, Ticks};
use crate::wire::body::Kind;
use crate::wire::{self, Header, Route};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Makes a blank node wait for this long before it forms a cluster, and for as long as a leader or a
    /// candidate of an existing cluster addresses its id. Call it before the first tick.
    ///
    /// Use it wherever a cluster may get other voters than its founders: otherwise founders that have lost
    /// their storage form a second cluster at once. The longest and the shortest election timeout and a
    /// heartbeat, added up, are enough for a living majority to be heard. In a
    /// [first start](crate::Options::is_first_start) the node does not wait, and heeds only leaders.
    pub const fn listen_before_forming(&mut self, duration: Ticks) {
        self.listens_until = Some(if self.options.is_first_start { Ticks(0) } else { duration });
    }

    /// Whether this node is blank, and an existing cluster still addresses an earlier incarnation of it.
    ///
    /// If that cluster's leader was started with the same ids, it takes the node in by itself. Otherwise
    /// somebody must ask it for a [`Change::Add`](crate::Change::Add), as `coracle-server` does.
    #[must_use]
    pub fn is_expected(&self) -> bool {
        matches!(self.role, Role::Blank(_)) && self.now < self.other_cluster.until()
    }

    /// Until when a blank node forms no cluster.
    pub(super) fn forms_at(&self) -> Ticks {
        self.listens_until.map_or(Ticks(0), |until| until.max(self.other_cluster.until()))
    }

    pub(super) fn may_form(&self) -> bool {
        self.now >= self.forms_at()
    }

    /// A node of another cluster that addresses this member, or answers at a member's address.
    #[must_use]
    pub fn other_cluster(&self) -> Option<NodeId> {
        let is_member = !matches!(self.role, Role::Blank(_));
        self.other_cluster.lasting(self.now, &self.options.timing).filter(|_| is_member)
    }

    /// Notes that this node has shown itself to be in this epoch.
    pub(super) fn note_epoch(&mut self, node: NodeId, epoch: Epoch) {
        if epoch != Epoch(0) && epoch != self.hard.epoch {
            self.other_cluster.note(node, self.now, &self.options.timing);
        }
    }

    /// Looks at a datagram that was dropped as another node's, for signs of another cluster.
    #[cold]
    pub(super) fn note_misdirected(&mut self, datagram: &[u8]) {
        let Ok((header, kind, rest)) = Header::read(datagram) else { return };
        let is_blank = matches!(self.role, Role::Blank(_));
        let is_campaign = matches!(kind, Kind::PreVote | Kind::Vote);
        let is_heeded = kind == Kind::Append || is_campaign && !self.is_first_start();
        if !is_heeded || wire::open(datagram, rest, &self.seal).is_err() {
            return;
        }
        match header.route {
            Route::Full(it)
                if it.cluster == self.options.cluster && it.to.id == self.options.id =>
            {
                self.note_epoch(it.from.id, it.epoch);
            }
            // A leader names the receiver only once it has missed its answers for a while.
            Route::Tagged(_) if is_blank => {
                self.other_cluster.note(NodeId(0), self.now, &self.options.timing);
            }
            Route::Full(_) | Route::Tagged(_) | Route::Client(_) => {}
        }
    }

    pub(super) fn forget_other_cluster(&mut self) {
        self.other_cluster = Sighting::NONE;
    }
}
