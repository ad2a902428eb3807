//! What each node can contribute to an election, judged from one round of statuses.

use coracle::{Condition, EntryId, Member, NodeId, Part, Status};

use super::Cause;
use crate::addressing::place;

/// The verdict on a member, or on another node that has answered.
pub struct Verdict {
    pub id: NodeId,
    /// `None` if the node is not a member.
    pub part: Option<Part>,
    pub is_witness: bool,
    pub state: State,
    /// Whether it votes only for a log that no server that may lead can get.
    pub withholds_vote: bool,
}

/// Whether a node answers, and what its data is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It was asked, and has not answered.
    Silent,
    /// It has no address in the member list, so it could not be asked. It may be running.
    Unasked,
    /// Another incarnation answers under its id, and may have caught up.
    Replaced { is_current: bool },
    /// It knows that too many members have lost their data.
    Lost,
    /// It believes so, but is behind a witness, and may learn better from a newer server.
    Hopeless,
    /// It lacks entries that a witness has seen.
    Behind,
    /// It has all entries that the witnesses have seen.
    Current,
}

/// Judges each member, in their order, and then each other node that has answered.
pub fn judge(members: &[Member], statuses: &[Status], stranded: Option<&Stranded>) -> Vec<Verdict> {
    let witnessed = last_witnessed(statuses);
    let listed = members.iter().map(|member| {
        let status = status_of(member, statuses);
        Verdict {
            id: member.member.id,
            part: Some(member.part),
            is_witness: member.is_witness(),
            state: match status {
                Some(status) => State::of_status(status, witnessed),
                None => State::of_unheard(member, statuses, witnessed),
            },
            withholds_vote: stranded
                .zip(status)
                .is_some_and(|(stranded, status)| stranded.binds(member, status)),
        }
    });
    let is_unlisted = |status: &&Status| members.iter().all(|other| other.member != status.member);
    let others = statuses.iter().filter(is_unlisted).map(|status| Verdict {
        id: status.member.id,
        part: None,
        is_witness: is_witness(status),
        state: State::of_status(status, witnessed),
        withholds_vote: false,
    });
    listed.chain(others).collect()
}

impl Verdict {
    /// Whether it is a server that votes in either half of the configuration.
    pub fn is_voting_server(&self) -> bool {
        let votes = |part: Part| part.is_in_new_half() || part.is_in_old_half();
        !self.is_witness && self.part.is_some_and(votes)
    }
}

impl State {
    fn of_status(status: &Status, witnessed: EntryId) -> Self {
        match (status.condition, status.last >= witnessed) {
            // A contradicted node has halted alone, which says nothing about the others.
            (Condition::Halted, _) if status.contradicted_by().is_none() => Self::Lost,
            (Condition::Hopeless, true) => Self::Lost,
            (Condition::Hopeless, false) => Self::Hopeless,
            (_, true) => Self::Current,
            (_, false) => Self::Behind,
        }
    }

    fn of_unheard(member: &Member, statuses: &[Status], witnessed: EntryId) -> Self {
        let has_run = member.member.has_incarnation();
        match statuses.iter().find(|status| status.member.id == member.member.id) {
            Some(successor) => Self::Replaced { is_current: successor.last >= witnessed },
            None if has_run && place(&member.address).is_none() => Self::Unasked,
            None => Self::Silent,
        }
    }

    /// Whether the member is known to be missing.
    pub const fn is_missing(self) -> bool {
        matches!(self, Self::Silent | Self::Replaced { .. })
    }

    /// Whether the member is missing, or may be.
    pub const fn is_unheard(self) -> bool {
        self.is_missing() || matches!(self, Self::Unasked)
    }

    /// Whether a node with its id is known to have all entries that the witnesses have seen.
    pub const fn is_current(self) -> bool {
        matches!(self, Self::Current | Self::Replaced { is_current: true })
    }
}

/// The voting servers that never lead, and whose logs no other server can get.
///
/// Such a server votes only for a log as new as its own, and cannot lend what it has compacted.
pub struct Stranded {
    servers: Vec<NodeId>,
    /// The one with the newest log.
    pub newest: Status,
    /// The newest log of a server that may lead.
    best_willing: Option<EntryId>,
    /// Whether another server that never leads can lend its log.
    has_lender: bool,
}

impl Stranded {
    pub fn find(members: &[Member], statuses: &[Status]) -> Option<Self> {
        let (reluctant, willing): (Vec<&Status>, Vec<_>) = members
            .iter()
            .filter(|member| member.part.is_in_new_half() && !member.is_witness())
            .filter_map(|member| status_of(member, statuses))
            .partition(|status| status.never_leads);
        let witnessed = last_witnessed(statuses);
        let is_lost = |server: &Status| State::of_status(server, witnessed) == State::Lost;
        let can_lend = |lender: &&Status| {
            let EntryId { term, index } = lender.base;
            // A loan does not help a server whose list of members has no majority left.
            let mut borrowers = willing.iter().filter(|it| !is_lost(it));
            borrowers.any(|server| server.last.index >= index && server.last.term >= term)
        };
        let (lenders, stranded): (Vec<&Status>, Vec<_>) = reluctant.into_iter().partition(can_lend);
        Some(Self {
            newest: **stranded.iter().max_by_key(|status| status.last)?,
            servers: stranded.iter().map(|status| status.member.id).collect(),
            best_willing: willing.iter().map(|status| status.last).max(),
            has_lender: !lenders.is_empty(),
        })
    }

    /// The cause that names the one with the newest log.
    pub fn cause(&self) -> Cause {
        let is_durable = self.newest.is_durable;
        Cause::NeverLeads { node: self.newest.member.id, is_durable }
    }

    /// Whether this member votes only for one of these logs. A witness does if it has seen entries
    /// that only they hold.
    fn binds(&self, member: &Member, status: &Status) -> bool {
        if !member.is_witness() {
            return self.servers.contains(&member.member.id);
        }
        !self.has_lender && self.best_willing < Some(status.last) && status.last <= self.newest.last
    }
}

/// The newest entry that a witness has seen.
fn last_witnessed(statuses: &[Status]) -> EntryId {
    let witnesses = statuses.iter().filter(|status| is_witness(status));
    witnesses.map(|status| status.last).max().unwrap_or_default()
}

pub fn is_witness(status: &Status) -> bool {
    status.is_witness
}

fn status_of<'a>(member: &Member, statuses: &'a [Status]) -> Option<&'a Status> {
    statuses.iter().find(|status| status.member == member.member)
}
