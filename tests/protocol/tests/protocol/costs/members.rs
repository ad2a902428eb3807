//! Members without storage come back blank, receive the log or a snapshot, and regain their vote.

use coracle::Part;
use coracle::internal::RaftInternals;

use super::commands::{load, measure};
use super::keep_to_budgets;
use super::setup::{Cluster, Setup};
use crate::support::network::{BAD, CALM, FAR, LOSSY, NARROW, SHUFFLED};

#[test]
fn one_after_the_other() {
    let cases = [
        ("calm", CALM, [1184, 245, 7907]),
        ("with loss", LOSSY, [1444, 290, 10_055]),
        ("with much loss", BAD, [2530, 416, 20_801]),
        ("far away", FAR, [1697, 267, 14_008]),
        ("shuffled", SHUFFLED, [1313, 252, 8536]),
        ("on a narrow path", NARROW, [6338, 1247, 32_512]),
    ];
    keep_to_budgets(&cases, |conditions, seed| {
        let mut cluster = Cluster::of_servers(seed, CALM);
        cluster.until("all agree", Cluster::agrees);
        measure(&mut cluster, &load(500, 10, CALM), false);
        cluster.network.conditions = *conditions;
        (cluster.network.datagrams, cluster.network.bytes) = (0, 0);
        let begin = cluster.now;
        for place in [0, 1, 2] {
            cluster.restart(place);
            cluster.until("it votes", |it| it.agrees() && has_vote(it, place));
        }
        [cluster.network.datagrams, cluster.network.bytes, cluster.now - begin]
    });
}

fn has_vote(cluster: &Cluster, place: usize) -> bool {
    let member = cluster.member(place);
    cluster.running().all(|node| {
        let raft = node.raft();
        !raft.is_changing()
            && raft.configuration().find(member).is_some_and(|it| it.part == Part::Voter)
    })
}
