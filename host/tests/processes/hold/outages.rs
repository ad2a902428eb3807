//! Locks while the cluster changes or fails.

use std::thread;
use std::time::Duration;

use crate::kit::{Cluster, Folder, Process, eventually, free_ports, run, status_of};

/// Starts `hold` with a directory of its own.
fn hold(servers: &str, folder: &Folder, words: &[&str]) -> Process {
    Process::start(&[&["hold", "--servers", servers, "--directory", folder.path()], words].concat())
}

#[test]
fn without_a_cluster_try_does_not_claim_that_the_lock_is_taken() {
    let [port] = free_ports();
    let (server, folder) = (format!("127.0.0.1:{port}"), Folder::new("hold-no-cluster"));
    for (options, status) in [(&["--try"][..], 1), (&["--wait", "1s"], 5)] {
        let mut hold = hold(&server, &folder, &[options, &["a", "--", "true"]].concat());
        assert_eq!(hold.status().code(), Some(status), "{}", hold.errors());
        hold.expect_error("not held in time: no server answered");
    }
}

#[test]
fn a_standby_says_that_its_server_is_out_of_date_and_for_whom_it_waits() {
    let (mut team, folder) = (Cluster::with_witness(&[]), Folder::new("hold-stale"));
    let holder = hold(&team.servers(), &folder, &["a"]);
    holder.expect_error("held, with token");
    let queued = hold(&team.servers(), &folder, &["a"]);
    queued.expect_error("waiting behind 1");
    team[0].kill();
    team.leader_with(1);
    team.done(&["set", "newer", "1"]);
    team[1].kill();
    team.start(0);
    let mut late = hold(&team.servers(), &folder, &["b", "--", "echo", "up"]);
    for standby in [&queued, &late] {
        standby.expect_error("are out of date, and wait for node 2; still waiting");
    }
    team.start(1);
    late.expect("up");
}

/// Every kind of client that runs for months: a holder, its standby, a watch and a kept lease.
struct Clients {
    holder: Process,
    standby: Process,
    watch: Process,
    keeper: Process,
    _folder: Folder,
}

impl Clients {
    /// Starts them with `options`, which name the cluster.
    fn start(options: &[&str]) -> Self {
        let folder = Folder::new("hold-clients");
        let start =
            |first: &[&str], last: &[&str]| Process::start(&[first, options, last].concat());
        let hold = ["hold", "--directory", folder.path()];
        let service = ["--", "sh", "-c", "echo up; read line; echo $line"];
        let mut holder = start(&hold, &[&["a"][..], &service].concat());
        holder.expect("up");
        let standby = start(&hold, &["a", "--", "echo", "next"]);
        standby.expect_error("waiting behind 1");
        let lease = start(&["client"], &["lease", "grant", "10s"]).line();
        let mut keeper =
            start(&["client"], &[&["lease", "keep-alive", &lease][..], &service].concat());
        keeper.expect("up");
        let set = start(&["client"], &["set", "--json", "k", "before"]).line();
        let version = serde_json::from_str::<serde_json::Value>(&set).unwrap()["index"].to_string();
        let mut watch = start(&["client"], &["watch", "--from", &version, "k"]);
        assert!(watch.line().contains("before"), "{}", watch.output);
        Self { holder, standby, watch, keeper, _folder: folder }
    }

    /// Checks that all still work after a lease that is no longer renewed would have expired.
    fn expect_unharmed(&mut self, options: &[&str]) {
        let client = |words: &[&str]| run(&[&["client"], options, words].concat());
        let lease = client(&["lease", "grant", "10s"]).output;
        let set = client(&["set", "--lease", lease.trim(), "k", "after"]);
        assert_eq!(set.code, Some(0), "{set:?}");
        while !self.watch.line().contains("after") {}
        // The lease has taken the key with it.
        self.watch.line();
        assert_eq!(client(&["get", "--raw", "k"]).code, Some(2));
        for service in [&mut self.keeper, &mut self.holder] {
            service.send("alive");
            service.expect("alive");
            assert_eq!(service.status().code(), Some(0), "{}", service.errors());
        }
        self.standby.expect("next");
    }
}

#[test]
fn clients_keep_working_when_the_key_is_replaced() {
    let folder = Folder::new("hold-key");
    let file = folder.join("key");
    let write = |keys: &[&str]| folder.write("key", &keys.concat());
    let old = run(&["key", "new"]).output;
    write(&[&old]);
    let new = run(&["key", "new", "--replacing", &file]).output;
    let mut trio = Cluster::of(3).legacy().with(&["--key-file", &file, "--log", "info"]);
    trio.start_all();
    let servers = trio.servers();
    let options = ["--servers", &servers, "--key-file", &file];
    let mut clients = Clients::start(&options);
    for (step, keys) in [&[&*old, &*new][..], &[&new, &old], &[&new]].into_iter().enumerate() {
        write(keys);
        for node in trio.processes() {
            let has_loaded = || node.errors().matches(": the keys are ").count() > step;
            assert!(eventually(has_loaded), "{}", node.errors());
        }
    }
    clients.expect_unharmed(&options);
}

#[test]
fn clients_keep_working_when_all_members_are_replaced_one_by_one() {
    // Only a cluster with disks can change its voters.
    let mut trio = Cluster::of(3).legacy().durable().form();
    let mut clients = Clients::start(&["--servers", &trio.servers(), "--log", "debug"]);
    for (place, port) in free_ports::<3>().into_iter().enumerate() {
        let (id, address) = (port.to_string(), format!("127.0.0.1:{port}"));
        let node = ["node", "--id", &id, "--listen", &address, "--wait-to-be-added"];
        let new = Process::start(&[&node[..], &["--data-dir", &trio.folder.join(&id)]].concat());
        status_of(port);
        let old = trio.ports[place].to_string();
        let replaced = trio.ask(&["member", "replace", &old, &address]);
        assert_eq!(replaced.code, Some(0), "{replaced:?}");
        assert_eq!(trio[place].status().code(), Some(0));
        trio.adopt(place, new);
        trio.ports[place] = port;
        for client in [&clients.holder, &clients.standby, &clients.watch, &clients.keeper] {
            client.expect_error(&format!("{id}={address}"));
        }
    }
    clients.expect_unharmed(&["--servers", &trio.servers()]);
}

#[test]
fn locks_are_taken_although_other_keys_fill_the_store() {
    let (trio, folder) = (Cluster::trio(&["--store-keys", "40"]), Folder::new("hold-full"));
    let refused = (0..=40).map(|key| trio.client(&["set", &format!("k{key}"), "v"]));
    let refused = refused.into_iter().find(|it| it.code != Some(0)).expect("a full store");
    assert!(refused.errors.contains("key limit"), "{refused:?}");
    let mut holder = hold(&trio.servers(), &folder, &["a", "--", "sh", "-c", "echo up; read line"]);
    holder.expect("up");
    let mut standby = hold(&trio.servers(), &folder, &["a", "--", "echo", "next"]);
    standby.expect_error("waiting behind 1");
    holder.send("");
    standby.expect("next");
}

#[test]
fn with_two_copies_the_service_moves_when_a_server_dies() {
    for kills_leader in [true, false] {
        let mut team = Cluster::with_witness(&["--copies", "2"]);
        let folder = Folder::new("hold-copies");
        let mut holder = hold(&team.servers(), &folder, &["a"]);
        holder.expect_error("held, with token");
        let mut standby = hold(&team.servers(), &folder, &["a", "--", "echo", "next"]);
        standby.expect_error("waiting behind 1");
        let dead = team.leader_with(2) ^ usize::from(!kills_leader);
        team[dead].kill();
        holder.kill();
        standby.expect("next");
        assert_eq!(standby.status().code(), Some(0), "{}", standby.errors());
        // As after a restart of the service on the server that is left.
        hold(&team.servers(), &folder, &["a", "--", "echo", "again"]).expect("again");
        assert!(!standby.errors().contains("no failover"), "{}", standby.errors());
    }
}

#[test]
fn the_lock_of_a_dead_holder_ends_although_the_leader_keeps_changing() {
    let (trio, folder) = (Cluster::trio(&[]), Folder::new("hold-leaders"));
    let mut holder = hold(&trio.servers(), &folder, &["--ttl", "8s", "a"]);
    holder.expect_error("held, with token");
    let standby = hold(&trio.servers(), &folder, &["a"]);
    standby.expect_error("waiting behind 1");
    holder.kill();
    let mut transfers = 0;
    let has_moved = eventually(|| {
        transfers += u32::from(trio.ask(&["transfer"]).code == Some(0));
        // Far less than the lock's time.
        thread::sleep(Duration::from_millis(1500));
        standby.errors().contains("held, with token")
    });
    assert!(has_moved && transfers > 1, "{transfers} transfers: {}", standby.errors());
}
