//! A node's status in its C representation.

use coracle::{Condition, RoleName};

use crate::member::Member;
use crate::sized::Shared;

/// `coracle_status`. The header documents the fields.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct Status {
    pub id: u32,
    pub role: u32,
    pub condition: u32,
    pub has_leader: u32,
    pub leader: u32,
    pub members: u32,
    pub incarnation: u64,
    pub term: u64,
    pub commit: u64,
    pub applied: u64,
    pub last: u64,
    pub log_used: u32,
    pub log_bytes: u32,
    pub turned_away: u32,
    pub reserved: u32,
}

// SAFETY: numbers may all be zero.
unsafe impl Shared for Status {
    const FIRST_SIZE: usize = size_of::<Self>();
}

impl Status {
    pub(crate) fn of(member: &Member) -> Self {
        let status = member.status();
        Self {
            id: status.member.id.0,
            role: match status.role {
                RoleName::Blank => 0,
                RoleName::Follower => 1,
                RoleName::PreCandidate => 2,
                RoleName::Candidate => 3,
                RoleName::Leader => 4,
            },
            condition: match status.condition {
                Condition::Blank => 0,
                Condition::CatchingUp => 1,
                Condition::Ready => 2,
                Condition::Hopeless => 3,
                Condition::Halted => 4,
            },
            has_leader: u32::from(status.leader.is_some()),
            leader: status.leader.map_or(0, |leader| leader.0),
            members: u32::from(status.members),
            incarnation: status.member.incarnation.0,
            term: status.term.0,
            commit: status.commit.0,
            applied: status.applied.0,
            last: status.last.index.0,
            log_used: status.log_bytes,
            log_bytes: status.log_capacity,
            turned_away: status.crowding.times,
            reserved: 0,
        }
    }
}
