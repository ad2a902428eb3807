//! The cost of electing the first leader, and a successor after it is cut off.

use super::network::{BAD, CALM, FAR, LOSSY, Network, SHUFFLED, Weather};
use super::{Costs, keep_to_budgets};

#[test]
fn the_first_leader() {
    let cases = [
        ("calm", CALM, [140, 11, 505]),
        ("with loss", LOSSY, [153, 12, 803]),
        ("with much loss", BAD, [165, 13, 1229]),
        ("far away", FAR, [180, 15, 1125]),
        ("shuffled", SHUFFLED, [140, 11, 569]),
    ];
    keep_to_budgets(&cases, |weather, seed| {
        let mut network = Network::new(seed, *weather);
        network.until(Network::agrees);
        [network.datagrams, network.bytes, network.now]
    });
}

#[test]
fn the_next_leaders_until_the_one_before_is_back() {
    let cases = [
        ("calm", CALM, [1124, 39, 11_955]),
        ("with loss", LOSSY, [1232, 44, 14_258]),
        ("with much loss", BAD, [1512, 59, 18_441]),
        ("far away", FAR, [1309, 46, 18_344]),
        ("shuffled", SHUFFLED, [1115, 39, 12_654]),
    ];
    keep_to_budgets(&cases, |weather, seed| change(Network::new(seed, CALM), *weather));
}

/// The cost of cutting off each leader, until another leads and the old one follows it.
pub fn change(mut network: Network, weather: Weather) -> Costs {
    network.until(Network::agrees);
    network.weather = weather;
    (network.datagrams, network.bytes) = (0, 0);
    let begin = network.now;
    for _ in 0..CHANGES {
        let before = network.leader();
        network.cut_off = before;
        network.until(|it| it.leader() != before);
        network.cut_off = None;
        network.until(Network::agrees);
    }
    [network.datagrams, network.bytes, network.now - begin]
}

const CHANGES: u32 = 10;
