//! Conditional changes, transactions and lists on a lossy network, while durable nodes are killed
//! and paused.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle_testing::Faults;
use coracle_udp::{ChangeHistory, Client, Failure, KeyChange, Values};
use rand_core::{Rng, SeedableRng};

use crate::book::{READ_LIMIT, WRITE_LIMIT};
use crate::kit::Signal;
use crate::kit::relayed::{NODES, Relayed};

#[test]
fn changes_with_conditions_and_lists_are_linearizable_through_loss_kills_and_pauses() {
    let directory = tempfile::tempdir().unwrap();
    let data = |place: usize| directory.path().join(place.to_string()).display().to_string();
    let faults = Faults::new().loss(0.05).duplicate(0.02).reorder(0.02, Duration::from_millis(10));
    let mut trio = Relayed::start_with(7, 3, CLIENTS, faults, crate::kit::CORACLE, |place| {
        vec!["--data-dir".to_owned(), data(place)]
    });
    trio.leader(&NODES);
    let clients: Vec<Client> = (0..CLIENTS).map(|place| trio.client(place)).collect();
    let (history, is_over) = (Mutex::new(ChangeHistory::default()), AtomicBool::new(false));
    thread::scope(|scope| {
        for (place, mut client) in clients.into_iter().enumerate() {
            let (history, is_over) = (&history, &is_over);
            scope.spawn(move || work(&mut client, place as u64, history, is_over));
        }
        let wait_for = |more: usize| {
            let answered = || history.lock().unwrap().counts().iter().sum::<usize>();
            let goal = answered() + more;
            assert!(crate::kit::eventually(|| answered() >= goal), "the clients stand still");
        };
        for _ in 0..3 {
            wait_for(20);
            let leader = trio.leader(&NODES);
            trio.kill(&[leader]);
            wait_for(20);
            trio.start_again(leader);
            wait_for(20);
            let leader = trio.leader(&NODES);
            trio.nodes[leader].signal(Signal::STOP);
            wait_for(20);
            trio.nodes[leader].signal(Signal::CONT);
        }
        is_over.store(true, Ordering::Relaxed);
    });
    let history = history.into_inner().unwrap();
    let [happened, unmet, listed] = history.counts();
    assert!(happened > 20 && unmet > 20 && listed > 20, "{happened}, {unmet}, {listed}");
    assert!(history.is_linearizable(), "no order explains all answers: {history:?}");
}

/// Changes random keys, mostly on the condition that they are as this client last saw them.
fn work(client: &mut Client, place: u64, history: &Mutex<ChangeHistory>, is_over: &AtomicBool) {
    let mut random = ChaCha8Rng::seed_from_u64(place);
    let mut seen = Values::default();
    let mut next = place << 32;
    while !is_over.load(Ordering::Relaxed) {
        let called = history.lock().unwrap().now();
        if random.next_u32().is_multiple_of(3) {
            if let Ok(values) = client.list_keys(READ_LIMIT) {
                history.lock().unwrap().listed(called, values);
                seen = values;
            }
        } else {
            let mut change = KeyChange::default();
            for (key, seen) in seen.iter().enumerate() {
                if random.next_u32().is_multiple_of(2) {
                    change.expected.push((key, *seen));
                }
                next += 1;
                match random.next_u32() % 4 {
                    0 => change.to.push((key, None)),
                    1 | 2 => change.to.push((key, Some(next))),
                    _ => {}
                }
            }
            match client.change_keys(&change, WRITE_LIMIT) {
                Ok(has_happened) => {
                    if has_happened {
                        change.to.iter().for_each(|(key, value)| seen[*key] = *value);
                    }
                    history.lock().unwrap().changed(called, change, has_happened);
                }
                Err(Failure::Unknown) => history.lock().unwrap().lost(called, change),
                Err(Failure::NothingHappened) => {}
            }
        }
        thread::sleep(PAUSE);
    }
}

const CLIENTS: usize = 3;
/// The judge's work grows with the history.
const PAUSE: Duration = Duration::from_millis(20);
