//! The table `[node]`, whose keys are the options of `coracle node`.
//!
//! The file is turned into a command line, so each option is defined and validated in one place.

use std::error::Error as _;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, io};

use clap::builder::PossibleValue;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, CommandFactory as _};
use toml::Value;

use super::ConfigFile;
use super::reach::advertises;
use crate::cli::Cli;
use crate::settings::toml_file::unknown_key;

/// A key of `[node]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOption {
    pub key: String,
    /// Its words on a command line; none for a switch that is off.
    words: Vec<String>,
}

impl NodeOption {
    /// Its first value, unless it is a switch.
    pub fn value(&self) -> Option<&str> {
        Some(self.words.first()?.split_once('=')?.1)
    }
}

/// The options that `[node]` may have.
pub struct KnownOptions(Vec<Arg>);

impl KnownOptions {
    pub fn new() -> Self {
        let command = Cli::command();
        let node = command.find_subcommand("node").into_iter().flat_map(Command::get_arguments);
        let all = node.chain(command.get_arguments().filter(|it| it.get_id() == "log"));
        let is_allowed = |argument: &&Arg| {
            !argument.is_hide_set()
                && argument.get_help_heading() != Some(HOMEWORK)
                && argument.get_long().is_some_and(|key| !FLAG_ONLY_OPTIONS.contains(&key))
        };
        Self(all.filter(is_allowed).cloned().collect())
    }

    pub fn has(&self, key: &str) -> bool {
        self.find(key).is_some()
    }

    fn find(&self, key: &str) -> Option<&Arg> {
        self.0.iter().find(|argument| argument.get_long() == Some(key))
    }

    /// Validates one key and its value. Paths are relative to `directory`.
    pub fn option(&self, key: &str, value: &Value, directory: &Path) -> Result<NodeOption, String> {
        let argument = self.find(key).ok_or_else(|| match key {
            "id" | "witness" => format!("`{key}` belongs to this machine's entry in [machines]"),
            _ if FLAG_ONLY_OPTIONS.contains(&key) => {
                format!("`{key}` works only as a flag, --{key}")
            }
            _ => unknown_key(key, &self.0.iter().filter_map(Arg::get_long).collect::<Vec<_>>()),
        })?;
        let word = |value| Ok(format!("--{key}={}", check_value(key, argument, value, directory)?));
        let words = match (argument.get_action(), value) {
            (ArgAction::SetTrue, Value::Boolean(true)) => vec![format!("--{key}")],
            (ArgAction::SetTrue, Value::Boolean(false)) => Vec::new(),
            (ArgAction::SetTrue, _) => return Err(format!("`{key}` must be true or false")),
            (ArgAction::Append, Value::Array(values)) => {
                values.iter().map(word).collect::<Result<_, String>>()?
            }
            (_, value) => vec![word(value)?],
        };
        Ok(NodeOption { key: key.to_owned(), words })
    }
}

fn check_value(
    key: &str,
    argument: &Arg,
    value: &Value,
    directory: &Path,
) -> Result<String, String> {
    let text = match value {
        Value::String(text) if text.is_empty() => return Err(format!("`{key}` is empty")),
        Value::String(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        _ => return Err(format!("`{key}` must be a string or a whole number")),
    };
    let standalone = Arg::new("value").value_parser(argument.get_value_parser().clone());
    let parsed =
        Command::new("coracle").arg(standalone).try_get_matches_from(["coracle", "--", &text]);
    if let Err(error) = parsed {
        let choices = argument.get_possible_values();
        let choices: Vec<&str> = choices.iter().map(PossibleValue::get_name).collect();
        let why = error.source().map(ToString::to_string);
        let why = why.unwrap_or_else(|| format!("it must be one of {}", choices.join(", ")));
        return Err(format!("invalid value {text:?} for `{key}`: {why}"));
    }
    let names = argument.get_value_names().unwrap_or_default();
    let is_path = names.iter().any(|name| name == "FILE" || name == "DIR");
    Ok(if is_path { resolve(directory, text.as_ref())?.display().to_string() } else { text })
}

/// Makes a path of the file absolute. The node and the commands may run as different users, so `~`
/// cannot mean a home.
pub fn resolve(directory: &Path, path: &Path) -> Result<PathBuf, String> {
    if path.starts_with("~") && !directory.join("~").exists() {
        return Err(format!("~ is not expanded in {}: write the absolute path", path.display()));
    }
    Ok(directory.join(path))
}

/// Appends the file's options to the command line of a node that names no nodes itself, and returns
/// the file if it applies.
///
/// # Errors
/// If the file applies and is invalid.
pub fn complete(words: &mut Vec<OsString>) -> io::Result<Option<&'static ConfigFile>> {
    if !words.iter().any(|word| word == "node") {
        return Ok(None);
    }
    // The real parse reports errors in the command line itself.
    let matches = Cli::command().ignore_errors(true).try_get_matches_from(&*words).ok();
    let node = matches.as_ref().and_then(|matches| matches.subcommand_matches("node"));
    let Some(node) = node else { return Ok(None) };
    if ["id", "config", "my_port"].into_iter().any(|key| flag(node, key).is_some()) {
        return Ok(None);
    }
    super::choose(flag(node, "config-file").map(PathBuf::from));
    let Some(file) = super::current()? else { return Ok(None) };
    let is_logging_set = env::var_os("RUST_LOG").is_some();
    let given = |key: &str| flag(node, key).or((key == "log" && is_logging_set).then(String::new));
    words.extend(node_words(file, given)?.into_iter().map(OsString::from));
    Ok(Some(file))
}

/// The value of a flag, if it is on the command line.
fn flag(node: &ArgMatches, key: &str) -> Option<String> {
    let id = match key {
        "my_port" => "port".to_owned(),
        "peer" => "peers".to_owned(),
        key => key.replace('-', "_"),
    };
    let value = node.try_get_raw(&id).ok()??.next()?.to_string_lossy().into_owned();
    (node.value_source(&id) == Some(ValueSource::CommandLine)).then_some(value)
}

/// The arguments of this machine's node, without the flags that are `given` already.
///
/// # Errors
/// If the file describes no node.
pub fn node_words(
    file: &ConfigFile,
    given: impl Fn(&str) -> Option<String>,
) -> io::Result<Vec<String>> {
    let Some(own) = file.own() else {
        let path = file.path.display();
        return Err(io::Error::other(format!("{path}: a node needs `name`, this machine's name")));
    };
    let value = |key: &str| given(key).or_else(|| file.option(key).map(str::to_owned));
    let options = file.options.iter().filter(|option| given(&option.key).is_none());
    let mut words: Vec<String> = options.flat_map(|option| option.words.clone()).collect();
    let mut default = |key: &str, rest: &str| {
        if value(key).is_none() {
            words.push(format!("--{key}{rest}"));
        }
    };
    default("id", &format!("={}", own.id));
    default("no-console", "");
    default("data-dir", &format!("={}", file.data_dir.display()));
    default("listen", &format!("={}", own.address));
    if value("listen").is_some_and(|listen| advertises(file, own, &listen)) {
        default("advertise", &format!("={}", own.address));
    }
    if own.witness {
        default("witness", "");
    }
    if ["peer", "join", "wait-to-be-added"].into_iter().any(|key| given(key).is_some()) {
        return Ok(words);
    }
    // Without --first-start, an empty directory means lost data: the node must not form a cluster.
    if given("first-start").is_some() {
        let others = file.listed.iter().filter(|machine| machine.id != own.id);
        words.extend(others.map(|machine| format!("--peer={}={}", machine.id, machine.address)));
    } else if let Some(members) = file.joined() {
        words.push(format!("--join={members}"));
    } else {
        words.push("--wait-to-be-added".to_owned());
    }
    Ok(words)
}

/// Options that follow from the rest of the file, or that are unsafe at every start.
const FLAG_ONLY_OPTIONS: [&str; 16] = [
    "id",
    "witness",
    "peer",
    "config",
    "no-console",
    "join",
    "wait-to-be-added",
    "first-start",
    "found",
    "memory",
    "on-halt",
    "check",
    "loss",
    "duplicate",
    "delay",
    "fault-seed",
];
/// The heading of the exercise's options, which the file cannot have.
pub const HOMEWORK: &str = "raft-homework";
