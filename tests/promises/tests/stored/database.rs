//! The archives in `databases/`, each with three samples of one database:
//!
//! - `node`, a killed member with a checkpoint, bookmarks after it, and a last command that was not synced
//! - `backup`, which that member has saved
//! - `importing`, a new member that has stored an export, and stopped before its import

mod journal;

use std::path::Path;
use std::process;

use coracle_server::database::{self, Builder};
use coracle_server::{Restore, Server};
use coracle_udp::waiting::PATIENCE;

use crate::samples::{archives, record_archive};
use crate::services::free_address;
use journal::{Command, Journal, lines};

#[test]
fn a_database_resumes_from_the_files_of_every_release() {
    archives("databases").for_each(|folder| resumes(folder.path()));
}

#[test]
fn a_database_resumes_from_the_files_of_this_version() {
    let [work, samples] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (backup, restored) = (samples.path().join("backup"), work.path().join("restored"));
    let first = Server::database(Journal::open_for_good).id(1).listen(free_address());
    let node = first.data_dir(work.path().join("node")).patience(PATIENCE).start().unwrap();
    let run = |command| _ = node.command(command).wait().unwrap();
    commands("early").into_iter().for_each(run);
    node.compact().wait().unwrap();
    commands("late").into_iter().for_each(run);
    node.backup(&backup).wait().unwrap();
    node.handle().kill();
    node.wait().unwrap();
    // The original's file stays locked.
    let mut copy = process::Command::new("cp");
    assert!(
        copy.arg("-R")
            .arg(work.path().join("node"))
            .arg(samples.path())
            .status()
            .unwrap()
            .success()
    );

    // No log reaches back before a restore. The sample may list this address, and send to it.
    let address = std::env::var("CORACLE_RECORD_ADDRESS").unwrap_or_else(|_| free_address());
    database::restore(&backup, Restore::new(&restored, 1), Journal::open).unwrap();
    let leader = member(1, &restored).listen(&address).start().unwrap();
    let new = Server::database(Journal::open_without_import).id(2).listen(free_address());
    let new = new.data_dir(samples.path().join("importing")).join(address, false);
    new.start().unwrap().wait().unwrap_err();
    leader.stop().unwrap();

    record_archive("databases", samples.path());
    resumes(samples.path());
}

fn resumes(folder: &Path) {
    goes_on(&folder.join("node"));

    let restored = folder.join("restored");
    database::restore(folder.join("backup"), Restore::new(&restored, 1), Journal::open).unwrap();
    goes_on(&restored);

    let node = member(2, &folder.join("importing")).start().unwrap();
    assert!(lines(&node.read_local().unwrap()).unwrap() == recorded_lines());
    node.stop().unwrap();
}

/// The second start reads what this version has added.
fn goes_on(directory: &Path) {
    let mut expected = recorded_lines();
    for _ in 0..2 {
        let node = member(1, directory).start().unwrap();
        assert!(lines(&node.read().wait().unwrap()).unwrap() == expected);
        expected.push("new".to_owned());
        let length = node.command(Command::Append { line: "new".to_owned() }).wait().unwrap();
        assert_eq!(length, expected.len() as u64);
        node.stop().unwrap();
    }
}

fn member(id: u32, directory: &Path) -> Builder<Journal> {
    let member = Server::database(Journal::open).id(id).listen(free_address());
    member.data_dir(directory).patience(PATIENCE)
}

/// Each changes the lines again if it is repeated.
fn commands(name: &str) -> Vec<Command> {
    let undone = [Command::Append { line: "gone".to_owned() }, Command::Undo];
    let mut commands = Vec::from(kept_lines(name).map(|line| Command::Append { line }));
    commands.splice(3..3, undone);
    commands
}

/// The last is longer than a datagram.
fn kept_lines(name: &str) -> [String; 4] {
    [name, "Grüße", "", &format!("{name} abcdefghijklmnopq ").repeat(1000)].map(str::to_owned)
}

fn recorded_lines() -> Vec<String> {
    ["early", "late"].into_iter().flat_map(kept_lines).collect()
}
