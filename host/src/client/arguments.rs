//! Arguments of `coracle client`. Their doc comments are the help text.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use coracle_machines::store::{LeaseId, Life};
use coracle_server::internal::duration;
use coracle_store::{Precondition, Version};

use super::operands::expires_after;
use crate::settings::servers::ServersArguments;

/// Arguments of `coracle client`.
#[derive(Args)]
#[command(override_usage = USAGE)]
pub struct ClientArguments {
    /// What to do.
    #[command(flatten)]
    pub command: CommandArguments,
    /// How to reach the cluster.
    #[command(flatten)]
    pub contact: ContactArguments,
    /// Retry a command whose outcome is unknown; it takes effect only once
    #[arg(long, value_name = "TOKEN")]
    pub retry: Option<String>,
    /// Print one JSON object per line; get exits with 2 if the key is not set
    #[arg(long, global = true, display_order = 800)]
    pub json: bool,
    /// For get: print only the value, byte for byte; exit with 2 if the key is not set
    #[arg(long, global = true, display_order = 800)]
    pub raw: bool,
}

/// The options that reach the cluster.
#[derive(Args)]
#[command(mut_arg("servers", |servers| servers.global(true).display_order(801)))]
pub struct ContactArguments {
    /// The servers to contact.
    #[command(flatten)]
    pub servers: ServersArguments,
    /// Timeout [default: 3s for get, otherwise 5s]
    ///
    /// If every server's port is closed, the client gives up after 1s. With a timeout above 5s it
    /// waits for the servers to start.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        value_parser = duration::parse_seconds,
        display_order = 801
    )]
    pub timeout: Option<Duration>,
}

/// A command of the client.
#[derive(Parser)]
pub struct CommandArguments {
    #[command(subcommand)]
    pub verb: Option<Verb>,
    /// Instead of a command: two integers to add up, as a log entry, such as 5 3
    #[arg(value_name = "INTEGER", allow_negative_numbers = true)]
    pub words: Vec<String>,
}

#[derive(Clone, Subcommand)]
pub enum Verb {
    /// Set a key, optionally with a condition, TTL or lease
    ///
    /// Options go before the key. What follows the key is the value, even with a leading hyphen,
    /// unless it is --servers, --timeout or an option that all of coracle has. -- ends all options,
    /// and must precede a key that starts with a hyphen.
    #[command(visible_alias = "put", override_usage = SET_USAGE)]
    Set(SetArguments),
    /// Read a key, or without one the replicated integer
    Get {
        /// The key
        #[arg(allow_negative_numbers = true)]
        key: Option<String>,
    },
    /// Delete a key, or all keys with a prefix
    Del(DeleteArguments),
    /// List the matching keys, as a consistent snapshot
    List(ListArguments),
    /// Print each change to the matching keys, until interrupted
    Watch(WatchArguments),
    /// Apply several changes atomically
    ///
    /// Reads conditions and then operations from standard input, one per line:
    ///
    ///   if-absent KEY, if-present KEY, if-version KEY VERSION, if-value KEY VALUE
    ///   set [--ttl TIME | --lease ID] KEY VALUE, del KEY, del-prefix PREFIX
    #[command(verbatim_doc_comment)]
    Txn,
    /// Create, renew or end a lease; its keys end with it
    #[command(subcommand)]
    Lease(LeaseRequest),
    /// Add N to the replicated integer
    #[command(allow_negative_numbers = true)]
    Add {
        /// An integer
        n: String,
        /// Add up N and M instead, as a log entry
        m: Option<String>,
    },
    /// Subtract N from the replicated integer
    #[command(allow_negative_numbers = true)]
    Sub {
        /// An integer
        n: String,
    },
    /// Multiply the replicated integer by N
    #[command(allow_negative_numbers = true)]
    Mul {
        /// An integer
        n: String,
    },
}

/// `coracle client set`.
#[derive(Args, Clone)]
pub struct SetArguments {
    /// Read the value from standard input, byte for byte; it is never printed
    #[arg(long)]
    pub stdin: bool,
    /// Read the value from this file, byte for byte; it is never printed
    #[arg(long, value_name = "FILE", conflicts_with = "stdin")]
    pub file: Option<PathBuf>,
    /// Only if the key is not set
    #[arg(long, conflicts_with_all = ["if_version", "if_value"])]
    pub if_absent: bool,
    #[command(flatten)]
    pub condition: ConditionArguments,
    /// Delete the key after this time, such as 30s or 2h, unless it is set again
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration::parse_seconds,
        conflicts_with = "lease"
    )]
    pub ttl: Option<Duration>,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID")]
    pub lease: Option<u64>,
    /// The key and everything after it. `Cli` parses that further, into `operands`.
    #[arg(hide = true, allow_hyphen_values = true)]
    pub unparsed: Vec<String>,
    /// The key and the value.
    #[arg(hide = true, last = true)]
    pub operands: Vec<String>,
}

/// `coracle client del`.
#[derive(Args, Clone)]
pub struct DeleteArguments {
    /// The key, or the prefix
    #[arg(allow_negative_numbers = true)]
    pub key: String,
    /// Delete all keys that start with KEY, and print their number
    #[arg(long, conflicts_with_all = ["if_version", "if_value"])]
    pub prefix: bool,
    /// With --prefix, take several changes for more than 32,768 keys; exit with 3 if some may remain
    // clap waives `requires` if an option is given that conflicts with the required one.
    #[arg(long, requires = "prefix", conflicts_with_all = ["if_version", "if_value"])]
    pub in_steps: bool,
    #[command(flatten)]
    pub condition: ConditionArguments,
}

/// The conditions that `set` and `del` share.
#[derive(Args, Clone)]
pub struct ConditionArguments {
    /// Only if the key has this version or tag
    #[arg(long, value_name = "VERSION", conflicts_with = "if_value")]
    if_version: Option<Version>,
    /// Only if the key has this value
    #[arg(long, value_name = "OLD", allow_hyphen_values = true)]
    if_value: Option<String>,
}

/// `coracle client list`.
#[derive(Args, Clone, Debug)]
pub struct ListArguments {
    /// How the keys start [default: all keys]
    #[arg(default_value = "", hide_default_value = true, allow_negative_numbers = true)]
    pub prefix: String,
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

/// `coracle client watch`.
#[derive(Args, Clone, Debug)]
pub struct WatchArguments {
    /// How the keys start [default: all keys]
    #[arg(default_value = "", hide_default_value = true, allow_negative_numbers = true)]
    pub prefix: String,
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
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    pub exec: Option<String>,
}

/// `coracle client lease`.
#[derive(Clone, Debug, Subcommand)]
pub enum LeaseRequest {
    /// Create a lease, and print its id
    Grant {
        /// How long it lasts without a renewal
        #[arg(value_name = "TIME", value_parser = duration::parse_seconds)]
        ttl: Duration,
    },
    /// Renew a lease until interrupted, or while a command runs
    KeepAlive {
        /// The id from `lease grant`
        id: u64,
        /// The command, after --. The lease is revoked when it ends
        #[arg(allow_negative_numbers = true)]
        command: Vec<String>,
    },
    /// End a lease now
    Revoke {
        /// The id from `lease grant`
        id: u64,
    },
}

impl SetArguments {
    /// The key's lifetime.
    pub fn life(&self) -> Life {
        let lease = self.lease.map(|id| Life::Lease(LeaseId(id)));
        self.ttl.map(expires_after).or(lease).unwrap_or_default()
    }
}

impl ConditionArguments {
    /// The condition, if one was given.
    pub fn precondition(self) -> Option<Precondition> {
        let value = self.if_value.map(|value| Precondition::Value(value.into_bytes()));
        self.if_version.map(Precondition::from).or(value)
    }
}

const USAGE: &str = "coracle client [OPTIONS] <COMMAND>
       coracle client [OPTIONS] <INTEGER> <INTEGER>
       coracle client [OPTIONS] --retry <TOKEN>";
const SET_USAGE: &str = "coracle client set [OPTIONS] <KEY> <VALUE>
       coracle client set [OPTIONS] <--stdin|--file <FILE>> <KEY>";
