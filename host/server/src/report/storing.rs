//! Asks members by id. An answer from another node at a member's address is ignored.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle::{NodeId, Status};

use crate::address::place;
use crate::session::{MemberList, Question, Session};

/// The statuses of the members that answered.
pub type Told = BTreeMap<NodeId, Status>;

/// Asks all members on a list for their status, and waits at most `limit`.
pub fn ask(session: &Session, list: &MemberList, limit: Duration) -> Told {
    let members = list.members.iter();
    let places: Vec<_> =
        members.filter_map(|it| Some((it.member.id, place(&it.address)?))).collect();
    let told = session.statuses_at(places.iter().map(|(_, address)| *address), limit).into_iter();
    let told = told.filter(|(address, status)| places.contains(&(status.member.id, *address)));
    told.map(|(_, status)| (status.member.id, status)).collect()
}

/// Asks one member for its own list of the members.
pub fn list_of(
    id: NodeId,
    session: &Session,
    list: &MemberList,
    limit: Duration,
) -> Option<MemberList> {
    let member = list.members.iter().find(|member| member.member.id == id)?;
    let answers = session.survey(place(&member.address), &[Question::Members], limit).pop()?;
    answers.list.filter(|_| answers.id == Some(id))
}
