//! The members as one node knows them.

use std::fmt;
use std::net::SocketAddr;

use coracle::{
    Address, AdminAnswer, Change, Index, Member, MemberId, Members, NodeId, Outcome, Part,
};

use crate::addressing::place;

/// The members as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberList {
    /// The index of the configuration entry; zero without one.
    pub version: Index,
    /// Whether that is committed.
    pub is_committed: bool,
    /// By ascending id.
    pub members: Vec<Member>,
}

impl MemberList {
    /// Looks up this incarnation of a node.
    pub fn find(&self, member: MemberId) -> Option<&Member> {
        self.members.iter().find(|named| named.member == member)
    }

    /// The members that have an address.
    pub(crate) fn places(&self) -> Vec<(NodeId, SocketAddr)> {
        self.members.iter().filter_map(|it| Some((it.member.id, place(&it.address)?))).collect()
    }

    /// Like `places`, but looks for members without an address at the servers in `known`. A lone
    /// server that listens on all interfaces has none.
    pub(crate) fn places_or(&self, known: &[SocketAddr]) -> Vec<(NodeId, SocketAddr)> {
        let unplaced = self.members.iter().filter(|it| place(&it.address).is_none());
        let guesses = unplaced.flat_map(|it| known.iter().map(|at| (it.member.id, *at)));
        self.places().into_iter().chain(guesses).collect()
    }

    /// Checks that this id is not a member at another address, where other nodes would keep looking
    /// for it.
    ///
    /// # Errors
    /// The other address.
    pub(crate) fn check_place(&self, id: NodeId, address: SocketAddr) -> Result<(), Elsewhere> {
        let other = self.places().into_iter().find(|it| it.0 == id && it.1 != address);
        other.map_or(Ok(()), |(id, address)| Err(Elsewhere { id, address }))
    }

    /// Whether no change is under way.
    pub fn is_settled(&self) -> bool {
        self.is_committed && !self.members.iter().any(|member| member.part.is_joint())
    }

    /// The parts of all incarnations of a node.
    fn parts(&self, id: NodeId) -> impl Iterator<Item = Part> {
        self.members.iter().filter(move |it| it.member.id == id).map(|it| it.part)
    }

    /// Whether the list reflects this change, and is settled.
    pub(crate) fn is_after(&self, change: Change) -> bool {
        if !self.is_settled() || self.members.is_empty() {
            return false;
        }
        let (id, is_meant): (NodeId, fn(Part) -> bool) = match change {
            Change::Add { member, address, .. } => {
                let is_there = |it: &Member| address == Address::EMPTY || it.address == address;
                return self.find(member).is_some_and(is_there);
            }
            Change::Remove(id) => return self.parts(id).next().is_none(),
            // It stays a recruit until it has caught up.
            Change::Promote(id) => (id, |part| matches!(part, Part::Voter | Part::Recruit)),
            Change::Demote(id) => (id, |part| part == Part::Learner),
        };
        self.parts(id).next().is_some() && self.parts(id).all(is_meant)
    }

    /// Whether this change cannot alter the list.
    pub(crate) fn is_redundant(&self, change: Change) -> bool {
        match change {
            Change::Remove(id) => self.parts(id).next().is_none(),
            // Promoting a recruit that has caught up gives it its vote.
            Change::Promote(id) if self.parts(id).any(|part| part == Part::Recruit) => false,
            Change::Add { .. } | Change::Promote(_) | Change::Demote(_) => self.is_after(change),
        }
    }
}

/// A node has the id of a member at another address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elsewhere {
    id: NodeId,
    address: SocketAddr,
}

/// The alternate form does not add that nothing happened.
impl fmt::Display for Elsewhere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, address } = self;
        write!(
            f,
            "node {id} is a member at {address}: start it there, or give this one another id"
        )?;
        if f.alternate() { Ok(()) } else { f.write_str("; nothing happened") }
    }
}

impl std::error::Error for Elsewhere {}

/// The list in an outcome, if it has one.
pub fn member_list(outcome: &Outcome<'_>) -> Option<MemberList> {
    let Outcome::Admin(AdminAnswer::Members { version, is_committed, members }) = *outcome else {
        return None;
    };
    // A node without a configuration knows no members.
    let members =
        if members.is_empty() { Vec::new() } else { Members::parse(members)?.iter().collect() };
    Some(MemberList { version, is_committed, members })
}

#[cfg(test)]
mod tests {
    use coracle::{Incarnation, LogSize, Sizes};

    use super::*;
    use crate::addressing::{encode, loopback};

    #[test]
    fn a_new_address_and_the_promotion_of_a_recruit_are_not_redundant() {
        let member = MemberId { id: NodeId(1), incarnation: Incarnation(1) };
        let sizes = Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) };
        let [old, new] = [7001, 7002].map(|port| encode(loopback(port)));
        let [voter, recruit] = [Part::Voter, Part::Recruit].map(|part| MemberList {
            version: Index(7),
            is_committed: true,
            members: vec![Member { member, sizes, part, address: old }],
        });
        let add = |address| Change::Add { member, sizes, address, is_voter: true };
        assert!(voter.is_redundant(add(old)) && voter.is_redundant(add(Address::EMPTY)));
        assert!(!voter.is_redundant(add(new)) && !voter.is_after(add(new)));
        let promote = Change::Promote(member.id);
        assert!(voter.is_redundant(promote) && !recruit.is_redundant(promote));
    }

    #[test]
    fn the_members_tell_whether_a_change_was_made_for_good() {
        let node =
            |id, incarnation| MemberId { id: NodeId(id), incarnation: Incarnation(incarnation) };
        let sizes = Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) };
        let member = |id, part| Member { part, ..Member::voter(node(id, 1), sizes) };
        let list = |is_committed, parts: &[Part]| MemberList {
            version: Index(7),
            is_committed,
            members: (1..).zip(parts).map(|(id, part)| member(id, *part)).collect(),
        };
        let address = Address::EMPTY;
        let add = |member| Change::Add { member, sizes, address, is_voter: true };
        let now = list(true, &[Part::Voter, Part::Recruit, Part::Learner]);
        for done in [
            add(node(1, 1)),
            Change::Remove(NodeId(4)),
            Change::Promote(NodeId(1)),
            Change::Promote(NodeId(2)),
            Change::Demote(NodeId(3)),
        ] {
            assert!(now.is_after(done), "{done:?}");
            assert!(!list(false, &[Part::Voter, Part::Recruit, Part::Learner]).is_after(done));
            assert!(!list(true, &[Part::Voter, Part::Incoming, Part::Learner]).is_after(done));
        }
        for other in [
            add(node(1, 2)),
            Change::Remove(NodeId(3)),
            Change::Promote(NodeId(3)),
            Change::Promote(NodeId(4)),
            Change::Demote(NodeId(2)),
            Change::Demote(NodeId(4)),
        ] {
            assert!(!now.is_after(other), "{other:?}");
        }
        assert!(
            !list(true, &[]).is_after(Change::Remove(NodeId(1))),
            "who knows none knows nothing"
        );
    }
}
