//! Asks Compose what it calls a project, and remembers the answer.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Error, Read, Seek};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nix::unistd::{User, geteuid};
use rustix::fs::{MemfdFlags, memfd_create};
use serde_json::Value;

use super::lock;
use super::notes::Notes;
use crate::service::{mounts, shell};
use crate::system::accounts::{find_group, find_user};
use crate::system::identity::run_as;

/// How a unit runs Compose.
pub struct Invocation {
    /// The program, and its words before the verb.
    pub words: Vec<String>,
    pub directory: PathBuf,
    /// Where Compose looks for the project's files.
    pub project_directory: PathBuf,
    pub variables: BTreeMap<String, String>,
    pub user: String,
    pub groups: Groups,
}

/// The groups that a unit gives its user.
#[derive(Clone, Default)]
pub struct Groups {
    pub primary: Option<String>,
    pub more: Vec<String>,
}

/// What is known about the name of a project.
#[derive(Default)]
pub struct Names {
    /// The name under which it has last run, and its present one.
    pub all: Vec<String>,
    /// Whether Compose could not tell when it was last asked.
    pub has_failed: bool,
}

/// When Compose is asked, which takes up to a second.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ask {
    Never,
    IfUnknown,
    /// On a standby, whose files may be incomplete until a volume is mounted.
    Again,
    /// While the project starts, so that a later agent finds it after a power loss. A name from an
    /// earlier run counts only if it is Compose's latest answer too.
    UnlessRemembered,
    /// On the machine that runs the project. This answer is kept for later agents.
    AndRemember,
}

/// The names of a service's projects.
pub struct Projects {
    /// The name under which each has last run here.
    remembered: Mutex<Notes>,
    answers: Mutex<BTreeMap<String, Answer>>,
    /// The mount points of the service.
    volumes: Vec<PathBuf>,
}

struct Answer {
    /// A time just before Compose was last asked.
    at: Instant,
    /// The latest name that it has given.
    name: Option<String>,
    has_failed: bool,
}

impl Projects {
    /// The file must outlast a boot.
    pub fn new(file: PathBuf, volumes: Vec<PathBuf>) -> Self {
        Self { remembered: Mutex::new(Notes::new(file)), answers: Mutex::default(), volumes }
    }

    /// The names that a project's containers may have. Compose is not asked twice `since` the caller
    /// began.
    pub fn names(&self, compose: &Invocation, ask: Ask, since: Instant) -> Names {
        let key = compose.key();
        let asked_at = lock(&self.answers).get(&key).map(|answer| answer.at);
        let is_older = |pause: Duration| asked_at.is_none_or(|at| at + pause < since);
        let is_confirmed = || {
            let all = self.known(&key).all;
            all.len() > 1 && all.iter().all(|name| *name == all[0])
        };
        let is_due = match ask {
            Ask::Never => false,
            Ask::IfUnknown => self.known(&key).all.is_empty() && is_older(RETRY_PAUSE),
            Ask::UnlessRemembered if is_confirmed() => false,
            Ask::Again | Ask::UnlessRemembered | Ask::AndRemember => is_older(Duration::ZERO),
        };
        if is_due && self.has_files(compose) {
            let log_failure = |why: &Error| log::info!("Compose does not name its project: {why}");
            // A stop may have unmounted the volume meanwhile.
            let name =
                compose.project().inspect_err(log_failure).ok().filter(|_| self.has_files(compose));
            if let Some(name) = &name {
                self.remember(&key, name, ask);
            }
            let (mut answers, has_failed) = (lock(&self.answers), name.is_none());
            let name = name.or_else(|| answers.remove(&key)?.name);
            answers.insert(key.clone(), Answer { at: since, name, has_failed });
        }
        self.known(&key)
    }

    /// The start may yet write a file that renames the project, so its answer replaces no other.
    fn remember(&self, key: &str, name: &str, ask: Ask) {
        let mut remembered = lock(&self.remembered);
        match ask {
            Ask::UnlessRemembered if remembered.get(key).is_some_and(|old| old != name) => {
                remembered.insert(&starting_key(key), name);
            }
            Ask::UnlessRemembered | Ask::AndRemember => {
                remembered.remove(&starting_key(key));
                remembered.insert(key, name);
            }
            Ask::Never | Ask::IfUnknown | Ask::Again => {}
        }
    }

    /// Whether the volumes that have the project are mounted. From an empty mount point, Compose would
    /// search the parent directories, and name another project.
    fn has_files(&self, compose: &Invocation) -> bool {
        let warn = |why: &Error| log::warn!("the mounts cannot be read: {why}");
        let mut needed = self.volumes.iter().filter(|it| compose.project_directory.starts_with(it));
        needed
            .all(|it| mounts::Table::read().inspect_err(warn).is_ok_and(|all| all.at(it).is_some()))
    }

    fn known(&self, key: &str) -> Names {
        let remembered =
            [key, &starting_key(key)].map(|key| lock(&self.remembered).get(key).map(str::to_owned));
        let answers = lock(&self.answers);
        let latest = answers.get(key);
        Names {
            all: remembered.into_iter().chain(latest.map(|it| it.name.clone())).flatten().collect(),
            has_failed: latest.is_some_and(|it| it.has_failed),
        }
    }
}

impl Invocation {
    /// It leaves the variables out, since they may be secret, or come from a volume.
    fn key(&self) -> String {
        let file = self.variables.get("COMPOSE_FILE").map_or("", String::as_str);
        format!("{}: {file}: {}", self.directory.display(), self.words.join(" "))
    }

    fn project(&self) -> io::Result<String> {
        let config = |options: &[&str]| {
            let verb = [&["config", "--format", "json"], options].concat();
            serde_json::from_str::<Value>(&self.run(&verb, Command::stdout).ok()?).ok()
        };
        // The file may require a variable that only the unit's shell sets.
        let config = config(&[]).or_else(|| config(&["--no-interpolate"]));
        // Version 1 has no `--format`, and names the project only in its trace of Docker's API.
        let name = match config {
            Some(config) => config["name"].as_str().map(str::to_owned),
            None => traced_project(&self.run(&["--verbose", "ps", "--quiet"], Command::stderr)?),
        };
        name.filter(|name| !name.is_empty()).ok_or_else(|| Error::other("its answer has no name"))
    }

    /// Runs Compose as the unit does, and returns one of its outputs.
    fn run(
        &self,
        verb: &[&str],
        capture: fn(&mut Command, File) -> &mut Command,
    ) -> io::Result<String> {
        let user = find_user(&self.user)?;
        let user = user.ok_or_else(|| Error::other(format!("there is no user {}", self.user)))?;
        // A directory on a file server that hangs must not block the spawning of other processes.
        let mut command = Command::new("/usr/bin/env");
        command.arg("--chdir").arg(&self.directory).arg("--").args(&self.words).args(verb);
        command.env_clear().env("PATH", PATH).env("HOME", &user.dir).envs(&self.variables);
        let mut output = File::from(memfd_create("compose", MemfdFlags::CLOEXEC)?);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        capture(&mut command, output.try_clone()?);
        let mut finish = || shell::finish(&mut command, ANSWER_LIMIT).map_err(Error::other);
        if user.uid == geteuid() {
            finish()?;
        } else {
            let primary = self.groups.primary.as_deref().map(find_group).transpose()?.flatten();
            let user = User { gid: primary.unwrap_or(user.gid), ..user };
            run_as(&user, &self.groups.more, finish)??;
        }
        let mut bytes = Vec::new();
        output.rewind().and_then(|()| output.read_to_end(&mut bytes))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// The key of the name that a project had during a start, if it differs from that of its last run.
fn starting_key(key: &str) -> String {
    format!("{key}: starting")
}

/// The first filter names the project. Later ones look for its name in an older spelling.
fn traced_project(trace: &str) -> Option<String> {
    let (_, rest) = trace.split_once("'com.docker.compose.project=")?;
    Some(rest.split_once('\'')?.0.to_owned())
}

/// What systemd gives a unit.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_secs(60);
