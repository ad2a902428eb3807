//! A service resumes from its directory. With `CORACLE_RECORD=COMMIT`, it is kept in `services/`.

use std::fs;
use std::path::Path;
use std::process;
use std::time::{Duration, Instant};

use coracle_server::{Service, ServiceHandle};

use crate::jobs::{Command, Jobs, Outcome, push};
use crate::service::builder;

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/services");

#[test]
fn a_service_resumes_from_the_directory_of_every_release() {
    let archives: Vec<_> = fs::read_dir(KEPT).unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        let folder = tempfile::tempdir().unwrap();
        tar(&["-xzf", archive.to_str().unwrap()], folder.path());
        resumes(folder.path());
    }
}

#[test]
fn a_service_resumes_from_a_directory_of_this_version() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let run = |command| drop(node.command(command).wait().unwrap());
    commands("early").into_iter().for_each(run);
    let began = Instant::now();
    while node.status().wait().unwrap().counters.snapshots_saved == 0 {
        assert!(began.elapsed() < Duration::from_secs(60), "it takes no snapshot");
        run(Command::Count);
    }
    commands("late").into_iter().for_each(run);
    node.handle().kill();
    node.wait().unwrap();
    if let Ok(commit) = std::env::var("CORACLE_RECORD") {
        let archive = format!("{KEPT}/{commit}.tar.gz");
        assert!(!Path::new(&archive).exists(), "{archive} exists");
        tar(
            &["-czf", &archive, "--owner=0", "--group=0", "--numeric-owner", "node"],
            folder.path(),
        );
    }
    resumes(folder.path());
}

/// Every kind of command, and one that is longer than a datagram.
fn commands(name: &str) -> [Command; 7] {
    [
        push(name),
        push("Grüße"),
        Command::Take(1),
        Command::Take(name.len() as u32),
        Command::Finish(1, Outcome::Failed { status: -(name.len() as i32) }),
        push(&format!("{name} abcdefghijklmnopq ").repeat(1000)),
        push(""),
    ]
}

fn resumes(folder: &Path) {
    assert!(folder.join("node/snapshot").exists());
    let mut expected = Jobs::default();
    commands("early").into_iter().chain(commands("late")).for_each(|it| drop(expected.apply(it)));
    // The second start reads what this version has added.
    for _ in 0..2 {
        let node = start(folder);
        assert!(node.read(Jobs::clone).wait().unwrap() == expected);
        assert_eq!(node.command(push("new")).wait(), Ok(expected.apply(push("new"))));
        node.stop().unwrap();
    }
}

fn start(folder: &Path) -> ServiceHandle<Jobs> {
    builder(1).0.data_dir(folder.join("node")).log(1 << 20, 256).start().unwrap()
}

fn tar(arguments: &[&str], folder: &Path) {
    let status = process::Command::new("tar").args(arguments).current_dir(folder).status();
    assert!(status.unwrap().success());
}
