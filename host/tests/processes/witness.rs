//! Two servers and a witness: a voter without data.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::thread;

use chacha20::ChaCha8Rng;
use coracle::{
    Checksum, ClusterId, Destination, NodeId, Options, Ticks, Timing, Witness, WitnessEvent,
};
use rand_core::SeedableRng as _;

use crate::examples::{run as run_steps, steps};
use crate::kit::pages::{page, with_ports};
use crate::kit::{Cluster, Folder, Process, WITNESS, free_ports, run};

#[test]
fn a_witness_continues_from_its_small_directory() {
    let mut team = Cluster::with_witness(&[]);
    let life = team.status_of(WITNESS)["incarnation"].clone();
    team[0].kill();
    team.done(&["set", "key", "1"]);
    team[WITNESS].kill();
    team.start_all();
    team.await_whole();
    assert_eq!(team.status_of(WITNESS)["incarnation"], life, "it goes on from its directory");
    team[WITNESS].kill();
    let shown = run(&["inspect", team.data(WITNESS).to_str().unwrap()]);
    assert!(shown.output.contains("a witness: it votes"), "{shown:?}");
    assert!(shown.output.contains("\nseen          index "), "{shown:?}");
    let used: u64 = fs::read_dir(team.data(WITNESS))
        .unwrap()
        .map(|it| it.unwrap().metadata().unwrap().len())
        .sum();
    assert!(used < 100_000, "{used} bytes");
}

#[cfg(linux)]
#[test]
fn hold_takes_a_lock_with_one_of_two_copies() {
    let mut team = Cluster::with_witness(&["--copies", "2"]);
    team.done(&["lease", "grant", "3s"]);
    team[0].kill();
    team.leader_with(1);
    let servers = [0, 1].map(|place| team.server(place)).join(",");
    let hold =
        ["hold", "--servers", &servers, "--directory", team.folder.path(), "a", "--", "true"];
    let mut holder = Process::start(&hold);
    assert!(holder.status().success(), "{}", holder.errors());
    assert!(!holder.errors().contains("no failover"), "{}", holder.errors());
}

#[test]
fn hold_that_knows_only_the_witness_gets_its_lock_in_a_new_cluster() {
    let team = Cluster::with_witness(&[]);
    let (witness, folder) = (team.server(WITNESS), team.folder.path());
    let words = ["hold", "--servers", &witness, "--directory", folder, "--wait", "25s"];
    let ended = run(&[&words[..], &["a", "--", "true"]].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[test]
fn every_command_of_the_page_of_witnesses_prints_what_is_shown() {
    let ports: [u16; 3] = free_ports();
    let folder = Folder::new("witness-page");
    let page = page("operate/by-hand.md#two-servers-and-a-witness");
    let page = page.replace("/var/lib/coracle", folder.path());
    let steps = steps(&with_ports(&page, &["9001", "9002", "9003"], ports.into_iter()));
    assert_eq!(steps.len(), 5, "{steps:#?}");
    run_steps(&steps);
}

/// A board's witness, running in a thread.
#[test]
fn a_small_witness_shows_its_status() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let timing = Timing::from_heartbeat(Ticks(50));
    let options = Options::new(ClusterId(u64::from_le_bytes(*b"coracle\0")), NodeId(3), timing);
    let (others, random) = ([NodeId(1), NodeId(2)], ChaCha8Rng::seed_from_u64(3));
    let witness = Witness::<SocketAddr, _, _, 4>::new(&options, &others, random, Checksum);
    let mut witness = witness.unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 1200];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            witness.step(from, &buffer[..length]).unwrap();
            while let Some(event) = witness.poll(&mut buffer).unwrap() {
                if let WitnessEvent::Send { to: Destination::Client(to), datagram } = event {
                    socket.send_to(datagram, to).unwrap();
                }
            }
        }
    });
    let ended = run(&["status", "--server", &address]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    assert!(ended.output.starts_with("node          3, incarnation "), "{ended:?}");
    assert!(ended.output.contains("\ncondition     blank\n"), "{ended:?}");
}
