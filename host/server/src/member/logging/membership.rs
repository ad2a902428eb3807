//! Logs which members are added, changed and removed.

use coracle::internal::message::{Request, Want};
use coracle::{Admin, Change, Index, Member, MemberId, NodeId, Part, RoleName, StateMachine};
use log::{Level, info, log_enabled};

use crate::platform::HostNode;

/// The configuration that was last logged. Uncommitted ones are not logged, as they may be undone.
#[derive(Default)]
pub struct Membership {
    version: Index,
    members: Vec<Member>,
    /// The node whose request to join was last logged. It repeats its request.
    asked: Option<MemberId>,
    /// Whether this node has yet to catch up after being added.
    is_behind: bool,
    /// Whether it was blank at the first update.
    began_blank: bool,
    has_updated: bool,
}

impl Membership {
    /// Logs a request to join.
    pub fn on_request<M: StateMachine>(&mut self, node: &HostNode<M>, request: &Request<'_>) {
        if !log_enabled!(Level::Info) {
            return;
        }
        let Want::Admin(Admin::Change(Change::Add { member, .. })) = request.want else { return };
        if self.asked.replace(member) == Some(member) {
            return;
        }
        let raft = node.raft();
        let (id, other) = (raft.member().id, member.id);
        info!("Node {id} received join request from Node {other}");
        match raft.leader() {
            _ if raft.role() == RoleName::Leader => {}
            Some(leader) => info!("Node {id} redirects Node {other} to the leader, Node {leader}"),
            None => info!("Node {id} knows no leader to redirect Node {other} to"),
        }
    }

    /// Logs a newly committed configuration, and when this node has caught up.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>) {
        let raft = node.raft();
        let configuration = raft.configuration();
        let id = raft.member().id;
        if !self.has_updated {
            self.has_updated = true;
            self.began_blank = raft.role() == RoleName::Blank;
        }
        let version = configuration.index;
        if version != self.version && version <= raft.commit() {
            for (other, what) in self.follow(raft.member(), version, &configuration.members) {
                info!("Node {id} has the configuration of version {version}: Node {other} {what}");
            }
        }
        if self.is_behind && raft.applied() >= self.version {
            self.is_behind = false;
            info!("Node {id} has caught up: it has everything up to index {}", raft.applied());
        }
    }

    /// Describes the changes in a configuration, from the point of view of `own`.
    fn follow(
        &mut self,
        own: MemberId,
        version: Index,
        members: &[Member],
    ) -> Vec<(NodeId, String)> {
        let mut logged = Vec::new();
        let is_first = self.members.is_empty();
        // A snapshot may bring a configuration from before this node was added.
        let is_newcomer = self.members.iter().all(|it| it.member != own);
        // A new node may catch up so quickly that it is already a voter.
        let was_added = is_newcomer && self.began_blank && version > Index(1);
        for member in members {
            let is_own = member.member == own;
            let is_promoted = is_own && was_added && member.part == Part::Voter;
            // Founders and earlier members are not logged.
            if is_first && (!is_own || member.part == Part::Voter && !is_promoted) {
                continue;
            }
            let before = self.members.iter().find(|it| it.member == member.member);
            let before = before.map(|it| it.part).or(is_promoted.then_some(Part::Recruit));
            if is_own && is_newcomer && members.len() == 1 && !is_first {
                logged
                    .push((own.id, "was recovered: it is the only voter of a new cluster".into()));
                continue;
            }
            self.is_behind |= is_own && is_newcomer;
            if let Some(what) = describe_change(before, member.part) {
                let place = crate::addressing::place(&member.address);
                let place = place.map_or_else(String::new, |it| format!(" at {it}"));
                logged.push((member.member.id, format!("{what}{place}")));
            }
        }
        for gone in &self.members {
            let id = gone.member.id;
            if members.iter().any(|it| it.member == gone.member) {
                continue;
            }
            let what = if members.iter().any(|it| it.member.id == id) {
                // The promoted node is still a member.
                format!("has replaced its earlier incarnation {}", gone.member.incarnation)
            } else {
                "is no longer a member".to_owned()
            };
            logged.push((id, what));
        }
        self.version = version;
        self.members.clear();
        self.members.extend(members.iter().copied());
        logged
    }
}

/// Describes the change of a member's part.
const fn describe_change(before: Option<Part>, now: Part) -> Option<&'static str> {
    match (before, now) {
        (None, Part::Learner) => Some("is a learner"),
        (None, Part::Recruit) => Some("is a learner, to be promoted when it has caught up"),
        (None, Part::Voter) => Some("is a voter"),
        (Some(Part::Recruit | Part::Incoming), Part::Voter) => {
            Some("has caught up and is promoted: it is a voter")
        }
        (Some(Part::Learner), Part::Voter) => Some("is promoted: it is a voter"),
        (Some(Part::Learner), Part::Recruit) => Some("will be promoted once it has caught up"),
        (Some(Part::Recruit), Part::Learner) => Some("will no longer be promoted"),
        (Some(Part::Voter | Part::Demoted), Part::Learner) => Some("is demoted: it is a learner"),
        // Unchanged, or in the middle of a joint configuration.
        (_, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use coracle::{Address, Incarnation, LogSize, Sizes};

    use super::*;

    fn member(id: u32, part: Part) -> Member {
        let member = MemberId { id: NodeId(id), incarnation: Incarnation(7) };
        let sizes = Sizes { datagram: 1200, log: LogSize::new(4096, 128) };
        Member { member, sizes, part, address: Address::EMPTY }
    }

    /// The lines that node 4, which started blank, logs for a sequence of configurations.
    fn logged(configurations: &[&[Member]]) -> (Vec<(NodeId, String)>, bool) {
        let mut membership = Membership { began_blank: true, ..Membership::default() };
        let own = member(4, Part::Learner).member;
        let logged = (160..)
            .zip(configurations)
            .flat_map(|(version, members)| membership.follow(own, Index(version), members));
        (logged.collect(), membership.is_behind)
    }

    #[test]
    fn who_is_taken_in_behind_a_snapshot_tells_what_any_newcomer_does() {
        let founders = [1, 2, 3].map(|id| member(id, Part::Voter));
        for part in [Part::Learner, Part::Recruit, Part::Voter] {
            let with_us = [&founders[..], &[member(4, part)]].concat();
            let (logged_at_once, is_behind) = logged(&[&with_us]);
            assert_eq!(logged_at_once.len(), 1, "{logged_at_once:?}");
            assert!(is_behind);
            assert_eq!(logged(&[&founders, &with_us]), (logged_at_once, true));
        }
    }

    #[test]
    fn a_node_that_replaces_its_earlier_life_is_not_said_to_be_gone() {
        let founders = [1, 2, 3].map(|id| member(id, Part::Voter));
        let mut again = member(3, Part::Voter);
        again.member.incarnation = Incarnation(8);
        let both = [&founders[..], &[Member { part: Part::Recruit, ..again }]].concat();
        let (logged, _) =
            logged(&[&founders, &both, &[founders[0], founders[1], again], &founders[..2]]);
        let logged: Vec<String> = logged.iter().map(|(id, what)| format!("{id} {what}")).collect();
        let expected = [
            "3 is a learner, to be promoted when it has caught up",
            "3 has caught up and is promoted: it is a voter",
            "3 has replaced its earlier incarnation 0000000000000007",
            "3 is no longer a member",
        ];
        assert_eq!(logged, expected);
    }

    #[test]
    fn who_stays_what_it_was_is_no_news() {
        let parts = [
            Part::Learner,
            Part::Recruit,
            Part::Voter,
            Part::Incoming,
            Part::Outgoing,
            Part::Demoted,
        ];
        assert!(parts.iter().all(|part| describe_change(Some(*part), *part).is_none()));
        assert!(
            describe_change(Some(Part::Recruit), Part::Voter)
                .is_some_and(|it| it.contains("caught up"))
        );
    }
}
