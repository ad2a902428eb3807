//! A service runs and stops under `hold` as it does without.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use super::Locks;
use crate::kit::{CORACLE, NotifySocket, Process, Signal, run_in};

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
        hold.signal(Signal::TERM);
        hold.expect("asked");
        assert_eq!(locks.ended(&["--try", "a", "--", "true"]).code, Some(5));
        hold.send("");
        hold.expect("clean");
        assert_eq!(hold.status().code(), Some(143));
    }
}

#[test]
#[ignore = "needs root and runuser: run tests/run namespaces"]
fn with_and_without_a_namespace_a_service_under_runuser_has_time_to_stop() {
    let locks = Locks::start("hold-runuser");
    // `runuser` would kill it after 2 s.
    let service = format!("trap 'sleep 3; echo clean; exit' TERM; trap 'echo usr1' USR1; {IDLE}");
    let runuser = ["runuser", "-u", "nobody", "--", "sh", "-c", &service];
    let script = ["sh", "-c", "\"$@\"; :", "sh"];
    let mut holds = Vec::new();
    for reach in REACHES {
        for around in [&[][..], &script] {
            let name = holds.len().to_string();
            let mut hold = locks.start_hold(&[reach, &[&name, "--"], around, &runuser].concat());
            hold.expect("up");
            if around.is_empty() {
                hold.signal(Signal::USR1);
                hold.expect("usr1");
            }
            hold.signal(Signal::TERM);
            holds.push(hold);
        }
    }
    holds.iter_mut().for_each(|hold| hold.expect("clean"));
}

#[test]
fn a_command_is_stopped_by_the_chosen_signal_command_or_timeout() {
    let locks = Locks::start("hold-stop");
    let file = locks.folder.join("pid");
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
            hold.signal(Signal::TERM);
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
        hold.signal(Signal::TERM);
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
    let hooks = ["--on-gain", &look, "--on-loss", &failing, "--on-loss-retry", "0s"];
    let ended = locks.ended(&[&hooks[..], &["a", "--", "true"]].concat());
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
    standby.signal(Signal::HUP);
    standby.expect_error("ignoring SIGHUP");
    holder.signal(Signal::TERM);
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

#[test]
fn the_id_of_the_command_differs_from_run_to_run() {
    let locks = Locks::start("hold-id");
    let id = |_| locks.ended(&["a", "--", "sh", "-c", "echo $$"]).output;
    let ids: BTreeSet<String> = (0..5).map(id).collect();
    assert!(ids.len() > 1 && !ids.contains("2\n"), "{ids:?}");
}

#[test]
#[ignore = "needs root and unshare: run tests/run namespaces"]
fn the_command_has_the_same_id_inside_and_outside_its_namespace() {
    let locks = Locks::start("hold-same-id");
    // As with ProtectKernelTunables. The ids in a new namespace are small, as in a container.
    let read_only = "mount --bind -o ro /proc/sys /proc/sys && \"$@\"";
    let hardened = ["unshare", "--pid", "--fork", "--mount-proc", "sh", "-c", read_only, "sh"];
    for around in [&[][..], &hardened] {
        let words = ["--user", "nobody", "a", "--", "grep", "NSpid", "/proc/self/status"];
        let line = locks.start_within(around, &words).line();
        let ids: Vec<&str> = line.split('\t').collect();
        assert!(matches!(ids[..], [_, outside, inside] if outside == inside), "{line}");
    }
}

#[test]
#[ignore = "needs root and setpriv: run tests/run namespaces"]
fn a_failure_in_a_user_namespace_names_it_as_a_possible_cause() {
    let locks = Locks::start("hold-user-namespace");
    // In a user namespace, root's files seem to belong to nobody.
    let check = ["a", "--", "sh", "-c", "test $(stat -c %u /) = 0"];
    for (reach, status) in REACHES.into_iter().zip([1, 0]) {
        let mut hold = locks.start_as("daemon", &[reach, &check].concat());
        assert_eq!(hold.status().code(), Some(status), "{}", hold.errors());
        assert_eq!(hold.errors().contains("its user namespace"), status != 0, "{}", hold.errors());
    }
    let mut stopped = locks.start_as("daemon", &["a", "--", "sh", "-c", IDLE]);
    stopped.expect("up");
    stopped.signal(Signal::TERM);
    assert_eq!(stopped.status().code(), Some(143));
    assert!(!stopped.errors().contains("user namespace"), "{}", stopped.errors());
}

#[test]
#[ignore = "needs root, unshare and strace: run tests/run namespaces"]
fn the_proc_of_a_namespace_respects_a_hardened_unit() {
    let locks = Locks::start("hold-hardened");
    let run = |setup: &str, script: &str| {
        let setup = format!("mount --make-rshared / && {setup} \"$@\"");
        let around = ["--mount", "--propagation", "private", "sh", "-c", &setup, "sh", CORACLE];
        let words = locks.words(&["a", "--", "sh", "-c", script]);
        let words = [&around.map(str::to_owned)[..], &words].concat();
        let mut hold = Process::start_program("unshare", &words);
        assert_eq!(hold.status().code(), Some(0), "{setup}: {}", hold.errors());
    };
    run("", "read id rest </proc/self/stat; test $id = $$");
    // As with ProtectKernelTunables, which also takes the usual way to vary the id.
    let read_only = "mount --bind -o ro /proc/sys /proc/sys &&";
    run(read_only, "test ! -w /proc/sys/kernel/hostname -a $$ != 2");
    if Command::new("strace")
        .args(["-o", "/dev/null", "true"])
        .status()
        .is_ok_and(|it| it.success())
    {
        // As with SystemCallFilter.
        run("strace -f -o /dev/null -e trace=mount -e inject=mount:signal=KILL", "true");
    } else {
        println!("skipped in part: the program strace is not there or not permitted");
    }
}

#[test]
fn on_request_the_command_gets_the_watchdog_and_sockets_of_a_service_manager() {
    let locks = Locks::start("hold-systemd");
    let manager = NotifySocket::bind(&locks.folder);
    let socket = &manager.path;
    let unit = format!(
        "LISTEN_PID=$$ WATCHDOG_PID=$$ WATCHDOG_USEC=3000 NOTIFY_SOCKET={socket} exec \"$@\" 3<&0"
    );
    let script = "sleep 0.2; test $LISTEN_PID = $$ && true <&3 && \
                  echo $NOTIFY_SOCKET $WATCHDOG_USEC $WATCHDOG_PID";
    let words = locks.words(&["--pass-systemd", "a", "--", "sh", "-c", script]);
    let words = [&["-c", &unit, "sh", CORACLE].map(str::to_owned)[..], &words].concat();
    let mut hold = Process::start_program("sh", &words);
    manager.skip_to("STATUS=held, with token ");
    assert_eq!(
        manager.receive(),
        "STOPPING=1",
        "hold must not answer the watchdog for the command"
    );
    hold.expect(&format!("{socket} 3000"));
}

#[test]
fn the_file_of_another_user_is_a_reason_for_doubt() {
    let locks = Locks::start("hold-doubt");
    let (other, servers) = (locks.folder.join("coracle-4242"), locks.trio.servers());
    let holds = || run_in(&["holds", "doubtful"], &[("TMPDIR", locks.folder.path())]);
    assert_eq!(holds().code, Some(2));
    let hold = Process::start(&["hold", "--servers", &servers, "--directory", &other, "doubtful"]);
    hold.expect_error("held, with token");
    let ended = holds();
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.errors.contains(&format!("--directory {other}")), "{ended:?}");
}
