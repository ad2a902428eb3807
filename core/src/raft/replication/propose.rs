//! How a leader accepts new commands (figure 2, "if command received from client").

use rand_core::Rng;

use crate::log::{AppendError, ENTRY_OVERHEAD_MAX, Memory, Tag};
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, NodeId};

/// Why a command was not proposed. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ProposeError {
    /// This node is not the leader. Contains the leader's id, if known.
    NotLeader(Option<NodeId>),
    /// The node leads, but the first entry of its term is not committed yet, or leadership is being
    /// transferred.
    NotReady,
    /// The log is full, until older entries are applied on all members or covered by a snapshot.
    LogFull,
    /// The command exceeds the entry size that every member supports.
    TooLarge {
        /// The maximum command size in bytes.
        limit: usize,
    },
    /// The node has failed.
    Failed,
    /// Fewer servers are available than [`Raft::need_copies`] requires.
    TooFewCopies,
    /// The state machine cannot decode the command from its own encoding, so no member could apply
    /// it.
    Undecodable,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Appends a command to the leader's log (section 5.3) and returns its entry id. The command
    /// has committed if an entry with that index and term is applied.
    ///
    /// # Errors
    /// [`ProposeError`]: nothing has changed.
    pub fn propose(&mut self, command: &[u8]) -> Result<EntryId, ProposeError> {
        let limit = self.command_limit();
        if command.len() > limit && matches!(self.role, Role::Leader(_)) {
            count(&mut self.counters.too_large);
            return Err(ProposeError::TooLarge { limit });
        }
        self.propose_with(|space| {
            let to = space.get_mut(..command.len())?;
            to.iter_mut().zip(command).for_each(|(to, from)| *to = *from);
            Some(command.len())
        })
    }

    /// The maximum size of a command in bytes, so that it fits the log and every member's
    /// datagrams.
    #[must_use]
    pub fn command_limit(&self) -> usize {
        self.entry_limit.saturating_sub(ENTRY_OVERHEAD_MAX)
    }

    /// Like [`propose`](Self::propose), but writes the command directly into the log.
    ///
    /// `write` returns the number of bytes written, or `None` if the space is too small. It is then
    /// called once more if a larger space is available. Because the length is not known in advance,
    /// an oversized command may get `LogFull` while the log is nearly full.
    ///
    /// # Errors
    /// [`ProposeError`]: nothing has changed.
    pub fn propose_with(
        &mut self,
        write: impl FnMut(&mut [u8]) -> Option<usize>,
    ) -> Result<EntryId, ProposeError> {
        self.propose_at_level(FIRST_LEVEL, write)
    }

    /// Whether another part may follow `uncommitted_bytes` of them. If the log is too full, compaction becomes
    /// due.
    ///
    /// Parts wait on the leader, and would take all freed space before any client could retry a
    /// short command.
    #[cfg(feature = "alloc")]
    pub(crate) fn admit_part(&mut self, uncommitted_bytes: usize) -> bool {
        if self.is_network_behind(uncommitted_bytes) {
            return false;
        }
        let has_room = self.log.has_spare_room(self.entry_limit);
        if !has_room {
            count(&mut self.counters.log_full);
            self.log.mark_full();
        }
        has_room
    }

    /// Whether these bytes of parts would make a new entry wait for a round trip, before it is sent to
    /// a server that its commit needs. Short commands do not count, or they would starve the parts.
    #[cfg(feature = "alloc")]
    fn is_network_behind(&self, part_bytes: usize) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let voters = self.alive(leader).intersection(self.quorums.peers());
        let servers = voters.difference(self.witnesses).difference(leader.unavailable);
        let with_room = servers.intersection(leader.followers_with(|progress| {
            let unsent = self.log.bytes_between(progress.next.previous(), self.log.last().index);
            u32::try_from(unsent.min(part_bytes))
                .is_ok_and(|it| it < progress.congestion.window(self.options.datagram))
        }));
        with_room != servers && !self.quorums.has_quorum(with_room)
    }

    /// Like `propose_with`, for a command of the given level. The entry records it, so that an
    /// older program stops at a command that it cannot apply.
    pub(crate) fn propose_at_level(
        &mut self,
        level: u8,
        write: impl FnMut(&mut [u8]) -> Option<usize>,
    ) -> Result<EntryId, ProposeError> {
        if self.is_poisoned() {
            return Err(ProposeError::Failed);
        }
        let Role::Leader(leader) = &self.role else {
            return Err(ProposeError::NotLeader(self.leader()));
        };
        // Unlike figure 2, a new leader takes commands only once it has committed an entry.
        // Otherwise leaders that commit nothing could fill the log, whose capacity is fixed.
        if self.commit < leader.term_start || leader.transfer.is_some() {
            return Err(ProposeError::NotReady);
        }
        if !self.has_enough_copies() {
            return Err(ProposeError::TooFewCopies);
        }
        match self.log.append_with(self.hard.term, Tag::command(level), self.entry_limit, write) {
            Ok(entry) => {
                // The next `poll` sends it, together with any others proposed until then.
                self.pending_sends = self.pending_sends.union(self.followers);
                Ok(entry)
            }
            Err(AppendError::TooLarge) => {
                count(&mut self.counters.too_large);
                Err(ProposeError::TooLarge { limit: self.command_limit() })
            }
            Err(AppendError::LogFull) => {
                count(&mut self.counters.log_full);
                self.log.mark_full();
                Err(ProposeError::LogFull)
            }
        }
    }
}

/// The level of the commands that every version of a state machine can apply.
const FIRST_LEVEL: u8 = 1;
