//! Storage errors, and their remedies.

use std::sync::Arc;
use std::{fmt, io};

use coracle::{RecoverError, SetupError};

/// The reason a storage cannot be opened or cannot continue.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum DiskError {
    /// An I/O operation failed. Neither the current write nor any later one is acknowledged.
    Io {
        /// The file.
        file: String,
        /// The failed operation, such as "written".
        doing: &'static str,
        /// The operating system's error.
        error: Arc<io::Error>,
    },
    /// The directory cannot be used. Nothing in it has changed.
    Unusable {
        /// The directory.
        directory: String,
        /// The failed operation, such as "opened".
        doing: &'static str,
        /// The operating system's error.
        error: Arc<io::Error>,
    },
    /// Another process is using the directory. Nothing in it has changed.
    InUse(String),
    /// Acknowledged data is missing or damaged. Nothing has changed.
    Damaged(Damage),
    /// The directory belongs to another node, another cluster or another version. Nothing has
    /// changed.
    Foreign {
        /// The file that shows this.
        file: String,
        /// A description of the mismatch.
        what: String,
    },
}

/// The reason a node could not start from a directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The directory or its contents are unusable.
    Disk(DiskError),
    /// The node cannot resume from the stored state, or its options are inconsistent. Acknowledged
    /// data is unchanged.
    Raft {
        /// The directory.
        directory: String,
        /// The cause.
        error: RaftError,
    },
    /// This snapshot file belongs to another state machine, or exceeds this node's capacity for
    /// members or sessions. It is unchanged.
    Snapshot(String),
}

/// The reason the protocol cannot resume from the stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RaftError {
    /// The options are invalid for it.
    Setup(SetupError),
    /// The entries cannot be used.
    Entries(RecoverError),
}

/// The location of damage to acknowledged data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: String,
    /// The offset of the first bad byte.
    pub offset: u64,
    /// A description of the damage.
    pub what: String,
}

impl DiskError {
    pub(crate) fn io(file: String, doing: &'static str, error: io::Error) -> Self {
        Self::Io { file, doing, error: Arc::new(error) }
    }

    pub(crate) fn unusable(directory: String, doing: &'static str, error: io::Error) -> Self {
        Self::Unusable { directory, doing, error: Arc::new(error) }
    }

    /// Whether the file system, or this process's view of it, is read-only.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        matches!(self, Self::Io { error, .. } | Self::Unusable { error, .. }
            if error.kind() == io::ErrorKind::ReadOnlyFilesystem)
    }

    /// Whether the disk was full. Writing may succeed again once there is space.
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

/// The alternate form does not add that nothing was changed.
impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unchanged = unchanged(f);
        match self {
            Self::Io { file, doing, error } => {
                write!(f, "{file} cannot be {doing} ({error}); unacknowledged writes may be lost")
            }
            Self::Unusable { directory, doing, error } => {
                write!(f, "{directory} cannot be {doing} ({error}){unchanged}")
            }
            Self::InUse(directory) => {
                write!(f, "{directory} is in use by another process{unchanged}")
            }
            Self::Damaged(damage) => write!(f, "{damage}. {ADVICE}"),
            Self::Foreign { file, what } => write!(f, "{file}: {what}{unchanged}"),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, offset, what } = self;
        write!(f, "{file} is damaged at byte {offset}: {what}")
    }
}

/// The alternate form does not add that nothing was changed.
impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unchanged = unchanged(f);
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Raft { directory, error } => {
                write!(f, "the node cannot be started from {directory}: {error}")
            }
            Self::Snapshot(file) => write!(
                f,
                "{file} was written by a program with another state machine, or with capacity for \
                 more members or sessions, or by a later version{unchanged}"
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

/// Ends the message of an error that has left the directory as it was.
fn unchanged(f: &fmt::Formatter<'_>) -> &'static str {
    if f.alternate() { "" } else { "; nothing was changed" }
}

const ADVICE: &str = "The node refuses to start, because acknowledged data would be missing; \
nothing was changed. If more than half of the members are healthy, move the whole directory away \
and start this node with an empty one: it rejoins and gets all data from the others. Otherwise \
keep the directory: it may hold the only copy of the data. Do not restore an older copy: it would \
lack later votes and entries";
