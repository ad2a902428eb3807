//! Decides which of two clusters stops when they meet.
//!
//! Both sides apply the same rules to the same facts, so at most one of them stops. Where a fact is
//! missing, neither does.

use coracle::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

/// What a member reports about its cluster's origin. Dates are milliseconds since 1970.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Standing {
    pub id: NodeId,
    pub epoch: Epoch,
    /// The clusters that this one was restored or recovered from, or that it replaces.
    pub ancestors: Vec<Epoch>,
    /// Present on the member that was restored or recovered.
    pub renewal: Option<Renewal>,
    pub stage: Stage,
    pub is_sealed: bool,
    pub leader: Option<NodeId>,
    /// A witness knows none.
    pub members: Vec<NodeId>,
    /// When this member first saw that list. Only a server with a key has the date.
    pub listed_at: Option<u64>,
}

/// The restore or recovery that began a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub is_restore: bool,
    pub date: u64,
}

/// How far a cluster has come since its restore or recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It has not served yet.
    Restoring,
    /// It has never had a second member.
    Alone,
    /// Any other cluster.
    #[default]
    Grown,
}

impl Standing {
    /// Whether this cluster must stop for a node that answers with the id and at the address of one of
    /// its members.
    pub fn is_succeeded_by(&self, other: &Self) -> bool {
        self.may_yield_to(other) && (other.descends_from(self) || other.has_replaced(self))
    }

    /// Whether this cluster must stop for a node on a machine that it knows. `is_mutual` is whether
    /// that node asks this one too, which a drill does not.
    pub fn gives_way_to(&self, other: &Self, is_mutual: bool) -> bool {
        // The backups under one key may come from anywhere. But a key may also be reused elsewhere, so a
        // node that has served gives way only to a cluster that takes it for one of its own.
        let is_competing = self.is_sibling_of(other)
            || self.is_sealed
                && !other.ancestors.is_empty()
                && (self.stage == Stage::Restoring || is_mutual);
        if !self.may_yield_to(other) || other.descends_from(self) || !is_competing {
            return false;
        }
        let age = |it: &Self| (it.renewal.map(|renewal| renewal.date), it.epoch.0);
        match (self.stage, other.stage) {
            (Stage::Grown, _) | (Stage::Alone, Stage::Restoring) => false,
            (Stage::Restoring, Stage::Alone) => true,
            (Stage::Restoring, Stage::Restoring) => age(other) > age(self),
            // The earlier one may be an attempt that was given up, and has come back at a boot.
            (Stage::Alone, Stage::Alone) => is_mutual && age(other) > age(self),
            // One old disk has no leader.
            (Stage::Restoring, Stage::Grown) => other.leader.is_some(),
            // A witness, or a restore that has no lineage and may have been given up.
            (Stage::Alone, Stage::Grown) if other.members.len() < 2 => false,
            // Its leader may be about to stop for this node, unless that id is in use elsewhere.
            (Stage::Alone, Stage::Grown)
                if other.members.contains(&self.id) && other.id != self.id =>
            {
                other.leader == Some(other.id) && !self.has_replaced(other)
            }
            (Stage::Alone, Stage::Grown) => other.leader.is_some(),
        }
    }

    fn may_yield_to(&self, other: &Self) -> bool {
        other.epoch != self.epoch && !self.descends_from(other)
    }

    fn descends_from(&self, other: &Self) -> bool {
        self.ancestors.contains(&other.epoch)
    }

    /// Whether both are restores or recoveries of one cluster. A restore of a bare state names no ancestor.
    fn is_sibling_of(&self, other: &Self) -> bool {
        let is_nameless = |it: &Self| it.renewal.is_some() && it.ancestors.is_empty();
        self.ancestors.iter().any(|epoch| other.ancestors.contains(epoch))
            || is_nameless(self) && is_nameless(other)
    }

    /// Whether this node serves a restore that it got while it was a member of `old`. One that it got
    /// before it joined is on an old disk.
    fn has_replaced(&self, old: &Self) -> bool {
        let restore = self.renewal.filter(|renewal| renewal.is_restore);
        let is_later = restore.zip(old.listed_at).is_some_and(|(it, listed)| it.date > listed);
        is_later
            && match self.stage {
                Stage::Restoring => false,
                Stage::Alone => true,
                Stage::Grown => self.leader.is_some(),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1, which leads nodes 1 to 3 since the date 50.
    fn grown(epoch: u64, ancestors: &[u64]) -> Standing {
        Standing {
            id: NodeId(1),
            epoch: Epoch(epoch),
            ancestors: ancestors.iter().copied().map(Epoch).collect(),
            leader: Some(NodeId(1)),
            members: [1, 2, 3].map(NodeId).to_vec(),
            listed_at: Some(50),
            ..Standing::default()
        }
    }

    fn restored(id: u32, epoch: u64, ancestors: &[u64], stage: Stage, date: u64) -> Standing {
        let (id, renewal) = (NodeId(id), Some(Renewal { is_restore: true, date }));
        Standing {
            id,
            renewal,
            stage,
            leader: Some(id),
            members: vec![id],
            ..grown(epoch, ancestors)
        }
    }

    #[test]
    fn only_a_descendant_or_a_later_restore_under_the_key_is_a_successor() {
        let ours = grown(2, &[1]);
        assert!(ours.is_succeeded_by(&grown(3, &[2])));
        assert!(!ours.is_succeeded_by(&grown(3, &[])) && !ours.is_succeeded_by(&grown(3, &[1])));
        assert!(!ours.is_succeeded_by(&restored(2, 1, &[2], Stage::Alone, 60)), "an ancestor");
        let import = restored(2, 3, &[9], Stage::Alone, 60);
        assert!(ours.is_succeeded_by(&import));
        assert!(!Standing { listed_at: None, ..ours.clone() }.is_succeeded_by(&import), "no key");
        assert!(!ours.is_succeeded_by(&restored(2, 3, &[9], Stage::Alone, 40)), "an old disk");
        assert!(!ours.is_succeeded_by(&Standing { stage: Stage::Grown, leader: None, ..import }));
    }

    #[test]
    fn of_two_siblings_exactly_one_stops_unless_both_have_grown() {
        let mut all = vec![grown(2, &[1])];
        for stage in [Stage::Restoring, Stage::Alone] {
            for (id, date) in [(2, 40), (2, 60), (3, 60), (4, 60)] {
                all.push(restored(id, 2 + all.len() as u64, &[1], stage, date));
            }
        }
        let stops = |ours: &Standing, theirs: &Standing| {
            let is_member = ours.id != theirs.id && ours.members.contains(&theirs.id);
            ours.gives_way_to(theirs, true) || is_member && ours.is_succeeded_by(theirs)
        };
        for [one, other] in all.iter().flat_map(|one| all.iter().map(move |other| [one, other])) {
            let count = usize::from(stops(one, other)) + usize::from(stops(other, one));
            assert_eq!(count, usize::from(one.epoch != other.epoch), "{one:?} {other:?}");
        }
        assert!(!stops(&grown(2, &[1]), &Standing { id: NodeId(2), ..grown(3, &[1]) }));
    }

    #[test]
    fn a_lone_server_stops_neither_for_a_drill_nor_for_an_old_disk() {
        let ours = restored(4, 2, &[1], Stage::Alone, 40);
        assert!(!ours.gives_way_to(&grown(3, &[2, 1]), true));
        assert!(!ours.gives_way_to(&restored(2, 3, &[1], Stage::Alone, 60), false));
        assert!(!ours.gives_way_to(&grown(1, &[]), true));
        assert!(!ours.gives_way_to(&grown(3, &[9]), true));
        let sealed = Standing { is_sealed: true, ..ours.clone() };
        assert!(
            sealed.gives_way_to(&grown(3, &[9]), true),
            "under one key, any restore is a rival"
        );
        assert!(!sealed.gives_way_to(&grown(3, &[9]), false), "its key is reused elsewhere");
        assert!(!sealed.gives_way_to(&grown(3, &[]), true));
        assert!(!ours.gives_way_to(&Standing { leader: None, ..grown(3, &[1]) }, true));
        let lone = Standing { members: vec![NodeId(1)], ..grown(3, &[1]) };
        assert!(!ours.gives_way_to(&lone, true), "a restore of 0.1.3 counts as grown");
    }

    #[test]
    fn a_lone_server_gives_way_to_a_cluster_that_has_its_id_at_another_address() {
        assert!(restored(1, 2, &[1], Stage::Alone, 60).gives_way_to(&grown(3, &[1]), false));
    }
}
