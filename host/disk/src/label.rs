//! Tells whose a directory is, without locking it or reading its log.

use std::path::Path;

use coracle::{HardState, Index};

use crate::ballot::Ballot;
use crate::error::DiskError;
use crate::files::{Files, ReadOnly, find_foreign};
use crate::format::Identity;
use crate::names::{SNAPSHOT, STATE, STATE_NEW};
use crate::recovered::{Load, find};
use crate::{slots, snapshot};

/// The node and the cluster that a directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// The node that owns it.
    pub identity: Identity,
    /// Its hard state.
    pub hard: HardState,
    /// Whether that node is a witness.
    pub is_witness: bool,
    /// An index that it has reached. Its log may go further.
    pub reached: Index,
}

impl Label {
    /// Reads a directory, in which a node may be running or starting. Returns `None` if it is missing,
    /// or no node has stored anything in it.
    ///
    /// # Errors
    /// If it holds other files than a node's, or its state cannot be read.
    pub fn read(path: &Path) -> Result<Option<Self>, DiskError> {
        let named = || path.display().to_string();
        if !path.try_exists().map_err(|error| DiskError::unusable(named(), "found", error))? {
            return Ok(None);
        }
        let files = ReadOnly::unlocked(path);
        let names = files.list().map_err(|error| DiskError::unusable(named(), "listed", error))?;
        let has = |name: &str| names.iter().any(|other| other == name);
        if let Some(other) = find_foreign(&names) {
            let what = "no node has used this directory, and it is not empty".to_owned();
            return Err(DiskError::Foreign { file: files.path(other), what });
        }
        if !has(STATE) {
            // This fails if a log has lost its state.
            return find(&files, Load::Never).map(|_| None);
        }
        if let Some(Ballot { identity, hard, seen, .. }) = Ballot::read(&files)? {
            return Ok(Some(Self { identity, hard, is_witness: true, reached: seen.index }));
        }
        let (slot, _) = slots::read(&files, has(STATE_NEW))?;
        let (mut hard, mut reached) = (slot.hard, slot.hard.commit);
        if has(SNAPSHOT) {
            let (head, _) = snapshot::read_head(&files)?;
            hard = head.hard_after(hard.incarnation).unwrap_or(hard);
            reached = reached.max(head.applied.index);
        }
        Ok(Some(Self { identity: slot.identity, hard, is_witness: false, reached }))
    }
}
