//! Command-line parsing and the help text of each subcommand.

pub mod manual;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ErrorKind};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use log::LevelFilter;

#[cfg(feature = "bench")]
use crate::bench::{BenchArguments, FloorArguments};
#[cfg(unix)]
use crate::board::BoardArguments;
use crate::cli::manual::{CompletionsArguments, ManualArguments};
use crate::client::{ClientArguments, ContactArguments, Verb};
#[cfg(feature = "zeromq")]
use crate::exercises::broker::BrokerArguments;
use crate::exercises::is_leader::IsLeaderArguments;
#[cfg(linux)]
use crate::hold::GuardArguments;
use crate::hold::HoldArguments;
use crate::hold::holds::HoldsArguments;
use crate::local::cluster::ClusterArguments;
use crate::node::{NodeArguments, environment};
use crate::operate::backup::BackupArguments;
use crate::operate::health::HealthArguments;
#[cfg(feature = "etcd")]
use crate::operate::import::ImportArguments;
use crate::operate::inspect::InspectArguments;
use crate::operate::member::{MemberArguments, TransferArguments};
use crate::operate::recover::RecoverArguments;
use crate::operate::restore::RestoreArguments;
use crate::operate::resume::ResumeArguments;
use crate::operate::status::StatusArguments;
use crate::operate::upgrade::UpgradeArguments;
use crate::os;
#[cfg(all(linux, feature = "service"))]
use crate::service::ServiceArguments;
use crate::settings::config_file::options;
use crate::settings::variables;
#[cfg(feature = "http")]
use crate::setup::certificates::CertificatesArguments;
use crate::setup::config::ConfigArguments;
use crate::setup::init::InitArguments;
use crate::setup::join::JoinArguments;
use crate::setup::key::KeyArguments;
use crate::text::print::complain;

/// A replicated key-value store, locks and service failover for small clusters
///
/// coracle keeps data consistent across a few machines, using Raft over UDP, and keeps serving
/// while a majority of them is up. Try it with `coracle cluster`. For a real cluster, run
/// `coracle init` on one machine and `coracle join` on the others. Then store keys with
/// `coracle client`, or run a service on one machine at a time with `coracle service`.
#[derive(Parser)]
#[command(name = "coracle", version = env!("CORACLE_VERSION"), after_help = AFTER_HELP)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub action: Action,
    /// The options of all subcommands.
    #[command(flatten)]
    pub global: GlobalArguments,
}

/// The options of all subcommands.
#[derive(Args)]
pub struct GlobalArguments {
    /// Log level for standard error: off, error, warn, info, debug or trace [default: RUST_LOG, or
    /// error for `cluster` and warn otherwise]
    #[arg(long, global = true, value_name = "LEVEL", display_order = 901)]
    pub log: Option<LevelFilter>,
    /// Configuration file; see `coracle config` [default: CORACLE_CONFIG,
    /// ~/.config/coracle/coracle.toml or /etc/coracle/coracle.toml]
    #[arg(long, global = true, value_name = "FILE", display_order = 899)]
    pub config_file: Option<PathBuf>,
    /// Key file for encrypting and authenticating datagrams; see `coracle key` [default:
    /// CORACLE_KEY_FILE, or the configuration file's]
    #[arg(long, global = true, value_name = "FILE", display_order = 900)]
    pub key_file: Option<PathBuf>,
    /// Accept key and token files that all users can read, as Docker and Kubernetes mount them
    /// [default: CORACLE_ALLOW_READABLE_SECRETS]
    #[arg(long, global = true, display_order = 900)]
    pub allow_readable_secrets: bool,
}

impl Action {
    /// The reason that this subcommand cannot run on this system, if any.
    pub const fn unsupported(&self) -> Option<&'static str> {
        match self {
            #[cfg(feature = "bench")]
            Self::Bench(_) if cfg!(not(linux)) => Some("`bench` needs Linux"),
            Self::Init(_) if cfg!(windows) => Some("`init` needs Unix"),
            Self::Join(_) if cfg!(windows) => Some("`join` needs Unix"),
            #[cfg(feature = "zeromq")]
            Self::ZeromqNode(_) if cfg!(windows) => Some("`zeromq-node` needs Unix"),
            _ => None,
        }
    }

    /// Whether this subcommand reads the key file.
    pub const fn uses_keys(&self) -> bool {
        match self {
            Self::Key(arguments) => !arguments.is_new(),
            #[cfg(feature = "bench")]
            Self::Floor(_) => false,
            #[cfg(unix)]
            Self::Board(arguments) => arguments.uses_keys(),
            #[cfg(feature = "http")]
            Self::Certificates(_) => false,
            #[cfg(feature = "etcd")]
            Self::Import(_) => false,
            _ => !matches!(
                self,
                Self::Holds(_)
                    | Self::Inspect(_)
                    | Self::Restore(_)
                    | Self::Completions(_)
                    | Self::Manual(_)
            ),
        }
    }
}

/// The subcommands. Their doc comments are the help text.
#[derive(Subcommand)]
pub enum Action {
    /// Start a local cluster with an interactive prompt
    ///
    /// The prompt can change the replicated state (add 5, set KEY VALUE), show it (get, status),
    /// inject faults (kill, pause, partition, loss) and change the members (join, remove). `help`
    /// lists all commands. Input may come from a pipe. The nodes exit with the prompt.
    Cluster(ClusterArguments),
    /// Create a cluster on this machine, and print an invitation for the others
    ///
    /// Writes a new key, the configuration file and the node's data. As root with systemd it also
    /// starts the node as coracle.service; otherwise start it with `coracle node`.
    ///
    /// Standard output has only the invitation, which contains the key. It is safe to repeat this
    /// command: a machine that is set up keeps its cluster, even if it has lost its data.
    Init(InitArguments),
    /// Add this machine to a cluster, as a server or a witness
    ///
    /// Reads an invitation from `coracle init` or `coracle invite`, and writes the key and the
    /// configuration file. As root with systemd it also starts the node as coracle.service, and
    /// waits until it is a member; otherwise start it with `coracle node`.
    ///
    /// It is safe to repeat this command. A machine that was wiped takes its old place if it has
    /// the same name and address. With the invitation of a cluster that was restored or recovered, a
    /// machine of the old one sets its data aside and joins. It also repairs a machine whose data is
    /// damaged, or that has missed a key rotation.
    Join(JoinArguments),
    /// Print an invitation for `coracle join`
    ///
    /// It contains the cluster's key, and is valid until that is rotated. Keep it secret.
    Invite,
    /// Check the configuration file
    ///
    /// `coracle init` and `coracle join` write it. The node and the other commands read it, and
    /// flags and the environment override it:
    ///
    ///   version = 1
    ///   name = "a"                 # this machine; omit it if it runs no node
    ///   key-file = "cluster.key"   # paths are relative to this file
    ///
    ///   [node]                     # options of `coracle node`
    ///   profile = "lan"
    ///
    ///   [machines]
    ///   a = { id = 1, address = "10.0.0.1:9000" }
    ///   w = { id = 3, address = "10.0.0.3:9000", witness = true }
    #[command(verbatim_doc_comment)]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are TOML's")]
    Config(ConfigArguments),
    /// Run one node of a cluster
    ///
    /// After `coracle init` or `coracle join` it needs no options, and runs as a service. Otherwise
    /// name the nodes on the command line, in a file, or by local ports as in raft-homework:
    ///
    ///   coracle node --id 1 --listen HOST:PORT --peer 2=HOST:PORT,3=HOST:PORT --data-dir DIR
    ///   coracle node --config FILE 0 --data-dir DIR
    ///   coracle node -m 8001 -o 8002 8003
    ///
    /// The node reads add N, sub N, mul N and get from standard input, and exits on an empty line
    /// or the end of input. Use --no-console to run it as a service.
    ///
    /// A node needs --data-dir or --memory and, unless it listens on loopback, --key-file or --plain.
    /// A new cluster forms once all its nodes are running, or a majority with --first-start.
    /// Off loopback, a cluster of one node with a directory is created with --found.
    #[command(verbatim_doc_comment)]
    Node(Box<NodeArguments>),
    /// Run a node under chistributed's ZeroMQ broker
    ///
    /// The broker starts the node with these options and relays all its traffic. The node exits
    /// with the broker.
    #[cfg(feature = "zeromq")]
    #[command(name = "zeromq-node")]
    ZeromqNode(BrokerArguments),
    /// Send one command to a cluster
    ///
    /// Any node will do: the client finds the leader. The options of a command follow its name, and
    /// `coracle client COMMAND --help` lists them.
    ///
    /// Exit status:
    ///   0  done
    ///   1  refused or invalid; nothing happened
    ///   2  the key is not set (get with --raw or --json), or the kept-alive lease has ended
    ///   3  outcome unknown: the command may have taken effect, or still may. Pass the printed
    ///      token to `coracle client --retry`, and it takes effect only once
    ///   4  done, but the answer could not be written
    ///   5  a condition failed; nothing happened
    ///   6  the history to watch is gone
    #[command(verbatim_doc_comment)]
    Client(Box<ClientArguments>),
    /// Fail over systemd units, commands and virtual addresses between machines
    ///
    ///   coracle service add shop --address 10.0.0.100/24 --unit shop.service
    ///   coracle service list
    ///   coracle service move shop
    ///
    /// A service is active on one machine at a time. If that machine dies or is cut off, its
    /// processes and addresses are gone before another machine starts them.
    #[cfg(all(linux, feature = "service"))]
    #[command(verbatim_doc_comment)]
    Service(ServiceArguments),
    /// Run a command on one machine at a time, under a lock
    ///
    ///   coracle hold NAME -- COMMAND ARGUMENTS
    ///   coracle hold --list
    ///
    /// Queues for the lock, then runs the command with the lock's name in CORACLE_LOCK and an
    /// increasing fencing token in CORACLE_TOKEN. If the cluster stops answering, the command gets
    /// SIGTERM, and the kernel kills it before another machine can take the lock. Signals are
    /// forwarded to the command.
    ///
    /// Exit status: the command's, or 128 plus the signal that ended it. Otherwise:
    ///   1    an error
    ///   2    the lock was lost, and the command was terminated
    ///   5    the lock was not free in time (--try, --wait); nothing happened
    ///   123  --on-loss failed for longer than --on-loss-retry
    ///   124  --on-gain timed out
    ///   125  the command's guard failed
    ///   126  the command cannot be run
    ///   127  the command was not found
    #[command(verbatim_doc_comment)]
    Hold(Box<HoldArguments>),
    /// Check whether this machine holds a lock
    ///
    /// For health checks and keepalived's `vrrp_script`. It only reads a local file that
    /// `coracle hold` maintains. A lock counts as held until `hold` would terminate its command.
    ///
    /// Exit status: 0 if the lock is certainly held; 2 if it is not; 1 if in doubt, such as when
    /// the file is unreadable.
    Holds(HoldsArguments),
    /// Print True if a node is the leader, otherwise False
    ///
    /// Exit status: 0 if the node answered, 1 otherwise.
    #[command(name = "is-leader")]
    IsLeader(IsLeaderArguments),
    /// Check a whole cluster: its members, services, locks and problems
    ///
    /// Shows how many more failures the cluster survives, and what to do about each problem. Any
    /// node will do, and a client key is enough.
    ///
    /// Exit status, as for monitoring plugins: 0 OK; 1 warning; 2 critical; 3 unknown.
    Health(HealthArguments),
    /// Show the state of a running node
    ///
    /// Shows its role, term, log, limits and counters. A leader also shows each follower's
    /// progress.
    ///
    /// Exit status: 0 if the node answered, 1 otherwise.
    Status(StatusArguments),
    /// Create or rotate a cluster key, or derive a restricted one
    ///
    ///   coracle key new > cluster.key
    ///   coracle key client --key-file cluster.key > client.key
    ///
    /// Nodes and clients with a key encrypt and authenticate their datagrams. Nodes need the key
    /// from `key new`. A client key can only use the cluster; an operator key can also change its
    /// members.
    #[command(verbatim_doc_comment)]
    Key(KeyArguments),
    /// Issue TLS certificates for servers and clients, from an authority of your own
    ///
    ///   coracle certificates pki --server a=10.0.0.1,localhost --client backend
    ///
    /// The first call creates the authority, ca.crt and ca.key, which lasts 20 years. Later calls
    /// use it, and replace the certificates that they name. Nodes take a server's files with
    /// --http-cert and --http-key, and ca.crt with --http-client-ca. Keep ca.key secret.
    #[cfg(feature = "http")]
    #[command(verbatim_doc_comment)]
    Certificates(CertificatesArguments),
    /// Save a consistent copy of a running cluster's store
    ///
    /// One node freezes its state and keeps serving. The file has every change that was
    /// acknowledged before the command started, and a checksum. It replaces FILE only when it is
    /// complete, and only its owner can read it. If FILE is an intact backup of another cluster,
    /// or is neither empty nor a backup, it is kept under another name. Check the backup with
    /// `coracle inspect`.
    ///
    /// Exit status: 0 saved; 1 not saved; 4 saved, but the answer could not be written.
    Backup(BackupArguments),
    /// Copy a running etcd into a backup, to move from it to coracle
    ///
    /// Stop the clients of etcd, run this, and pass FILE to `coracle restore`. It only reads from
    /// etcd, and copies all keys of the v3 API as of one revision. They keep their revisions and
    /// versions. Their leases run out after the restore, and cannot be renewed. Users, roles and
    /// earlier revisions are not copied.
    ///
    /// FILE is the output, and may exist only if it is empty or a backup. To import a snapshot of
    /// etcd, serve it from a temporary etcd; given a snapshot as FILE, the command explains how.
    ///
    /// No file is written if a key without a lease changes during the copy, or if anything exceeds
    /// the limits of coracle. To find the latter out in advance, run the command while the clients
    /// still work.
    ///
    /// Exit status: 0 saved; 1 not saved; 4 saved, but the answer could not be written.
    #[cfg(feature = "etcd")]
    Import(ImportArguments),
    /// Create a new cluster from a backup
    ///
    /// Run `systemctl disable --now coracle` on all other machines, witnesses too. Then run this on
    /// one server, which may be new. It becomes the only member, and prints an invitation like
    /// `coracle init`. Then run `coracle join` on the other machines, which sets their old data
    /// aside. Versions continue far above the old ones.
    ///
    /// With --data-dir and no option for a machine, it only writes that directory, for a node that
    /// is started with flags.
    ///
    /// Exit status: 0 done; 1 nothing was restored; 3 the directory is incomplete; 4 done, but the
    /// answer could not be written.
    Restore(RestoreArguments),
    /// Verify a stopped node's data directory, or a backup, and show its contents
    ///
    /// Changes nothing. For a running node, use `coracle status`.
    ///
    /// Exit status: 0 if a node could start from it; 1 if it is missing, empty, in use, from
    /// another version or damaged. For damage in a directory, the error names the file and offset.
    Inspect(InspectArguments),
    /// Start a new cluster from one survivor after a majority is permanently lost
    ///
    /// The survivor is this machine, a stopped node's data directory, or a running node that stores
    /// nothing. Choose the one whose last entry has the highest term, then the highest index. The
    /// command shows what may be lost and asks for confirmation. The survivor then forms its own
    /// cluster, which the other machines enter with `coracle join`. First run
    /// `systemctl disable --now coracle` on those, witnesses too.
    ///
    /// Exit status: 0 done; 1 nothing changed; 2 not confirmed; 3 outcome unknown (check with
    /// `coracle inspect` or `coracle status`); 4 done, but the answer could not be written.
    Recover(RecoverArguments),
    /// Let a node run again that has stopped for a restored or recovered cluster
    ///
    /// Use it to take back a mistaken `restore` or `recover`. First stop all nodes of the cluster
    /// that it has made, because that one never stops this node again. Then run this on each
    /// machine whose node has stopped.
    Resume(ResumeArguments),
    /// Show or change the members of a cluster
    ///
    /// Any node will do: the command finds the leader. A cluster that stores nothing keeps its
    /// original voters, and can only add and remove learners.
    ///
    /// Exit status: 0 done; 1 refused, and nothing happened; 3 outcome unknown, or a replacement
    /// done in part; 4 done, but the answer could not be written.
    Member(MemberArguments),
    /// Set up a microcontroller as a witness, over its serial port
    ///
    /// The board must run coracle's witness firmware. That firmware has so far run only in an
    /// emulator, not on a physical board.
    ///
    /// Exit status: 0 done; 1 refused, and nothing happened; 3 done in part; 4 done, but the answer
    /// could not be written.
    #[cfg(unix)]
    Board(BoardArguments),
    /// Transfer leadership to another node
    ///
    /// The leader brings the node up to date, and the node is elected without waiting for a
    /// timeout.
    ///
    /// Exit status: 0 the node leads; 1 nothing happened; 3 outcome unknown; 4 the node leads, but
    /// the answer could not be written.
    Transfer(TransferArguments),
    /// Finish the upgrade of a cluster, which ends the way back to the previous release
    ///
    /// Run it once all servers have the new program, and you no longer want to roll back. It
    /// switches the cluster to wide sessions, which carry many commands at once. Every server must
    /// be running. The command asks for confirmation, and it is safe to repeat. A new cluster
    /// switches by itself.
    ///
    /// Exit status: 0 the cluster has wide sessions; 1 refused, and nothing happened; 2 not
    /// confirmed; 3 outcome unknown; 4 done, but the answer could not be written.
    Upgrade(UpgradeArguments),
    /// Benchmark a cluster on this machine
    ///
    /// Alternates between a cluster and a baseline, the floor, which exchanges datagrams of the
    /// same sizes without Raft. Times are medians of those turns. With --data-dir the nodes are
    /// durable, and a bare append-and-sync loop is measured too.
    #[cfg(feature = "bench")]
    Bench(BenchArguments),
    /// Print shell completions
    ///
    /// The packages install them for bash, fish and zsh. To load them into the current bash:
    ///
    ///   source <(coracle completions bash)
    #[command(verbatim_doc_comment)]
    Completions(CompletionsArguments),
    /// Write the man pages into a directory
    #[command(hide = true)]
    Manual(ManualArguments),
    /// Supervise the command of `hold`
    #[cfg(linux)]
    #[command(hide = true)]
    Guard(GuardArguments),
    /// Run one baseline process for `bench`
    #[cfg(feature = "bench")]
    #[command(hide = true)]
    Floor(FloorArguments),
}

impl Cli {
    /// Parses the command line. Exits on wrong usage, with status 1 for `client`, 3 for `health`
    /// and 2 otherwise.
    pub fn read() -> Self {
        let words = environment::complete(Self::command, os::env::args_os().collect());
        let mut words = words.unwrap_or_else(|why| refuse("node", why));
        let file = options::complete(&mut words).unwrap_or_else(|why| {
            complain(format_args!("error: {why}"));
            os::process::exit(1)
        });
        let mut cli = Self::from_words(&words).unwrap_or_else(|error| {
            let error = match subcommand(&words) {
                Some((place, verb)) if verb == "node" && place + 1 == words.len() => {
                    explain_bare_node(&error)
                }
                _ => explain_subcommand(error),
            };
            let status = match subcommand(&words) {
                Some((_, verb)) if verb == "client" && error.use_stderr() => 1,
                Some((_, verb)) if verb == "health" && error.use_stderr() => 3,
                _ => error.exit_code(),
            };
            exit(&error, status)
        });
        let read = match &mut cli.action {
            Action::Node(node) => {
                node.file = file;
                node.read_variables(&variables::own).map_err(|why| ("node", why))
            }
            #[cfg(feature = "http")]
            Action::Cluster(cluster) => {
                cluster.http.read_variables(&variables::own).map_err(|why| ("cluster", why))
            }
            _ => Ok(()),
        };
        read.unwrap_or_else(|(verb, why)| refuse(verb, why.to_string()));
        cli
    }

    /// Parses a complete command line.
    ///
    /// # Errors
    /// On wrong usage, or if the help is asked for.
    pub fn from_words(words: &[OsString]) -> Result<Self, clap::Error> {
        let mut cli = Self::try_parse_from(words)?;
        if let Action::Client(client) = &mut cli.action
            && let Some(Verb::Set(set)) = &mut client.command.verb
            && let Some(key) = set.unparsed.first()
        {
            if key.starts_with('-') && !key[1..].bytes().all(|it| it.is_ascii_digit()) {
                // It is an option that `set` lacks. Let clap say so, and suggest another. `mut_arg`
                // would change the order of the operands.
                let strict = |it: clap::Arg| {
                    if it.get_id() == "unparsed" {
                        it.allow_hyphen_values(false).allow_negative_numbers(true)
                    } else {
                        it
                    }
                };
                let set = |set: clap::Command| set.mut_args(strict);
                let client = |client: clap::Command| client.mut_subcommand("set", set);
                Self::command().mut_subcommand("client", client).try_get_matches_from(words)?;
            }
            // Status 0 would tell a script that this value was stored.
            let mut options = set.unparsed.iter().skip(1).take_while(|it| *it != "--");
            if options.any(|it| it == "-h" || it == "--help") {
                return Err(clap::Error::raw(ErrorKind::UnknownArgument, HELP_AFTER_KEY));
            }
            let mut parser = AfterKey::command();
            // In the value's position, only an option's full name counts as an option.
            if set.unparsed.get(1).is_some_and(|word| word.starts_with("--server")) {
                parser = parser.mut_arg("servers", |it| it.alias(None));
            }
            let after = AfterKey::from_arg_matches(&parser.try_get_matches_from(&set.unparsed)?)?;
            set.operands = [key.clone()].into_iter().chain(after.value).chain(after.more).collect();
            let (contact, global) = (&mut client.contact, &mut cli.global);
            contact.timeout = after.contact.timeout.or(contact.timeout);
            contact.servers.servers =
                after.contact.servers.servers.or(contact.servers.servers.take());
            global.log = after.global.log.or(global.log);
            global.config_file = after.global.config_file.or(global.config_file.take());
            global.key_file = after.global.key_file.or(global.key_file.take());
            global.allow_readable_secrets |= after.global.allow_readable_secrets;
        }
        Ok(cli)
    }
}

/// What follows the key of `client set`, which takes the place of the program's name. It has fewer
/// options than `set`, so that a value such as `--ttl` stays a value.
#[derive(Parser)]
#[command(bin_name = "coracle client set KEY", disable_help_flag = true)]
struct AfterKey {
    #[arg(allow_hyphen_values = true)]
    value: Option<String>,
    #[arg(hide = true, allow_hyphen_values = true)]
    more: Vec<String>,
    #[command(flatten)]
    contact: ContactArguments,
    #[command(flatten)]
    global: GlobalArguments,
}

/// Prints a usage error or the help, and exits.
fn exit(error: &clap::Error, status: i32) -> ! {
    let mut typed = os::env::args_os().map(|word| word.to_string_lossy().into_owned());
    if error.use_stderr() && typed.any(|word| word.contains(char::is_control)) {
        // clap echoes arguments unescaped, mixed with its own colour codes.
        complain(error.render().to_string().trim_end());
    } else {
        // There is nowhere to report a failure to print.
        let _printed = os::print_usage(error);
    }
    os::process::exit(status)
}

/// Points to `init`, which makes the options that clap asks for unnecessary.
fn explain_bare_node(error: &clap::Error) -> clap::Error {
    let usage = error.render().to_string();
    let usage = usage.trim_start_matches("error: ");
    let why = format!(
        "this machine is not set up: run `coracle init` or `coracle join`. Otherwise {usage}"
    );
    clap::Error::raw(error.kind(), why)
}

/// Replaces the error for a subcommand that belongs to `client`, or that this build lacks.
fn explain_subcommand(error: clap::Error) -> clap::Error {
    let unknown = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let (name, feature) = match unknown.as_deref() {
        Some(name @ "zeromq-node") => (name, "zeromq"),
        Some(name @ "import") => (name, "etcd"),
        Some(name @ "bench") => (name, "bench"),
        Some("service") if cfg!(not(linux)) => {
            return clap::Error::raw(ErrorKind::InvalidSubcommand, "`service` needs Linux\n");
        }
        Some("board") if cfg!(windows) => {
            return clap::Error::raw(ErrorKind::InvalidSubcommand, "`board` needs Unix\n");
        }
        Some(name @ "service") if cfg!(not(feature = "service")) => (name, "service"),
        Some(name @ ("get" | "set" | "del" | "list" | "watch" | "txn" | "lease")) => {
            let why = format!("{name} is a command of the client: coracle client {name}\n");
            return clap::Error::raw(ErrorKind::InvalidSubcommand, why);
        }
        _ => return error,
    };
    let why = format!(
        "{name} needs a build with the feature {feature}: \
         cargo install --path host --features {feature},ring\n"
    );
    clap::Error::raw(ErrorKind::InvalidSubcommand, why)
}

/// The subcommand and its position.
fn subcommand(words: &[OsString]) -> Option<(usize, &OsString)> {
    let command = Cli::command();
    let is_verb =
        |word: &OsString| command.get_subcommands().any(|verb| verb.get_name() == word.as_os_str());
    words.iter().enumerate().skip(1).find(|(_, word)| is_verb(word))
}

/// Exits with a clap-style usage error for a subcommand.
pub fn refuse(subcommand: &str, why: String) -> ! {
    let mut command = Cli::command();
    command.build();
    let command = command.find_subcommand_mut(subcommand).cloned().unwrap_or_default();
    let mut command = command.bin_name(format!("coracle {subcommand}"));
    let error = command.error(ErrorKind::ValueValidation, why);
    exit(&error, error.exit_code())
}

const HELP_AFTER_KEY: &str = "for the help, run `coracle client set --help`; to store -h or --help, \
                              put -- before the key; nothing happened\n";
const AFTER_HELP: &str = "\
Exit status: 0 success; 1 failure; 2 wrong usage (for `client`: 1); 3 outcome unknown; 4 done, but
the answer could not be written; 130 ended by a signal (for `node`: by a second one).";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_of_one_piece() {
        Cli::command().debug_assert();
        AfterKey::command().debug_assert();
    }

    #[test]
    fn a_build_without_zeromq_names_the_feature() {
        let refusal = |verb: &str| {
            let without = clap::Command::new("coracle").subcommand(clap::Command::new("node"));
            let error = without.try_get_matches_from(["coracle", verb, "--node-name", "a"]);
            explain_subcommand(error.unwrap_err())
        };
        assert!(refusal("zeromq-node").to_string().contains("--features zeromq"));
        assert_eq!(refusal("zeromq-node").exit_code(), 2);
        assert!(refusal("frob").to_string().contains("unrecognized subcommand 'frob'"));
    }

    #[test]
    fn the_help_of_a_node_begins_with_the_usual_options_and_ends_with_the_exercise() {
        let help = Cli::try_parse_from(["coracle", "node", "-h"]).err().unwrap().to_string();
        let group = |flag: &str| {
            let lists = |group: &&str| group.contains(&format!(" {flag} <"));
            let group = help.split("\n\n").find(lists);
            group.and_then(|it| it.lines().next()).unwrap()
        };
        for flag in ["--id", "--listen", "--peer", "--data-dir", "--key-file"] {
            assert_eq!(group(flag), "Options:", "{flag}");
        }
        assert_eq!(group("--heartbeat"), "Timing:");
        assert_eq!(group("--my_port"), "raft-homework:");
        let is_heading = |line: &&str| line.ends_with(':') && !line.starts_with(' ');
        assert_eq!(help.lines().rfind(is_heading), Some("raft-homework:"));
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
        // Skip dependency lines of a Cargo.toml.
        let is_command = is_command && !arguments.starts_with('=');
        is_command.then(|| &arguments[..end.unwrap_or(arguments.len())])
    }

    /// The process tests run these commands too, but this finds a mistake quickly and names it.
    #[test]
    #[cfg_attr(not(linux), ignore = "the pages use `service`, which needs Linux")]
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
                // A placeholder, or a variable of the shell or of systemd, stands for a number.
                let word =
                    |word: &str| if word.starts_with(['$', '%', '<']) { "7" } else { word }.into();
                // Quoted text is one word.
                let parts = arguments.split('\'').enumerate().map(|(place, part)| {
                    if place % 2 == 1 { part.replace(' ', "_") } else { part.to_owned() }
                });
                let joined: String = parts.collect();
                let words = ["coracle"].into_iter().chain(joined.split_whitespace());
                let words: Vec<OsString> = words.map(word).collect();
                let parsed = Cli::from_words(&words).map(|_| ());
                assert!(parsed.is_ok(), "{}: {arguments}: {parsed:?}", path.display());
                count += 1;
            }
        }
        assert!(count > 50, "{count}");
    }

    #[test]
    fn global_options_may_follow_the_value_of_a_key() {
        let line = "c --log off client set k -v --log info --key-file f --config-file c \
                    --allow-readable-secrets --server a:1";
        let words: Vec<_> = line.split(' ').map(OsString::from).collect();
        let Cli { action: Action::Client(client), global } = Cli::from_words(&words).unwrap()
        else {
            panic!("it is no client");
        };
        assert_eq!(client.contact.servers.repeated(), " --servers a:1");
        assert_eq!((global.log, global.allow_readable_secrets), (Some(LevelFilter::Info), true));
        assert_eq!((global.key_file, global.config_file), (Some("f".into()), Some("c".into())));
    }
}
