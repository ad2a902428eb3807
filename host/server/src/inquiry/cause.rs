//! The reason that an operation timed out.

mod rules;
mod verdicts;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Member, NodeId, RoleName, Status};

use crate::failure::{Reason, Why};
use crate::platform::HostClient;
use crate::report::diagnosis::Diagnosis;
use crate::report::warnings;

/// The reason that an operation timed out, judged from the nodes' statuses during the wait.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// None of the session's servers answered.
    Unreachable,
    /// The nodes that answer belong to no cluster yet.
    NotFormed,
    /// Too many members have lost their data to elect a leader.
    Halted,
    /// Too few voters answer this client.
    NoMajority {
        /// The voters that do not answer.
        silent: Vec<NodeId>,
        /// The number of all voters.
        voters: usize,
    },
    /// Only witnesses answer this client. They hold no data, and do not know the members.
    OnlyWitnesses,
    /// A witness has seen newer entries than any server that answers holds.
    OutOfDate {
        /// The silent servers, one of which holds them.
        waits_for: Vec<NodeId>,
    },
    /// A disk is full, slow or hung.
    Disk {
        /// Its node: the leader, if that is affected.
        node: NodeId,
        /// Whether it is full.
        is_full: bool,
    },
    /// A node without a disk has no room for a snapshot of its state.
    StateTooLarge {
        /// That node: the leader, if that is affected.
        node: NodeId,
    },
    /// Fewer servers are up than `--copies` requires.
    TooFewCopies,
    /// Nodes answer, but none leads. They may not reach each other, or be electing.
    NoLeader,
    /// Nodes answer, but the leader that they follow does not.
    SilentLeader {
        /// That leader.
        node: NodeId,
    },
    /// The leader's log or request table is full.
    Busy,
    /// Nodes answer and report no problem.
    Unanswered,
}

impl Cause {
    /// Finds the reason that a cluster has no leader or commits nothing, given its members and the
    /// statuses of all that answered.
    #[must_use]
    pub(crate) fn of(members: &[Member], statuses: &[Status]) -> Option<Self> {
        rules::apply(members, statuses)
    }

    /// The diagnosis of a cluster that has no leader for this reason.
    #[must_use]
    pub(crate) const fn diagnosis(&self) -> Diagnosis {
        match self {
            Self::NotFormed => Diagnosis::NotFormed,
            Self::Halted => Diagnosis::Halted,
            Self::NoMajority { .. } | Self::OnlyWitnesses | Self::OutOfDate { .. } => {
                Diagnosis::VotersDown
            }
            Self::Disk { .. } => Diagnosis::DiskPreventsElection,
            Self::Unreachable
            | Self::StateTooLarge { .. }
            | Self::TooFewCopies
            | Self::NoLeader
            | Self::SilentLeader { .. }
            | Self::Busy
            | Self::Unanswered => Diagnosis::NoLeader,
        }
    }

    /// The problem that a node reports of itself: the leader's, or else the prevailing kind.
    pub(crate) fn of_nodes(statuses: &[Status]) -> Option<Self> {
        let cause = |status: &Status| {
            let node = status.member.id;
            warnings::of(status).iter().find_map(|warning| match warning.diagnosis() {
                Diagnosis::TooFewCopies => Some(Self::TooFewCopies),
                Diagnosis::DiskFull if !status.is_durable => Some(Self::StateTooLarge { node }),
                Diagnosis::DiskFull => Some(Self::Disk { node, is_full: true }),
                Diagnosis::DiskSlow | Diagnosis::DiskHangs => {
                    Some(Self::Disk { node, is_full: false })
                }
                _ => None,
            })
        };
        let mut leaders = statuses.iter().filter(|status| status.role == RoleName::Leader);
        leaders.find_map(cause).or_else(|| {
            let all: Vec<_> = statuses.iter().filter_map(cause).collect();
            let is_slow = |it: &&Self| matches!(it, Self::Disk { is_full: false, .. });
            // A tie goes to slow disks: one that was full takes a moment to notice that it hangs.
            let are_slow = 2 * all.iter().filter(is_slow).count() >= all.len();
            all.iter().find(|it| is_slow(it) == are_slow).cloned()
        })
    }

    /// Describes a further fault, as a clause to append to this cause. Empty if there is none.
    #[must_use]
    pub(crate) fn other_faults(&self, statuses: &[Status]) -> String {
        let Self::Disk { is_full, .. } = *self else { return String::new() };
        Self::other_disk(is_full, statuses).map_or_else(String::new, |disk| format!(", and {disk}"))
    }

    /// A full disk beside a slow one, or the reverse. Curing one of them may not be enough.
    fn other_disk(is_full: bool, statuses: &[Status]) -> Option<Self> {
        let is_other = |status: &&Status| match is_full {
            true => is_stalled(status),
            false => status.is_full && status.is_durable,
        };
        let node = statuses.iter().filter(is_other).map(|status| status.member.id).min()?;
        Some(Self::Disk { node, is_full: !is_full })
    }
}

/// Whether the node's disk is slow or hangs.
fn is_stalled(status: &Status) -> bool {
    warnings::of(status)
        .iter()
        .any(|warning| matches!(warning.diagnosis(), Diagnosis::DiskSlow | Diagnosis::DiskHangs))
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable => f.write_str("no server answers"),
            Self::NotFormed => f.write_str("the cluster has not formed yet"),
            Self::Halted => f.write_str("too many members have lost their data"),
            Self::NoMajority { silent, voters } => {
                write!(f, "no majority, with {} of {voters} voters missing", silent.len())
            }
            Self::OnlyWitnesses => f.write_str("only witnesses answer, and they are no majority"),
            Self::OutOfDate { waits_for } => {
                let ids: Vec<_> = waits_for.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "the running servers are out of date, and wait for node {}",
                    ids.join(" or ")
                )
            }
            Self::Disk { node, is_full: true } => write!(f, "the disk of node {node} is full"),
            Self::Disk { node, .. } => write!(f, "the disk of node {node} is slow or hangs"),
            Self::StateTooLarge { node } => {
                write!(f, "the state does not fit a snapshot on node {node}")
            }
            Self::TooFewCopies => f.write_str("fewer servers are up than --copies requires"),
            Self::NoLeader => f.write_str("nodes can be reached, but none of them leads"),
            Self::SilentLeader { node } => write!(
                f,
                "the leader, node {node}, does not answer: it may be out of reach from here, or down, and then a majority must elect another"
            ),
            Self::Busy => f.write_str("the cluster is busy or out of room"),
            Self::Unanswered => f.write_str("the nodes report no problem"),
        }
    }
}

/// An operation that timed out.
#[derive(Clone, Debug)]
pub struct Timeout {
    pub cause: Cause,
    /// The [other faults](Cause::other_faults) that may contribute.
    pub also: String,
    /// A member's address at which another cluster answers.
    pub foreign: Option<SocketAddr>,
    pub limit: Duration,
    /// The number of requests sent, and of those that were answered as busy.
    pub sent: u32,
    pub busy: u32,
    pub is_leaderless: bool,
    pub servers: Vec<SocketAddr>,
    /// Whether a request got neither an answer nor a refusal, as one with the wrong key does.
    pub is_ignored: bool,
    pub has_key: bool,
}

impl Timeout {
    /// The timeout of a client's only request, judged without a survey.
    pub fn of(client: &HostClient, limit: Duration) -> Self {
        let is_leaderless = client.counters().redirects > 0;
        Self {
            cause: if is_leaderless { Cause::NoLeader } else { Cause::Unreachable },
            also: String::new(),
            foreign: None,
            limit,
            sent: client.counters().sent,
            busy: 0,
            is_leaderless,
            servers: client.servers().iter().map(|server| server.address).collect(),
            is_ignored: false,
            has_key: false,
        }
    }

    /// Whether every request was answered as busy.
    pub const fn is_always_busy(&self) -> bool {
        self.busy > 0 && self.busy >= self.sent
    }

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, sent, busy, .. } = self;
        let seconds = self.limit.as_secs_f32();
        let within = format_args!("within {seconds} s");
        if *cause == Cause::Unreachable {
            let servers: Vec<_> = self.servers.iter().map(ToString::to_string).collect();
            let hint = match (self.is_ignored && self.foreign.is_none(), self.has_key) {
                (false, _) => "",
                (true, false) => {
                    ": if the nodes are running, datagrams may be lost, or the nodes may need a key \
                     (--key-file)"
                }
                (true, true) => {
                    ": if the nodes are running, datagrams may be lost, or the nodes may use another \
                     key"
                }
            };
            return write!(
                f,
                "no server answered within {seconds} s ({}){hint}",
                servers.join(", ")
            );
        }
        // A leader refuses requests while it is losing its majority, which is not the cause.
        let is_busy = *busy > 0 && !matches!(cause, Cause::NoMajority { .. } | Cause::NoLeader);
        match (sent, busy) {
            _ if self.is_leaderless && !is_busy => {
                write!(f, "no answer within {seconds} s: {}", Cause::NoLeader)
            }
            (_, 0) => write!(f, "no answer within {seconds} s"),
            (1, _) => write!(f, "{}: it accepted nothing {within}", Cause::Busy),
            _ if busy >= sent => {
                write!(f, "{}: it refused all {sent} requests {within}", Cause::Busy)
            }
            _ => write!(f, "{}: it refused {busy} of {sent} requests {within}", Cause::Busy),
        }?;
        match cause {
            Cause::NoLeader | Cause::Busy | Cause::Unanswered => Ok(()),
            cause => write!(f, " ({cause}{})", self.also),
        }
    }
}

impl From<&Timeout> for Why {
    fn from(timeout: &Timeout) -> Self {
        Reason::Timeout.because(timeout)
    }
}

impl fmt::Display for Timeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe(f)?;
        let Some(at) = self.foreign else { return Ok(()) };
        write!(f, "; the node at {at} belongs to another cluster, or to one that was formed again")
    }
}

#[cfg(test)]
mod tests;
