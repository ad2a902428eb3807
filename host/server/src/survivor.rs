//! Starts a new cluster from the directory of one stopped member.

mod owner;
mod restore;
mod resume;

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use chacha20::ChaCha8Rng;
use coracle::internal::NodeInternals;
use coracle::{
    Address, EntryId, Index, LogSize, Member, Node, NodeError, NodeId, Options, SetupError,
    StateMachine, Ticks, Timing,
};
use coracle_disk::internal::{ReadOnly, walk};
use coracle_disk::{Identity, RaftError, Recovered, StartError};
use rand_core::SeedableRng;

use crate::addressing::place;
use crate::datagram::seal::FastChecksum;
use crate::datagram::traffic::Traffic;
use crate::failure::Failure;
use crate::failure::refusals::found_error;
use crate::guards::standing::Renewal;
use crate::limits::DATAGRAM_BYTES;
use crate::lineage::{self, Lineage, milliseconds};
use crate::platform::{HostNode, random, restore_stored};
use crate::settings::{Settings, memory};
use crate::storage::{HostStorage, log_needed, members, stated_log, write_note};
use owner::Owner;

pub use restore::{Restore, move_up};
pub use resume::{forget_stop, resume};

/// Starts a new cluster from the directory of a stopped member, after a majority is permanently lost. Returns
/// the new cluster's first entry.
///
/// `machine` must be in its initial state, as for [`Server::new`](crate::Server::new). Every entry
/// of the log is applied to it, committed or not. Afterwards start the member as before: it leads
/// alone, and others join it with empty directories.
///
/// Commands that this member lacks are lost. **Never start another member with its old directory again**: it
/// stops once it meets this one, but could run as a second cluster until then. [`Recovery`] does the same in two steps, so that an operator can confirm.
///
/// If this process runs as root, the new files get the owner of the old ones.
///
/// # Errors
/// [`Failure::Refused`] leaves the data as it was: the directory is in use, damaged, empty or full, or holds
/// anything that `machine` cannot decode. After [`Failure::Unknown`] it holds the old cluster or the new one.
pub fn recover<M: StateMachine>(path: impl AsRef<Path>, machine: M) -> Result<EntryId, Failure> {
    Recovery::read(path, machine)?.run()
}

/// A [recovery](recover) whose directory has been read and checked, but not changed.
pub struct Recovery<M> {
    path: PathBuf,
    identity: Identity,
    stored: Recovered,
    machine: M,
    seed: Option<[u8; 32]>,
    date: SystemTime,
}

impl<M: StateMachine> Recovery<M> {
    /// Reads a directory, and checks that `machine` can decode its commands. Writes nothing.
    ///
    /// # Errors
    /// [`Failure::Refused`]: it cannot be recovered.
    pub fn read(path: impl AsRef<Path>, machine: M) -> Result<Self, Failure> {
        let path = path.as_ref().to_owned();
        let stored = ReadOnly::look(&path).and_then(|files| Recovered::read(&files));
        let stored = stored.map_err(refused)?;
        let Some(identity) = stored.identity.filter(|_| stored.last.index > Index::ZERO) else {
            let path = path.display();
            return Err(refused(format!("{path} holds no entries: there is nothing to recover")));
        };
        check_entries(&path, &stored, &machine).map_err(refused)?;
        if let Some((index, None)) = members(&stored) {
            return Err(refused(undecodable(&path, index)));
        }
        Ok(Self { path, identity, stored, machine, seed: None, date: SystemTime::now() })
    }

    /// The contents of the directory.
    pub const fn stored(&self) -> &Recovered {
        &self.stored
    }

    pub(crate) const fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Draws the new cluster's ids from this seed, so that a simulation repeats exactly.
    #[must_use]
    pub fn seed(self, seed: [u8; 32]) -> Self {
        Self { seed: Some(seed), ..self }
    }

    /// Records this date instead of the system's.
    #[must_use]
    pub fn date(self, date: SystemTime) -> Self {
        Self { date, ..self }
    }

    /// Starts the new cluster, and returns its first entry.
    ///
    /// # Errors
    /// As [`recover`]. It is also refused if the member has run since the directory was read.
    pub fn run(self) -> Result<EntryId, Failure> {
        let path = self.path.clone();
        let owner = Owner::of(&path.join("state")).map_err(refused)?;
        let recovered = self.rewrite();
        // Opening the directory creates files even if the recovery is then refused.
        let Err(error) = owner.take_files(&path) else { return recovered };
        Err(match recovered {
            Ok(_) => Failure::unknown(format!("recovered, but {error}; fix that with chown")),
            Err(Failure::Refused(why)) => Failure::refused(format!("{why}; also, {error}")),
            Err(Failure::Unknown(why)) => Failure::unknown(format!("{why}; also, {error}")),
        })
    }

    fn rewrite(self) -> Result<EntryId, Failure> {
        let Self { path, identity, stored, machine, seed, date } = self;
        let others = listed(&stored).into_iter().filter(|it| it.member.id != identity.id);
        let servers = others.filter(|it| !it.is_witness()).filter_map(|it| place(&it.address));
        let mut machines: Vec<_> = servers.map(|at| at.to_string()).collect();
        machines.extend(Lineage::read(&path).map_err(refused)?.machines);
        let ancestors = Lineage::history(&path).map_err(refused)?;
        let address = own_address(&stored, identity.id);
        let position = |stored: &Recovered| (stored.hard, stored.last);
        let shown = position(&stored);
        // The log is about to be read again.
        drop(stored);
        let random = generator(seed).map_err(refused)?;
        let (mut node, now) =
            open(&path, identity, address, machine, random, position).map_err(refused)?;
        if now != shown {
            return Err(refused("the directory has changed in the meantime: look again"));
        }
        let first = found(&mut node, true)?;
        let renewal = Renewal { is_restore: false, date: milliseconds(date) };
        let lineage =
            Lineage::renewed(node.raft().hard_state().epoch, renewal, ancestors, machines);
        if let Some(notes) = node.storage_mut().notes() {
            write_note(notes.files(), lineage::NOTE, Some(&lineage.to_string())).map_err(
                |error| {
                    let path = notes.path(lineage::NOTE);
                    Failure::unknown(format!(
                        "recovered, but {path} cannot be written ({error}): recover again"
                    ))
                },
            )?;
        }
        Ok(first)
    }
}

/// Refuses root the directory of another user, whose member could not open the files that a database
/// creates there.
pub(crate) fn check_user(path: &Path) -> Result<(), Failure> {
    let path = std::path::absolute(path).map_err(refused)?;
    let existing = path.ancestors().find(|folder| folder.exists()).unwrap_or(&path);
    if Owner::of(existing).map_err(refused)?.needs_chown() {
        let existing = existing.display();
        return Err(refused(format!("{existing} belongs to another user: run this as that user")));
    }
    Ok(())
}

/// Makes the node a cluster of its own, durably. If it `randomizes_index`, the first index is random.
fn found<M: StateMachine>(
    node: &mut HostNode<M>,
    randomizes_index: bool,
) -> Result<EntryId, Failure> {
    node.allow_wide_sessions();
    node.found_alone_with(randomizes_index).map_err(|error| {
        // Polling reveals the error of a failed storage.
        match node.poll(&mut vec![0; usize::from(DATAGRAM_BYTES)]) {
            Err(NodeError::Storage(error)) => Failure::unknown(error.to_string()),
            Ok(_) | Err(_) => refused(found_error(error)),
        }
    })
}

/// The options of a node that never runs, so its timing does not matter.
fn options(Identity { cluster, id }: Identity, address: Address) -> Options {
    let timing = Timing::from_heartbeat(Ticks(1));
    Options { datagram: DATAGRAM_BYTES, address, ..Options::new(cluster, id, timing) }
}

/// Opens a directory as a node without a network, ready to start a new cluster. Members that join
/// later reach it at `address`. Most programs want [`recover`] instead.
///
/// # Errors
/// If the directory is unusable, or was written by another program or a later version.
pub fn survivor<M: StateMachine>(
    path: &Path,
    identity: Identity,
    address: Address,
    machine: M,
) -> io::Result<(Box<HostNode<M>>, Recovered)> {
    open(path, identity, address, machine, random()?, Recovered::clone)
}

/// Like [`survivor`], but returns only what `extract` takes from the directory's contents.
fn open<M: StateMachine, T>(
    path: &Path,
    identity: Identity,
    address: Address,
    machine: M,
    mut random: ChaCha8Rng,
    extract: impl FnOnce(&Recovered) -> T,
) -> io::Result<(Box<HostNode<M>>, T)> {
    let opened = HostStorage::open(path, identity, &mut random, || (), Traffic::default());
    let (storage, recovered) = opened.map_err(io::Error::other)?;
    check_entries(path, &recovered, &machine)?;
    let options = options(identity, address);
    let mut start = |(bytes, entries)| {
        let parts = (memory(bytes, entries), ChaCha8Rng::from_rng(&mut random), FastChecksum);
        storage.raft(&recovered, &options, &[], parts)
    };
    let size = survivor_log(&recovered);
    let raft = match start(size) {
        Err(RaftError::Setup(SetupError::LogShrunk)) => start(log_needed(&recovered, size)),
        raft => raft,
    };
    let mut node = Box::new(Node::new(raft.map_err(io::Error::other)?, storage, machine));
    let extracted = extract(&recovered);
    if !restore_stored(&mut node, recovered)? {
        // Any unread state would be missing from the new snapshot.
        let snapshot = path.join("snapshot").display().to_string();
        return Err(io::Error::other(StartError::Snapshot(snapshot)));
    }
    Ok((node, extracted))
}

/// A generator with this seed, or with one from the system.
fn generator(seed: Option<[u8; 32]>) -> io::Result<ChaCha8Rng> {
    seed.map_or_else(random, |seed| Ok(ChaCha8Rng::from_seed(seed)))
}

/// A recovery deletes the log, so an entry that it cannot apply would be lost.
fn check_entries<M: StateMachine>(path: &Path, stored: &Recovered, machine: &M) -> io::Result<()> {
    let applied = stored.snapshot.as_ref().map_or(Index::ZERO, |kept| kept.applied.index);
    let entries = walk(&stored.run, stored.base.index.next()).flatten();
    let unknown = entries
        .filter(|stored| stored.id.index > applied)
        .find(|it| it.entry().is_none_or(|entry| !HostNode::<M>::can_decode(machine, &entry)));
    unknown.map_or(Ok(()), |unknown| Err(io::Error::other(undecodable(path, unknown.id.index))))
}

fn undecodable(path: &Path, index: Index) -> String {
    format!(
        "this program cannot decode entry {index} in {}, which another program or a later version \
         has written: recover it with that program (`coracle_server::recover`, or `database::recover` \
         for a database)",
        path.display()
    )
}

/// The new cluster's log capacity in bytes and entries: the survivor's own, or else that of the
/// smallest server.
fn survivor_log(stored: &Recovered) -> (usize, usize) {
    let size = |log: LogSize| (log.bytes(), log.slots());
    let servers = listed(stored).into_iter().filter(|member| !member.is_witness());
    let sizes = servers.map(|member| size(member.sizes.log));
    let smallest = sizes.reduce(|one, other| (one.0.min(other.0), one.1.min(other.1)));
    stated_log(stored).map(size).or(smallest).unwrap_or_else(|| {
        let Settings { log_bytes, log_entries, .. } = Settings::default();
        (log_bytes, log_entries)
    })
}

/// The member's last listed address, in any incarnation.
fn own_address(stored: &Recovered, id: NodeId) -> Address {
    let own = listed(stored).into_iter().rfind(|member| member.member.id == id);
    own.map_or(Address::EMPTY, |member| member.address)
}

fn listed(stored: &Recovered) -> Vec<Member> {
    members(stored).and_then(|(_, members)| members).unwrap_or_default()
}

/// The alternate form of a disk's error leaves out that nothing was changed, which a [`Failure`] adds.
fn refused(why: impl Display) -> Failure {
    Failure::refused(format!("{why:#}"))
}

#[cfg(test)]
mod tests;
