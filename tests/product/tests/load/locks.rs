//! What a lock's handover costs while many wait.

use std::cell::Cell;
use std::rc::Rc;

use coracle_devices::network::Address;
use coracle_product::Sim;
use coracle_store::lock::{Driver, LockOptions, LockStatus};

use crate::{SECOND, defaults, play, trio};

#[test]
fn a_handover_costs_the_same_for_any_number_of_waiters() {
    let [few, many] = [10, 300].map(|waiters| {
        let result = Rc::new(Cell::new(0));
        let bytes = Rc::clone(&result);
        play(move |sim| bytes.set(bytes_of_two_handovers(sim, waiters)));
        result.get()
    });
    println!("two handovers and a new waiter: {few} bytes with 10 waiters, {many} with 300");
    assert!(many <= few + few / 10);
}

/// The clients' traffic while the first two leave, the third gets the lock, and another queues.
fn bytes_of_two_handovers(sim: &Sim, waiters: usize) -> usize {
    let [leader, _] = trio(sim, &defaults());
    let mut line = vec![join(sim, leader)];
    step_until(sim, &mut line[0], |status| matches!(status, LockStatus::Held(_)));
    for ahead in 1..=waiters {
        line.push(join(sim, leader));
        step_until(sim, &mut line[ahead], |status| status == LockStatus::Waiting { ahead });
    }
    sim.net().sent = Some(Vec::new());
    for place in 0..2 {
        line[place].leave();
        while line[place].step().is_some() {}
        step_until(sim, &mut line[place + 1], |status| matches!(status, LockStatus::Held(_)));
    }
    let waiting = LockStatus::Waiting { ahead: waiters - 1 };
    step_until(sim, &mut join(sim, leader), |status| status == waiting);
    let sent = sim.net().sent.take().unwrap();
    let of_clients = sent.iter().filter(|it| [it.from, it.to].iter().any(is_client));
    of_clients.map(|it| it.datagram.len()).sum()
}

fn join(sim: &Sim, server: u32) -> Driver {
    let options = LockOptions::new().who("a machine").span(60 * SECOND);
    let (mut driver, _) = sim.client(&[server]).lock_driver("service", &options).unwrap();
    driver.set_date(sim.date());
    driver
}

fn step_until(sim: &Sim, driver: &mut Driver, is_reached: impl Fn(LockStatus) -> bool) {
    loop {
        let delay = driver.step().unwrap();
        if is_reached(driver.stand()) {
            return;
        }
        sim.sleep(delay);
    }
}

const fn is_client(address: &Address) -> bool {
    matches!(address, Address::Client(_))
}
