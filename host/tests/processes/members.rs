//! Joining through a wildcard socket.

use crate::kit::{Process, free_ports, run};

#[test]
fn a_learner_behind_a_wildcard_joins_over_ipv6_with_and_without_an_address_to_advertise() {
    let ports: [u16; 4] = free_ports();
    let address = |place: usize| format!("[::1]:{}", ports[place]);
    let nodes = [0, 1, 2].map(|place| {
        let others = (0..3).filter(|other| *other != place);
        let peers = others.map(|other| format!("--peer={other}={}", address(other)));
        let own = ["node", "--id", &place.to_string(), "--listen", &address(place)];
        Process::start(&[own.map(str::to_owned).to_vec(), peers.collect()].concat())
    });
    let servers = [0, 1, 2].map(address).join(",");
    let client = |words: &[&str]| {
        let ended = crate::kit::client(&servers, words);
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
        ended.output
    };
    client(&["add", "5"]);
    let (listen, own) = (format!("[::]:{}", ports[3]), address(3));
    let joining = ["node", "--id", "7", "--listen", &listen, "--join", &servers, "--learner"];
    // Without being told it is reached where it reaches the others.
    for more in [&[][..], &["--advertise", &own]] {
        let mut learner = Process::start(&[&joining[..], &["--log=info"], more].concat());
        learner.expect_error("Node 7 has caught up: it has everything up to index ");
        let listed = run(&["member", "list", "--servers", &servers]);
        assert!(listed.output.contains(&format!("\n7 learner {own}\n")), "{listed:?}");
        learner.kill();
    }
    client(&["add", "6"]);
    assert_eq!(client(&["get"]), "11\n");
    drop(nodes);
}
