//! The directories in `services-overflow/`. Their log has outgrown the memory, because the state
//! cannot be encoded.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_server::{Service, ServiceHandle};
use coracle_udp::waiting::until;
use serde::{Deserialize, Serialize};

use crate::samples::{archives, record_archive};
use crate::services::{kill, member};

#[test]
fn a_service_resumes_from_the_overflow_of_every_release() {
    archives("services-overflow").for_each(|folder| resumes(folder.path()));
}

#[test]
fn a_service_resumes_from_an_overflow_of_this_version() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let run = |command| _ = node.command(command).wait().unwrap();
    (0..EARLY_VISITS).for_each(|_| run(Command::Visit));
    node.compact().wait().unwrap();
    run(Command::Open { years_before_1970: 30 });
    (EARLY_VISITS..VISITS).for_each(|_| run(Command::Visit));
    kill(&node);
    record_archive("services-overflow", folder.path());
    resumes(folder.path());
}

fn resumes(folder: &Path) {
    let overflows = || folder.join("node/overflow").exists();
    assert!(overflows() && folder.join("node/snapshot").exists());
    let node = start(folder);
    let museum = Museum { opened: Some(UNIX_EPOCH - YEAR * 30), visits: VISITS };
    assert_eq!(node.read(Museum::clone).wait().unwrap(), museum);
    assert_eq!(node.command(Command::Close).wait().unwrap(), VISITS);
    until("the overflow ends with its cause", || !overflows());
    node.stop().unwrap();

    let node = start(folder);
    assert_eq!(node.read(Museum::clone).wait().unwrap(), Museum { opened: None, visits: VISITS });
    node.stop().unwrap();
}

fn start(folder: &Path) -> ServiceHandle<Museum> {
    member(Museum::default(), folder).log(64 << 10, LOG_ENTRIES).start().unwrap()
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Museum {
    /// A time before 1970 cannot be encoded.
    opened: Option<SystemTime>,
    visits: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Open { years_before_1970: u32 },
    Close,
    Visit,
}

impl Service for Museum {
    const NAME: &str = "museum";
    type Command = Command;
    type Response = u64;

    fn apply(&mut self, command: Command) -> u64 {
        match command {
            Command::Open { years_before_1970 } => {
                self.opened = Some(UNIX_EPOCH - YEAR * years_before_1970);
            }
            Command::Close => self.opened = None,
            Command::Visit => self.visits += 1,
        }
        self.visits
    }
}

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const LOG_ENTRIES: usize = 128;
const EARLY_VISITS: u64 = 10;
const VISITS: u64 = EARLY_VISITS + 3 * LOG_ENTRIES as u64;
