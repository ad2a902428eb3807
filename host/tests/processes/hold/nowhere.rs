//! A holder or standby that cannot run the service says so, and does not keep the lock.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::Locks;
use crate::kit::pages::page;
use crate::kit::{Process, Signal, eventually};
use crate::unread::full_pipe;

#[test]
fn a_holder_whose_errors_nobody_reads_runs_and_stops_its_command() {
    let locks = Locks::start("hold-unread");
    let (_reader, writer, _) = full_pipe();
    let hook = ["--on-loss", "exit 1", "--on-loss-retry", "3s"];
    let words = [&hook[..], &["a", "--", "sh", "-c", "echo up; exec sleep 100"]].concat();
    let mut hold = Process::start_with_errors(&locks.words(&words), writer);
    hold.expect("up");
    hold.signal(Signal::TERM);
    assert_eq!(hold.status().code(), Some(123));
}

#[test]
fn a_holder_that_hangs_loses_the_lock() {
    let locks = Locks::start("hold-hangs");
    let mut first = locks.hold(&["a", "--", "sh", "-c", "echo up; exec sleep 100"]);
    first.expect("up");
    let mut second = locks.start_hold(&["a", "--", "echo", "next"]);
    second.expect_error("waiting behind 1");
    // The next write of the file for `holds` never returns, as on a disk that hangs.
    let file = format!("{}/.a.{}", locks.folder.path(), first.id());
    assert!(eventually(|| Command::new("mkfifo").arg(&file).status().unwrap().success()));
    second.expect("next");
    assert!(first.is_running(), "{}", first.errors());
}

#[test]
fn a_hook_that_hangs_is_killed_and_the_lock_is_freed() {
    let locks = Locks::start("hold-hook-timeout");
    for (hook, status, output) in [("--on-gain", 124, ""), ("--on-loss", 123, "ran\n")] {
        let limits = ["--hook-timeout", "200ms", "--on-loss-retry", "0s"];
        let hang = "trap '' TERM; sleep 100; :";
        let ended = locks.ended(&[&limits[..], &[hook, hang, "a", "--", "echo", "ran"]].concat());
        assert_eq!((ended.code, &ended.output[..]), (Some(status), output), "{ended:?}");
        assert!(ended.errors.contains(&format!("{hook} has not ended within 200ms")), "{ended:?}");
        assert_eq!(locks.ended(&["--try", "a", "--", "true"]).code, Some(0));
    }
}

#[test]
fn a_standby_checks_its_command_at_the_start() {
    let locks = Locks::start("hold-missing");
    let holder = locks.start_hold(&["a"]);
    holder.expect_error("held, with token");
    for (command, status) in [("/nowhere/at-all", 127), ("not-on-the-path", 127), ("/", 126)] {
        let ended = locks.ended(&["a", "--", command]);
        assert_eq!(ended.code, Some(status), "{ended:?}");
        assert!(ended.errors.contains(&format!("error: {command}: ")), "{ended:?}");
    }
    let ended = locks.ended(&["--user", "no-such-user", "a", "--", "true"]);
    assert!(ended.code == Some(1) && ended.errors.contains("no user"), "{ended:?}");

    let late = locks.folder.join("late");
    let provide = format!("ln -s /bin/sh {late}");
    let mut standby = locks.start_hold(&["--on-gain", &provide, "a", "--", &late, "-c", "echo up"]);
    standby.expect_error("unless --on-gain provides it");
    holder.signal(Signal::TERM);
    standby.expect("up");
}

#[test]
#[ignore = "needs root: run tests/run namespaces"]
fn a_standby_checks_that_its_user_may_run_the_command_in_the_namespace() {
    let locks = Locks::start("hold-forbidden");
    let holder = locks.start_hold(&["a"]);
    holder.expect_error("held, with token");
    let file = locks.folder.join("private");
    fs::write(&file, "#!/bin/sh\n").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o700)).unwrap();
    let ended = locks.ended(&["--user", "nobody", "a", "--", &file]);
    assert!(ended.code == Some(126) && ended.errors.contains("Permission denied"), "{ended:?}");
}

#[test]
fn a_standby_reports_that_the_cluster_is_silent_and_that_it_is_back() {
    let locks = Locks::start("hold-silence");
    let holder = locks.start_hold(&["a"]);
    holder.expect_error("held, with token");
    let standby = locks.start_hold(&["a"]);
    standby.expect_error("waiting behind 1");
    locks.trio.processes().for_each(|node| node.signal(Signal::STOP));
    standby.expect_error("a: the cluster does not answer; still waiting\n");
    locks.trio.processes().for_each(|node| node.signal(Signal::CONT));
    standby.expect_error("a: the cluster answers again");
}

#[test]
fn the_documented_units_have_no_start_limit() {
    let files = ["use/hold.md", "operate/by-hand.md", "../host/package/coracle@.service"];
    for text in files.map(page) {
        let unit = text.split_once("[Unit]\n").unwrap().1.split_once("[Service]\n").unwrap().0;
        assert!(unit.contains("\nStartLimitIntervalSec=0\n"), "{unit}");
    }
}
