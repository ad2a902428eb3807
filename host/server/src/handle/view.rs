//! A member's view of its cluster, for watchers.

use coracle::{Condition, Index, Member, MemberId, NodeId, RoleName, StateMachine, Term};

use crate::platform::HostNode;

/// The cluster, as one member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// This member.
    pub member: MemberId,
    /// Its role in the current term.
    pub role: RoleName,
    /// Its term.
    pub term: Term,
    /// The leader, if it knows one. A leader that was cut off may believe for a while that it leads.
    pub leader: Option<NodeId>,
    /// Whether it can serve, or why not.
    pub condition: Condition,
    /// The index of the configuration entry; zero without one.
    pub version: Index,
    /// Whether that entry is committed. Until then the change may be undone.
    pub is_committed: bool,
    /// The members, by ascending id.
    pub members: Vec<Member>,
    /// Whether it leads, and has applied all entries of earlier leaders.
    pub(crate) is_established: bool,
}

impl View {
    /// Captures a node's current view.
    pub(crate) fn of<M: StateMachine>(node: &HostNode<M>) -> Self {
        let raft = node.raft();
        let configuration = raft.configuration();
        Self {
            member: raft.member(),
            role: raft.role(),
            term: raft.term(),
            leader: raft.leader(),
            condition: raft.condition(),
            version: configuration.index,
            is_committed: configuration.index <= raft.commit(),
            members: configuration.members.iter().copied().collect(),
            is_established: is_established(node),
        }
    }

    /// Whether the node's view has changed. Does not allocate.
    pub(crate) fn is_outdated<M: StateMachine>(&self, node: &HostNode<M>) -> bool {
        let raft = node.raft();
        let version = raft.configuration().index;
        let now = (raft.member(), raft.role(), raft.term(), raft.leader(), raft.condition());
        now != (self.member, self.role, self.term, self.leader, self.condition)
            || (version, version <= raft.commit()) != (self.version, self.is_committed)
            || self.leads() && !self.is_established && is_established(node)
    }

    /// Whether this member leads, as far as it knows.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == RoleName::Leader
    }
}

/// A leader's first entry follows all that earlier ones have committed.
fn is_established<M: StateMachine>(node: &HostNode<M>) -> bool {
    let raft = node.raft();
    raft.role() == RoleName::Leader && raft.applied_entry().is_some_and(|it| it.term == raft.term())
}
