//! The cost of commands, until all members have applied them.

use super::setup::{Cluster, Setup};
use super::{Costs, keep_to_budgets};
use crate::support::network::{BAD, CALM, FAR, LOSSY, LinkConditions, NARROW, SHUFFLED};

pub struct Load {
    commands: usize,
    /// The number of commands in flight.
    together: usize,
    conditions: LinkConditions,
}

pub const fn load(commands: usize, together: usize, conditions: LinkConditions) -> Load {
    Load { commands, together, conditions }
}

#[test]
fn members_that_keep_up() {
    let cases = [
        ("one by one", load(200, 1, CALM), [4040, 156, 500]),
        ("one by one, with loss", load(200, 1, LOSSY), [4438, 189, 500]),
        ("together", load(2000, 40, CALM), [1140, 530, 250]),
        ("together, with loss", load(2000, 40, LOSSY), [2048, 888, 250]),
        ("together, with much loss", load(500, 40, BAD), [832, 341, 300]),
        ("together, far away", load(2000, 40, FAR), [2530, 697, 12_874]),
        ("together, shuffled", load(2000, 40, SHUFFLED), [2702, 837, 1365]),
        ("together, on a narrow path", load(2000, 40, NARROW), [3920, 1130, 1000]),
    ];
    keep_to_budgets(&cases, |load, seed| {
        measure(&mut Cluster::of_servers(seed, CALM), load, false)
    });
}

/// It needs a snapshot.
#[test]
fn a_member_that_was_away_for_half_of_them() {
    let cases = [
        ("calm", load(1000, 10, CALM), [1795, 399, 250]),
        ("with loss", load(1000, 10, LOSSY), [2154, 513, 400]),
        ("far away", load(1000, 10, FAR), [6596, 1765, 25_374]),
        ("shuffled", load(1000, 10, SHUFFLED), [3274, 958, 2564]),
        ("on a narrow path", load(1000, 10, NARROW), [3080, 766, 8258]),
    ];
    keep_to_budgets(&cases, |load, seed| measure(&mut Cluster::of_servers(seed, CALM), load, true));
}

/// The cost until all members have applied these commands, including a server that missed half.
pub fn measure(cluster: &mut Cluster, load: &Load, has_straggler: bool) -> Costs {
    cluster.until("all agree", Cluster::agrees);
    let leader = cluster.latest_leader().unwrap();
    cluster.network.conditions = load.conditions;
    (cluster.network.datagrams, cluster.network.bytes, cluster.applied) = (0, 0, 0);
    let begin = cluster.now;
    let mut proposed = 0;
    loop {
        let is_away = has_straggler && cluster.applied < load.commands / 2;
        cluster.network.isolated = is_away.then_some(usize::from(leader == 0));
        while proposed < load.commands.min(cluster.applied + load.together) {
            // A full log soon has space again.
            if cluster.node(leader).propose(&[7; 20]).is_err() {
                break;
            }
            proposed += 1;
        }
        cluster.settle();
        if cluster.applied == load.commands && cluster.agrees() {
            return [cluster.network.datagrams, cluster.network.bytes, cluster.now - begin];
        }
        assert!(cluster.now - begin < 600_000_000, "{} are done", cluster.applied);
        assert_eq!(cluster.latest_leader(), Some(leader));
        cluster.step(u64::MAX).unwrap();
    }
}
