//! Arguments of `coracle client`. The options of all its commands share one help page.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use coracle_machines::store::{LeaseId, Life};
use coracle_server::duration;
use coracle_store::{Precondition, Version};

use super::operands::span;
use crate::settings::servers::ServersArguments;

/// Arguments of `coracle client`.
#[derive(Args)]
pub struct ClientArguments {
    /// One of the commands above
    #[arg(
        value_name = "COMMAND",
        num_args = 1..,
        allow_negative_numbers = true,
        required_unless_present = "retry"
    )]
    pub words: Vec<String>,
    /// The servers to contact.
    #[command(flatten)]
    pub servers: ServersArguments,
    /// Timeout [default: 3s for get, otherwise 5s]
    ///
    /// If every server's port is closed, the client gives up after 1s. With a timeout above 5s it
    /// waits for the servers to start.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    pub timeout: Option<Duration>,
    /// Retry a command whose outcome is unknown; it takes effect only once
    #[arg(long, value_name = "TOKEN", conflicts_with = "words")]
    pub retry: Option<String>,
    /// Print one JSON object per line; get exits with 2 if the key is not set
    #[arg(long)]
    pub json: bool,
    /// Print only the value, byte for byte; exit with 2 if the key is not set
    #[arg(long, conflicts_with_all = ["json", "retry", "stdin", "file"], help_heading = GET)]
    pub raw: bool,
    /// Delete all keys that start with KEY, and print their number
    #[arg(long, conflicts_with_all = ["if_version", "if_value"], help_heading = DEL)]
    pub prefix: bool,
    /// With --prefix, take several changes for more than 32,768 keys; exit with 3 if some may remain
    // clap waives `requires` if an option is given that conflicts with the required one.
    #[arg(
        long,
        requires = "prefix",
        conflicts_with_all = ["if_version", "if_value"],
        help_heading = DEL
    )]
    pub in_steps: bool,
    /// Options of `set` and `del`.
    #[command(flatten)]
    pub change: ChangeArguments,
    /// Options of `list`.
    #[command(flatten)]
    pub list: ListArguments,
    /// Options of `watch`.
    #[command(flatten)]
    pub watch: WatchArguments,
}

/// The source, condition and lifetime of a change.
#[derive(Args, Default)]
#[command(next_help_heading = "Options of set, before the key")]
pub struct ChangeArguments {
    /// Read the value from standard input, byte for byte
    #[arg(long, conflicts_with = "retry")]
    pub stdin: bool,
    /// Read the value from this file, byte for byte
    #[arg(long, value_name = "FILE", conflicts_with_all = ["retry", "stdin"])]
    pub file: Option<PathBuf>,
    /// Only if the key is not set
    #[arg(long, conflicts_with_all = ["if_version", "if_value"])]
    pub if_absent: bool,
    /// Only if the key has this version or tag; also for del
    #[arg(long, value_name = "VERSION", conflicts_with = "if_value")]
    pub if_version: Option<Version>,
    /// Only if the key has this value; also for del
    #[arg(long, value_name = "OLD", allow_hyphen_values = true)]
    pub if_value: Option<String>,
    /// Delete the key after this time, such as 30s or 2h, unless it is set again
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds, conflicts_with = "lease")]
    pub ttl: Option<Duration>,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID")]
    pub lease: Option<u64>,
}

/// Options of `list`.
#[derive(Args, Default)]
#[command(next_help_heading = "Options of list")]
pub struct ListArguments {
    /// Print keys without their values
    #[arg(long)]
    pub keys: bool,
    /// Print at most this many keys
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Start after this key, the last of the previous page
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub after: Option<String>,
}

/// Options of `watch`.
#[derive(Args, Default)]
#[command(next_help_heading = "Options of watch")]
pub struct WatchArguments {
    /// Watch one key instead of a prefix
    #[arg(long)]
    pub exact: bool,
    /// Start at this version or tag [default: future changes only]
    #[arg(long, value_name = "VERSION")]
    pub from: Option<Version>,
    /// Run this shell command for each change in turn, instead of printing it
    ///
    /// The value is on standard input. The environment has CORACLE_WATCH_EVENT (set, deleted or
    /// expired), CORACLE_WATCH_KEY, CORACLE_WATCH_VERSION, CORACLE_WATCH_TAG and, unless the value
    /// is long or contains a zero byte, CORACLE_WATCH_VALUE.
    #[arg(long, value_name = "COMMAND", conflicts_with = "json", allow_hyphen_values = true)]
    pub exec: Option<String>,
}

impl ChangeArguments {
    /// The condition on this key, if one was given.
    pub fn condition_of(&self, key: &[u8]) -> Option<(Vec<u8>, Precondition)> {
        let value =
            || self.if_value.as_ref().map(|value| Precondition::Value(value.as_bytes().to_vec()));
        let is_absent = self.if_absent.then_some(Precondition::Absent);
        let is = is_absent.or(self.if_version.map(Precondition::from)).or_else(value)?;
        Some((key.to_vec(), is))
    }

    /// The key's lifetime.
    pub fn life(&self) -> Life {
        let lease = self.lease.map(|id| Life::Lease(LeaseId(id)));
        self.ttl.map(span).or(lease).unwrap_or_default()
    }
}

impl ClientArguments {
    /// An error message if an option does not apply to this command.
    pub fn misplaced(&self, verb: &str) -> Option<String> {
        let ChangeArguments { stdin, file, if_absent, if_version, if_value, ttl, lease } =
            &self.change;
        let ListArguments { keys, limit, after } = &self.list;
        let WatchArguments { exact, from, exec } = &self.watch;
        let options: [(bool, &str, &[&str]); 16] = [
            (self.raw, "raw", &["get"]),
            (self.prefix, "prefix", &["del"]),
            (self.in_steps, "in-steps", &["del"]),
            (*stdin, "stdin", &["set"]),
            (file.is_some(), "file", &["set"]),
            (*if_absent, "if-absent", &["set"]),
            (if_version.is_some(), "if-version", &["set", "del"]),
            (if_value.is_some(), "if-value", &["set", "del"]),
            (ttl.is_some(), "ttl", &["set"]),
            (lease.is_some(), "lease", &["set"]),
            (*keys, "keys", &["list"]),
            (limit.is_some(), "limit", &["list"]),
            (after.is_some(), "after", &["list"]),
            (*exact, "exact", &["watch"]),
            (from.is_some(), "from", &["watch"]),
            (exec.is_some(), "exec", &["watch"]),
        ];
        let is_wrong =
            |(is_given, _, verbs): &&(bool, &str, &[&str])| *is_given && !verbs.contains(&verb);
        let (_, name, verbs) = options.iter().find(is_wrong)?;
        Some(format!("--{name} is for {}", verbs.join(" and ")))
    }
}

/// Options that are recognised after the key of a `set`. Any other word there is the value.
pub const ANYWHERE: [&str; 9] = [
    "--allow-readable-secrets",
    "--servers",
    "--server",
    "--timeout",
    "--retry",
    "--log",
    "--key-file",
    "--help",
    "-h",
];

/// Options of `set` that are recognised only before the key.
pub const OF_SET: [&str; 9] = [
    "--file",
    "--json",
    "--raw",
    "--stdin",
    "--if-absent",
    "--if-version",
    "--if-value",
    "--ttl",
    "--lease",
];

const GET: &str = "Option of get";
const DEL: &str = "Options of del";

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// A new option must not swallow a value that existing scripts pass to `set`.
    #[test]
    fn every_option_is_known_to_be_one_beside_a_key_or_not() {
        let command = Cli::command();
        let client = command.find_subcommand("client").unwrap();
        let mut own = 0;
        for argument in client.get_arguments().filter(|it| it.get_long().is_some()) {
            let name = format!("--{}", argument.get_long().unwrap());
            let heading = argument.get_help_heading().unwrap_or_default();
            let is_other = ["list", "watch", "del"].iter().any(|verb| heading.ends_with(verb));
            let lists =
                [ANYWHERE.contains(&name.as_str()), OF_SET.contains(&name.as_str()), is_other];
            assert_eq!(lists.iter().filter(|it| **it).count(), 1, "{name}");
            own += 1;
        }
        assert!(own > 15, "{own}");
    }
}
