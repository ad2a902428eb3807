//! `init`, `join` and the configuration file, without systemd. `tests/failover/install` has that.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use crate::os::thread;
use crate::simulated::kit::machine::{Machine, succeeded};
use crate::simulated::kit::{Cluster, Ended, Process, eventually, free_port};

/// Two servers and a witness, and their invitation.
pub fn cluster() -> ([Machine; 3], String) {
    let (a, invitation) = Machine::first("a");
    let b = Machine::joined("b", &invitation, &[]);
    let w = Machine::joined("w", &invitation, &["--witness"]);
    a.await_members("1 a, 2 b, 3 w");
    ([a, b, w], invitation)
}

#[track_caller]
pub fn assert_refused(ended: &Ended, why: &str) {
    assert!(ended.code == Some(1) && ended.errors.contains(why), "{ended:?}");
}

#[test]
fn machines_find_each_other_by_name_without_flags() {
    let ([mut a, b, w], _) = cluster();
    let list = a.done(&["member", "list"]);
    assert!(list.contains(&format!("\n3 voter {} (w), a witness, key ", w.address)), "{list}");
    assert!(w.done(&["status"]).starts_with("node          3 (w), "));
    assert!(a.done(&["status", "--server", "b"]).starts_with("node          2 (b), "));
    assert_eq!(a.json(&["status", "--server", &b.address])["name"], "b");
    assert!(a.run(&["health"], "").output.contains("\nnode 2 (b) at "));
    let unknown = a.run(&["member", "remove", "c"], "");
    assert!(unknown.code == Some(2) && unknown.errors.contains("are a, b, w"), "{unknown:?}");
    assert!(eventually(|| {
        a.run(&["transfer", "--to", "b"], "");
        a.done(&["status"]).contains("\nleader        node 2 (b)\n")
    }));
    assert_eq!(a.done(&["client", "list"]), "", "the names are hidden");

    // Its file lists only itself.
    a.node = None;
    a.done(&["client", "--timeout", "30s", "set", "k", "v"]);
    assert_eq!(w.done(&["client", "--timeout", "30s", "--raw", "get", "k"]), "v");
}

#[test]
fn what_a_file_manager_has_left_is_not_taken_for_a_clusters_data() {
    let mut a = Machine::new("a");
    fs::create_dir(a.path("data")).unwrap();
    for name in ["desktop.ini", "Thumbs.db", ".DS_Store"] {
        fs::write(a.path(&format!("data/{name}")), name).unwrap();
    }
    succeeded(a.set_up(&["init"], ""));
    a.start();
    a.done(&["client", "set", "k", "v"]);
}

#[test]
fn the_key_stays_secret() {
    let a = Machine::new("a");
    fs::write(a.path("cluster.key"), "earlier").unwrap();
    let ended = a.set_up(&["init", "--log", "trace"], "");
    let (invitation, key) = (ended.output.trim_end(), a.read("cluster.key"));
    assert!(invitation.starts_with("coracle1-") && !invitation.contains('\n'), "{ended:?}");
    let secret = key.trim_end().strip_prefix("member ").unwrap();
    for text in [&ended.errors, &a.read("coracle.toml"), &a.done(&["config", "check"])] {
        assert!(!text.contains(invitation) && !text.contains(secret), "{text}");
    }
    let mode = |name| fs::metadata(a.path(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("cluster.key"), mode("data"), mode("coracle.toml")], [0o600, 0o700, 0o644]);
    assert_eq!(a.read("cluster.key.old1"), "earlier");
    assert_eq!(a.done(&["init", "--no-invitation"]), "");
    for words in [&["join", invitation][..], &["join", "--invitation-file", invitation]] {
        let ended = Machine::new("b").run(words, "");
        assert!(ended.code == Some(2) && !ended.errors.contains(invitation), "{ended:?}");
    }
}

#[test]
fn the_first_machine_goes_back_into_its_cluster_after_losing_its_data() {
    let ([mut a, b, _w], invitation) = cluster();
    a.done(&["client", "set", "k", "v"]);
    b.await_copy_of(&a);
    a.lose_data();
    assert_eq!(a.done(&["init"]), invitation);
    assert!(a.run(&["init"], "").errors.contains("`coracle join` here"));
    a.join(&b.done(&["invite"]), &[]);
    a.await_members("1 a, 2 b, 3 w");
    assert_eq!(a.json(&["status"])["epoch"], b.json(&["status"])["epoch"]);
    assert_eq!(a.done(&["client", "--raw", "get", "k"]), "v");

    // Now it has no trace of its cluster.
    b.await_copy_of(&a);
    a.wipe();
    assert_refused(&a.set_up(&["init"], ""), "seems to belong to a cluster");
    a.join(&b.done(&["invite"]), &[]);
    a.await_members("1 a, 2 b, 3 w");
    assert_eq!(a.done(&["client", "--raw", "get", "k"]), "v");
}

#[test]
fn a_lone_machine_that_lost_its_data_forms_no_cluster() {
    let (mut a, _) = Machine::first("a");
    a.lose_data();
    assert!(a.run(&["init"], "").errors.contains("its data is gone"));
    a.start();
    a.node.as_ref().unwrap().expect_error("Node 1 waits to be added");
    assert_eq!(a.json(&["status"])["condition"], "blank");
}

#[test]
fn interrupted_and_repeated_commands_end_in_one_cluster() {
    let mut a = Machine::new("a");
    succeeded(a.set_up(&["init", "--force"], ""));
    // As if it had ended before its last step.
    fs::rename(a.path("coracle.toml"), a.path("coracle.toml.init")).unwrap();
    let invitation = succeeded(a.set_up(&["init", "--force", "--profile", "wan"], ""));
    assert_eq!(succeeded(a.set_up(&["init"], "")), invitation);
    assert_refused(&a.run(&["init", "--name", "z"], ""), "already set up with the name a");
    assert_refused(&a.run(&["init", "--profile", "lan"], ""), "with the profile wan");
    a.start();

    // A witness may come before the second server.
    let mut w = Machine::new("w");
    succeeded(w.set_up(&["join", "--witness", "--timeout", "30s"], &invitation));
    fs::remove_file(w.path("coracle.toml")).unwrap();
    w.join(&invitation, &["--witness"]);
    let file = w.read("coracle.toml");
    assert!(file.contains("\nprofile = \"wan\"\n"), "{file}");
    succeeded(w.set_up(&["join", "--witness"], &invitation));
    w.done(&["join", "--witness"]);
    assert_refused(&w.set_up(&["join"], &invitation), "already set up with --witness");
    let other = succeeded(Machine::new("other").set_up(&["init", "--force"], ""));
    assert_refused(&w.set_up(&["join", "--witness"], &other), "another key");
    assert_eq!(w.read("coracle.toml"), file);
    a.await_members("1 a, 3 w");

    a.node = None;
    fs::remove_file(a.path("coracle.toml")).unwrap();
    assert_refused(&a.set_up(&["init"], ""), "data is not empty");
}

#[test]
fn machines_that_join_at_the_same_time_get_different_ids() {
    let (a, invitation) = Machine::first("a");
    let joining = ["b", "c", "d"].map(|name| {
        let invitation = invitation.clone();
        thread::spawn(move || Machine::joined(name, &invitation, &[]))
    });
    let others = joining.map(|thread| thread.join().unwrap());
    let mut ids = others.each_ref().map(|it| (it.json(&["status"])["id"].as_u64(), it.name));
    ids.sort_unstable();
    let [(_, second), (_, third), (_, fourth)] = ids;
    a.await_members(&format!("1 a, 2 {second}, 3 {third}, 4 {fourth}"));
}

#[test]
fn a_name_passes_to_another_machine_only_when_its_owner_is_gone() {
    let ([mut a, mut b, mut w], invitation) = cluster();
    let mut new = Machine::new("b");
    assert_refused(&new.set_up(&["join", "--replace"], &invitation), "It is running");
    b.node = None;
    assert_refused(&new.set_up(&["join"], &invitation), "--replace if that machine is gone");
    assert_eq!(fs::read_dir(new.folder.path()).unwrap().count(), 0);
    new.join(&invitation, &["--replace"]);
    a.await_members("1 a, 3 w, 4 b");
    let checked = w.run(&["config", "check"], "");
    assert_eq!(checked.code, Some(0), "{checked:?}");

    // None of the servers in the witness's file is left.
    let c = Machine::joined("c", &invitation, &[]);
    c.done(&["member", "remove", "a"]);
    a.node = None;
    c.await_members("3 w, 4 b, 5 c");
    w.lose_data();
    w.join(&c.done(&["invite"]), &["--witness"]);
    w.await_members("3 w, 4 b, 5 c");
    assert!(w.run(&["config", "check"], "").errors.contains("a (node 1) is not a member"));
}

#[test]
fn a_file_written_by_hand_starts_a_cluster_that_others_can_join() {
    let mut a = Machine::new("a");
    let text = format!(
        "version = 1\nname = 'a'\nkey-file = 'key'\nmachines.a = {{ id = 7, address = '{}' }}",
        a.address
    );
    fs::write(a.path("coracle.toml"), text).unwrap();
    fs::write(a.path("key"), a.done(&["key", "new"])).unwrap();
    fs::set_permissions(a.path("key"), fs::Permissions::from_mode(0o644)).unwrap();
    assert_refused(&a.run(&["config", "check"], ""), "chmod 600");
    fs::set_permissions(a.path("key"), fs::Permissions::from_mode(0o600)).unwrap();
    a.node = Some(a.spawn(&["node", "--first-start"]));
    assert!(eventually(|| fs::exists(a.path("data/.machines")).unwrap()));
    let invitation = a.done(&["invite"]);
    assert_refused(&Machine::new("a").set_up(&["join"], &invitation), "It is running");
    Machine::joined("b", &invitation, &[]).await_members("7 a, 8 b");
}

#[test]
fn flags_and_the_environment_override_the_file() {
    let (mut a, _) = Machine::first("a");
    let file = a.read("coracle.toml");
    let with = |line: &str| file.replace("[node]\n", &format!("[node]\n{line}\n"));
    fs::write(a.path("coracle.toml"), with("sessions = 7\npending = 9")).unwrap();
    a.node = None;
    let (path, flag) = (a.path("coracle.toml"), "--config-file");
    a.node = Some(Process::start(&[flag, &path, "node", "--pending", "11"]));
    a.await_vote();
    let limits = &a.json(&["status"])["limits"];
    assert_eq!([&limits["sessions"]["bound"], &limits["pending"]["bound"]], [7, 11]);

    // The file's key is not used for another cluster.
    let trio = Cluster::steady(&[]);
    trio.done(&["set", "k", "elsewhere"]);
    assert_eq!(a.done(&["client", "--servers", &trio.servers(), "--raw", "get", "k"]), "elsewhere");
    let variables = [("CORACLE_CONFIG", path.as_str()), ("CORACLE_SERVERS", &trio.servers())];
    assert_eq!(
        crate::simulated::kit::run_in(&["client", "--raw", "get", "k"], &variables).output,
        "elsewhere"
    );

    fs::write(&path, with("lease = true")).unwrap();
    assert_refused(&a.run(&["config", "check"], ""), "--clock-drift");
    fs::write(&path, with("sesions = 7")).unwrap();
    for words in [&["config", "check"][..], &["node"], &["status"], &["client", "get"], &["init"]] {
        assert_refused(
            &a.run(words, ""),
            ".toml:8: unknown key `sesions`; did you mean `sessions`?",
        );
    }
    a.done(&["status", "--server", &a.address, "--key-file", &a.path("cluster.key")]);
    let mut by_flags = a.spawn(&["node", "-m", &free_port().to_string(), "-o"]);
    by_flags.send("");
    assert!(by_flags.status().success(), "{}", by_flags.errors());
}

#[test]
fn a_machine_with_a_list_of_nodes_keeps_its_key() {
    let a = Machine::new("a");
    fs::write(a.path("nodes"), "node1: 10.0.0.1:9000\n").unwrap();
    fs::write(a.path("cluster.key"), "in use").unwrap();
    for command in ["init", "join"] {
        assert_refused(
            &a.set_up(&[command], ""),
            "nodes belongs to a node that was set up by hand",
        );
    }
    assert_eq!(a.read("cluster.key"), "in use");
}

#[test]
fn the_witness_finds_a_new_server_that_it_had_not_cached_when_the_old_one_died() {
    let (mut a, invitation) = Machine::first("a");
    let w = Machine::joined("w", &invitation, &["--witness"]);
    assert!(eventually(|| w.json(&["status"])["leader"] == 1));
    thread::sleep(Duration::from_secs(2));
    let b = Machine::joined("b", &invitation, &[]);
    b.await_copy_of(&a);
    a.node = None;
    assert!(!w.read("data/.machines").contains(&b.address), "the cache is stale");
    w.done(&["client", "set", "k", "v"]);
    assert_refused(&w.run(&["transfer", "--to", "b"], ""), "node 3 leads already");
    w.await_members("1 a, 2 w, 3 b");
}

#[test]
fn the_name_of_a_removed_machine_is_not_said_to_be_in_use() {
    let ([a, _b, mut w], invitation) = cluster();
    w.node = None;
    a.done(&["member", "remove", "w"]);
    let mut new = Machine::new("w");
    assert_refused(
        &new.set_up(&["join", "--witness"], &invitation),
        "was removed or has yet to start",
    );
    new.join(&invitation, &["--witness", "--replace"]);
}

#[test]
fn host_names_are_kept_as_they_were_typed() {
    let mut machines = ["a", "b", "w"].map(Machine::new);
    machines.iter_mut().for_each(|it| it.address = it.address.replace("127.0.0.1", "localhost"));
    let [mut a, mut b, mut w] = machines;
    let invitation = succeeded(a.set_up(&["init"], ""));
    a.start();
    b.join(&invitation, &[]);
    w.join(&invitation, &["--witness"]);
    let file = w.read("coracle.toml");
    assert!([&a, &b, &w].iter().all(|it| file.contains(&it.address)), "{file}");
    // The first machine's file lists no other.
    let knows = |it: &Machine| a.done(&["config", "check"]).contains(&it.address);
    assert!(eventually(|| knows(&b) && knows(&w)));

    b.wipe();
    succeeded(b.run(&["join", "--name", "b"], &invitation));
    let entry = format!("b = {{ id = 2, address = \"{}\" }}", b.address);
    assert!(b.read("coracle.toml").contains(&entry));
}

#[test]
fn a_machine_may_listen_at_another_address_than_it_is_known_at() {
    let mut a = Machine::new("a");
    let local = std::mem::replace(&mut a.address, "192.0.2.1:7".to_owned());
    let init = ["init", "--listen", &local];
    assert_refused(&a.set_up(&["init"], ""), "If a router forwards it here, add --listen :7");
    assert_refused(&a.set_up(&["init", "--listen", "[::]"], ""), "use IPv4 or IPv6 for both");
    assert_refused(&a.set_up(&["init", "--listen", "192.0.2.2"], ""), "pass --listen :7 for all");
    succeeded(a.set_up(&init, ""));
    succeeded(a.set_up(&init, ""));
    assert_refused(&a.set_up(&["init", "--listen", ":1"], ""), &format!("listens on {local}"));
    a.start();
    a.done(&["client", "set", "k", "v"]);
    assert!(a.done(&["member", "list"]).contains("1 voter 192.0.2.1:7 (a)"));
    assert!(a.done(&["status", "--server", "a"]).starts_with("node          1 (a), "));
}
