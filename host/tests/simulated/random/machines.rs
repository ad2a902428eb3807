//! An operator who sets up two servers and a witness, and then maintains them as the manual says.

use std::time::Duration;

use super::{Ledger, pick};
use crate::os::{random_below, thread};
use crate::simulated::kit::machine::Machine;
use crate::simulated::kit::{Signal, eventually};

#[test]
fn one_machine_at_a_time_can_fail_or_be_replaced() {
    let (first, invitation) = Machine::first("a");
    let [second, third] = pick(&[["b", WITNESS], [WITNESS, "b"], ["b", "c"]])
        .map(|name| Machine::joined(name, &invitation, options(name)));
    let mut site = Site { machines: [first, second, third], ledger: Ledger::default() };
    for _round in 0..4 {
        site.await_health();
        site.machines.swap(0, random_below(3));
        site.machines.swap(1, 1 + random_below(2));
        match random_below(6) {
            0 => site.cut_power(),
            1 => site.transfer(),
            _ => site.maintain(),
        }
    }
    site.await_health();
}

struct Site {
    /// The first is the one under maintenance, and the operator works at the second.
    machines: [Machine; 3],
    ledger: Ledger,
}

impl Site {
    /// Any two machines must serve again.
    fn cut_power(&mut self) {
        println!("a power cut, after which {} comes last", self.machines[0].name);
        self.machines.iter_mut().for_each(|machine| machine.node = None);
        self.machines[1..].iter_mut().for_each(Machine::start);
        self.add();
        self.machines[0].start();
    }

    fn transfer(&self) {
        let [machine, desk, _] = &self.machines;
        println!("transfer to {}, from {}", machine.name, desk.name);
        let leads = || machine.json(&["status"])["role"] == "leader";
        if machine.name != WITNESS && !leads() {
            desk.done(&["transfer", "--to", machine.name]);
            assert!(leads());
        }
    }

    fn maintain(&mut self) {
        let name = self.machines[0].name;
        let task = pick(&["restart", "lose data", "reinstall", "replace", "remove", "freeze"]);
        let signal =
            if task == "freeze" { Signal::STOP } else { pick(&[Signal::TERM, Signal::KILL]) };
        println!("{task} {name} after {signal:?}, from {}", self.machines[1].name);
        self.machines[0].node.as_ref().unwrap().signal(signal);
        thread::sleep(Duration::from_millis(pick(&[0, 100, 1000, 20_000])));
        self.add();
        let [machine, desk, _] = &mut self.machines;
        let health = desk.run(&["health"], "");
        assert_eq!(health.code, Some(1), "{health:?}");
        let mut options = options(name).to_vec();
        match task {
            "freeze" => return machine.node.as_ref().unwrap().signal(Signal::CONT),
            "restart" => return machine.start(),
            "lose data" => machine.lose_data(),
            "reinstall" => machine.wipe(),
            _ => {
                if task == "remove" {
                    desk.done(&["member", "remove", name]);
                }
                *machine = Machine::new(name);
                options.push("--replace");
            }
        }
        machine.join(&desk.done(&["invite"]), &options);
    }

    fn add(&mut self) {
        self.ledger.record(&self.machines[1].done(&["client", "add", &self.ledger.next_operand()]));
    }

    /// Waits until every machine reports that all is well, and reads the same data.
    fn await_health(&mut self) {
        self.add();
        for machine in &self.machines {
            let health = || machine.run(&["health"], "").output;
            let is_well = eventually(|| health().starts_with("OK: 3 of 3 voters up"));
            assert!(is_well, "at {}: {}", machine.name, health());
            self.ledger.check(&machine.done(&["client", "get"]));
        }
    }
}

fn options(name: &str) -> &'static [&'static str] {
    if name == WITNESS { &["--witness"] } else { &[] }
}

const WITNESS: &str = "w";
