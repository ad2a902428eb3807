//! The errors of a storage, with what to do about them.

use std::fmt;
use std::io;
use std::sync::Arc;

use coracle::{RecoverError, SetupError};

/// Why a storage cannot be opened, or cannot go on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum DiskError {
    /// The operating system refused. The write under way is not acknowledged, and there are no
    /// later ones.
    Io {
        /// The file.
        file: String,
        /// What could not be done with it.
        doing: &'static str,
        /// What the system said.
        error: Arc<io::Error>,
    },
    /// The directory cannot be used. Nothing in it has changed.
    Unusable {
        /// The directory.
        directory: String,
        /// What could not be done with it.
        doing: &'static str,
        /// What the system said.
        error: Arc<io::Error>,
    },
    /// Another process uses the directory. Nothing in it has changed.
    InUse(String),
    /// Acknowledged data is missing or damaged. Nothing has changed.
    Damaged(Damage),
    /// The directory belongs to another node, another cluster or another version. Nothing has
    /// changed.
    Foreign {
        /// The file that says so.
        file: String,
        /// What it says.
        what: String,
    },
}

/// Why a node cannot be started from a directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The directory cannot be used, or what it holds cannot.
    Disk(DiskError),
    /// The node cannot go on with what the directory holds, or its options contradict each other. Nothing
    /// that was acknowledged has changed.
    Raft {
        /// The directory.
        directory: String,
        /// What is wrong.
        error: RaftError,
    },
    /// This file is a snapshot of another state machine, or has more members or sessions than this node has
    /// room for. Nothing in it has changed.
    Snapshot(String),
}

/// Why the protocol's part of a node cannot go on with what was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RaftError {
    /// The options do not allow it.
    Setup(SetupError),
    /// The entries cannot be used.
    Entries(RecoverError),
}

/// Where acknowledged data is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: String,
    /// The first byte that is wrong.
    pub offset: u64,
    /// What is wrong there.
    pub what: String,
}

impl DiskError {
    pub(crate) fn io(file: String, doing: &'static str, error: io::Error) -> Self {
        Self::Io { file, doing, error: Arc::new(error) }
    }

    pub(crate) fn unusable(directory: String, doing: &'static str, error: io::Error) -> Self {
        Self::Unusable { directory, doing, error: Arc::new(error) }
    }

    /// Whether the disk was full. Writing may work again once there is room.
    #[must_use]
    pub fn is_full(&self) -> bool {
        match self {
            Self::Io { error, .. } => {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            Self::Unusable { .. } | Self::InUse(_) | Self::Damaged(_) | Self::Foreign { .. } => {
                false
            }
        }
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { file, doing, error } => {
                write!(
                    f,
                    "{file} cannot be {doing} ({error}); what was not acknowledged may be lost"
                )
            }
            Self::Unusable { directory, doing, error } => {
                write!(f, "{directory} cannot be {doing} ({error}); nothing was changed")
            }
            Self::InUse(directory) => {
                write!(f, "{directory} is in use by another process; nothing was changed")
            }
            Self::Damaged(damage) => write!(f, "{damage}. {ADVICE}"),
            Self::Foreign { file, what } => write!(f, "{file}: {what}; nothing was changed"),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, offset, what } = self;
        write!(f, "{file} is damaged at byte {offset}: {what}")
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Raft { directory, error } => {
                write!(f, "the node cannot be started from {directory}: {error}")
            }
            Self::Snapshot(file) => write!(
                f,
                "{file} was written by a program with another state machine, or with room for more \
                 members or sessions, or by a later version; nothing in it was changed"
            ),
        }
    }
}

impl fmt::Display for RaftError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setup(error) => error.fmt(f),
            Self::Entries(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Damage {}
impl std::error::Error for DiskError {}
impl std::error::Error for RaftError {}
impl std::error::Error for StartError {}

const ADVICE: &str = "The node does not start, since data that it has acknowledged would be missing; \
nothing was changed. If more than half of the members are well, move the whole directory away and \
start this node with an empty one: it joins again, and gets everything from the others. Otherwise \
keep the directory: it may hold the only copy of the data. Do not put back an older copy: it would \
lack later votes and entries";
