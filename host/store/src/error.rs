//! Errors of store operations.

use std::fmt;
use std::net::SocketAddr;

use coracle_machines::Refusal;
use coracle_machines::store::{
    MAX_DELETIONS, MAX_KEY_BYTES, MAX_LEASE_KEYS, MAX_LEASES, MAX_VALUE_BYTES, MIN_LEASE,
};
use coracle_server::Failure;
use coracle_server::internal::limits::DATAGRAM_BYTES;

/// Why an operation failed. Nothing has changed, unless [`is_unknown`](Self::is_unknown) says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreError {
    /// The cluster did not answer, or did not accept the request.
    Failure(Failure),
    /// The store refused the change.
    Refused(Refusal),
    /// A condition did not hold.
    Unmet {
        /// Its position among the conditions, from zero.
        condition: usize,
        /// The actual version of its key, or zero if that is not set.
        version: u64,
    },
    /// The node does not understand the request, or the leader does not admit it. It may need a
    /// level that a member has not confirmed, because that is down or a board. A command can take
    /// effect only if a delayed copy of the request arrives after all have confirmed its level.
    Unsupported,
    /// The change is longer than the cluster accepts.
    TooLong {
        /// A description of the longest part.
        part: String,
        /// The size of the change.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// No reachable server's history goes back that far.
    Forgotten {
        /// The oldest version that is still available.
        from: u64,
    },
    /// The cluster has formed again, and lost some or all of its data. Earlier versions, cursors
    /// and leases are void.
    FormedAnew,
    /// The keys change faster than they can be read.
    Restless,
    /// A version belongs to another epoch than the cluster's.
    OtherEpoch,
    /// The lease belongs to a lock. It expires when the holder stops renewing it.
    LeaseOfLock,
    /// A deletion in steps has given up, because others keep adding keys. Its steps remain in effect.
    Refilled,
    /// A deletion in steps has reached more keys with the same first 512 bytes than one change can
    /// delete. Only etcd's API can tell them apart. Earlier steps remain in effect.
    IndistinctKeys,
    /// The last change has no unknown outcome.
    NothingToRetry,
    /// The name of a lock is empty, too long, or has a zero byte.
    InvalidLockName,
    /// No server has delivered a backup. It has the reason for each.
    NoBackup(Vec<(SocketAddr, String)>),
}

impl StoreError {
    /// Whether the change may have taken effect, or may still do so. In all other cases nothing has changed.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Failure(Failure::Unknown(_)))
    }

    pub(crate) fn too_long(bytes: usize, limit: usize) -> Self {
        Self::TooLong { part: "the command".to_owned(), bytes, limit }
    }
}

/// The failure of a request for which the operating system has refused something, such as a socket.
/// Like an outage, that may pass.
pub(crate) fn os_failure(what: &str, error: impl fmt::Display) -> Failure {
    Failure::refused(format!("cannot get {what}: {error}"))
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failure(failure) => failure.fmt(f),
            Self::Refused(refusal) => write!(f, "refused: {}; nothing happened", reason(*refusal)),
            Self::Unmet { condition, version: 0 } => {
                write!(f, "condition {} does not hold: its key is not set", condition + 1)
            }
            Self::Unmet { condition, version } => {
                let condition = condition + 1;
                write!(f, "condition {condition} does not hold: its key has version {version}")
            }
            Self::Unsupported => {
                f.write_str("this needs a level that not all members know: see coracle status")
            }
            Self::TooLong { part, bytes, limit } => {
                write!(f, "the change takes {bytes} bytes, and ")?;
                if *limit < usize::from(DATAGRAM_BYTES) {
                    write!(f, "the limit is {limit} while a member is a board or down")?;
                } else {
                    write!(f, "the nodes' --command-bytes allows {limit}")?;
                }
                write!(f, "; the longest part is {part}: shorten it, or split the change")
            }
            Self::Forgotten { from } => write!(
                f,
                "the history of changes starts at version {from}: list the keys, and watch from the \
                 version of the list"
            ),
            Self::FormedAnew => f.write_str(
                "the cluster was formed again and has lost some or all of its data: earlier versions and leases \
                 are invalid; read the keys again",
            ),
            Self::OtherEpoch => f.write_str(
                "the version is from another epoch: the cluster has since been formed again or recovered; read \
                 the keys again",
            ),
            Self::LeaseOfLock => f.write_str(
                "the lease belongs to a lock and cannot be revoked: stop the lock's holder instead",
            ),
            Self::Refilled => {
                f.write_str("others add keys about as fast as they are deleted: stop the writers")
            }
            Self::IndistinctKeys => write!(
                f,
                "more than {MAX_DELETIONS} keys share their first {MAX_KEY_BYTES} bytes: delete them \
                 in smaller ranges through etcd's API"
            ),
            Self::NothingToRetry => f.write_str("there is no change to retry"),
            Self::InvalidLockName => {
                f.write_str("the name of a lock has 1 to 128 bytes, and none of them is zero")
            }
            Self::NoBackup(reasons) => {
                let reasons: Vec<_> = reasons.iter().map(|(at, why)| format!("{at}: {why}")).collect();
                write!(f, "no server delivered a backup ({})", reasons.join("; "))
            }
            Self::Restless => {
                f.write_str("the keys change faster than they can be read: ask for fewer of them")
            }
        }
    }
}

impl std::error::Error for StoreError {}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

/// Describes a refusal and its remedy.
fn reason(refusal: Refusal) -> String {
    match refusal {
        Refusal::TooLarge => "the integer would exceed its limit".to_owned(),
        Refusal::KeyTooLong => format!("a key has more than {MAX_KEY_BYTES} bytes"),
        Refusal::ValueTooLong => format!("a value has more than {MAX_VALUE_BYTES} bytes"),
        Refusal::TooManyKeys => {
            "the store has reached its key limit: delete keys, or raise --store-keys".to_owned()
        }
        Refusal::OutOfSpace => {
            "the store has reached its byte limit: delete keys, or raise --store-bytes".to_owned()
        }
        Refusal::NoSuchLease => {
            "there is no such lease, or it has expired: grant a new one".to_owned()
        }
        Refusal::SpanTooShort => format!("a lease must last at least {MIN_LEASE} ms"),
        Refusal::TooManyLeases => {
            format!(
                "there are too many leases (at most {MAX_LEASES}, or --store-keys): revoke some"
            )
        }
        Refusal::TooManyLeaseKeys => {
            format!("the lease has reached its limit of {MAX_LEASE_KEYS} keys: use another lease")
        }
        Refusal::TooManyDeletions => format!(
            "a change can delete at most {MAX_DELETIONS} keys by prefix: delete them in steps, \
             with `coracle client del --prefix --in-steps PREFIX`"
        ),
        Refusal::MissingPieces => "the change did not arrive whole: send it again".to_owned(),
        other => format!("{other:?}"),
    }
}
