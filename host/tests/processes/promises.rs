//! The data of every release, and the commands and programs of the manual, as far as they need the
//! program. `tests/promises/README.md` has the rules.

#[cfg(any(feature = "etcd", all(feature = "service", linux)))]
mod answers;
#[cfg(linux)]
mod board;
#[cfg(feature = "http")]
mod certificates;
mod commands;
#[cfg(linux)]
mod joining;
#[cfg(all(feature = "service", linux))]
mod machines;
mod programs;
#[cfg(all(feature = "service", linux))]
mod restored;
#[cfg(feature = "etcd")]
mod stores;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, thread};

use coracle_server::Session;
use coracle_server::internal::address;
use coracle_store::Client;
use coracle_udp::ports::is_archived;
use serde_json::{Map, Value};

use crate::kit::{
    Cluster, Folder, PATIENCE, Process, client, eventually, free_ports, loopback, run, status,
};

/// The files of one kind, by name.
fn kept(folder: &str, ending: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/promises").join(folder);
    let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<PathBuf> =
        files.filter(|it| it.to_string_lossy().ends_with(ending)).collect();
    files.sort();
    assert!(!files.is_empty(), "nothing is kept");
    files
}

/// Unpacks an archive into its own folder.
fn unpacked(archive: &Path, name: &str) -> Folder {
    let folder = Folder::new(&format!("promise-{name}"));
    let unpacked =
        Command::new("tar").args(["-xzf", archive.to_str().unwrap(), "-C", folder.path()]).status();
    assert!(unpacked.unwrap().success(), "{name}");
    folder
}

/// Waits for other tests that use the recorded ports, and may share the network.
#[cfg(linux)]
fn lock_recorded_ports() -> fs::File {
    let name = format!("coracle-test-machines-{}", rustix::process::geteuid().as_raw());
    let lock = fs::File::create(std::env::temp_dir().join(name)).unwrap();
    lock.lock().unwrap();
    lock
}

/// Whether a key is listed with the version and value that it had.
fn is_listed(key: &str, list: &str) -> bool {
    let read = |line| serde_json::from_str::<Map<String, Value>>(line).unwrap();
    let key = read(key);
    list.lines().map(read).any(|it| key.iter().all(|(name, value)| it.get(name) == Some(value)))
}

#[test]
fn a_node_goes_on_from_every_directory_that_an_earlier_version_has_left() {
    kept("directories", ".txt").iter().for_each(|table| goes_on_from(table));
}

fn goes_on_from(table: &Path) {
    let name = table.file_stem().unwrap().to_str().unwrap();
    let folder = unpacked(&table.with_extension("tar.gz"), name);
    let directory = folder.join("node");

    let ended = run(&["inspect", "--json", &directory]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{name}: {ended:?}");
    let sound: Value = serde_json::from_str(&ended.output).unwrap();
    let is_torn = sound["log"]["torn_bytes"] != 0 || sound["state_repaired"] != false;
    assert!(!is_torn, "{name}: {sound}");
    for member in sound["configuration"]["members"].as_array().unwrap() {
        let listed: SocketAddr = member["address"].as_str().unwrap().parse().unwrap();
        assert!(is_archived(listed.port()), "{name}: add {listed} to tests/udp/src/ports.rs");
    }

    let text = fs::read_to_string(table).unwrap();
    let (options, answers) = text.split_once('\n').unwrap();
    // Only some have keys with versions.
    let keys = fs::read_to_string(table.with_extension("list")).unwrap_or_default();
    let mut value = String::new();
    // The second run starts from what this version has written.
    for _start in 0..2 {
        let [port] = free_ports();
        let server = format!("127.0.0.1:{port}");
        let own = ["--listen", &server, "--data-dir", &directory];
        let options = options.strip_prefix("node\t").unwrap().split(' ');
        let options: Vec<&str> = options.chain(own).collect();
        let mut node = Process::start(&[&["node"], &options[..]].concat());
        // A client does not wait long where nothing listens.
        let leads = || status(port).is_some_and(|status| status["role"] == "leader");
        assert!(eventually(leads), "{name}: {}", node.errors());
        let ask = |words: &[&str]| {
            let ended = client(&server, words);
            assert_eq!(ended.code, Some(0), "{name}: {words:?}: {ended:?}");
            ended.output.trim_end_matches('\n').to_owned()
        };
        // A process for each key would take most of the suite's time.
        let mut store = Client::new(Session::new(&[address::server(loopback(port))]).unwrap());
        store.session().limit(PATIENCE);
        for line in answers.lines() {
            let (key, answer) = line.split_once('\t').unwrap();
            let found = if key.is_empty() {
                ask(&["get"])
            } else if let Some(value) = store.value(key).unwrap() {
                format!("{key} = {}", String::from_utf8(value).unwrap())
            } else {
                format!("{key} is not set")
            };
            assert_eq!(found, answer, "{name}");
        }
        if !keys.is_empty() {
            let list = ask(&["list", "--json"]);
            let lost: Vec<&str> = keys.lines().filter(|key| !is_listed(key, &list)).collect();
            assert!(lost.is_empty(), "{name}: {lost:#?} in\n{list}");
        }
        value = ask(&["get", "new"]);
        ask(&["set", "new", "1"]);
        node.kill();
    }
    assert_eq!(value, "new = 1", "{name}");
}

/// Server 2 lacks a command that the others have confirmed. So the witness must remember that there is one.
#[test]
fn a_witness_goes_on_from_every_directory_that_an_earlier_version_has_left() {
    thread::scope(|scope| {
        for archive in kept("witnesses", ".tar.gz") {
            scope.spawn(move || witness_goes_on(&archive));
        }
    });
}

fn witness_goes_on(archive: &Path) {
    let name = archive.file_name().unwrap().to_str().unwrap();
    let folder = unpacked(archive, name);
    let ended = run(&["inspect", "--json", &folder.join("3")]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{name}: {ended:?}");
    let sound: Value = serde_json::from_str(&ended.output).unwrap();
    assert!(sound["witness"] == true && sound["state_repaired"] == false, "{name}: {sound}");

    let mut cluster = Cluster::of(3).durable().witness().no_console();
    cluster.folder = folder;
    let ask = |timeout: &str, key: &str| cluster.client(&["--timeout", timeout, "get", key]);
    let _witness = cluster.spawn(2, &[]);
    let mut second = cluster.spawn(1, &[]);
    let ended = ask("2s", "both");
    assert_eq!(ended.code, Some(1), "{name}: server 2 leads: {ended:?}");
    second.kill();
    let _first = cluster.spawn(0, &[]);
    for (key, value) in [("both", "of them"), ("late", "on one server")] {
        let ended = ask("20s", key);
        assert_eq!(ended.output, format!("{key} = {value}\n"), "{name}: {ended:?}");
    }
}

#[test]
fn a_follower_that_a_release_has_halted_stays_halted_until_it_is_recovered() {
    for archive in kept("contradicted", ".tar.gz") {
        println!("{}", archive.display());
        let mut cluster = Cluster::of(3).durable().no_console();
        cluster.folder = unpacked(&archive, "contradicted");
        for _start in 0..2 {
            let report = cluster.inspect(1);
            assert!(report["contradicted_by"].is_u64(), "{report}");
            cluster.start(1);
            cluster.until(1, "halted", |status| status["condition"] == "halted");
            cluster[1].kill();
        }
        cluster.recover(1, &["--yes"]).success();
        let _node = Process::start(&cluster.arguments_without_peers(1));
        let value = || client(&cluster.server(1), &["get", "k"]).output;
        assert!(eventually(|| value() == "k = acknowledged\n"), "{}", value());
    }
}
