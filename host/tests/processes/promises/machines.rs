//! Two servers and a witness as `init`, `join` and `service add` of a release have set them up.
//! They run at their recorded ports, which no other test gets.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use coracle_udp::ports::is_archived;
use serde_json::Value;
use toml::Table;

use super::answers::replay;
use super::{kept, lock_recorded_ports, unpacked};
use crate::kit::machine::{Machine, succeeded};
use crate::kit::{
    Ended, Folder, PATIENCE, Process, client, eventually, free_port, loopback, run_in,
};

#[test]
fn machines_that_a_release_has_set_up_resume_from_their_files() {
    let _ports = lock_recorded_ports();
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

    definitions_mean_the_same(&machines, &folder.join("definitions"), &[]);
    if Path::new(&folder.join("units")).exists() {
        units_are_recognised(&machines, &folder);
    }
    if Path::new(&folder.join("previous.key")).exists() {
        the_rotation_ends(&machines, &folder);
    }

    let (new, invitation) = (Machine::new("c"), fs::read_to_string(folder.join("invitation")));
    succeeded(new.set_up(&["join"], &invitation.unwrap()));
    assert_eq!(new.read("cluster.key"), a.read("cluster.key"));
}

/// The same command lines still mean what the files say. A file that is not understood causes a warning.
fn definitions_mean_the_same(machines: &[Machine], lines: &str, environment: &[(&str, &str)]) {
    for line in fs::read_to_string(lines).unwrap().lines() {
        let (name, arguments) = line.split_once(' ').unwrap();
        let machine = machines.iter().find(|it| it.name == name).unwrap();
        let words: Vec<&str> = ["service", "add"].into_iter().chain(arguments.split(' ')).collect();
        let read =
            || machine.read(&format!("services/{}.toml", words[2])).parse::<Table>().unwrap();
        let before = read();
        let added = run_on(machine, &words, environment);
        // The other server may still run the units.
        let is_quiet = added.errors.lines().all(|line| line.starts_with("note: "));
        assert!(added.code == Some(0) && is_quiet, "{added:?}");
        assert_eq!(read(), before);
    }
}

/// The unit files of a release are replaced or deleted, so that none is left when the service is gone.
fn units_are_recognised(machines: &[Machine], folder: &Folder) {
    let units = folder.join("units");
    let stand_ins = kept("bin", "systemctl").remove(0).with_file_name("");
    let path = format!("{}:{}", stand_ins.display(), std::env::var("PATH").unwrap());
    let environment = [("CORACLE_UNIT_DIR", &*units), ("PATH", &path)];
    let files = || Process::start_program("find", &[&*units, "-type", "f"]).rest();
    assert!(files().contains("web.service.d/"), "{}", files());
    definitions_mean_the_same(machines, &folder.join("unit-definitions"), &environment);
    let removed = run_on(&machines[1], &["service", "remove", "web"], &environment);
    assert_eq!((removed.code, &*files()), (Some(0), ""), "{removed:?}");
}

fn run_on(machine: &Machine, words: &[&str], environment: &[(&str, &str)]) -> Ended {
    let file = machine.path("coracle.toml");
    run_in(words, &[environment, &[("CORACLE_CONFIG", &file)]].concat())
}

/// The key files have two keys. The second is accepted until it is retired.
fn the_rotation_ends(machines: &[Machine], folder: &Folder) {
    let servers = format!("{},{}", machines[0].address, machines[1].address);
    let is_accepted = |key: &str, timeout: &str| {
        let options = ["--key-file", &folder.join(key), "--timeout", timeout];
        client(&servers, &[&options[..], &["get", "both"]].concat()).code == Some(0)
    };
    assert!(is_accepted("previous.key", "25s"));
    assert!(!is_accepted("retired.key", "1s"));
    for machine in machines {
        let names = machine.done(&["key", "name"]);
        machine.done(&["key", "retire", names.split_whitespace().nth(3).unwrap()]);
    }
    assert!(eventually(|| !is_accepted("previous.key", "1s")));
}

/// Moves a machine's files into a folder of its own, which changes the path of its data.
pub fn machine(archive: &Folder, name: &'static str) -> Machine {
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
