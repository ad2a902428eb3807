//! Two servers and a witness as `init`, `join` and `service add` of a release have set them up.
//! They run at their recorded ports, which no other test gets.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::path::Path;

use coracle_udp::ports::is_archived;
use serde_json::Value;
use toml::Table;

use super::answers::replay;
use super::{kept, unpacked};
use crate::kit::machine::{Machine, succeeded};
use crate::kit::{Folder, PATIENCE, Process, eventually, free_port, loopback};

#[test]
fn machines_that_a_release_has_set_up_resume_from_their_files() {
    // Another run of this test may share the network.
    let name = format!("coracle-test-machines-{}", rustix::process::geteuid().as_raw());
    let lock = File::create(std::env::temp_dir().join(name)).unwrap();
    lock.lock().unwrap();
    for archive in kept("machines", ".tar.gz") {
        println!("{}", archive.display());
        the_witness_contacts_its_peers(&archive);
        the_cluster_resumes(&archive);
    }
}

/// Only the file `peers` has the servers' addresses.
fn the_witness_contacts_its_peers(archive: &Path) {
    let folder = unpacked(archive, "peers");
    let [a, b, w] = NAMES.map(|name| machine(&folder, name));
    let servers = [a, b].map(|server| UdpSocket::bind(&server.address).unwrap());
    fs::remove_file(w.path("data/.machines")).unwrap();
    let (key, directory) = (w.path("cluster.key"), w.path("data"));
    let nobody = loopback(free_port()).to_string();
    let own = ["node", "--no-console", "--witness", "--id", "3", "--listen", &w.address];
    let more = ["--key-file", &key, "--data-dir", &directory, "--join", &nobody];
    let witness = Process::start(&[&own[..], &more].concat());
    for server in servers {
        server.set_read_timeout(Some(PATIENCE)).unwrap();
        let from = server.recv_from(&mut [0; 2048]).map(|(_, from)| from.to_string());
        assert_eq!(from.ok().as_ref(), Some(&w.address), "{}", witness.errors());
    }
}

fn the_cluster_resumes(archive: &Path) {
    let folder = unpacked(archive, "machines");
    let mut machines = NAMES.map(|name| machine(&folder, name));
    for machine in &mut machines {
        let meaning = machine.run(&["config", "check"], "").success();
        assert!(meaning.contains("--profile=wan"), "{meaning}");
        machine.start();
    }
    let a = &machines[0];
    a.done(&["client", "--timeout", "25s", "get"]);
    for machine in &machines {
        machine.await_vote();
        assert_eq!(machine.json(&["status"])["name"], machine.name);
    }
    replay(&folder.join("answers"), &[("CORACLE_CONFIG", &a.path("coracle.toml"))], None);

    // Machine b has the report of the release's agent, with its digest of the definition.
    let agent = a.spawn(&["service", "run", "job"]);
    let list = || a.json(&["service", "list", "job"]);
    let runs = |list: Value| list["state"] == "running" && list["health"] == "healthy";
    assert!(eventually(|| runs(list())), "{}: {}", list(), agent.errors());
    assert_eq!(list()["definitions_differ"], false);
    drop(agent);

    // The same command lines still mean what the files say. A file that is not understood causes a warning.
    for line in fs::read_to_string(folder.join("definitions")).unwrap().lines() {
        let (name, arguments) = line.split_once(' ').unwrap();
        let machine = machines.iter().find(|it| it.name == name).unwrap();
        let words: Vec<&str> = ["service", "add"].into_iter().chain(arguments.split(' ')).collect();
        let read =
            || machine.read(&format!("services/{}.toml", words[2])).parse::<Table>().unwrap();
        let before = read();
        machine.run(&words, "").success();
        assert_eq!(read(), before);
    }

    let (new, invitation) = (Machine::new("c"), fs::read_to_string(folder.join("invitation")));
    succeeded(new.set_up(&["join"], &invitation.unwrap()));
    assert_eq!(new.read("cluster.key"), a.read("cluster.key"));
}

/// Moves a machine's files into a folder of its own, which changes the path of its data.
fn machine(archive: &Folder, name: &'static str) -> Machine {
    let mut machine = Machine::new(name);
    fs::rename(archive.join(name), machine.folder.path()).unwrap();
    let text = machine.read("coracle.toml");
    let file: Table = text.parse().unwrap();
    let data = file["node"]["data-dir"].as_str().unwrap();
    fs::write(machine.path("coracle.toml"), text.replace(data, &machine.path("data"))).unwrap();
    machine.address = file["machines"][name]["address"].as_str().unwrap().to_owned();
    let port = machine.address.strip_prefix("127.0.0.1:").unwrap().parse().unwrap();
    assert!(is_archived(port), "add {port} to tests/udp/src/ports.rs");
    machine
}

const NAMES: [&str; 3] = ["a", "b", "w"];
