//! Half of a cluster that stores nothing restarts at once, and a survivor continues.

use crate::simulated::kit::{Cluster, Ended, eventually, run, status};

fn recover(trio: &Cluster, place: usize) -> Ended {
    run(&["recover", "--server", &trio.server(place), "--yes"])
}

#[test]
fn a_live_survivor_takes_the_others_back_once_it_is_recovered() {
    let mut trio = Cluster::trio(&[]);
    trio.done(&["add", "5"]);
    trio.done(&["set", "K", "hello"]);
    // While there is a leader there is nothing to recover.
    for place in 0..3 {
        let ended = recover(&trio, place);
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert!(ended.errors.contains("needs no recovery; nothing happened"), "{ended:?}");
    }
    let has_all = || {
        let applied = |port: &u16| status(*port)?["applied"].as_u64();
        let all: Vec<Option<u64>> = trio.ports.iter().map(applied).collect();
        all[0].is_some() && all.iter().all(|other| *other == all[0])
    };
    assert!(eventually(has_all));
    for place in [0, 1] {
        trio[place].kill();
    }
    for place in [0, 1] {
        trio.start(place);
    }
    trio.until(2, "halted", |status| status["counters"]["epochs_lost"] != 0);
    let survivor = trio.until(2, "without a leader", |status| status["leader"].is_null());
    assert_eq!(trio.status_of(0)["role"], "blank");
    let server = trio.server(2);
    let ended = run(&["recover", "--server", &server]);
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(
        ended.output.contains("This starts a new cluster that consists of node"),
        "it says what that is: {ended:?}"
    );
    assert_eq!(trio.status_of(2)["epoch"], survivor["epoch"]);

    let ended = recover(&trio, 2);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    assert!(ended.output.contains("Restart the other nodes"), "{ended:?}");
    assert_eq!(trio.done(&["get", "K"]), "K = hello");
    assert!(eventually(|| trio.voters() == 3), "all are one cluster");
    let epochs = [0, 1, 2].map(|place| trio.status_of(place)["epoch"].clone());
    assert_eq!(epochs[0], epochs[2]);
    assert_ne!(epochs[2], survivor["epoch"]);
    trio[2].kill();
    assert_eq!(trio.done(&["get"]), "5");
    assert_eq!(trio.done(&["get", "K"]), "K = hello");
    // And from now on it is a cluster like any other.
    trio.start(2);
    trio.done(&["add", "1"]);
    assert!(eventually(|| status(trio.ports[2]).is_some_and(|it| it["role"] == "follower")));
    assert_eq!(trio.done(&["get"]), "6");
}
