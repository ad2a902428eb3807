//! Reads from a unit's commands which Docker containers are its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde_json::Value;
use shlex::Shlex;

use super::engine::SOCKET;
use super::projects::{Groups, Invocation, Names};
use crate::service::properties::Properties;
use crate::system::accounts::find_user;

/// Identifies containers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// A container's name, or its id.
    Name(String),
    /// These services of a Compose project, or all if there are none.
    Project { name: String, services: Vec<String> },
    /// The same for a project that Compose cannot name, if Docker shows that it was started from this
    /// directory, and is named after it.
    Directory { path: PathBuf, name: String, services: Vec<String> },
}

/// What the commands of a unit say about its containers.
#[derive(Debug, Default)]
pub struct Naming {
    pub selectors: BTreeSet<Selector>,
    pub starts_containers: bool,
    /// Whether it starts a project that neither Compose nor a stop command names.
    has_unknown_project: bool,
    /// Whether Compose has failed to answer, so that asking again may find more.
    pub lacks_answer: bool,
    /// Whether a command goes to another engine than the one at the usual socket.
    pub has_other_engine: bool,
    /// Whether a start command is another program than Docker's.
    pub has_other_work: bool,
    /// What is started before or after the main command. Other units may share it, so it is the
    /// unit's own only if another command names it too.
    needed: BTreeSet<Selector>,
    /// Whether a stop command is another program than Docker's.
    has_other_stop: bool,
}

/// Resolves the project names of a Compose command that does not state one.
type Resolver<'a> = &'a dyn Fn(&Invocation) -> Names;

/// What a command is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Start,
    /// It runs before or after the main command.
    Helper,
    Stop,
}

/// Where a command runs.
#[derive(Clone)]
struct Context<'a> {
    directory: PathBuf,
    variables: BTreeMap<String, String>,
    /// The name or number of its account, if that is known.
    user: Option<String>,
    groups: Groups,
    resolver: Resolver<'a>,
}

/// The options of a command, and the words from its first operand on.
struct Arguments<'a> {
    options: Vec<(&'a str, &'a str)>,
    rest: &'a [&'a str],
}

impl Naming {
    /// Needs the [`PROPERTIES`].
    pub fn of_unit(unit: &Properties, resolver: Resolver<'_>) -> Self {
        let (context, mut naming) = (Context::of(unit, resolver), Self::default());
        for (list, role) in LISTS {
            for command in unit.commands(list) {
                naming.read(command, role, &context);
            }
        }
        naming
    }

    pub fn of_command(command: &str, user: Option<&str>, resolver: Resolver<'_>) -> Self {
        let (user, mut naming) = (user.map(str::to_owned), Self::default());
        let (variables, groups) = Default::default();
        let context = Context { directory: "/".into(), variables, user, groups, resolver };
        naming.read(command, Role::Start, &context);
        naming
    }

    /// Whether it starts containers that cannot be identified.
    pub fn is_incomplete(&self) -> bool {
        self.starts_containers && self.selectors.is_empty() || self.has_unknown_project
    }

    /// Whether the stop commands may be what ends a container that the selectors lack.
    pub fn may_lack_containers(&self) -> bool {
        self.has_other_engine
            || self.has_unknown_project
            || self.has_other_stop && !self.needed.is_subset(&self.selectors)
    }

    /// systemd shows a command without its quotes, so a shell's script is a series of words too.
    fn read(&mut self, command: &str, role: Role, context: &Context<'_>) {
        let (command, mut context) = (context.expand(command), context.clone());
        let program = command.split(' ').next().map(file_name);
        let is_other = !matches!(program, Some("docker" | "docker-compose"));
        self.has_other_work |= is_other && role != Role::Stop;
        self.has_other_stop |= is_other && role == Role::Stop;
        for simple in command.split([';', '&', '|']) {
            let words: Vec<_> =
                simple.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
            let mut words = &words[..];
            while let [word, rest @ ..] = words {
                match (file_name(word), word.split_once('=')) {
                    (_, Some((name, value))) => {
                        context.variables.insert(name.into(), value.into());
                    }
                    ("cd", _) => {
                        context.enter(rest.first().unwrap_or(&"~"));
                    }
                    ("runuser" | "su" | "sudo", _) => {
                        let user = rest.iter().find(|word| !word.starts_with('-'));
                        let user = user.filter(|user| home(user).is_some()).unwrap_or(&"root");
                        context.user = Some((*user).to_owned());
                        context.groups = Groups::default();
                    }
                    ("docker", _) => {
                        self.read_docker(words, role, &context);
                        break;
                    }
                    ("docker-compose", _) => {
                        self.read_compose(words, role, &context);
                        break;
                    }
                    _ => {}
                }
                words = rest;
            }
        }
    }

    fn read_docker(&mut self, command: &[&str], role: Role, context: &Context<'_>) {
        let global = Arguments::parse(&command[1..], |option| !DOCKER_FLAGS.contains(&option));
        if !context.is_default_engine(&global) {
            return self.has_other_engine = true;
        }
        let words = global.rest.strip_prefix(&["container"]).unwrap_or(global.rest);
        let (names, role) = match (words, role != Role::Stop) {
            (["compose", rest @ ..], _) => return self.read_project(command, rest, role, context),
            (["run" | "create", rest @ ..], true) => {
                let options = Arguments::parse(rest, |option| !RUN_FLAGS.contains(&option));
                let names = options.values(&["--name"]).filter(|name| is_name(name));
                // What the unit creates is its own.
                (names.map(str::to_owned).collect(), Role::Start)
            }
            (["kill", rest @ ..], _) if is_reload(rest) => return,
            // Unlike Compose's, this `--attach` takes no value.
            (["start", "--attach", rest @ ..] | ["start", rest @ ..], true)
            | (["stop" | "kill" | "rm", rest @ ..], false) => (operands(rest), role),
            _ => return,
        };
        self.add(names.into_iter().map(Selector::Name), role);
    }

    fn read_compose(&mut self, command: &[&str], role: Role, context: &Context<'_>) {
        if !context.is_default_engine(&compose_options(&command[1..])) {
            return self.has_other_engine = true;
        }
        self.read_project(command, &command[1..], role, context);
    }

    /// `words` is the end of the `command`, from Compose's own options on.
    fn read_project(
        &mut self,
        command: &[&str],
        words: &[&str],
        role: Role,
        context: &Context<'_>,
    ) {
        let global = compose_options(words);
        let services = match (global.rest, role != Role::Stop) {
            (["kill", rest @ ..], _) if is_reload(rest) => return,
            (["up" | "start", rest @ ..], true)
            | (["down" | "stop" | "kill", rest @ ..], false) => operands(rest),
            _ => return,
        };
        let names = context.projects(&command[..command.len() - global.rest.len()], &global);
        match role {
            Role::Start => self.has_unknown_project |= names.all.is_empty(),
            Role::Stop => {
                self.has_unknown_project &= global.values(PROJECT_OPTIONS).next().is_none();
            }
            Role::Helper => {}
        }
        self.lacks_answer |= names.has_failed;
        if names.has_failed && names.all.is_empty() {
            let given = context.project_directory(&global);
            let paths = fs::canonicalize(&given).into_iter().chain([given]);
            let directory = |path: PathBuf| {
                let name = project_name(path.file_name()?.to_str()?)?;
                Some(Selector::Directory { path, name, services: services.clone() })
            };
            self.add(paths.filter_map(directory), role);
        }
        let project = |name| Selector::Project { name, services: services.clone() };
        self.add(names.all.into_iter().map(project), role);
    }

    fn add(&mut self, selectors: impl IntoIterator<Item = Selector>, role: Role) {
        self.starts_containers |= role != Role::Stop;
        match role {
            Role::Start | Role::Stop => self.selectors.extend(selectors),
            Role::Helper => self.needed.extend(selectors),
        }
    }
}

impl<'a> Context<'a> {
    fn of(unit: &Properties, resolver: Resolver<'a>) -> Self {
        let assignments = Shlex::new(unit.get("Environment"));
        let mut variables: BTreeMap<_, _> = assignments.filter_map(|it| assignment(&it)).collect();
        // Each is shown as `PATH (ignore_errors=no)`.
        for (path, _) in
            unit.get("EnvironmentFiles").split(')').filter_map(|file| file.split_once(" ("))
        {
            variables.extend(read_variables(Path::new(path)));
        }
        let user = Some(unit.get("User")).filter(|user| !user.is_empty()).unwrap_or("root");
        let directory = match unit.get("WorkingDirectory").trim_start_matches(['!', '-']) {
            "~" => home(user).unwrap_or_default(),
            directory => Path::new("/").join(directory),
        };
        let groups = Groups {
            primary: Some(unit.get("Group").to_owned()).filter(|group| !group.is_empty()),
            more: unit.get("SupplementaryGroups").split_whitespace().map(str::to_owned).collect(),
        };
        Self { directory, variables, user: Some(user.to_owned()), groups, resolver }
    }

    /// Replaces the variables that are known.
    fn expand(&self, command: &str) -> String {
        let word = |word: &str| {
            let whole = word.strip_prefix('$').and_then(|name| self.variables.get(name));
            let replace = |word: String, (name, value): (&String, &String)| {
                word.replace(&format!("${{{name}}}"), value)
            };
            whole.cloned().unwrap_or_else(|| self.variables.iter().fold(word.to_owned(), replace))
        };
        command.split(' ').map(word).collect::<Vec<_>>().join(" ")
    }

    /// Does what a shell's `cd` does. Compose may take the project's name from `PWD`.
    fn enter(&mut self, path: &str) {
        self.directory.push(path);
        self.variables.insert("PWD".into(), self.directory.display().to_string());
    }

    fn is_default_engine(&self, global: &Arguments<'_>) -> bool {
        let variables =
            ["DOCKER_HOST", "DOCKER_CONTEXT"].iter().filter_map(|name| self.variables.get(*name));
        let mut hosts = global
            .values(&["-H", "--host", "-c", "--context"])
            .chain(variables.map(String::as_str))
            .peekable();
        if hosts.peek().is_none() {
            return !self.has_own_context(global);
        }
        hosts.all(|host| {
            host == "default"
                || host
                    .strip_prefix("unix://")
                    .is_some_and(|path| [SOCKET, "/run/docker.sock"].contains(&path))
        })
    }

    /// Whether `docker context use` may have chosen another engine, as it does for rootless Docker.
    fn has_own_context(&self, global: &Arguments<'_>) -> bool {
        let variable = |name| self.variables.get(name).map(String::as_str);
        let given = global.values(&["--config"]).last().or(variable("DOCKER_CONFIG"));
        let default = || {
            let home = variable("HOME").map(PathBuf::from).or_else(|| home(self.user.as_ref()?));
            Some(home?.join(".docker"))
        };
        let Some(folder) = given.map_or_else(default, |folder| Some(self.directory.join(folder)))
        else {
            return false;
        };
        let file = folder.join("config.json");
        // Reading anything but a file could block.
        match fs::metadata(&file)
            .and_then(|found| found.is_file().then(|| fs::read(&file)).transpose())
        {
            Ok(text) => {
                let config: Option<Value> =
                    text.and_then(|text| serde_json::from_slice(&text).ok());
                let chosen = config.as_ref().and_then(|config| config["currentContext"].as_str());
                chosen.is_some_and(|name| !["", "default"].contains(&name))
            }
            Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }

    /// The names of the project of a command that has these words before its verb.
    fn projects(&self, words: &[&str], global: &Arguments<'_>) -> Names {
        let given = global.values(PROJECT_OPTIONS).last();
        let variable = self.variables.get("COMPOSE_PROJECT_NAME").filter(|name| !name.is_empty());
        if let Some(name) = given.or(variable.map(String::as_str)) {
            return Names { all: Vec::from_iter(project_name(name)), has_failed: false };
        }
        (self.resolver)(&Invocation {
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            directory: self.directory.clone(),
            project_directory: self.project_directory(global),
            variables: self.variables.clone(),
            user: self.user.clone().unwrap_or_else(|| "root".to_owned()),
            groups: self.groups.clone(),
        })
    }

    /// Where a command says that its project is.
    fn project_directory(&self, global: &Arguments<'_>) -> PathBuf {
        let listed = self.variables.get("COMPOSE_FILE").and_then(|files| files.split(':').next());
        let file = global.values(&["-f", "--file"]).next().or(listed);
        let given = global.values(&["--project-directory"]).last().map(Path::new);
        let directory = given.or_else(|| Path::new(file?).parent());
        directory.map_or_else(|| self.directory.clone(), |it| self.directory.join(it))
    }
}

impl<'a> Arguments<'a> {
    fn parse(mut words: &'a [&'a str], takes_value: impl Fn(&str) -> bool) -> Self {
        let mut options = Vec::new();
        while let [word, rest @ ..] = words
            && word.starts_with('-')
        {
            words = rest;
            // Of several letters, as in `-it`, only the last can take the next word.
            let last = word.chars().last().filter(|_| !word.starts_with("--"));
            let is_attached = last.is_some()
                && word.get(..2).is_some_and(|first| word.len() > 2 && takes_value(first));
            let option =
                last.map_or_else(|| (*word).to_owned(), |character| format!("-{character}"));
            match (word.split_once('='), rest) {
                _ if is_attached => options.push((&word[..2], word[2..].trim_start_matches('='))),
                (Some(pair), _) => options.push(pair),
                (None, [value, rest @ ..]) if takes_value(&option) => {
                    options.push((*word, *value));
                    words = rest;
                }
                (None, _) => {}
            }
        }
        Self { options, rest: words }
    }

    fn values(&self, names: &'static [&'static str]) -> impl Iterator<Item = &'a str> {
        self.options.iter().filter(|(name, _)| names.contains(name)).map(|(_, value)| *value)
    }
}

fn compose_options<'a>(words: &'a [&'a str]) -> Arguments<'a> {
    Arguments::parse(words, |option| !COMPOSE_FLAGS.contains(&option))
}

/// The names after a verb such as `stop` or `up`.
fn operands<'a>(mut words: &'a [&'a str]) -> Vec<String> {
    let mut names = Vec::new();
    while let [name, rest @ ..] =
        Arguments::parse(words, |option| VERB_OPTIONS.contains(&option)).rest
        && is_name(name)
    {
        names.push((*name).to_owned());
        words = rest;
    }
    names
}

/// Whether the words after `kill` send a signal that programs survive.
fn is_reload(words: &[&str]) -> bool {
    let options = Arguments::parse(words, |option| VERB_OPTIONS.contains(&option));
    options.values(&["-s", "--signal"]).any(|signal| {
        ["1", "HUP", "USR1", "USR2"].contains(&signal.to_uppercase().trim_start_matches("SIG"))
    })
}

fn home(user: &str) -> Option<PathBuf> {
    Some(find_user(user).ok()??.dir)
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "_.-".contains(character))
}

/// Compose keeps only some characters of a name.
fn project_name(text: &str) -> Option<String> {
    let mut name = text.to_ascii_lowercase();
    name.retain(|character| character.is_ascii_alphanumeric() || "_-".contains(character));
    Some(name).filter(|name| is_name(name) && !text.contains('$'))
}

/// A file that is missing sets no variables.
fn read_variables(path: &Path) -> BTreeMap<String, String> {
    fs::read_to_string(path).unwrap_or_default().lines().filter_map(assignment).collect()
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
    Some((name.trim().to_owned(), unquoted(value).to_owned()))
}

fn unquoted(value: &str) -> &str {
    value.split(" #").next().unwrap_or(value).trim().trim_matches(['"', '\''])
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub const PROPERTIES: &str = "ExecStartPre,ExecStart,ExecStartPost,ExecStop,ExecStopPost,\
    WorkingDirectory,Environment,EnvironmentFiles,User,Group,SupplementaryGroups";
const LISTS: [(&str, Role); 5] = [
    ("ExecStartPre", Role::Helper),
    ("ExecStart", Role::Start),
    ("ExecStartPost", Role::Helper),
    ("ExecStop", Role::Stop),
    ("ExecStopPost", Role::Stop),
];
const PROJECT_OPTIONS: &[&str] = &["-p", "--project-name"];
/// The options that take no value: of `docker`, of `docker run` and of Compose.
const DOCKER_FLAGS: &[&str] = &["-D", "--debug", "--tls", "--tlsverify"];
const RUN_FLAGS: &[&str] = &[
    "-d",
    "-i",
    "-P",
    "-q",
    "-t",
    "--detach",
    "--disable-content-trust",
    "--init",
    "--interactive",
    "--no-healthcheck",
    "--oom-kill-disable",
    "--privileged",
    "--publish-all",
    "--quiet",
    "--read-only",
    "--rm",
    "--sig-proxy",
    "--tty",
    "--use-api-socket",
];
const COMPOSE_FLAGS: &[&str] =
    &["--all-resources", "--compatibility", "--dry-run", "--no-ansi", "--verbose"];
/// The options of the other verbs that take one.
const VERB_OPTIONS: &[&str] = &[
    "-s",
    "-t",
    "--attach",
    "--detach-keys",
    "--exit-code-from",
    "--no-attach",
    "--pull",
    "--rmi",
    "--scale",
    "--signal",
    "--time",
    "--timeout",
    "--wait-timeout",
];
