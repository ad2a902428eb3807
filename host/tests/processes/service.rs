//! `coracle service` with real nodes and commands. `tests/failover/services` adds systemd.
#![cfg(linux)]

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;

use nix::sched::{CloneFlags, unshare};
use serde_json::Value;

use crate::kit::{Cluster, Ended, Folder, Process, Signal, awaited, eventually, run_in};

/// The configurations of the machines a and b.
struct Pair {
    folder: Folder,
    servers: String,
}

impl Pair {
    fn new(name: &str, servers: &str) -> Self {
        let pair = Self { folder: Folder::new(name), servers: servers.to_owned() };
        let machines = ["a", "b", "w"].iter().zip(servers.split(',')).zip(1..);
        let line =
            |((name, address), id)| format!("{name} = {{ id = {id}, address = \"{address}\" }}\n");
        let machines: String = machines.map(line).collect();
        for name in ["a", "b"] {
            fs::create_dir(pair.path(name)).unwrap();
            fs::set_permissions(pair.path(name), Permissions::from_mode(0o755)).unwrap();
            let text = format!("version = 1\nname = \"{name}\"\n[machines]\n{machines}");
            fs::write(pair.path(&format!("{name}/coracle.toml")), text).unwrap();
        }
        pair
    }

    /// For commands that need no cluster.
    fn alone(name: &str) -> Self {
        Self::new(name, "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3")
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path())
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn run(&self, machine: &str, words: &[&str]) -> Ended {
        let config = self.path(&format!("{machine}/coracle.toml"));
        let environment = [("CORACLE_CONFIG", &*config), ("CORACLE_SERVERS", &*self.servers)];
        run_in(&[&["service"], words].concat(), &environment)
    }

    #[track_caller]
    fn done(&self, machine: &str, words: &[&str]) -> String {
        let ended = self.run(machine, words);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.output
    }

    #[track_caller]
    fn refused(&self, machine: &str, words: &[&str], part: &str) {
        let ended = self.run(machine, words);
        assert!(ended.code != Some(0) && ended.errors.contains(part), "{ended:?}");
    }

    /// Defines `shop`, whose command holds a file lock that shows any overlap, and starts its agent.
    fn start(&self, machine: &str, options: &[&str]) -> Process {
        let added = self.add(machine, options);
        assert_eq!(added.code, Some(0), "{added:?}");
        self.agent(machine, "shop")
    }

    fn add(&self, machine: &str, options: &[&str]) -> Ended {
        let script = format!(
            "cd {}; exec 9>lock; flock -n 9 || echo twice >>runs; echo $MACHINE >>runs
            until rm crash 2>/dev/null; do sleep 0.05; done; exit 7",
            self.folder.path()
        );
        self.run(machine, &[&["add", "shop"], options, &["--", "sh", "-c", &script]].concat())
    }

    fn agent(&self, machine: &str, service: &str) -> Process {
        let config = self.path(&format!("{machine}/coracle.toml"));
        let environment = [
            ("CORACLE_CONFIG", &*config),
            ("CORACLE_SERVERS", &self.servers),
            ("MACHINE", machine),
        ];
        Process::start_in(&["service", "run", service], &environment)
    }

    /// Waits until the list shows all these parts.
    #[track_caller]
    fn expect(&self, parts: &[&str]) {
        let list = || self.run("a", &["list"]).output;
        let found =
            awaited(|| Some(list()).filter(|it| parts.iter().all(|part| it.contains(part))));
        assert!(found.is_some(), "not {parts:?} in\n{}", list());
    }

    #[track_caller]
    fn expect_runs(&self, runs: &str) {
        assert!(eventually(|| self.read("runs") == runs), "{:?}", self.read("runs"));
    }
}

#[test]
fn removing_a_service_disables_its_units_unless_no_other_machine_has_it() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-disables", &trio.servers());
    let script = format!("#!/bin/sh\necho \"$*\" >>{}\n", pair.path("calls"));
    let systemctl = pair.folder.write("systemctl", &script);
    fs::set_permissions(systemctl, Permissions::from_mode(0o700)).unwrap();
    let disables = |servers: &str| {
        fs::create_dir_all(pair.path("a/services")).unwrap();
        fs::set_permissions(pair.path("a/services"), Permissions::from_mode(0o755)).unwrap();
        pair.folder.write("a/services/shop.toml", "[[resources]]\nunit = \"web.service\"\n");
        pair.folder.write("calls", "");
        let environment = [
            ("CORACLE_CONFIG", &*pair.path("a/coracle.toml")),
            ("CORACLE_SERVERS", servers),
            ("CORACLE_UNIT_DIR", pair.folder.path()),
            ("PATH", pair.folder.path()),
        ];
        let ended = run_in(&["service", "remove", "shop"], &environment);
        assert!(ended.code == Some(0) && !ended.errors.contains("shop.toml"), "{ended:?}");
        pair.read("calls").contains("disable -- web.service")
    };
    assert!(!disables(&pair.servers));
    assert!(disables("127.0.0.1:1"), "without the cluster, it cannot tell");
    let _agent = pair.start("b", &[]);
    pair.expect(&["shop: "]);
    assert!(disables(&pair.servers));
}

#[test]
fn a_service_moves_by_request_for_maintenance_after_crashes_and_at_shutdown() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-moves", &trio.servers());
    let hook =
        format!("echo $CORACLE_STATE $CORACLE_REASON >>{}.$CORACLE_MACHINE", pair.path("hook"));
    let options = ["--ttl", "10s", "--prefer", "b", "--on-change", &hook];
    let [mut a, _b] = ["a", "b"].map(|machine| pair.start(machine, &options));
    pair.expect(&["shop: running on b for ", "\n  a: standby\n  last move: first start\n"]);
    pair.expect_runs("b\n");
    pair.refused("a", &["run", "shop"], "shop has an agent already");
    pair.refused("a", &["move", "shp"], "did you mean shop?");
    pair.refused("a", &["move", "shop", "w"], "shop is not defined on w");

    assert_eq!(pair.done("b", &["move", "shop"]), "shop: running on a\n");
    pair.expect(&["running on a", "b: standby", "last move: b: moved by request"]);
    pair.expect_runs("b\na\n");
    let list: Value = serde_json::from_str(&pair.done("b", &["list", "--json"])).unwrap();
    assert_eq!(
        [&list["machine"], &list["state"], &list["machines"][1]["state"]],
        ["a", "running", "standby"]
    );

    assert_eq!(pair.done("a", &["maintenance", "on"]), "a: in maintenance\n");
    pair.expect(&["running on b", "a: maintenance\n  last move: a: maintenance"]);
    pair.refused("b", &["move", "shop", "a"], "a is not ready: maintenance");
    let ended = pair.run("b", &["maintenance", "on"]);
    assert!(ended.code == Some(5) && ended.errors.contains("b is in maintenance"), "{ended:?}");
    let ended = pair.run("b", &["maintenance", "off"]);
    assert!(ended.code == Some(0) && ended.errors.contains("off --machine a`"), "{ended:?}");
    pair.done("b", &["maintenance", "off", "--machine", "a"]);
    pair.expect(&["running on b", "a: standby"]);

    for runs in ["b\na\nb\nb\n", "b\na\nb\nb\na\n"] {
        fs::write(pair.path("crash"), "").unwrap();
        pair.expect_runs(runs);
    }
    pair.expect(&[
        "running on a",
        "b: standby",
        "last move: b: the command has ended with status 7",
    ]);

    pair.refused("a", &["remove", "shop"], "is running: stop it first");
    a.signal(Signal::TERM);
    assert!(a.status().success(), "{}", a.errors());
    pair.expect(&["running on b", "a: offline", "last move: a: shut down"]);
    pair.expect_runs("b\na\nb\nb\na\nb\n");
    let (why, last) = ("b: the command has ended with status 7", "stopping shut down\noffline\n");
    assert!(pair.read("hook.a").ends_with(&format!("starting {why}\nrunning {why}\n{last}")));
    assert_eq!(pair.done("a", &["remove", "shop"]), "shop: removed from a\n");
    assert!(!pair.done("b", &["list"]).contains("a: offline"));
}

#[test]
fn a_suspended_agent_loses_its_command_and_stops_feeding_the_watchdog() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-suspended", &trio.servers());
    let start = |machine: &str| {
        let device = pair.path(&format!("watchdog.{machine}"));
        fs::write(&device, "").unwrap();
        pair.start(machine, &["--watchdog", &device])
    };
    let mut a = start("a");
    pair.expect_runs("a\n");
    let _b = start("b");
    pair.expect(&["running on a", "b: standby"]);
    a.signal(Signal::STOP);
    pair.expect(&["running on b", "a: offline", "last move: a: stopped answering"]);
    pair.expect_runs("a\nb\n");
    let fed = pair.read("watchdog.a").len();
    a.signal(Signal::CONT);
    pair.expect(&["a: standby"]);
    assert!(fed > 0 && eventually(|| pair.read("watchdog.a").len() > fed));
    a.signal(Signal::TERM);
    assert!(a.status().success() && pair.read("watchdog.a").ends_with(".V"), "{}", a.errors());
}

#[test]
fn a_failing_check_moves_the_service_unless_that_is_in_maintenance() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-check", &trio.servers());
    let (listener, status) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(AtomicU16::new(200)));
    let (address, answer) = (listener.local_addr().unwrap(), Arc::clone(&status));
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = format!("HTTP/1.0 {} So\r\n\r\n", answer.load(Ordering::Relaxed));
            let _served =
                stream.read(&mut [0; 512]).and_then(|_| stream.write_all(head.as_bytes()));
        }
    });
    let usual =
        ["--ttl", "10s", "--restarts", "0", "--check-interval", "50ms", "--start-period", "0s"];
    let _a = pair.start("a", &[&usual[..], &["--check", &format!("http://{address}/")]].concat());
    pair.expect(&["running on a", "healthy"]);
    let b = pair.start("b", &[&usual[..], &["--check", &format!("tcp://{address}")]].concat());
    pair.expect(&["b: standby", "warning: the definitions differ"]);
    b.expect_error("the definitions differ");

    pair.done("a", &["maintenance", "on", "--service", "shop"]);
    pair.expect(&["b: maintenance of the service"]);
    let ended = pair.run("a", &["maintenance", "off"]);
    assert!(ended.errors.contains("shop is still in maintenance"), "{ended:?}");
    fs::write(pair.path("crash"), "").unwrap();
    pair.expect(&["failing, in maintenance", "a: running: the command has ended"]);
    pair.expect_runs("a\n");
    pair.done("a", &["maintenance", "off", "--service", "shop"]);
    pair.expect(&["running on b", "healthy", "a: standby"]);

    pair.done("a", &["move", "shop", "a"]);
    pair.expect(&["b: standby"]);
    status.store(503, Ordering::Relaxed);
    pair.expect(&[
        "running on b",
        &format!("last move: a: the check has failed: {address}: status 503"),
    ]);
}

#[test]
fn maintenance_of_a_service_waits_for_its_agent() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-confirmed", &trio.servers());
    let agent = pair.start("a", &["--ttl", "10s"]);
    pair.expect_runs("a\n");
    pair.expect(&["running on a"]);
    agent.signal(Signal::STOP);
    let words = ["service", "maintenance", "on", "--service", "shop", "--servers", &pair.servers];
    let mut command = Process::start(&words);
    command.expect_error("shop: waiting for the agent on a");
    agent.signal(Signal::CONT);
    assert!(command.status().success(), "{}", command.errors());
}

#[test]
fn maintenance_of_a_machine_waits_for_the_handover_through_an_outage() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-outage", &trio.servers());
    let [a, _b] = ["a", "b"].map(|it| pair.start(it, &["--ttl", "12s", "--prefer", "a"]));
    pair.expect(&["running on a", "b: standby"]);
    a.signal(Signal::STOP);
    let words = ["service", "maintenance", "on", "--machine", "a", "--servers", &pair.servers];
    let mut command = Process::start(&words);
    command.expect_error("a: waiting for its services to stop");
    trio.signal(&[0, 1, 2], Signal::STOP);
    command.expect_error("; still waiting");
    trio.signal(&[0, 1, 2], Signal::CONT);
    a.signal(Signal::CONT);
    assert!(command.status().success(), "{}", command.errors());
    pair.expect_runs("a\nb\n");
}

#[test]
fn health_and_the_list_say_whether_a_service_would_survive() {
    let mut trio = Cluster::steady(&[]);
    let pair = Pair::new("service-health", &trio.servers());
    let expect_health = |status, part: &str| {
        let health = || run_in(&["health", "--servers", &pair.servers], &[]);
        let is_so = |it: Ended| it.code == Some(status) && it.output.contains(part);
        assert!(eventually(|| is_so(health())), "{:?}", health());
    };
    let mut a = pair.start("a", &["--ttl", "10s"]);
    expect_health(1, "WARNING: the service shop has no ready standby");
    let mut b = pair.start("b", &["--ttl", "10s"]);
    expect_health(0, "; b: standby\n");
    pair.refused("a", &["remove", "shop", "--machine", "b"], "the agent on b is running");

    let spare = (trio.leader() + 1) % 3;
    trio[spare].kill();
    pair.expect(&["b: unready: it could not take over, because the vote of node "]);
    let warned = pair.run("b", &["maintenance", "on"]).errors;
    assert!(warned.contains("do not shut b down now"), "{warned}");

    for agent in [&mut b, &mut a] {
        agent.signal(Signal::TERM);
        assert!(agent.status().success());
    }
    expect_health(2, "CRITICAL: the service shop runs nowhere");
    for machine in ["a", "b"] {
        pair.done("a", &["remove", "shop", "--machine", machine]);
    }
    expect_health(1, "does not answer");
}

#[test]
fn a_machine_that_fails_its_ready_check_hands_over_only_to_one_that_passes() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-ready", &trio.servers());
    let start = |machine: &str| {
        let check = format!("test ! -e {}", pair.path(&format!("cut.{machine}")));
        pair.start(machine, &["--ttl", "10s", "--ready-check", &check])
    };
    let _a = start("a");
    pair.expect_runs("a\n");
    fs::write(pair.path("cut.b"), "").unwrap();
    let _b = start("b");
    pair.expect(&["running on a", "b: unready: the ready check has failed: status 1"]);
    fs::rename(pair.path("cut.b"), pair.path("cut.a")).unwrap();
    pair.expect(&["running on b", "a: unready", "last move: a: the ready check has failed"]);
    pair.expect_runs("a\nb\n");
}

#[test]
fn checks_and_hooks_change_while_the_service_runs_and_the_rest_waits_for_its_maintenance() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-live", &trio.servers());
    let _agent = pair.start("a", &["--ttl", "10s"]);
    pair.expect(&["running on a"]);
    let checked = format!("touch {}", pair.path("checked"));
    let options = ["--check", &checked, "--on-change", "exit 3", "--ready-check", "true"];
    let changed = pair.add("a", &[&["--ttl", "10s"], &options[..]].concat());
    assert_eq!(changed.code, Some(0), "{changed:?}");
    pair.expect(&[
        "healthy",
        "warning: a: the command of --on-change has failed when running: status 3",
    ]);
    assert!(fs::exists(pair.path("checked")).unwrap());

    pair.done("a", &["maintenance", "on", "--service", "shop"]);
    let file = pair.read("a/services/shop.toml");
    let refused = pair.add("a", &["--ttl", "9s"]);
    assert!(refused.errors.contains("changing --ttl would stop shop"), "{refused:?}");
    assert_eq!((refused.code, pair.read("a/services/shop.toml")), (Some(1), file));
    let _standby = pair.start("b", &["--ttl", "10s"]);
    pair.expect(&["b: maintenance"]);
    pair.refused("a", &["remove", "shop"], "no other machine takes shop during its maintenance");
    assert_eq!(pair.add("a", &["--ttl", "10s"]).code, Some(0));
    let is_plain = |list: String| !list.contains("warning") && !list.contains("healthy");
    assert!(eventually(|| is_plain(pair.done("a", &["list"]))));
    assert_eq!(pair.read("runs"), "a\n");
}

#[test]
fn a_service_that_follows_another_has_a_standby_and_shares_its_watchdog() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-follows", &trio.servers());
    let check = format!("{} service active shop", env!("CARGO_BIN_EXE_coracle"));
    let start = |machine: &str| {
        let device = pair.path(&format!("watchdog.{machine}"));
        fs::write(&device, "").unwrap();
        let shop = pair.start(machine, &["--watchdog", &device, "--ttl", "20s"]);
        let options = ["--watchdog", &device, "--ttl", "20s", "--ready-check", &check];
        pair.done(machine, &[&["add", "till"], &options[..], &["--", "sleep", "600"]].concat());
        [shop, pair.agent(machine, "till")]
    };
    let a = start("a");
    pair.expect(&["shop: running on a", "till: running on a"]);
    let _b = start("b");
    pair.expect(&["b: standby\n  follows: shop"]);
    assert!(eventually(|| run_in(&["health", "--servers", &pair.servers], &[]).code == Some(0)));
    let active = |machine, service| pair.run(machine, &["active", service]).code;
    assert_eq!(
        [active("a", "shop"), active("b", "shop"), active("a", "shp")],
        [0, 1, 255].map(Some)
    );

    for (mut agent, is_last) in a.into_iter().zip([false, true]) {
        agent.signal(Signal::TERM);
        assert!(agent.status().success(), "{}", agent.errors());
        assert_eq!(pair.read("watchdog.a").ends_with('V'), is_last);
    }
    pair.expect(&["shop: running on b", "till: running on b"]);
}

#[test]
fn the_stop_of_a_dead_agents_definition_is_confirmed_before_another_takes_its_place() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-unconfirmed", &trio.servers());
    let device = pair.path("watchdog");
    fs::write(&device, "").unwrap();
    let mut agent = pair.start("a", &["--watchdog", &device]);
    pair.expect_runs("a\n");
    agent.kill();
    pair.refused("a", &["remove", "shop"], "has not confirmed that shop has stopped");
    let mut agent = pair.start("a", &["--ttl", "10s"]);
    pair.expect_runs("a\na\n");
    assert!(pair.read("watchdog").ends_with(".V"), "{}", agent.errors());
    agent.signal(Signal::TERM);
    assert!(agent.status().success(), "{}", agent.errors());
    pair.done("a", &["remove", "shop"]);
}

#[test]
fn the_list_says_why_a_service_does_not_fail_back() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-failback", &trio.servers());
    let options = ["--ttl", "10s", "--restarts", "0", "--prefer", "a", "--failback", "1ms"];
    let _a = pair.start("a", &options);
    pair.expect_runs("a\n");
    let _b = pair.start("b", &options);
    pair.expect(&["b: standby"]);
    fs::write(pair.path("crash"), "").unwrap();
    pair.expect(&["running on b", "a: standby: no failback until `coracle service move shop a`"]);
    assert_eq!(pair.done("b", &["move", "shop", "a"]), "shop: running on a\n");
    pair.expect_runs("a\nb\na\n");
}

#[test]
fn the_default_ttl_follows_the_profile_unless_the_service_exists() {
    let pair = Pair::alone("service-profile");
    let hint = format!("`coracle service run old --config-file {}`", pair.path("a/coracle.toml"));
    assert!(pair.done("a", &["add", "old", "--", "true"]).contains(&hint));
    let text =
        pair.read("a/coracle.toml").replace("[machines]", "[node]\nprofile = 'wan'\n[machines]");
    fs::write(pair.path("a/coracle.toml"), text).unwrap();
    pair.done("a", &["add", "new", "--", "true"]);
    assert!(pair.read("a/services/new.toml").contains("ttl = \"10s\""));
    let warned = pair.run("a", &["add", "old", "--", "true"]).errors;
    assert!(warned.contains("use --ttl 10s") && !pair.read("a/services/old.toml").contains("ttl"));
}

#[test]
fn with_a_watchdog_the_ttl_of_the_other_machine_is_adopted_and_kept() {
    let trio = Cluster::steady(&[]);
    let pair = Pair::new("service-adopts", &trio.servers());
    let device = pair.path("watchdog");
    fs::write(&device, "").unwrap();
    let _a = pair.start("a", &["--watchdog", &device, "--ttl", "12.5s"]);
    pair.expect(&["shop: "]);
    for options in [&[][..], &["--restarts", "2"]] {
        assert_eq!(pair.add("b", &[&["--watchdog", &device], options].concat()).code, Some(0));
        assert!(pair.read("b/services/shop.toml").contains("ttl = \"12.5s\""));
    }
}

#[test]
fn the_options_of_one_machine_are_read_back_from_its_file() {
    let pair = Pair::alone("service-local");
    let options = ["--start-timeout", "5m", "--ready-check", "echo é"];
    pair.done("a", &[&["add", "shop"], &options[..], &["--", "true"]].concat());
    let text = pair.read("a/services/shop.toml");
    assert!(text.contains("start-timeout = \"300s\""), "{text}");
    pair.done("a", &["add", "shop", "--existing"]);
    assert_eq!(pair.read("a/services/shop.toml"), text);
    pair.refused("a", &["add", "shop", "--start-timeout", "0s", "--", "true"], "above zero");
}

#[test]
fn add_refuses_what_cannot_work_and_writes_nothing() {
    let pair = Pair::alone("service-refusals");
    let docker = pair.path("docker");
    std::os::unix::fs::symlink("/bin/sh", &docker).unwrap();
    for (words, part) in [
        (&["shop"][..], "--unit"),
        (&["../shop", "--", "true"], "1 to 64 letters"),
        (&["shop", "--unit", "srv.mount"], "needs self-fencing"),
        (&["shop", "--unit", "shop"], "units need root, systemd"),
        (&["shop", "--address", "10.0.0.100"], "needs a prefix length"),
        (&["shop", "--address", "192.0.2.9/24", "--interface", "none0"], "no interface none0"),
        (&["shop", "--address", "192.0.2.9/24", "--ttl", "1s"], "ttl must be 2s to 60s"),
        (&["shop", "--prefer", "nobody", "--", "true"], "nobody"),
        (&["shop", "--check", "https://localhost/", "--", "true"], "use a command"),
        (&["shop", "--check", "localhost:80/up", "--", "true"], "write http://localhost:80/up"),
        (&["shop", "--ready-check", "no-such-tool -q", "--", "true"], "not a command here"),
        (&["shop", "--check", "test 'x", "--", "true"], "syntax error"),
        (&["shop", "--", &docker, "run", "shop"], "killing the command does not end it"),
        (&["shop", "--", "/no/such/program"], "/no/such/program: No such file"),
    ] {
        pair.refused("a", &[&["add"], words].concat(), part);
    }
    assert!(!fs::exists(pair.path("a/services")).unwrap());
    pair.refused("a", &["run", "shop"], "see `coracle service add`");
    pair.refused("a", &["remove", "shop"], "shop is not defined here");
}

#[test]
fn a_definition_that_is_wrong_or_writable_by_others_is_not_run() {
    let pair = Pair::alone("service-files");
    pair.done("a", &["add", "shop", "--check", "true", "--", "true"]);
    let (path, text) = (pair.path("a/services/shop.toml"), pair.read("a/services/shop.toml"));
    pair.done("a", &["add", "shop", "--existing"]);
    pair.refused("a", &["add", "shop", "--existing", "--restarts", "2"], "no other option");
    pair.refused("a", &["add", "other", "--existing"], "there is no valid");
    let docker = pair.path("docker");
    std::os::unix::fs::symlink("/bin/sh", &docker).unwrap();
    fs::write(&path, format!("resources = [{{ command = ['{docker}'] }}]")).unwrap();
    pair.refused("a", &["add", "shop", "--existing"], "killing the command does not end it");
    fs::write(&path, &text).unwrap();
    assert_eq!(pair.read("a/services/shop.toml"), text);
    fs::write(&path, format!("prefered = \"a\"\n{text}")).unwrap();
    pair.refused(
        "a",
        &["run", "shop"],
        "shop.toml:1: unknown key `prefered`; did you mean `prefer`?",
    );
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o666)).unwrap();
    pair.refused("a", &["run", "shop"], "other users may write to it");
}

#[test]
#[ignore = "needs root and ip: run tests/run namespaces"]
fn in_a_namespace_addresses_are_added_with_a_lifetime_renewed_and_removed() {
    let test = || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        ip("link add shop0 type veth peer name shop1");
        for name in ["lo", "shop0", "shop1"] {
            ip(&format!("link set {name} up"));
        }
        let trio = Cluster::steady(&[]);
        let pair = Pair::new("service-addresses", &trio.servers());
        let options = "--ttl 10s --interface shop0 --address 192.0.2.9/24 --address fd00::9/64";
        let mut agent = pair.start("a", &options.split(' ').collect::<Vec<_>>());
        let both = || Some([address("192.0.2.9")?, address("fd00::9")?]);
        let [v4, v6] = awaited(both).unwrap_or_else(|| panic!("{}", agent.errors()));
        assert_eq!([&v4["prefixlen"], &v6["prefixlen"]], [24, 64]);
        assert_eq!([&v6["nodad"], &v6["deprecated"]], [true, true]);
        assert_eq!(v4["preferred_life_time"], v4["valid_life_time"]);
        for name in ["192.0.2.9", "fd00::9"] {
            let mut last = 10;
            let is_renewed = eventually(|| {
                let left = address(name).expect("it stays")["valid_life_time"].as_u64().unwrap();
                assert!(left <= 10, "{name} outlasts the lock");
                left > std::mem::replace(&mut last, left)
            });
            assert!(is_renewed, "{name}");
        }
        agent.signal(Signal::TERM);
        assert!(eventually(|| !agent.is_running()));
        assert_eq!([address("192.0.2.9"), address("fd00::9")], [None, None]);
    };
    // Only this thread and its children enter the namespace.
    thread::spawn(test).join().unwrap();
}

fn ip(words: &str) -> Vec<u8> {
    let output = Command::new("ip").args(words.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {words}: {output:?}");
    output.stdout
}

/// The kernel's view of an address on `shop0`.
fn address(name: &str) -> Option<Value> {
    let links: Value = serde_json::from_slice(&ip("-json address show shop0")).unwrap();
    links[0]["addr_info"].as_array()?.iter().find(|it| it["local"] == name).cloned()
}
