//! Agents of services of two versions.

use std::fs;

use super::*;
use crate::kit::Signal;
use crate::kit::machine::Machine;

/// An agent keeps its program until it is restarted, so a machine has both versions for a while.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn agents_of_two_versions_share_a_watchdog() {
    let (machine, _) = Machine::first("a");
    let (file, device) = (machine.path("coracle.toml"), machine.folder.write("watchdog", ""));
    let writes = || fs::read_to_string(&device).unwrap();
    let start = |program: &str, service: &str| {
        let own = ["--config-file", &file, "service"];
        let add = ["add", service, "--watchdog", &device, "--ttl", "20s", "--", "sleep", "600"];
        let mut added = Process::start_program(program, &[&own[..], &add].concat());
        assert!(added.status().success(), "{}", added.errors());
        let agent = Process::start_program(program, &[&own[..], &["run", service]].concat());
        let is_active = || machine.run(&["service", "active", service], "").code == Some(0);
        assert!(eventually(is_active), "{}", agent.errors());
        agent
    };
    let stop = |mut agent: Process| {
        agent.signal(Signal::TERM);
        assert!(agent.status().success(), "{}", agent.errors());
    };
    let earlier = earlier();
    // A service starts only once the agent that feeds the device obeys its deadline.
    let mut feeder = start(&earlier, "shop");
    for (program, service) in [(CORACLE, "till"), (&earlier, "shop")] {
        let successor = start(program, service);
        stop(std::mem::replace(&mut feeder, successor));
        let fed = writes().len();
        assert!(eventually(|| writes().len() > fed), "{}", feeder.errors());
        assert!(!writes().contains('V'), "it was disarmed under a running service");
    }
    stop(feeder);
    assert!(writes().ends_with('V'));
}
