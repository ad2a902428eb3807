//! Witness options of a node.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use coracle_server::{Server, ThreadMachine};

/// The options as clap parses them.
#[derive(Args, Clone, Copy, Debug)]
struct ParsedOptions {
    /// Run as a witness, which votes but holds no data, so that two servers survive the loss of one
    ///
    /// A witness needs under 2 MB of memory and, with --data-dir, 72 KiB of disk. It never leads,
    /// and ignores standard input. At most half of the voters may be witnesses.
    #[arg(long, help_heading = HEADING)]
    witness: bool,
    /// With a witness, accept commands only while this many servers can store them
    ///
    /// By default one server continues with the witness, and new commands have a single copy until
    /// another returns. With --copies 2, clients wait instead. Use the same value on all servers.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u8).range(1..=16),
        help_heading = HEADING
    )]
    copies: u8,
}

/// The witness options, and any given option that does not apply to a witness. Parse these first:
/// parsing consumes the matches of the others.
#[derive(Clone, Copy, Debug)]
pub struct WitnessArguments {
    options: ParsedOptions,
    /// An option that does not apply, and the reason.
    conflict: Option<(&'static str, &'static str)>,
}

impl WitnessArguments {
    /// Whether the node votes without data.
    pub const fn is_witness(&self) -> bool {
        self.options.witness
    }

    /// Refuses options that do not apply to a witness.
    pub fn check(&self) -> Result<(), String> {
        self.conflict.map_or(Ok(()), |(option, why)| {
            Err(format!("{option} cannot be used with --witness: a witness {why}"))
        })
    }

    /// Applies these options.
    pub fn apply<M: ThreadMachine>(&self, server: Server<M>) -> Server<M> {
        server.least_copies(self.options.copies)
    }
}

impl Args for WitnessArguments {
    fn augment_args(command: Command) -> Command {
        ParsedOptions::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        ParsedOptions::augment_args_for_update(command)
    }
}

impl FromArgMatches for WitnessArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let options = ParsedOptions::from_arg_matches(matches)?;
        // A program without a feature lacks its options.
        let is_given = |id: &str| {
            matches.ids().any(|known| known == id)
                && matches.value_source(id) == Some(ValueSource::CommandLine)
        };
        let conflict = SERVER_OPTIONS.iter().find(|(id, ..)| options.witness && is_given(id));
        Ok(Self { options, conflict: conflict.map(|(_, option, why)| (*option, *why)) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.options.update_from_arg_matches(matches)
    }
}

/// The options that a witness refuses: clap's id, the flag and the reason.
const SERVER_OPTIONS: [(&str, &str, &str); 19] = [
    ("init", "--init_value", HOLDS_NOTHING),
    ("log_bytes", "--log-bytes", HAS_NO_LOG),
    ("log_entries", "--log-entries", HAS_NO_LOG),
    ("window", "--window", HAS_NO_LOG),
    ("command_bytes", "--command-bytes", HAS_NO_LOG),
    ("snapshot_chunks", "--snapshot-chunks", HAS_NO_LOG),
    ("sessions", "--sessions", HOLDS_NOTHING),
    ("pending", "--pending", HOLDS_NOTHING),
    ("store_keys", "--store-keys", HOLDS_NOTHING),
    ("store_bytes", "--store-bytes", HOLDS_NOTHING),
    ("history_bytes", "--history-bytes", HOLDS_NOTHING),
    ("lease", "--lease", "answers no reads"),
    ("priority", "--priority", NEVER_LEADS),
    ("never_lead", "--never-lead", "never leads anyway"),
    ("copies", "--copies", NEVER_LEADS),
    ("learner", "--learner", "is there to vote"),
    ("on_halt", "--on-halt", HOLDS_NOTHING),
    ("etcd", "--etcd", HOLDS_NOTHING),
    ("counted", "--counted", "reads no standard input"),
];
const HOLDS_NOTHING: &str = "holds no data";
const HAS_NO_LOG: &str = "has no log";
const NEVER_LEADS: &str = "never leads";
const HEADING: &str = "Witnesses";
