//! Commands of later levels, the cluster's time, and what leaders keep alive, on three whole nodes.

mod lamps;
mod renewals;
mod time;
mod upgrade;

use lamps::Lamps;

use crate::support::cluster::{ClusterOf, FirstState, MemberOf};

/// Which level each node's program knows, by its place.
type Levels = [u8; 3];

thread_local! {
    static LEVELS: std::cell::Cell<Levels> = const { std::cell::Cell::new([2; 3]) };
}

type Cluster = ClusterOf<Lamps, 4>;
type Member = MemberOf<Lamps, 4>;

impl FirstState for Lamps {
    fn first_state(place: usize) -> Self {
        Self::new(LEVELS.get()[place])
    }
}

/// Three nodes with disks that have formed a cluster.
fn formed(seed: u64, levels: Levels) -> Cluster {
    LEVELS.set(levels);
    let mut cluster = Cluster::new(seed);
    (0..3).for_each(|place| cluster.start(place, true));
    cluster.leader();
    cluster
}
