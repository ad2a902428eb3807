//! Whether a cluster has wide sessions, or could switch to them.

use std::fmt;

use coracle::{Condition, NodeId, Version};
use serde::{Serialize, Serializer};

use super::Report;

/// What a node knows of its cluster's sessions. In JSON, it is whether they are wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sessions {
    /// The node applies no entries.
    Unknown,
    Plain,
    /// They are plain, although all servers support wide ones.
    Upgradable,
    Wide,
}

impl Sessions {
    pub(super) fn of(report @ Report { status, .. }: &Report) -> Self {
        if status.is_witness || status.condition == Condition::Blank {
            Self::Unknown
        } else if status.has_wide_sessions {
            Self::Wide
        } else if is_upgradable(report) {
            Self::Upgradable
        } else {
            Self::Plain
        }
    }
}

fn is_upgradable(report @ Report { status, peers, witnesses, .. }: &Report) -> bool {
    let is_recent = |id: NodeId| report.versions.iter().any(|it| it.0 == id && it.1 >= WIDE_SINCE);
    let mut others = peers.iter().map(|peer| peer.member.id);
    // A node that is catching up may not have applied the switch yet.
    status.condition == Condition::Ready
        && status.leader.is_some()
        && status.version >= WIDE_SINCE
        && !report.has_small_member
        && others.all(|id| witnesses.contains(&id) || is_recent(id))
}

impl fmt::Display for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Unknown => return Ok(()),
            Self::Plain => "plain",
            Self::Upgradable => "plain; all servers support wide ones: see `coracle upgrade`",
            Self::Wide => "wide",
        };
        writeln!(f, "sessions      {text}")
    }
}

impl Serialize for Sessions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (*self != Self::Unknown).then_some(*self == Self::Wide).serialize(serializer)
    }
}

/// The first version with wide sessions.
pub const WIDE_SINCE: Version = Version::new([0, 2, 0]);

#[cfg(test)]
mod tests {
    use coracle::{MemberId, PeerStatus, Status};

    use super::*;
    use crate::report::Versions;
    use crate::report::tests::status;

    #[test]
    fn the_hint_needs_a_recent_version_on_every_server() {
        let member = MemberId { id: NodeId(2), ..MemberId::default() };
        let peer = PeerStatus { member, has_answered: true, progress: None };
        let mut report = Report::new(status(), vec![peer]);
        assert_eq!(Sessions::of(&report), Sessions::Plain, "its version is not known");
        report.versions = Versions::of([&Status { member, ..status() }]);
        assert_eq!(Sessions::of(&report), Sessions::Upgradable);
        let version = Version::new([0, 1, 3]);
        report.versions = Versions::of([&Status { member, version, ..status() }]);
        assert_eq!(Sessions::of(&report), Sessions::Plain);
        report.witnesses = vec![member.id];
        assert_eq!(Sessions::of(&report), Sessions::Upgradable);
        report.has_small_member = true;
        assert_eq!(Sessions::of(&report), Sessions::Plain);
    }
}
