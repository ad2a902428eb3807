//! Nothing that a holder has started outlives its lock.

use std::fs;

use super::{Locks, child, exists, guard};
use crate::kit::{CORACLE, NotifySocket, Process, Signal, eventually, signal_process};

/// Ignores SIGTERM, and prints the id of a grandchild in another session.
const STUBBORN: &str =
    "trap '' TERM; setsid sh -c 'sh -c \"echo \\$\\$; exec sleep 100\"; :' & exec sleep 100";
/// Runs its arguments where no control group can be found.
const WITHOUT_CGROUPS: &str = "umount --all --lazy --types cgroup2 && exec \"$@\"";

#[test]
fn descendants_end_before_the_next_holder_starts_whatever_is_stopped() {
    outlive(&[], &[]);
}

#[test]
#[ignore = "needs root, setpriv and unshare: run tests/run namespaces"]
fn without_a_namespace_a_command_that_drops_root_ends_before_the_next_holder_starts() {
    let nobody = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"];
    outlive(&[], &nobody);
    outlive(&["unshare", "--mount", "sh", "-c", WITHOUT_CGROUPS, "sh"], &nobody);
}

/// Lets holders without a namespace fail in several ways. Their successors look for survivors.
fn outlive(around_hold: &[&str], around_command: &[&str]) {
    let locks = Locks::start("hold-outlive");
    let cases = ["hold is killed", "all are stopped", "the guard is killed", "the first is killed"];
    let mut pairs = cases.map(|name| {
        let words = [&["--no-namespace", name, "--"], around_command, &["sh", "-c", STUBBORN]];
        let mut first = locks.start_within(around_hold, &words.concat());
        let grandchild = first.line();
        let command = child(child(guard(&first)));
        let look = format!("test ! -e /proc/{command} -a ! -e /proc/{grandchild}");
        let second = locks.start_hold(&["--no-namespace", name, "--", "sh", "-c", &look]);
        second.expect_error("waiting behind 1");
        (name, first, second)
    });
    let [killed, stopped, guardless, firstless] = pairs.each_ref().map(|(_, first, _)| first);
    killed.signal(Signal::KILL);
    for process in [stopped.id(), child(stopped.id()), guard(stopped), child(guard(stopped))] {
        signal_process(process, Signal::STOP);
    }
    signal_process(guard(guardless), Signal::KILL);
    signal_process(child(guard(firstless)), Signal::KILL);
    for (name, _, second) in &mut pairs {
        assert_eq!(second.status().code(), Some(0), "{name}: {}", second.errors());
    }
    pairs[2].1.expect_error("the guard was killed, and the command with it");
}

#[test]
fn more_processes_than_descriptors_are_killed() {
    let locks = Locks::start("hold-many");
    let script = "for _ in $(seq 60); do setsid sleep 100 & done; exit 3";
    let words = ["--no-namespace", "a", "--", "sh", "-c", script];
    let mut hold = locks.start_within(&["sh", "-c", "ulimit -n 40; exec \"$@\"", "sh"], &words);
    // This also waits for all that share its standard error.
    assert_eq!(hold.status().code(), Some(3), "{}", hold.errors());
}

#[test]
fn a_failed_on_loss_keeps_the_lock_until_a_retry_succeeds() {
    let locks = Locks::start("hold-retry");
    let file = locks.folder.join("unmounted");
    let hook = format!("test -e {file}; status=$?; echo tried; exit $status");
    let mut first = locks.start_hold(&["--on-loss", &hook, "a"]);
    first.expect_error("held, with token");
    let mut second = locks.start_hold(&["a", "--", "test", "-e", &file]);
    second.expect_error("waiting behind 1");
    first.signal(Signal::TERM);
    first.expect_error("a: keeping the lock, and retrying --on-loss\n");
    (0..6).for_each(|_| first.expect("tried"));
    assert_eq!(locks.ended(&["--try", "a", "--", "true"]).code, Some(5));
    assert_eq!(locks.holds("a"), Some(2), "its command has ended");
    fs::write(&file, "").unwrap();
    assert_eq!(first.status().code(), Some(0), "{}", first.errors());
    assert_eq!(second.status().code(), Some(0));
}

#[test]
fn an_on_loss_that_never_succeeds_is_reported_and_run_again_at_the_next_start() {
    let locks = Locks::start("hold-unclean");
    let failed = locks.ended(&[
        "--on-loss",
        "echo tried; exit 9",
        "--on-loss-retry",
        "3s",
        "a",
        "--",
        "true",
    ]);
    assert_eq!(failed.code, Some(123), "{failed:?}");
    assert!(failed.output.starts_with("tried\ntried\n"), "{failed:?}");
    assert!(failed.errors.contains("releasing the lock although --on-loss has"), "{failed:?}");
    let next = locks.ended(&["--try", "--on-loss", "echo loss", "a", "--", "echo", "ran"]);
    assert_eq!((next.code, &next.output[..]), (Some(0), "loss\nran\nloss\n"), "{next:?}");
    // The command's own failure comes first.
    let both = locks.ended(&["--on-loss", "false", "--on-loss-retry", "0s", "b", "--", "false"]);
    assert_eq!(both.code, Some(1), "{both:?}");
}

#[test]
fn a_failed_on_loss_extends_the_stop_timeout_of_the_service_manager() {
    let locks = Locks::start("hold-retry-systemd");
    let socket = NotifySocket::bind(&locks.folder);
    let variable = format!("NOTIFY_SOCKET={}", socket.path);
    let _hold = locks.start_within(&["env", &variable], &["--on-loss", "false", "a", "--", "true"]);
    (0..2).for_each(|_| socket.skip_to("EXTEND_TIMEOUT_USEC="));
}

#[test]
fn a_command_whose_work_outlives_it_needs_a_way_to_stop_that() {
    let locks = Locks::start("hold-delegation");
    let starts = "true || docker run shop; echo ran";
    for (options, script, code) in [
        (&[][..], starts, 1),
        (&["--stop-command", "true"], starts, 1),
        (&["--on-gain", starts], "echo ran", 1),
        (&["--on-loss", "true"], starts, 0),
        (&[], "echo docker run shop", 0),
    ] {
        let ended = locks.ended(&[options, &["a", "--", "sh", "-c", script]].concat());
        assert_eq!((ended.code, ended.output.is_empty()), (Some(code), code == 1), "{ended:?}");
        assert_eq!(ended.errors.contains("Give an --on-loss"), code == 1, "{ended:?}");
    }
    let lease = locks.trio.done(&["lease", "grant", "1m"]);
    let ended = locks.trio.client(&["lease", "keep-alive", &lease, "--", "sh", "-c", starts]);
    assert!(ended.code == Some(1) && ended.errors.contains("outlive the lease"), "{ended:?}");
}

#[test]
fn after_the_lock_is_lost_only_a_further_signal_ends_the_retries() {
    let mut locks = Locks::start("hold-retry-lost");
    let mut hold = locks.hold(&["--on-loss", "echo tried; false", "a"]);
    hold.expect_error("held, with token");
    hold.signal(Signal::TERM);
    hold.expect_error("keeping the lock, and retrying --on-loss");
    locks.trio.kill_all();
    hold.expect_error("a: lost, and ");
    // One run a second takes longer than the lock lasts.
    (0..12).for_each(|_| hold.expect("tried"));
    hold.signal(Signal::TERM);
    assert_eq!(hold.status().code(), Some(2));
    assert!(hold.errors().contains("the resource may still be active here"), "{}", hold.errors());
}

#[test]
fn retries_of_on_loss_end_with_hold() {
    let locks = Locks::start("hold-retry-killed");
    let words = ["--on-loss", "false", "a", "--", "true"];
    let mut hold = locks.start_hold(&words);
    hold.expect_error("retrying --on-loss");
    hold.kill();
    // The reaper shares its output.
    assert_eq!(hold.rest(), "");
}

#[test]
fn a_kill_that_was_not_confirmed_is_not_reported() {
    let locks = Locks::start("hold-unconfirmed");
    let words = ["--no-namespace", "--on-loss", "echo loss", "a", "--", "sh", "-c", STUBBORN];
    let mut hold = locks.start_hold(&words);
    hold.line();
    signal_process(child(hold.id()), Signal::KILL);
    hold.expect("loss");
    // This also waits for all that share its standard error.
    assert_eq!(hold.status().code(), Some(2));
    assert!(hold.errors().contains("the command cannot be confirmed"), "{}", hold.errors());
}

#[test]
fn a_child_that_hold_has_inherited_is_not_killed() {
    let locks = Locks::start("hold-inherited");
    let script = "sleep 100 >&- 2>&- & echo $!; exec \"$@\"";
    let words = locks.words(&["--no-namespace", "a", "--", "sh", "-c", "sleep 100 & exit 3"]);
    let words = [&["-c", script, "sh", CORACLE].map(str::to_owned)[..], &words].concat();
    let mut hold = Process::start_program("sh", &words);
    let bystander = hold.line().parse().unwrap();
    assert_eq!(hold.status().code(), Some(3), "{}", hold.errors());
    let status = fs::read_to_string(format!("/proc/{bystander}/status")).unwrap();
    assert!(status.contains("State:\tS"), "{status}");
    signal_process(bystander, Signal::KILL);
}

#[test]
fn the_job_of_keep_alive_ends_before_its_lease_though_the_wrapper_is_killed() {
    let locks = Locks::start("hold-keep-alive");
    let (trio, servers) = (&locks.trio, locks.trio.servers());
    let lease = trio.done(&["lease", "grant", "10s"]);
    trio.done(&["set", "--lease", &lease, "lock", "1"]);
    let words = ["client", "--servers", &servers, "lease", "keep-alive", &lease, "--"];
    let mut kept = Process::start(&[&words[..], &["sh", "-c", STUBBORN]].concat());
    let job = kept.line().parse().unwrap();
    kept.kill();
    assert!(eventually(|| trio.client(&["get", "--raw", "lock"]).code == Some(2)));
    assert!(!exists(job));
}

#[test]
fn on_loss_runs_at_the_start_only_if_an_earlier_holder_has_missed_it() {
    let locks = Locks::start("hold-missed");
    let (gain, loss) = ("echo gain $CORACLE_TOKEN", "echo loss $CORACLE_TOKEN");
    let words = ["ip", "--on-gain", gain, "--on-loss", loss];
    let mut first = locks.start_hold(&words);
    let gained = first.line();
    // Like a service manager, kill everything, so no process is left to run the hook.
    let [reaper, guard] = [child(first.id()), guard(&first)];
    first.signal(Signal::STOP);
    let is_stopped = |id| fs::read_to_string(format!("/proc/{id}/status")).unwrap().contains("\tT");
    assert!(eventually(|| is_stopped(first.id())));
    signal_process(reaper, Signal::KILL);
    signal_process(guard, Signal::KILL);
    first.kill();
    assert_eq!(first.rest(), "");

    let mut second = locks.start_hold(&words);
    second.expect(&gained.replace("gain", "loss"));
    let gained = second.line();
    // A standby on the same machine leaves a living holder's address alone.
    let mut third = locks.start_hold(&words);
    third.expect_error("waiting behind 1");
    second.signal(Signal::TERM);
    second.expect(&gained.replace("gain", "loss"));
    assert!(third.line().starts_with("gain "), "{}", third.output);
}
