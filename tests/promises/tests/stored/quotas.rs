//! The directories in `services-format-2/`, whose state has `Some(None)`.

use std::collections::BTreeMap;

use coracle_server::Service;
use serde::{Deserialize, Serialize};

use crate::samples::{archives, record_archive};
use crate::services::{Sample, resumes, write};

#[test]
fn a_service_resumes_from_the_directory_of_every_release() {
    archives("services-format-2").for_each(|folder| resumes::<Quotas>(folder.path()));
}

#[test]
fn a_service_resumes_from_a_directory_of_this_version() {
    let folder = write::<Quotas>();
    record_archive("services-format-2", folder.path());
    resumes::<Quotas>(folder.path());
}

/// A user's quota is inherited (`None`), unlimited (`Some(None)`) or a number.
type Quota = Option<Option<u32>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Quotas {
    users: BTreeMap<String, Quota>,
    #[serde(default)]
    changes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Set { user: String, quota: Quota },
    Remove(String),
    Nothing,
}

impl Service for Quotas {
    const NAME: &str = "quotas";
    const RETIRED_FIELDS: &[&str] = &["owner"];
    type Command = Command;
    type Response = Option<Quota>;

    fn apply(&mut self, command: Command) -> Option<Quota> {
        self.changes += u64::from(!matches!(command, Command::Nothing));
        match command {
            Command::Set { user, quota } => self.users.insert(user, quota),
            Command::Remove(user) => self.users.remove(&user),
            Command::Nothing => None,
        }
    }
}

impl Sample for Quotas {
    fn commands(name: &str) -> Vec<Command> {
        let set = |user: &str, quota| Command::Set { user: user.to_owned(), quota };
        vec![
            set(&format!("{name} inherited"), None),
            set(&format!("{name} unlimited"), Some(None)),
            set(&format!("{name} Grüße"), Some(Some(u32::MAX))),
            set(&format!("{name} abcdefghijklmnopq ").repeat(1000), Some(None)),
            set("gone", Some(Some(0))),
            Command::Remove("gone".to_owned()),
        ]
    }
}
