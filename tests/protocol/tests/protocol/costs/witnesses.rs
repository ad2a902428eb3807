//! The costs with two servers and a witness.

use super::commands::{load, measure};
use super::keep_to_budgets;
use super::leaders::change;
use super::setup::{Cluster, Setup};
use crate::support::network::{BAD, CALM, FAR, LOSSY, SHUFFLED};

#[test]
fn commands() {
    let cases = [
        ("one by one", load(200, 1, CALM), [2040, 78, 500]),
        ("together", load(2000, 40, CALM), [580, 265, 250]),
        ("together, with loss", load(2000, 40, LOSSY), [771, 334, 250]),
        ("together, with much loss", load(500, 40, BAD), [318, 119, 400]),
        ("together, far away", load(2000, 40, FAR), [1775, 361, 12_874]),
    ];
    keep_to_budgets(&cases, |load, seed| {
        measure(&mut Cluster::with_witness(seed, CALM), load, false)
    });
}

#[test]
fn a_server_that_was_away_for_half_of_them() {
    let cases = [
        ("calm", load(1000, 10, CALM), [1417, 273, 1000]),
        ("with loss", load(1000, 10, LOSSY), [1779, 381, 1250]),
        ("far away", load(1000, 10, FAR), [5523, 1600, 25_874]),
        ("shuffled", load(1000, 10, SHUFFLED), [2667, 786, 3414]),
    ];
    keep_to_budgets(&cases, |load, seed| {
        measure(&mut Cluster::with_witness(seed, CALM), load, true)
    });
}

#[test]
fn leaders() {
    let cases = [
        ("calm", CALM, [1173, 55, 14_729]),
        ("with loss", LOSSY, [1230, 60, 16_009]),
        ("with much loss", BAD, [1632, 83, 21_697]),
        ("far away", FAR, [1183, 56, 19_594]),
    ];
    keep_to_budgets(&cases, |conditions, seed| {
        change(Cluster::with_witness(seed, CALM), *conditions)
    });
}
