use std::time::{Duration, Instant};

use crate::atlas::Atlas;
use crate::member::Settings;
use crate::search::{End, Limits, Reached, Search};
use crate::seen::Seen;
use crate::start::Start;
use crate::world::Left;

const LEFT: Left = Left {
    timeouts: 2,
    entries: 1,
    changes: 0,
    crashes: 1,
    losses: 1,
    duplicates: 1,
    overtakings: 1,
    late_writes: 1,
    faults: 1,
};

fn search(start: Start, left: Left, threads: usize) -> Search<3> {
    search_of(start, left, threads)
}

fn search_of<const N: usize>(start: Start, left: Left, threads: usize) -> Search<N> {
    let mut worlds = Vec::new();
    let atlases = (0..threads).map(|_| {
        let mut atlas = Atlas::new(start.settings(1200));
        worlds.push(start.world(&mut atlas, 2, left).unwrap());
        atlas
    });
    let atlases: Vec<Atlas> = atlases.collect();
    let until = Instant::now() + Duration::from_secs(600);
    Search::new(worlds[0], atlases, Seen::new(1 << 24), Limits { until, atlas_bytes: 1 << 30 })
}

/// Searches to this depth, and returns the number of states and the statistics.
fn go<const N: usize>(mut search: Search<N>, events: u8) -> (u64, Reached) {
    let reached = (1..=events).map(|events| search.go(events).unwrap()).last().unwrap();
    (search.states(), reached)
}

#[test]
fn every_run_of_a_few_events_is_well() {
    let (states, reached) = go(search(Start::Formed, LEFT, 1), 6);
    assert!(states > 1000 && reached.committed > 1 && reached.is_cut, "{states} {reached:?}");
    let (states, reached) = go(search(Start::Divided, LEFT, 1), 6);
    assert!(states > 1000 && reached.leaders > 1 && reached.is_cut, "{states} {reached:?}");
}

#[test]
fn every_start_with_more_nodes_is_reached_and_its_short_runs_are_well() {
    let left = Left { changes: 1, ..LEFT };
    for start in [Start::Growing, Start::Lending, Start::Pair] {
        let (states, reached) = go(search_of::<4>(start, left, 1), 4);
        assert!(states > 300 && reached.is_cut, "{start:?}: {states} {reached:?}");
    }
    for start in [Start::Shrinking, Start::Overtaken, Start::Witnessed] {
        let (states, reached) = go(search_of::<5>(start, left, 1), 4);
        assert!(states > 300 && reached.is_cut, "{start:?}: {states} {reached:?}");
    }
}

#[test]
fn changes_of_the_members_in_one_order_reach_all_that_they_reach_in_any() {
    let left = Left { changes: 2, timeouts: 2, ..Left::default() };
    let mut any = search_of::<4>(Start::Growing, left, 1);
    any.does_reduce = false;
    assert_eq!(go(search_of::<4>(Start::Growing, left, 1), 6).0, go(any, 6).0);
}

#[test]
fn threads_go_through_the_same_states() {
    let [one, two] = [1, 2].map(|threads| go(search(Start::Formed, LEFT, threads), 6).0);
    // The start itself is not counted, unless another thread returns to it.
    assert!(one.abs_diff(two) <= 1, "{one} {two}");
}

#[test]
fn events_in_one_order_reach_all_that_they_reach_in_any() {
    for (start, events) in [(Start::Formed, 6), (Start::Divided, 6)] {
        let left = Left { timeouts: 3, entries: 2, faults: 2, ..LEFT };
        let (states, reached) = go(search(start, left, 1), events);
        let mut any = search(start, left, 1);
        any.does_reduce = false;
        let (all, all_reached) = go(any, events);
        assert_eq!(states, all, "{start:?}");
        assert!(reached.steps < all_reached.steps, "{reached:?} {all_reached:?}");
    }
}

#[test]
fn a_search_without_timeouts_comes_to_its_end() {
    let left = Left { entries: 1, ..Left::default() };
    let (_, reached) = go(search(Start::Formed, left, 1), 20);
    assert!(!reached.is_cut);
}

#[test]
fn what_must_not_be_is_found_with_its_run() {
    let mut atlas = Atlas::new(Settings::three(1200));
    let mut start = Start::Formed.world::<3>(&mut atlas, 2, LEFT).unwrap();
    // As if another node had led the next term.
    let newest = start.last_term - 1;
    let followers = (0..3).filter(|node| !atlas.face(start.members[*node]).leads);
    let follower = followers.max().unwrap();
    start.terms[usize::from(newest)] = follower as u32 + 1;
    let until = Instant::now() + Duration::from_secs(600);
    let limits = Limits { until, atlas_bytes: 1 << 30 };
    let left = Left { timeouts: 4, entries: 0, ..Left::default() };
    start.left = left;
    let mut search = Search::new(start, vec![atlas], Seen::new(1 << 27), limits);
    let found = (1..20).find_map(|events| search.go(events).err()).unwrap();
    let End::Wrong { why, run } = found else { panic!("{found:?}") };
    assert!(why.contains(&format!("could still win term {newest}")), "{why}");
    // A node times out, asks for a pre-vote and is answered.
    assert!(run.len() >= 3, "{run:?}");
    assert_eq!(search.describe(&run).len(), run.len());
}
