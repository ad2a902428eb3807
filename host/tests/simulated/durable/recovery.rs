//! A majority is lost for good, and one node continues from its directory.

use std::fs;

use coracle_disk::{Batch, Directory, Medium, Options, Recovered};

use crate::simulated::kit::{Cluster, GAP, eventually, last_index, run};

#[test]
fn a_survivor_is_a_cluster_of_its_own_and_others_join_it() {
    let mut cluster = Cluster::destroyed();
    let before = cluster.inspect(2);
    let ended = cluster.recover(2, &["--yes"]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    let last = before["log"]["last"].as_u64().unwrap();
    for said in [
        &format!("All entries from 1 to {last} take effect"),
        "Entries that this node lacks are lost, even if a client was told that they are done.",
        "The other members were: 1, 2. Never start them again",
        "recovered: node 3 is now a cluster of its own",
    ] {
        assert!(ended.output.contains(said), "{said}: {}", ended.output);
    }
    let now = cluster.inspect(2);
    for fresh in ["epoch", "incarnation"] {
        assert_ne!(now[fresh], before[fresh], "{fresh}");
    }
    assert_eq!(now["configuration"]["members"].as_array().unwrap().len(), 1);
    assert!(now["snapshot"]["index"].as_u64().unwrap() >= last + GAP);
    assert_eq!(now["log"]["count"], 0);
    // It is alone with all its data.
    cluster.start(2);
    assert_eq!(cluster.leader(), 2);
    assert_eq!(cluster.done(&["get"]), "5");
    assert_eq!(cluster.done(&["get", "K"]), "K = hello");
    cluster.done(&["add", "1"]);
    // A second time is no other than the first.
    cluster[2].kill();
    let ended = cluster.recover(2, &["--yes"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_ne!(cluster.inspect(2)["epoch"], now["epoch"]);
    cluster.start(2);
    assert_eq!(cluster.done(&["get"]), "6");
    // The others restart with empty directories.
    for place in [0, 1] {
        cluster.start(place);
        cluster.until(place, "blank", |status| status["role"] == "blank");
        let address = cluster.server(place);
        let survivor = cluster.server(2);
        let ended = run(&["member", "add", &address, "--servers", &survivor]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert!(eventually(|| cluster.voters() == place + 2), "it gets its vote");
    }
    cluster.settle();
    cluster[2].kill();
    assert_eq!(cluster.done(&["get"]), "6");
    assert_eq!(cluster.done(&["get", "K"]), "K = hello");
    cluster.done(&["add", "1"]);
    cluster.start(2);
    cluster.settle();
    assert_eq!([0, 1, 2].map(|place| cluster.value(place)), ["7"; 3]);
}

#[test]
fn two_recoveries_from_one_backup_use_different_indexes() {
    let mut cluster = Cluster::destroyed();
    let backup = cluster.files(2);
    let firsts = [0, 1].map(|_| {
        fs::remove_dir_all(cluster.data(2)).unwrap();
        fs::create_dir(cluster.data(2)).unwrap();
        for (name, bytes) in &backup {
            fs::write(cluster.data(2).join(name), bytes).unwrap();
        }
        assert_eq!(cluster.recover(2, &["--yes"]).code, Some(0));
        last_index(&cluster.inspect(2))
    });
    assert!(firsts[0].abs_diff(firsts[1]) > 1000, "{firsts:?}");
    // The longest key and value still fit their datagrams, beside the longer numbers.
    cluster.start(2);
    let (key, value) = ("k".repeat(512), "v".repeat(20_000));
    cluster.done(&["set", &key, &value]);
    assert_eq!(cluster.done(&["get", "--raw", &key]), value);
}

#[test]
fn the_directory_of_another_program_is_left_alone() {
    let cluster = Cluster::destroyed();
    let files = Directory::take(&cluster.data(2)).unwrap();
    let identity = Recovered::read(&files).unwrap().identity.unwrap();
    let (mut medium, found) = Medium::open(files, identity, Options::new(1200, 7)).unwrap();
    // A command whose variant the store does not have.
    let entry = vec![4, 0, u8::try_from(found.last.term.0).unwrap(), 2, 0, 99];
    medium.write(&Batch { hard: None, runs: vec![(found.last.index.next(), entry)] }).unwrap();
    drop(medium);
    let before = cluster.files(2);
    let ended = cluster.recover(2, &["--yes"]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
    assert!(ended.errors.contains("this program cannot decode entry"), "{ended:?}");
    assert!(cluster.files(2) == before, "the directory was changed");
}

#[test]
fn one_that_has_halted_says_how_its_directory_becomes_a_cluster() {
    let mut cluster = Cluster::destroyed();
    cluster.start_all();
    cluster.until(2, "halted", |status| status["condition"] == "halted");
    cluster[2].expect_error("run `coracle recover` on its data directory to start a new cluster");
    cluster.kill_all();
    assert_eq!(cluster.recover(2, &["--yes"]).code, Some(0));
    cluster.start(2);
    assert_eq!(cluster.done(&["get"]), "5");
}

#[test]
fn nothing_is_recovered_that_nobody_wants_or_that_is_in_use() {
    let mut cluster = Cluster::destroyed();
    let before = cluster.files(2);
    let ended = cluster.recover(2, &[]);
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(
        ended.output.contains("This starts a new cluster that consists of node"),
        "it says what that is: {ended:?}"
    );
    assert!(ended.errors.contains("nothing was changed"), "{ended:?}");
    assert_eq!(cluster.files(2), before);
    cluster.start(2);
    cluster.until(2, "running", |status| status["id"] == 3);
    let ended = cluster.recover(2, &["--yes"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.errors.contains("is in use by another process"), "{ended:?}");
    // One that stores something is not recovered while it runs.
    let server = cluster.server(2);
    let ended = run(&["recover", "--server", &server, "--yes"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(
        ended.errors.contains("stop it, and run `coracle recover` on its data directory"),
        "{ended:?}"
    );
    let ended = cluster.recover(0, &["--yes"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.errors.contains("cannot be found"), "{ended:?}");
    assert!(!cluster.data(0).exists(), "it is not made");
}
