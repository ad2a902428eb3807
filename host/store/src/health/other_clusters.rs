//! Tells this cluster from others that serve at its addresses, or send to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use coracle::{Epoch, Status};
use coracle_server::internal::Diagnosis;

use super::Problem;
use super::judge::Observed;
use crate::numbers::DISTANT;

impl Observed {
    /// Whether this node belongs to another cluster than the members that answer.
    pub fn is_foreign(&self, status: &Status) -> bool {
        status.epoch != Epoch(0) && self.newest().is_some_and(|it| it.epoch != status.epoch)
    }

    /// A problem for each other cluster that has a leader.
    pub fn other_clusters(&self) -> Vec<Problem> {
        let serving =
            self.answers.iter().filter(|(_, it)| self.is_foreign(it) && it.leader.is_some());
        let mut serving: Vec<_> = serving.collect();
        // The last of each epoch stays, and a witness knows no commit index.
        serving.sort_by_key(|(_, it)| it.commit);
        let each: BTreeMap<_, _> =
            serving.into_iter().map(|answer| (answer.1.epoch.0, answer)).collect();
        each.into_values()
            .filter_map(|(at, theirs)| self.other_cluster_problem(*at, theirs))
            .collect()
    }

    fn other_cluster_problem(&self, at: SocketAddr, theirs: &Status) -> Option<Problem> {
        let ours = self.newest()?;
        let state = match self.leader() {
            Some(_) => "two clusters serve",
            None => "another cluster serves",
        };
        let [own, other] = [ours, theirs].map(|it| it.commit.max(it.last.index).0);
        let order = match own.abs_diff(other) {
            ..HALF_GAP => "",
            _ if own > other => {
                ". Versions jump at a restore or recovery, and this one has the higher"
            }
            _ => ". Versions jump at a restore or recovery, and that one has the higher",
        };
        let text = format!(
            "{state}: this one has epoch {} and version {own}, and the one at {at} has epoch {} and \
             version {other}{order}",
            ours.epoch, theirs.epoch
        );
        Some(Problem::of(Diagnosis::OtherCluster, text))
    }

    fn newest(&self) -> Option<&Status> {
        let members = self.members.iter().filter_map(|member| self.status_of(member));
        members.filter(|it| it.epoch != Epoch(0)).max_by_key(|it| it.last.index)
    }
}

const HALF_GAP: u64 = DISTANT / 2;
