//! A service runs and stops under `hold` as it does without.

use std::fs;

use rustix::process::Signal;

use super::{Locks, signal};
use crate::process::{CORACLE, Process};

/// With and without a namespace.
const REACHES: [&[&str]; 2] = [&[], &["--no-namespace"]];
const IDLE: &str = "echo up; while :; do sleep 0.02; done";

#[test]
fn the_children_of_a_start_script_are_asked_to_stop_and_waited_for() {
    let locks = Locks::start("hold-script");
    // It ends only once the test lets it.
    let service = format!("trap 'echo asked; read line; echo clean; exit' TERM; {IDLE}");
    let script = ["sh", "-c", "\"$@\"; :", "sh"];
    for reach in REACHES {
        let words = [reach, &["a", "--"], &script, &script, &["sh", "-c", &service]].concat();
        let mut hold = locks.start_hold(&words);
        hold.expect("up");
        signal(hold.id(), Signal::TERM);
        hold.expect("asked");
        assert_eq!(locks.ended(&["--try", "a", "--", "true"]).code, Some(5));
        hold.send("");
        hold.expect("clean");
        assert_eq!(hold.status().code(), Some(143));
    }
}

#[test]
fn a_command_is_stopped_by_the_chosen_signal_command_or_timeout() {
    let locks = Locks::start("hold-stop");
    let file = format!("{}/pid", locks.folder.path());
    let service =
        format!("trap 'exit 3' USR2; trap 'exit 4' USR1; trap '' TERM; echo $$ >{file}; {IDLE}");
    let by_file = format!("kill -USR1 $(cat {file})");
    let cases: [(&[&str], i32); 4] = [
        (&["--stop-signal", "USR2"], 3),
        (&["--stop-signal", "USR2", "--stop-command", &by_file], 4),
        (&["--stop-signal", "sigusr2", "--stop-command", "false"], 3),
        (&["--stop-timeout", "100ms"], 137),
    ];
    for reach in REACHES {
        for (options, status) in cases {
            let words = [reach, options, &["a", "--", "sh", "-c", &service]].concat();
            let mut hold = locks.start_hold(&words);
            hold.expect("up");
            signal(hold.id(), Signal::TERM);
            assert_eq!(hold.status().code(), Some(status), "{options:?}: {}", hold.errors());
        }
    }
}

#[test]
fn a_daemon_that_forks_is_reported_or_kept() {
    let locks = Locks::start("hold-forking");
    // The daemon says that it is up once its parent is gone.
    let daemon =
        format!("(trap 'echo asked; exit' TERM; while kill -0 $$; do sleep 0.02; done; {IDLE}) &");
    for reach in REACHES {
        let ended = locks.ended(&[reach, &["a", "--", "sh", "-c", "sleep 100 &"]].concat());
        assert!(ended.code == Some(0) && ended.errors.contains("use --forking"), "{ended:?}");
        let words = [reach, &["--forking", "a", "--", "sh", "-c", &daemon]].concat();
        let mut hold = locks.start_hold(&words);
        hold.expect("up");
        assert_eq!(locks.ended(&["--try", "a", "--", "true"]).code, Some(5));
        signal(hold.id(), Signal::TERM);
        hold.expect("asked");
        assert_eq!(hold.status().code(), Some(0));
    }
}

#[test]
fn hooks_see_the_machine_as_it_is_and_a_failure_is_reported() {
    let locks = Locks::start("hold-hook-view");
    let names = ["pid", "mnt", "user"].map(|name| format!("/proc/self/ns/{name}"));
    let own = names.each_ref().map(|name| format!("{}\n", fs::read_link(name).unwrap().display()));
    let look = format!("readlink {}", names.join(" "));
    let failing = format!("{look}; exit 9");
    let ended = locks.ended(&["--on-gain", &look, "--on-loss", &failing, "a", "--", "true"]);
    assert_eq!(ended.output, own.concat().repeat(2), "{ended:?}");
    assert!(ended.errors.contains("--on-loss has failed with status 9"), "{ended:?}");
}

#[test]
fn an_orphan_that_dies_of_a_real_time_signal_leaves_the_service_alone() {
    let locks = Locks::start("hold-real-time");
    let script = "orphan=$(sleep 100 >&- & echo $!); kill -40 $orphan; \
                  while kill -0 $orphan; do sleep 0.02; done; sleep 0.1; exit 7";
    assert_eq!(locks.ended(&["a", "--", "sh", "-c", script]).code, Some(7));
}

#[test]
fn a_reload_does_not_end_a_standby() {
    let locks = Locks::start("hold-reload");
    let holder = locks.start_hold(&["a"]);
    holder.expect_error("held, with token");
    // As under a service manager, it has no terminal.
    let detached = ["--default-signal=HUP", "setsid", CORACLE].map(str::to_owned);
    let words = [&detached[..], &locks.words(&["a", "--", "echo", "next"])].concat();
    let mut standby = Process::start_program("env", &words);
    standby.expect_error("waiting behind 1");
    signal(standby.id(), Signal::HUP);
    standby.expect_error("ignoring SIGHUP");
    signal(holder.id(), Signal::TERM);
    standby.expect("next");
}

#[test]
#[ignore = "needs root: run tests/run namespaces"]
fn the_command_runs_as_another_user_without_a_user_namespace_and_hooks_as_root() {
    let locks = Locks::start("hold-user");
    let script = "echo $USER $(id -un) $(id -G); cat /proc/self/uid_map";
    let words = ["--user", "nobody", "--group", "4242", "--on-gain", "id -u", "a", "--"];
    let ended = locks.ended(&[&words[..], &["sh", "-c", script]].concat());
    let map = fs::read_to_string("/proc/self/uid_map").unwrap();
    assert_eq!(ended.output, format!("0\nnobody nobody 4242\n{map}"), "{ended:?}");
}
