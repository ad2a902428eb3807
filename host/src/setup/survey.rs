//! Finds out which other machines run, and with what data. Every setup command relies on this
//! survey.

mod membership;
mod surveyor;

use std::fmt;
use std::net::SocketAddr;

use coracle::{Epoch, Status};

use crate::settings::config_file::Machine;
pub use membership::Membership;
pub use surveyor::{PROBE, Surveyor};

/// A verdict on each of the other machines. `Display` describes them all.
pub struct Survey {
    /// The status of the node at this machine's address, if it has answered.
    pub own: Option<Status>,
    pub others: Vec<Finding>,
}

/// What is known of one machine.
pub struct Finding {
    /// A sender that no list has is named by its address.
    pub machine: Machine,
    /// Where it was asked, or why its name was not found.
    pub address: Result<SocketAddr, String>,
    pub status: Option<Status>,
    pub verdict: Verdict,
    /// Whether it sent a member's datagram to this machine while the survey listened.
    pub has_sent: bool,
}

/// How a machine's node relates to this machine's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It may be off, cut off, or use another key.
    Silent,
    /// It runs without data.
    Blank,
    /// Its cluster was restored or recovered from this machine's, or from one of its ancestors.
    Renewed,
    /// It belongs to this machine's cluster, to an ancestor or to an unrelated one.
    Member,
    /// It does not answer, but sends to this machine as a member does.
    UnknownKey,
}

impl Survey {
    /// The other machines that answer from a cluster.
    pub fn members(&self) -> impl Iterator<Item = &Finding> {
        self.others.iter().filter(|other| other.holds_data())
    }

    /// A server that answers from a cluster. A witness admits nobody.
    pub fn server(&self) -> Option<&Finding> {
        self.members().find(|member| !member.machine.witness)
    }

    /// The statuses of all nodes that hold data, this machine's too.
    pub fn statuses(&self) -> impl Iterator<Item = &Status> {
        let others = self.others.iter().filter_map(|other| other.status.as_ref());
        self.own.iter().chain(others).filter(|status| status.epoch != Epoch(0))
    }

    /// The epochs in which a node knows a leader.
    pub fn working(&self) -> impl Iterator<Item = Epoch> {
        self.statuses().filter(|status| status.leader.is_some()).map(|status| status.epoch)
    }

    /// A server of a restored or recovered cluster that works in the place of this machine's.
    pub fn successor(&self) -> Option<&Finding> {
        self.others.iter().find(|other| other.verdict == Verdict::Renewed && other.has_leader())
    }

    /// Whether all other machines answer under their own ids, and hold no data.
    pub fn are_others_blank(&self) -> bool {
        self.others.iter().all(|other| other.verdict == Verdict::Blank && other.has_listed_id())
    }

    /// What to do if only witnesses remember a cluster.
    pub fn witness_advice(&self) -> Option<&'static str> {
        (self.server().is_none() && self.members().next().is_some()).then_some(
            "Only a witness has the state of a cluster, and it stores no data. If a server still has its \
             data, start it, and list it under [machines]. Otherwise see `coracle restore`",
        )
    }
}

impl Finding {
    pub const fn holds_data(&self) -> bool {
        matches!(self.verdict, Verdict::Renewed | Verdict::Member)
    }

    /// Whether it knows a leader.
    pub fn has_leader(&self) -> bool {
        self.status.is_some_and(|status| status.leader.is_some())
    }

    /// Whether it has answered with the id that it is listed with.
    pub fn has_listed_id(&self) -> bool {
        self.status.is_some_and(|status| status.member.id.0 == self.machine.id)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Machine { name, id, address, .. } = &self.machine;
        match (self.verdict, &self.address, self.status) {
            (Verdict::Silent, Err(why), _) => write!(f, "{name} is not found ({why})"),
            (Verdict::Silent, Ok(_), _) => write!(f, "{name} does not answer at {address}"),
            (Verdict::Blank, _, Some(status)) if !self.has_listed_id() => {
                write!(f, "{name} answers as node {}, not {id}", status.member.id)
            }
            (Verdict::Blank, ..) => write!(f, "{name} runs without data"),
            (Verdict::Renewed | Verdict::Member, ..) => {
                write!(f, "{name} belongs to a cluster")
            }
            (Verdict::UnknownKey, ..) => write!(f, "{name} sends with an unknown key"),
        }
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    }
}
