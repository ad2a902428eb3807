//! Whole runs: no invariant breaks, and rare events are reached.

use coracle_sim::batch::{AtFailure, run_all};
use coracle_sim::dimensions::{Choice, Dimension};

/// A debug build runs a few hundred seeds; `cargo sim` runs ten thousand.
const SEEDS: u64 = 400;
/// Keys cost a debug build more.
const SEALED_SEEDS: u64 = 30;
const LEVELED_SEEDS: u64 = 60;
const WITNESSED_SEEDS: u64 = 40;

#[test]
fn no_invariant_breaks_and_nothing_rare_is_never_reached() {
    let batch = run_all((0, SEEDS), &Choice::default(), AtFailure::Stop, |_| {});
    let failure = batch.failures.first_key_value();
    assert!(failure.is_none(), "{failure:?}: cargo sim --seed {}", failure.map_or(0, |f| *f.0));
    for name in REACHED {
        assert!(batch.counts.times(name) > 0, "no run reached: {name}");
    }
}

#[test]
fn whoever_has_no_key_changes_nothing() {
    let mut sealed = Choice::default();
    sealed.add(Dimension::Seals);
    let batch = run_all((0, SEALED_SEEDS), &sealed, AtFailure::Stop, |_| {});
    let failure = batch.failures.first_key_value();
    assert!(failure.is_none(), "{failure:?}: cargo sim --with seals --seed N --trace");
    for name in REACHED_SEALED {
        assert!(batch.counts.times(name) > 0, "no run reached: {name}");
    }
}

#[test]
fn nothing_ends_early_and_programs_are_upgraded_one_by_one() {
    let mut leveled = Choice::default();
    leveled.add(Dimension::Levels);
    let batch = run_all((0, LEVELED_SEEDS), &leveled, AtFailure::Stop, |_| {});
    let failure = batch.failures.first_key_value();
    assert!(failure.is_none(), "{failure:?}: cargo sim --with levels --seed N --trace");
    for name in REACHED_LEVELED {
        assert!(batch.counts.times(name) > 0, "no run reached: {name}");
    }
}

#[test]
fn voters_without_a_log_lose_nothing_and_no_single_failure_stops_them() {
    let mut witnessed = Choice::default();
    witnessed.add(Dimension::Witnesses);
    let batch = run_all((0, WITNESSED_SEEDS), &witnessed, AtFailure::Stop, |_| {});
    let failure = batch.failures.first_key_value();
    assert!(failure.is_none(), "{failure:?}: cargo sim --with witnesses --seed N --trace");
    for name in REACHED_WITNESSED {
        assert!(batch.counts.times(name) > 0, "no run reached: {name}");
    }
}

#[test]
fn small_witnesses_keep_what_whole_nodes_keep_as_witnesses() {
    let mut boards = Choice::default();
    boards.add(Dimension::Witnesses);
    boards.add(Dimension::Boards);
    let batch = run_all((0, WITNESSED_SEEDS), &boards, AtFailure::Stop, |_| {});
    let failure = batch.failures.first_key_value();
    assert!(failure.is_none(), "{failure:?}: cargo sim --with witnesses,boards --seed N --trace");
    for name in REACHED_BY_BOARDS {
        assert!(batch.counts.times(name) > 0, "no run reached: {name}");
    }
}

/// Counters that the test must reach to prove anything.
const REACHED: &[&str] = &[
    "busy",
    "changes refused",
    "changes: learners added",
    "changes: learners promoted",
    "changes: members removed",
    "changes: voters added",
    "changes: voters demoted",
    "chunks_sent",
    "chunks_taken",
    "clients: commands applied",
    "clients: commands retried",
    "clients: queries answered",
    "clients: sessions expired",
    "compactions",
    "crashes between two steps",
    "crashes in a write",
    "datagrams damaged",
    "datagrams doubled",
    "datagrams lost",
    "datagrams much delayed",
    "datagrams replayed very late",
    "disk: lost writes",
    "disk: torn writes",
    "clusters given up by their operator",
    "duplicates",
    "dead epochs left",
    "elections",
    "entries of earlier terms committed",
    "ends without an image",
    "entries taken back",
    "histories with a lie, rejected",
    "hostile datagrams",
    "images damaged",
    "images taken up",
    "leaders hunted",
    "nodes halted in the end",
    "log_full",
    "logs replaced by a snapshot",
    "mismatches",
    "nodes ended by their disk",
    "own commands overwritten",
    "own reads answered",
    "own reads failed",
    "pauses",
    "quorums_lost",
    "read_rounds",
    "repeats",
    "retransmissions",
    "sessions_evicted",
    "sessions_expired",
    "snapshots restored",
    "snapshots_installed",
    "stale",
    "too_far_behind",
    "transfers",
    "transfers refused",
    "transfers_awaited",
    "transfers_cut_short",
    "transfers_failed",
    "truncations",
    "undecodable",
    "unknown_sender",
];

/// Counters that the test of sealed datagrams must reach.
const REACHED_SEALED: &[&str] = &[
    "adversary: datagrams",
    "dead leaders whose heartbeats go on",
    "sealed: dropped, another key",
    "sealed: dropped, forged",
    "sealed: dropped, late",
    "sealed: dropped, malformed",
    "sealed: dropped, not sealed",
    "sealed: dropped, repeated",
    "sealed: dropped, unknown",
    "sealed: held until the receiver was met",
    "sealed: operators' wishes done",
];

/// Counters that the test of cluster time must reach.
const REACHED_LEVELED: &[&str] = &[
    "levels: numbers that have ended",
    "levels: numbers written for a span",
    "levels: numbers written to be kept",
    "levels: numbers written under a condition",
    "levels: numbers not written under a condition",
    "levels: programs upgraded",
    "levels: renewals answered",
    "levels: renewals of what had ended",
    "levels: runs that reached level 2",
];

/// Counters that the test of witnesses must reach.
const REACHED_WITNESSED: &[&str] = &[
    "single failures that were borne",
    "witnesses: runs with one failure at a time",
    "witnesses: that were shown something",
];

/// Counters that the test of small witnesses must reach.
const REACHED_BY_BOARDS: &[&str] = &[
    "single failures that were borne",
    "witnesses: runs with small ones",
    "witnesses: small ones that were shown something",
];
