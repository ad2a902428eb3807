//! Reads a directory's members, log size and state.

use std::io;

use coracle::{EntryKind, Index, LogSize, Member, Members, Memory, NodeId, Options, Raft, Seal};
use coracle_disk::internal::{DiskInternals, Load, Replay, walk};
use coracle_disk::{RaftError, Recovered, SnapshotReader};
use rand_core::Rng;

use super::HostStorage;
use super::metered::Metered;

/// Why a directory is opened.
#[derive(Clone, Copy)]
pub enum Purpose {
    /// The caller gets all entries.
    Reading,
    /// Entries that a member replays stay on the disk.
    Starting,
}

impl Purpose {
    /// Which logs to load, given those that a start needs.
    pub(super) const fn load(self, needed: Load) -> Load {
        match self {
            Self::Reading => Load::Always,
            Self::Starting => needed,
        }
    }
}

/// The latest configuration, committed or not, and its entry. It has no members if it cannot be
/// decoded.
pub fn members(recovered: &Recovered) -> Option<(Index, Option<Vec<Member>>)> {
    let (index, bytes) = configurations(recovered).last()?;
    Some((index, Members::parse(bytes).map(|members| members.iter().collect())))
}

/// The encoded configurations of the snapshot and the log, oldest first.
fn configurations(recovered: &Recovered) -> impl Iterator<Item = (Index, &[u8])> {
    let stored = walk(&recovered.run, recovered.base.index.next()).flatten();
    let entries = stored.filter_map(|stored| stored.entry());
    let entries = entries.filter(|entry| entry.kind == EntryKind::Configuration);
    let kept = recovered.snapshot.as_ref().map(|kept| (kept.configuration, &*kept.members));
    kept.into_iter().chain(entries.map(|entry| (entry.id.index, entry.data)))
}

/// The size of the node's log in the last configuration that lists it.
pub fn stated_log(recovered: &Recovered) -> Option<LogSize> {
    let own = (recovered.identity?.id, recovered.hard?.incarnation);
    let is_own = |it: &Member| (it.member.id, it.member.incarnation) == own;
    let lists = configurations(recovered).filter_map(|(_, bytes)| Members::parse(bytes));
    lists.filter_map(|members| members.iter().find(is_own)).last().map(|us| us.sizes.log)
}

/// A log capacity, in bytes and entries, that is certain to suffice where this one was too small.
pub fn log_needed(recovered: &Recovered, (bytes, entries): (usize, usize)) -> (usize, usize) {
    let stated = stated_log(recovered).unwrap_or_else(|| LogSize::new(0, 0));
    if bytes < stated.bytes() || entries < stated.slots() {
        return (stated.bytes(), stated.slots());
    }
    // Twice the stored size: the ring may waste space at its end, and reserves some for other
    // entries.
    let count = recovered.last.index.since(recovered.base.index).saturating_mul(2);
    let count = usize::try_from(count).unwrap_or(usize::MAX / 4).next_power_of_two();
    (recovered.run.len().saturating_mul(2).max(bytes), count.max(entries))
}

impl HostStorage {
    /// Creates the protocol state from what was recovered; see [`Disk::raft`](coracle_disk::Disk::raft).
    ///
    /// # Errors
    /// [`RaftError`]. Nothing has changed.
    pub fn raft<M: Memory, R: Rng, S: Seal, const N: usize>(
        &self,
        recovered: &Recovered,
        options: &Options,
        others: &[NodeId],
        parts: (M, R, S),
    ) -> Result<Raft<M, R, S, N>, RaftError> {
        match self {
            Self::Disk(timed) if timed.overflow.needs_replay => {
                let snapshot = recovered.snapshot.clone();
                Recovered { snapshot, run: Vec::new(), ..*recovered }.raft(options, others, parts)
            }
            Self::Disk(timed) => timed.disk.raft(recovered, options, others, parts),
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => {
                recovered.raft(options, others, parts)
            }
        }
    }

    /// Frees `recovered`, and returns its entries if the node must replay them.
    pub(crate) fn prepare_replay(&self, recovered: Recovered) -> Option<Replay> {
        let Self::Disk(timed) = self else { return None };
        self.needs_replay().then(|| timed.disk.prepare_replay(recovered))
    }

    /// Opens the directory's snapshot, if there is one.
    pub(crate) fn stored_snapshot(
        &self,
        recovered: &Recovered,
    ) -> io::Result<Option<SnapshotReader<Metered>>> {
        let (Self::Disk(timed), Some(kept)) = (self, &recovered.snapshot) else {
            return Ok(None);
        };
        timed.disk.reader(kept).map(Some).map_err(io::Error::other)
    }
}
