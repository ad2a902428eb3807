//! Reporting of followers whose network path drops large datagrams.

use rand_core::Rng;

use crate::log::Memory;
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::types::NodeId;

/// A follower that is sent smaller datagrams than its configured size, because larger ones go
/// unanswered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct NarrowPath {
    /// The follower.
    pub to: NodeId,
    /// The largest datagram sent to it, in bytes.
    pub datagram: u16,
    /// The size of an undeliverable datagram that holds a single entry and so cannot be split. The
    /// follower receives nothing after that entry until the path carries it or a snapshot covers
    /// it.
    pub blocked_by: Option<u16>,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The followers to which this leader sends reduced datagrams, because their network paths drop
    /// larger ones.
    pub(crate) fn narrow_paths(&self) -> impl Iterator<Item = NarrowPath> + '_ {
        let progress = match &self.role {
            Role::Leader(leader) => leader.progress.as_slice(),
            Role::Blank(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => &[],
        };
        let followers = progress.iter().zip(&self.links).enumerate();
        let followers = followers.filter(|(peer, _)| self.followers.contains(*peer));
        followers.filter(|(_, (progress, _))| progress.path.is_narrow()).map(
            |(_, (progress, link))| {
                let is_sent_entries = progress.catch_up.is_by_appends();
                let blocked_by = progress.path.blocked_by().filter(|_| is_sent_entries);
                NarrowPath { to: link.id, datagram: progress.path.for_chunks(), blocked_by }
            },
        )
    }
}
