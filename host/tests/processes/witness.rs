//! Two servers and a witness: a voter without data.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::thread;

use coracle::{
    Checksum, ClusterId, Destination, NodeId, Options, Ticks, Timing, Witness, WitnessEvent,
};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng as _;
use serde_json::Value;

use crate::examples::{page, run as run_steps, steps, with_ports};
use crate::kit::{Ended, Folder, Process, awaited, eventually, free_ports, run, status_of};

/// Nodes 1 and 2 with data, and node 3, which is a witness.
pub struct Team {
    pub nodes: Vec<Process>,
    ports: [u16; 3],
    is_durable: bool,
    folder: Folder,
}

impl Team {
    /// Not started yet.
    pub fn new(name: &str, is_durable: bool) -> Self {
        let folder = Folder::new(&format!("witness-{name}"));
        Self { nodes: Vec::new(), ports: free_ports(), is_durable, folder }
    }

    /// Started, and with both servers there.
    pub fn start(mut self, more: &[&str]) -> Self {
        for place in 0..3 {
            let more = if place == WITNESS { &[] } else { more };
            self.nodes.push(Process::start(&self.arguments(place, more)));
        }
        self.is_whole();
        self
    }

    fn path(&self, place: usize) -> String {
        format!("{}/{place}", self.folder.path())
    }

    pub fn address(&self, place: usize) -> String {
        format!("127.0.0.1:{}", self.ports[place])
    }

    fn arguments(&self, place: usize, more: &[&str]) -> Vec<String> {
        let own = format!("node --no-console --id {} --listen {}", place + 1, self.address(place));
        let mut words: Vec<String> = own.split(' ').map(str::to_owned).collect();
        for other in (0..3).filter(|other| *other != place) {
            words.extend(["--peer".to_owned(), format!("{}={}", other + 1, self.address(other))]);
        }
        if self.is_durable {
            words.extend(["--data-dir".to_owned(), self.path(place)]);
        }
        if place == WITNESS {
            words.push("--witness".to_owned());
        }
        words.extend(more.iter().map(|word| (*word).to_owned()));
        words
    }

    pub fn start_again(&mut self, place: usize, more: &[&str]) {
        self.nodes[place] = Process::start(&self.arguments(place, more));
    }

    /// Runs a command that asks the servers, or the witness too.
    fn ask(&self, words: &[&str]) -> Ended {
        let servers = [0, 1, 2].map(|place| self.address(place)).join(",");
        run(&[words, &["--servers", &servers]].concat())
    }

    #[track_caller]
    pub fn done(&self, words: &[&str]) -> String {
        let ended = self.ask(words);
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{words:?}: {ended:?}");
        ended.output.trim_end_matches('\n').to_owned()
    }

    fn status(&self, place: usize) -> Option<Value> {
        let server = self.address(place);
        let words = ["status", "--json", "--timeout", "300ms", "--server", &server];
        let ended = run(&words);
        (ended.code == Some(0)).then(|| serde_json::from_str(&ended.output).expect("JSON"))
    }

    #[track_caller]
    fn status_of(&self, place: usize) -> Value {
        awaited(|| self.status(place)).expect("it answers")
    }

    /// The place of the server that leads, once it says that new commands have this number of copies.
    #[track_caller]
    pub fn leader_with(&self, copies: u64) -> usize {
        let mut leader = None;
        let is_there = eventually(|| {
            let leads = |place: &usize| {
                let status = self.status(*place);
                status.is_some_and(|it| it["role"] == "leader" && it["copies"] == copies)
            };
            leader = [0, 1].iter().copied().find(leads);
            leader.is_some()
        });
        assert!(is_there, "nobody leads with {copies} copies: {:?}", self.status(0));
        leader.unwrap()
    }

    /// Waits until both servers hold everything, and the witness answers their leader.
    #[track_caller]
    fn is_whole(&self) {
        let leader = self.leader_with(2);
        let witness = || self.status_of(WITNESS);
        let follows = eventually(|| witness()["leader"] == leader as u64 + 1);
        assert!(follows && witness()["witness"] == true, "{}", witness());
        let is_member = eventually(|| {
            let ended = self.ask(&["member", "list", "--json"]);
            assert_eq!(ended.code, Some(0), "{ended:?}");
            let list: Value = serde_json::from_str(&ended.output).unwrap();
            // During an election it says that the list may be old.
            assert!(ended.errors.is_empty() || list["current"] == false, "{ended:?}");
            let members = list["members"].as_array().unwrap();
            let lives = [0, 1, 2].map(|place| self.status_of(place)["incarnation"].clone());
            let voters: Vec<_> = members.iter().filter(|it| it["part"] == "voter").collect();
            list["current"] == true
                && members.len() == 3
                && voters.len() == 3
                && voters.iter().all(|it| lives.contains(&it["incarnation"]))
        });
        assert!(is_member, "{}", self.done(&["member", "list"]));
    }
}

#[test]
fn a_witness_continues_from_its_small_directory() {
    let mut team = Team::new("durable", true).start(&[]);
    let life = team.status_of(WITNESS)["incarnation"].clone();
    team.nodes[0].kill();
    team.done(&["client", "set", "key", "1"]);
    team.nodes[WITNESS].kill();
    [0, WITNESS].into_iter().for_each(|place| team.start_again(place, &[]));
    team.is_whole();
    assert_eq!(team.status_of(WITNESS)["incarnation"], life, "it goes on from its directory");
    team.nodes[WITNESS].kill();
    let shown = run(&["inspect", &team.path(WITNESS)]);
    assert!(shown.output.contains("a witness: it votes"), "{shown:?}");
    assert!(shown.output.contains("\nseen          index "), "{shown:?}");
    let used: u64 = fs::read_dir(team.path(WITNESS))
        .unwrap()
        .map(|it| it.unwrap().metadata().unwrap().len())
        .sum();
    assert!(used < 100_000, "{used} bytes");
}

#[cfg(target_os = "linux")]
#[test]
fn hold_takes_a_lock_with_one_of_two_copies() {
    let mut team = Team::new("hold", true).start(&["--copies", "2"]);
    team.done(&["client", "lease", "grant", "3s"]);
    team.nodes[0].kill();
    team.leader_with(1);
    let servers = [0, 1].map(|place| team.address(place)).join(",");
    let hold =
        ["hold", "--servers", &servers, "--directory", team.folder.path(), "a", "--", "true"];
    let mut holder = Process::start(&hold);
    assert!(holder.status().success(), "{}", holder.errors());
    assert!(!holder.errors().contains("no failover"), "{}", holder.errors());
}

#[test]
fn hold_that_knows_only_the_witness_gets_its_lock_in_a_new_cluster() {
    let team = Team::new("hold-witness", true).start(&[]);
    let (witness, folder) = (team.address(WITNESS), team.folder.path());
    let words =
        ["hold", "--servers", &witness, "--directory", folder, "--ttl", "3s", "--wait", "25s"];
    let ended = run(&[&words[..], &["a", "--", "true"]].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[test]
fn a_witness_and_a_server_do_not_take_each_others_directories() {
    let mut team = Team::new("directories", true).start(&[]);
    team.nodes.iter_mut().for_each(Process::kill);
    let refused = |id: &str, place: usize, more: &[&str]| {
        let (own, path) = (team.address(place), team.path(place));
        let words = ["node", "--no-console", "--id", id, "--listen", &own, "--data-dir", &path];
        let ended = run(&[&words, more].concat());
        assert_eq!(ended.code, Some(1), "{ended:?}");
        ended.errors
    };
    let told = refused("3", WITNESS, &[]);
    assert!(told.contains("it belongs to a witness, and holds no data"), "{told}");
    let told = refused("1", 0, &["--witness"]);
    assert!(told.contains("it belongs to a server, and holds its data"), "{told}");
}

#[test]
fn a_witness_is_added_to_two_servers_and_replaced_when_it_is_lost() {
    let folder = Folder::new("witness-added");
    let ports: [u16; 5] = free_ports();
    let address = |place: usize| format!("127.0.0.1:{}", ports[place]);
    let start = |place: usize, more: &[&str]| {
        let (id, own) = ((place + 1).to_string(), address(place));
        let path = format!("{}/{id}", folder.path());
        let words = ["node", "--no-console", "--id", &id, "--listen", &own, "--data-dir", &path];
        Process::start(&[&words, more].concat())
    };
    let servers = format!("{},{}", address(0), address(1));
    let peer = |place: usize| format!("{}={}", place + 1, address(place));
    let mut first = start(0, &["--peer", &peer(1)]);
    let _second = start(1, &["--peer", &peer(0)]);
    let ask = |words: &[&str]| run(&[words, &["--servers", &servers]].concat());
    assert_eq!(ask(&["client", "set", "a", "1"]).code, Some(0));

    let mut witness = start(2, &["--witness", "--wait-to-be-added"]);
    let _server = start(3, &["--wait-to-be-added"]);
    let refused = |words: &[&str], why: &str| {
        let ended = ask(words);
        assert_eq!(ended.code, Some(1), "{words:?}: {ended:?}");
        assert!(ended.errors.contains(why), "{words:?}: {ended:?}");
    };
    refused(
        &["member", "add", &address(2)],
        "is a witness, which votes but holds no data: add it with --witness",
    );
    refused(&["member", "add", "--witness", &address(3)], "is a server, not a witness");
    let added = ask(&["member", "add", "--witness", &address(2)]);
    assert!(added.output.starts_with("added: node 3 "), "{added:?}");
    let is_listed = |line: &str| {
        let is_there = eventually(|| ask(&["member", "list"]).output.contains(line));
        assert!(is_there, "{line:?}: {:?}", ask(&["member", "list"]));
    };
    is_listed(&format!("\n3 voter {}, a witness", address(2)));
    refused(&["transfer", "--to", "3"], "the node is a witness");

    // Its directory is lost with it.
    witness.kill();
    let _another = start(4, &["--witness", "--wait-to-be-added"]);
    refused(&["member", "replace", "3", &address(3)], "node 3 is a witness, and the node at");
    let replaced = ask(&["member", "replace", "3", &address(4)]);
    let steps: Vec<_> =
        replaced.output.lines().filter_map(|it| it.split(" (version ").next()).collect();
    assert_eq!(steps, ["added: node 5", "promoted: node 5", "removed: node 3"], "{replaced:?}");
    first.kill();
    assert_eq!(ask(&["client", "set", "a", "2"]).code, Some(0));
    assert_eq!(status_of(ports[4])["witness"], true);
}

#[test]
fn a_witness_refuses_options_that_are_about_data() {
    for (option, why) in [
        ("--log-bytes=1MiB", "--log-bytes does not go with --witness: a witness has no log"),
        ("--store-keys=9", "--store-keys does not go with --witness: a witness holds no data"),
        ("--copies=2", "--copies does not go with --witness: a witness never leads"),
    ] {
        let ended = run(&["node", "--id=3", "--listen=127.0.0.1:0", "--witness", option]);
        assert_eq!((ended.code, ended.output.as_str()), (Some(2), ""), "{ended:?}");
        assert!(ended.errors.contains(why), "{ended:?}");
    }
}

#[test]
fn a_local_cluster_has_a_witness_if_it_is_asked_for() {
    let base = free_ports::<1>()[0].min(u16::MAX - 100).to_string();
    let mut cluster = Process::start(&["cluster", "--witness", "--base-port", &base]);
    while !cluster.line().starts_with("ready: node ") {}
    cluster.send("kill 1");
    assert!(cluster.line().starts_with("killed node 1; node 2 leads"), "{}", cluster.output);
    cluster.send("add 5");
    assert!(cluster.line().starts_with("committed: add 5"), "{}", cluster.output);
    cluster.send("quit");
    assert!(cluster.status().success());
}

#[test]
fn every_command_of_the_page_of_witnesses_prints_what_is_shown() {
    let ports: [u16; 3] = free_ports();
    let folder = Folder::new("witness-page");
    let page = page("use/witness.md#set-up-a-witness").replace("/var/lib/coracle", folder.path());
    let steps = steps(&with_ports(&page, &["9001", "9002", "9003"], ports.into_iter()));
    assert_eq!(steps.len(), 5, "{steps:#?}");
    run_steps(&steps);
}

const WITNESS: usize = 2;

/// What runs on a board, here in a thread.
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
            witness.receive(from, &buffer[..length]).unwrap();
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
