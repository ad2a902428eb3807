//! The cost of commands, until all members have applied them.

use super::network::{BAD, CALM, FAR, LOSSY, NARROW, Network, SHUFFLED, Weather};
use super::{Costs, keep_to_budgets};

pub struct Load {
    commands: usize,
    /// The number of commands in flight.
    together: usize,
    weather: Weather,
}

pub const fn load(commands: usize, together: usize, weather: Weather) -> Load {
    Load { commands, together, weather }
}

#[test]
fn members_that_keep_up() {
    let cases = [
        ("one by one", load(200, 1, CALM), [4040, 156, 500]),
        ("one by one, with loss", load(200, 1, LOSSY), [4438, 189, 500]),
        ("together", load(2000, 40, CALM), [1140, 530, 250]),
        ("together, with loss", load(2000, 40, LOSSY), [2178, 950, 250]),
        ("together, with much loss", load(500, 40, BAD), [834, 342, 300]),
        ("together, far away", load(2000, 40, FAR), [2530, 697, 12_874]),
        ("together, shuffled", load(2000, 40, SHUFFLED), [3010, 925, 1411]),
        ("together, on a narrow path", load(2000, 40, NARROW), [3920, 1130, 1000]),
    ];
    keep_to_budgets(&cases, |load, seed| measure(&mut Network::new(seed, CALM), load, false));
}

/// It needs a snapshot.
#[test]
fn a_member_that_was_away_for_half_of_them() {
    let cases = [
        ("calm", load(1000, 10, CALM), [1780, 398, 250]),
        ("with loss", load(1000, 10, LOSSY), [2108, 511, 350]),
        ("far away", load(1000, 10, FAR), [6591, 1761, 25_374]),
        ("shuffled", load(1000, 10, SHUFFLED), [3324, 942, 2513]),
        ("on a narrow path", load(1000, 10, NARROW), [3080, 766, 8258]),
    ];
    keep_to_budgets(&cases, |load, seed| measure(&mut Network::new(seed, CALM), load, true));
}

/// The cost until all members have applied these commands, including a server that missed half.
pub fn measure(network: &mut Network, load: &Load, has_straggler: bool) -> Costs {
    network.until(Network::agrees);
    let leader = network.leader().unwrap();
    network.weather = load.weather;
    (network.datagrams, network.bytes, network.done) = (0, 0, 0);
    let begin = network.now;
    let mut proposed = 0;
    loop {
        let is_away = has_straggler && network.done < load.commands / 2;
        network.cut_off = is_away.then_some(usize::from(leader == 0));
        while proposed < load.commands.min(network.done + load.together) {
            // A full log soon has space again.
            if network.nodes[leader].propose(&[7; 20]).is_err() {
                break;
            }
            proposed += 1;
        }
        network.settle();
        if network.done == load.commands && network.agrees() {
            return [network.datagrams, network.bytes, network.now - begin];
        }
        assert!(network.now - begin < 600_000_000, "{} are done", network.done);
        assert_eq!(network.leader(), Some(leader));
        network.step();
    }
}
