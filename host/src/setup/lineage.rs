//! What a machine remembers of its earlier clusters, in hidden files of its data directory.

use std::io::{self, ErrorKind};
use std::path::Path;

use coracle::{Epoch, Index};
use coracle_server::internal::limits::MAX_NODES;
use coracle_store::internal::DISTANT;

use crate::settings::machines::Machine;
use crate::system::files::{self, named};
use crate::text::print::complain;

/// A cluster, and the clusters that it was restored or recovered from.
pub struct Lineage {
    pub epoch: Epoch,
    /// An index that it has reached.
    reached: Index,
    ancestors: Vec<Epoch>,
}

/// How another cluster relates to this machine's, if it is not an ancestor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// It was restored or recovered from this machine's cluster, or in its place.
    Successor,
    /// Both were restored or recovered from the same cluster.
    Sibling,
    Unrelated,
}

impl Lineage {
    pub fn new(epoch: Epoch, reached: Index, mut ancestors: Vec<Epoch>) -> Self {
        // After a restore was undone, the list still starts with the epochs that it had replaced.
        if let Some(own) = ancestors.iter().position(|ancestor| *ancestor == epoch) {
            ancestors.drain(..=own);
        }
        Self { epoch, reached, ancestors }
    }

    pub fn descends_from(&self, other: &Self) -> bool {
        self.ancestors.contains(&other.epoch) || self.is_unrecorded() && !other.is_renewed()
    }

    pub fn kinship(&self, other: &Self) -> Kinship {
        let has_shared = self.ancestors.iter().any(|epoch| other.ancestors.contains(epoch));
        let may_share = self.is_unrecorded() || other.is_unrecorded();
        if other.descends_from(self) {
            Kinship::Successor
        } else if has_shared || may_share && self.is_renewed() && other.is_renewed() {
            Kinship::Sibling
        } else {
            Kinship::Unrelated
        }
    }

    fn is_renewed(&self) -> bool {
        self.reached.0 >= DISTANT
    }

    /// Whether only its versions show that it has ancestors. A node that has only just joined
    /// without an invitation does not know them.
    fn is_unrecorded(&self) -> bool {
        self.is_renewed() && self.ancestors.is_empty()
    }
}

/// The epochs that its cluster was restored or recovered from, the latest first. Invitations carry them, so
/// that an old machine can tell its successor from a stranger.
pub fn ancestors(data_dir: &Path) -> io::Result<Vec<Epoch>> {
    Ok(numbers(&data_dir.join(ANCESTORS), 16)?.into_iter().map(Epoch).collect())
}

/// Puts later ancestors before the known ones.
pub fn add_ancestors(data_dir: &Path, later: impl IntoIterator<Item = Epoch>) -> io::Result<()> {
    set_ancestors(data_dir, later.into_iter().chain(ancestors(data_dir)?))
}

pub fn set_ancestors(data_dir: &Path, epochs: impl IntoIterator<Item = Epoch>) -> io::Result<()> {
    let mut lines = Vec::new();
    for line in epochs.into_iter().map(|epoch| format!("{epoch}\n")) {
        if !lines.contains(&line) && lines.len() < MAX_EPOCHS {
            lines.push(line);
        }
    }
    let path = data_dir.join(ANCESTORS);
    if lines.is_empty() && !path.exists() {
        return Ok(());
    }
    files::replace(&path, &lines.concat(), 0o644, None).map(drop)
}

/// The machines of the clusters that this one has replaced. They may have been restored or recovered too.
pub fn former_machines(data_dir: &Path) -> io::Result<Vec<Machine>> {
    let path = data_dir.join(FORMER);
    match files::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        text => serde_json::from_str(&text?).map_err(|_| damaged(&path)),
    }
}

/// Puts the machines of a cluster that is given up before the known ones.
pub fn add_former_machines(data_dir: &Path, machines: &[Machine]) -> io::Result<()> {
    let mut all = machines.to_vec();
    let earlier = former_machines(data_dir)?.into_iter();
    all.extend(earlier.filter(|old| machines.iter().all(|new| new.address != old.address)));
    all.truncate(MAX_NODES);
    files::replace(&data_dir.join(FORMER), &serde_json::to_string(&all)?, 0o644, None).map(drop)
}

/// Records an index that a cluster on this machine has reached, and returns the highest so far. A restore
/// continues above it, whatever has become of that cluster's data.
pub fn reach(data_dir: &Path, index: Index) -> io::Result<Index> {
    let path = data_dir.join(HIGHEST);
    let highest = numbers(&path, 10)?.into_iter().fold(index.0, u64::max);
    files::replace(&path, &format!("{highest}\n"), 0o644, None).map(|_| Index(highest))
}

/// Like [`reach`], for a restore. Explains a start that is needlessly high.
pub fn floor(data_dir: &Path, index: Index) -> io::Result<Index> {
    let highest = reach(data_dir, index)?;
    if highest > index && highest.0 >= ROUNDED {
        complain(format_args!(
            "warning: an earlier cluster on this machine reached version {highest}, and some clients round \
             such numbers. To start lower, move {} away and restore again",
            data_dir.join(HIGHEST).display()
        ));
    }
    Ok(highest)
}

fn numbers(path: &Path, radix: u32) -> io::Result<Vec<u64>> {
    let text = match files::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => text?,
    };
    let numbers = text.split_whitespace().map(|digits| u64::from_str_radix(digits, radix));
    numbers.collect::<Result<_, _>>().map_err(|_| damaged(path))
}

fn damaged(path: &Path) -> io::Error {
    named(path)(io::Error::other("it is damaged: move it away"))
}

/// Lua's JSON rounds numbers from here on.
const ROUNDED: u64 = 100_000_000_000_000;
const ANCESTORS: &str = ".ancestors";
const FORMER: &str = ".former";
const HIGHEST: &str = ".highest";
/// Each makes an invitation eleven characters longer.
const MAX_EPOCHS: usize = 6;

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster that has been restored this many times.
    fn cluster(epoch: u64, restores: u64, ancestors: &[u64]) -> Lineage {
        let ancestors = ancestors.iter().copied().map(Epoch).collect();
        Lineage::new(Epoch(epoch), Index(restores * DISTANT + 7), ancestors)
    }

    #[test]
    fn recorded_ancestors_decide_whatever_the_versions_are() {
        let ours = cluster(2, 3, &[1]);
        assert_eq!(ours.kinship(&cluster(3, 1, &[2])), Kinship::Successor);
        assert_eq!(ours.kinship(&cluster(3, 9, &[1])), Kinship::Sibling);
        assert_eq!(ours.kinship(&cluster(3, 9, &[8])), Kinship::Unrelated);
        assert_eq!(ours.kinship(&cluster(3, 0, &[])), Kinship::Unrelated);
        assert!(ours.descends_from(&cluster(1, 9, &[])));
    }

    #[test]
    fn versions_decide_where_no_ancestors_are_recorded() {
        assert_eq!(cluster(1, 0, &[]).kinship(&cluster(2, 1, &[])), Kinship::Successor);
        assert_eq!(cluster(1, 0, &[]).kinship(&cluster(2, 0, &[])), Kinship::Unrelated);
        assert_eq!(cluster(1, 4, &[]).kinship(&cluster(2, 1, &[8])), Kinship::Sibling);
        assert!(cluster(2, 1, &[]).descends_from(&cluster(1, 0, &[])));
        assert!(!cluster(2, 3, &[]).descends_from(&cluster(3, 1, &[2])));
    }

    #[test]
    fn a_restore_that_was_undone_leaves_no_ancestor() {
        let (undone, restored) = (cluster(1, 0, &[2, 1]), cluster(2, 1, &[1]));
        assert!(!undone.descends_from(&restored));
        assert_eq!(undone.kinship(&restored), Kinship::Successor);
    }
}
