//! Members without storage come back blank, receive the log or a snapshot, and regain their vote.

use coracle::Part;

use super::commands::{load, measure};
use super::keep_to_budgets;
use super::network::{BAD, CALM, FAR, LOSSY, NARROW, Network, SHUFFLED};

#[test]
fn one_after_the_other() {
    let cases = [
        ("calm", CALM, [1184, 245, 7907]),
        ("with loss", LOSSY, [1592, 356, 10_432]),
        ("with much loss", BAD, [2400, 452, 18_553]),
        ("far away", FAR, [1619, 264, 13_226]),
        ("shuffled", SHUFFLED, [1448, 329, 8348]),
        ("on a narrow path", NARROW, [6338, 1247, 32_512]),
    ];
    keep_to_budgets(&cases, |weather, seed| {
        let mut network = Network::new(seed, CALM);
        network.until(Network::agrees);
        measure(&mut network, &load(500, 10, CALM), false);
        network.weather = *weather;
        (network.datagrams, network.bytes) = (0, 0);
        let begin = network.now;
        for place in [0, 1, 2] {
            network.restart(place);
            network.until(|it| it.agrees() && has_vote(it, place));
        }
        [network.datagrams, network.bytes, network.now - begin]
    });
}

fn has_vote(network: &Network, place: usize) -> bool {
    let member = network.nodes[place].raft().member();
    network.nodes.iter().all(|node| {
        let raft = node.raft();
        !raft.is_changing()
            && raft.configuration().find(member).is_some_and(|it| it.part == Part::Voter)
    })
}
