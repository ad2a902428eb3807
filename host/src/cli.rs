//! The command line.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, Parser, Subcommand};
use log::LevelFilter;

use crate::bench::{BenchArguments, FloorArguments};
#[cfg(feature = "zeromq")]
use crate::broker::BrokerArguments;
use crate::client::{ANYWHERE, ClientArguments, OF_SET};
use crate::cluster::ClusterArguments;
use crate::environment;
#[cfg(target_os = "linux")]
use crate::hold::GuardArguments;
use crate::hold::HoldArguments;
use crate::holds::HoldsArguments;
use crate::inspect::InspectArguments;
use crate::is_leader::IsLeaderArguments;
use crate::key::KeyArguments;
use crate::manual::{CompletionsArguments, ManualArguments};
use crate::member::{MemberArguments, TransferArguments};
use crate::node::NodeArguments;
use crate::recover::RecoverArguments;
use crate::status::StatusArguments;

/// A Raft cluster over UDP
///
/// The nodes replicate an integer and a key-value store. A command is answered once a majority of
/// the nodes has it. Without a key (see `coracle key`) use trusted networks only.
#[derive(Parser)]
#[command(name = "coracle", version, after_help = AFTER_HELP)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub action: Action,
    /// Log level for standard error, with times in UTC: off, error, warn, info, debug or trace
    /// [default: that of RUST_LOG, or else error for `cluster` and warn for all other commands]
    #[arg(long, global = true, value_name = "LEVEL")]
    pub log: Option<LevelFilter>,
    /// Keys that seal the datagrams of this cluster: see `coracle key` [default: the file in
    /// CORACLE_KEY_FILE; without one nothing is sealed]
    #[arg(long, global = true, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
}

impl Action {
    /// Whether it uses the keys of a cluster, if there are any.
    pub const fn uses_keys(&self) -> bool {
        match self {
            Self::Key(arguments) => !arguments.is_new(),
            _ => !matches!(
                self,
                Self::Holds(_)
                    | Self::Inspect(_)
                    | Self::Floor(_)
                    | Self::Completions(_)
                    | Self::Manual(_)
            ),
        }
    }
}

/// What `coracle` can do.
#[derive(Subcommand)]
pub enum Action {
    /// Start a cluster on this machine, with a prompt
    ///
    /// Commands at the prompt change the replicated state (add 5, set KEY VALUE), show it (get,
    /// status), cause faults (kill, pause, partition, loss) and change the members (join, remove).
    /// `help` lists all of them. They can also come from a pipe. The nodes end with the prompt.
    Cluster(ClusterArguments),
    /// Run one node of a cluster
    ///
    /// There are three ways to name the nodes:
    ///
    ///   coracle node -m 8001 -o 8002 8003
    ///   coracle node --id 1 --listen HOST:PORT --peer 2=HOST:PORT --peer 3=HOST:PORT
    ///   coracle node --config FILE 0
    ///
    /// In the first form all nodes run on this machine, and the port of each is its id. In the
    /// other two they run on any machines.
    ///
    /// The node reads commands for its integer from standard input, one a line: add N, sub N, mul N
    /// and get. An empty line or the end of input ends it. With --no-console it reads none.
    ///
    /// Without --data-dir nothing is stored. A new cluster forms when all of its nodes are running;
    /// with --data-dir and --first-start a majority is enough.
    #[command(verbatim_doc_comment)]
    Node(Box<NodeArguments>),
    /// Run one node for a test bench that carries all datagrams through its ZeroMQ broker
    ///
    /// The bench starts it, with these options, and asks it for keys. It ends with the bench.
    #[cfg(feature = "zeromq")]
    #[command(name = "zeromq-node")]
    ZeromqNode(BrokerArguments),
    /// Send one command to a cluster
    ///
    ///   add N, sub N, mul N, get   change the integer, or show it
    ///   5 3                        add two integers up, as an entry of the log
    ///   set KEY VALUE              set a key; with conditions, for a time or as long as a lease
    ///   get KEY, del KEY           show a key's value, or delete it
    ///   list [PREFIX]              show all keys that begin with PREFIX, as they were at one moment
    ///   watch [PREFIX]             print each change of these keys, until it is ended
    ///   txn                        do several things together or not at all; see below
    ///   lease grant TIME           begin a lease, and print its id. Keys that are set with it end with it
    ///   lease keep-alive ID        keep it alive until this is ended
    ///   lease keep-alive ID -- COMMAND...
    ///                              keep it alive while a command runs, and end it behind that
    ///   lease revoke ID            end it
    ///
    /// Any node can be asked: the client finds the leader. The options of set stand before its key: what
    /// stands behind the key is the value, also with a hyphen. Behind -- nothing is an option.
    ///
    /// txn reads lines from standard input, first what must hold, then what is done:
    ///
    ///   if-absent KEY, if-present KEY, if-version KEY VERSION, if-value KEY VALUE
    ///   set [--ttl TIME | --lease ID] KEY VALUE, del KEY
    ///
    /// Exit status:
    ///   0  the command was done
    ///   1  it was refused or is wrong, and nothing happened
    ///   2  with --raw or --json: the key of a get is not set. The lease to keep alive has ended
    ///   3  the outcome is unknown: the command may have taken effect, or may still do so. Then a token is
    ///      printed. `coracle client --retry TOKEN` asks again, and the command takes effect only once
    ///   4  the command was done, but its answer could not be written
    ///   5  a condition did not hold, and nothing happened
    ///   6  the changes to be watched are forgotten
    #[command(verbatim_doc_comment)]
    Client(ClientArguments),
    /// Run a command while this machine holds a lock, and on no other machine meanwhile
    ///
    ///   coracle hold NAME -- COMMAND ARGUMENTS
    ///   coracle hold --list
    ///
    /// Waits for the lock, first come, first served. Then runs the command, with the name of the
    /// lock in CORACLE_LOCK, and in CORACLE_TOKEN a number that grows from holder to holder. When
    /// the cluster does not answer any more, the command gets SIGTERM, and the kernel kills it
    /// before the lock can be another's. Signals are passed on to the command.
    ///
    /// Exit status: that of the command, or 128 and the number of the signal that has ended it.
    /// Without it:
    ///   1    an error
    ///   2    the lock was lost, so that the command was ended
    ///   5    with --try or --wait: the lock was not free in time, and nothing happened
    ///   125  the guard of the command has failed
    ///   126  the command cannot be run
    ///   127  the command is not there
    #[command(verbatim_doc_comment)]
    Hold(Box<HoldArguments>),
    /// Say whether this machine holds a lock now
    ///
    /// For health checks, and for the `vrrp_script` of keepalived. It asks nobody: `coracle hold` keeps a
    /// file about each lock that it holds. A lock counts as held until `hold` would ask its command to end.
    ///
    /// Exit status: 0 when the lock is certainly held; 2 when it is not; 1 when that is not certain, as
    /// when the file cannot be read.
    Holds(HoldsArguments),
    /// Print True if a node leads, or else False
    ///
    /// Exit status: 0 with an answer, 1 without one.
    #[command(name = "is-leader")]
    IsLeader(IsLeaderArguments),
    /// Show the state of a running node
    ///
    /// Shows its role, term, log, limits and counters, and for a leader the progress of each
    /// follower.
    ///
    /// Exit status: 0 with an answer, 1 without one.
    Status(StatusArguments),
    /// Make a key for a cluster, or one of it that may do less
    ///
    ///   coracle key new > cluster.key
    ///   coracle key client --key-file cluster.key > client.key
    ///
    /// With the same key file, nodes and clients seal what they send: nobody else can read, change or
    /// forge it. Nodes need the first key. That of an operator may also change members, and that of a
    /// client may only use the cluster.
    #[command(verbatim_doc_comment)]
    Key(KeyArguments),
    /// Check the data directory of a stopped node, and show what it holds
    ///
    /// Checks every byte that counts and changes nothing. For a running node use `coracle status`.
    ///
    /// Exit status: 0 when a node can continue from the directory; 1 when it is missing, empty, in
    /// use, of another version or damaged. For damage the error names the file and the offset.
    Inspect(InspectArguments),
    /// Start a new cluster from one survivor after a majority is permanently lost
    ///
    /// The survivor is the data directory of a stopped node or, in a cluster that stores nothing, a
    /// running node. Choose the one whose last entry has the highest term, and among these the
    /// highest index. The command shows what the survivor holds and what may be lost, and asks for
    /// a yes. Then the survivor is a cluster of its own, and other nodes join it with empty
    /// directories. Never start another node of the old cluster with its old data again.
    ///
    /// Exit status: 0 when it is done; 1 when nothing was changed; 2 without a yes; 3 when the
    /// outcome is unknown: look with `coracle inspect` or `coracle status`; 4 when it is done, but
    /// the answer could not be written.
    Recover(RecoverArguments),
    /// Show or change the members of a cluster
    ///
    /// Any node can be asked: the command finds the leader. A cluster that stores nothing keeps the
    /// voters it was formed with; only learners can be added and removed.
    ///
    /// Exit status: 0 when it is done; 1 when it was refused and nothing happened; 3 when the
    /// outcome is unknown, or a replacement is only partly done; 4 when it is done, but the answer
    /// could not be written.
    Member(MemberArguments),
    /// Make another node the leader
    ///
    /// The leader brings that node up to date and has it elected at once, without an election
    /// timeout.
    ///
    /// Exit status: 0 when that node leads; 1 when nothing happened; 3 when the outcome is unknown;
    /// 4 when that node leads, but the answer could not be written.
    Transfer(TransferArguments),
    /// Measure a cluster on this machine
    ///
    /// Starts nodes, and beside them processes that exchange datagrams of the same lengths without
    /// Raft: the floor. Both take turns, and times are medians of the turns. Nothing is stored,
    /// unless --data-dir is given; then a loop that appends and syncs takes turns too.
    Bench(BenchArguments),
    /// Print what a shell needs to complete commands and options
    ///
    /// The packages have it for bash, fish and zsh. Elsewhere, this is for the current bash:
    ///
    ///   source <(coracle completions bash)
    #[command(verbatim_doc_comment)]
    Completions(CompletionsArguments),
    /// Write the manual's pages into a directory
    #[command(hide = true)]
    Manual(ManualArguments),
    /// One process of those that run the command of `hold`
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    Guard(GuardArguments),
    /// One process of what `bench` measures clusters against
    #[command(hide = true)]
    Floor(FloorArguments),
}

impl Cli {
    /// Reads the command line. Wrong usage ends the program: with status 1 for `client`, for which
    /// users expect that, and with 2 for all other commands.
    pub fn read() -> Self {
        let words = environment::complete(Self::command, std::env::args_os().collect());
        let words = words.unwrap_or_else(|why| refuse("node", why));
        Self::try_parse_from(parted(&words)).unwrap_or_else(|error| {
            if place_of_client(&words).is_none() || !error.use_stderr() {
                error.exit();
            }
            // Without standard error the message is lost.
            let _printed = error.print();
            std::process::exit(1)
        })
    }
}

/// The words in the order in which options can be told from a key and its value.
fn parted(words: &[OsString]) -> Vec<OsString> {
    place_of_client(words).map_or_else(|| words.to_vec(), |client| part_operands(words, client))
}

/// Where the command line says `client`, if that is its subcommand.
fn place_of_client(words: &[OsString]) -> Option<usize> {
    let command = Cli::command();
    let is_verb =
        |word: &OsString| command.get_subcommands().any(|verb| verb.get_name() == word.as_os_str());
    let (place, verb) = words.iter().enumerate().skip(1).find(|(_, word)| is_verb(word))?;
    (verb == "client").then_some(place)
}

/// Puts the options of `client set` first, and `--` between them and the key and its value: these
/// may begin with a hyphen. Other commands stay as they are. Other names of options are options only
/// where no key or value is due, and the options of `set` itself stand before the key.
fn part_operands(words: &[OsString], client: usize) -> Vec<OsString> {
    let mut command = Cli::command();
    command.build();
    let option = |word: &OsString, is_operand_due: bool| {
        let name = word.to_str()?.split('=').next()?;
        let arguments = command.find_subcommand("client")?.get_arguments();
        let is_meant = |argument: &&Arg| {
            let long = argument.get_long().map(|long| format!("--{long}"));
            let short = argument.get_short().map(|short| format!("-{short}"));
            let aliases = argument.get_all_aliases().filter(|_| !is_operand_due);
            let mut aliases = aliases.unwrap_or_default().into_iter();
            long.as_deref() == Some(name)
                || short.as_deref() == Some(name)
                || aliases.any(|alias| name.strip_prefix("--") == Some(alias))
        };
        arguments.into_iter().find(is_meant).map(|argument| argument.get_action().takes_values())
    };
    let (before, after) = words.split_at(client + 1);
    let (mut options, mut operands) = (before.to_vec(), vec![OsString::from("--")]);
    let mut after = after.iter().cloned();
    while let Some(word) = after.next() {
        if word == "--" {
            operands.extend(after);
            break;
        }
        let is_set = operands.get(1).is_some_and(|verb| verb == "set");
        let is_operand = is_set && !is_option_of_set(&word, operands.len() > 2);
        match option(&word, is_set && operands.len() < 4).filter(|_| !is_operand) {
            Some(takes_value) => {
                let is_whole = !takes_value || word.to_string_lossy().contains('=');
                options.push(word);
                options.extend(if is_whole { None } else { after.next() });
            }
            None => operands.push(word),
        }
    }
    if operands.get(1).is_none_or(|verb| verb != "set") {
        return words.to_vec();
    }
    options.extend(operands);
    options
}

fn is_option_of_set(word: &OsStr, has_key: bool) -> bool {
    let word = word.to_string_lossy();
    let name = word.split('=').next().unwrap_or_default();
    ANYWHERE.contains(&name) || !has_key && OF_SET.contains(&name)
}

/// Ends the program as clap does when the arguments of a subcommand make no sense.
pub fn refuse(subcommand: &str, why: String) -> ! {
    let mut command = Cli::command();
    command.build();
    let command = command.find_subcommand_mut(subcommand).cloned().unwrap_or_default();
    command.bin_name(format!("coracle {subcommand}")).error(ErrorKind::ValueValidation, why).exit()
}

const AFTER_HELP: &str = "\
Exit status: 0 success; 1 failure; 2 wrong usage (for `client`: 1); 3 outcome unknown; 4 done, but
the answer could not be written; 130 ended by a signal (for `node`: by a second one).";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_of_one_piece() {
        Cli::command().debug_assert();
    }

    /// The arguments of a command in a block of code.
    fn arguments(line: &str) -> Option<&str> {
        let (before, arguments) = line.split_once("coracle ")?;
        let is_command = ["$ ", "$ sudo ", "", "ExecStart=/usr/bin/", "ExecStart=/usr/local/bin/"]
            .contains(&before.trim_start());
        let end = [" | ", "; ", " > ", " 2>", " #", " &"]
            .iter()
            .filter_map(|end| arguments.find(end))
            .min();
        // A line of a Cargo.toml is none.
        let is_command = is_command && !arguments.starts_with('=');
        is_command.then(|| &arguments[..end.unwrap_or(arguments.len())])
    }

    /// The tests of processes run them; here a mistake is found in a moment, and named.
    #[test]
    fn every_command_of_the_pages_is_understood() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut paths = vec![root.join("README.md"), root.join("docs")];
        let mut pages = Vec::new();
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if path.extension().is_some_and(|it| it == "md") {
                pages.push(path);
            }
        }
        let mut count = 0;
        for path in pages {
            let page = std::fs::read_to_string(&path).unwrap().replace("\\\n", "");
            let blocks = page.split("```").skip(1).step_by(2);
            for arguments in blocks.flat_map(str::lines).filter_map(arguments) {
                // A variable of the shell or of systemd stands for a number.
                let word =
                    |word: &str| if word.starts_with(['$', '%']) { "7" } else { word }.into();
                // What stands in quotes is one word.
                let parts = arguments.split('\'').enumerate().map(|(place, part)| {
                    if place % 2 == 1 { part.replace(' ', "_") } else { part.to_owned() }
                });
                let joined: String = parts.collect();
                let words = ["coracle"].into_iter().chain(joined.split_whitespace());
                let words: Vec<OsString> = words.map(word).collect();
                let parsed = Cli::try_parse_from(parted(&words)).map(|_| ());
                assert!(parsed.is_ok(), "{}: {arguments}: {parsed:?}", path.display());
                count += 1;
            }
        }
        assert!(count > 50, "{count}");
    }

    #[test]
    fn only_options_of_a_client_are_options_beside_a_key() {
        let parted = |line: &str| {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            parted(&words).join(OsStr::new(" ")).into_string().unwrap()
        };
        for (line, expected) in [
            ("c client set k --flag=1", "c client -- set k --flag=1"),
            (
                "c --log info client set k -v --timeout 1s",
                "c --log info client --timeout 1s -- set k -v",
            ),
            ("c client --servers=a:1 set --k v", "c client --servers=a:1 -- set --k v"),
            ("c client --server a:1 set k -v", "c client --server a:1 -- set k -v"),
            ("c client set k -v --server a:1", "c client --server a:1 -- set k -v"),
            ("c client set --stdin --json k", "c client --stdin --json -- set k"),
            ("c client set --file f k --timeout 1s", "c client --file f --timeout 1s -- set k"),
            ("c client set k --json", "c client -- set k --json"),
            ("c client set k --ttl", "c client -- set k --ttl"),
            ("c client set --keys k", "c client -- set --keys k"),
            ("c client set k --from=3", "c client -- set k --from=3"),
            (
                "c client set --if-absent --ttl 3s k --lease",
                "c client --if-absent --ttl 3s -- set k --lease",
            ),
            ("c client set --if-value --old k v", "c client --if-value --old -- set k v"),
            ("c client set --if-absent -- --k --v", "c client --if-absent -- set --k --v"),
            ("c client set k --server", "c client -- set k --server"),
            ("c client set k -- --log", "c client -- set k --log"),
            ("c client set --help", "c client --help -- set"),
            ("c client --frob get", "c client --frob get"),
            ("c client --timeout set get", "c client --timeout set get"),
            ("c node --frob set", "c node --frob set"),
        ] {
            assert_eq!(parted(line), expected);
        }
    }
}
