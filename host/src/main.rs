//! `coracle`: Raft nodes over UDP, clients of them, and a local cluster with a prompt.

#[cfg(feature = "bench")]
mod bench;
#[cfg(unix)]
mod board;
mod cli;
mod client;
mod exercises;
mod faults;
mod hold;
mod local;
mod node;
mod operate;
#[cfg(all(linux, feature = "service"))]
mod service;
mod settings;
mod setup;
mod system;
mod text;
// These tests are part of the program, because `cfg(test)` swaps `os` for the simulated system.
#[cfg(test)]
#[path = "../tests/simulated/mod.rs"]
mod simulated;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

#[cfg(test)]
use coracle_product::os;
use log::LevelFilter;

use cli::{Action, Cli, GlobalArguments, manual};
use local::cluster;
use local::prompt::Prompt;
use settings::config_file::{self, ConfigFile};
use settings::key;
#[cfg(not(test))]
use system::os;
use text::logging;
use text::print::failed;

fn main() -> ExitCode {
    logging::flush_before_panics();
    run_command_line()
}

fn run_command_line() -> ExitCode {
    let Cli { action, global } = Cli::read();
    let GlobalArguments { log, config_file, key_file, allow_readable_secrets } = global;
    if let Some(why) = action.unsupported() {
        return failed(format_args!("error: {why}; nothing happened"));
    }
    // For `cluster`, the flag names chistributed's file.
    config_file::choose(config_file.filter(|_| !matches!(action, Action::Cluster(_))));
    #[cfg(linux)]
    if let Action::Guard(arguments) = &action {
        // A process can enter a namespace only while it has a single thread.
        return arguments.run();
    }
    logging::start(log, default_log_level(&action));
    if let Err(error) = load_keys(&action, key_file, allow_readable_secrets) {
        let status = match &action {
            Action::Health(arguments) => arguments.fail(&error),
            _ => failed(format_args!("error: {error}")),
        };
        logging::flush();
        return status;
    }
    if matches!(action, Action::Node(_) | Action::Cluster(_)) {
        logging::limit_waits();
    }
    let status = run(action);
    logging::flush();
    status
}

fn load_keys(action: &Action, file: Option<PathBuf>, allow_readable: bool) -> io::Result<()> {
    match action {
        Action::Init(arguments) if arguments.from_config => key::init(file, allow_readable),
        Action::Init(_) | Action::Join(_) | Action::Config(_) if file.is_some() => {
            Err(io::Error::other("--key-file does not apply: the configuration file names the key"))
        }
        Action::Init(_) | Action::Join(_) | Action::Config(_) => key::set_readable(allow_readable),
        _ if action.uses_keys() => key::init(file, allow_readable),
        Action::Key(_) => key::set_readable(allow_readable),
        _ => Ok(()),
    }
}

fn run(action: Action) -> ExitCode {
    match action {
        Action::Cluster(arguments) => {
            if let Some(script) = arguments.script.clone() {
                return cluster::run_script(arguments, &script);
            }
            let cluster = cluster::start(&arguments);
            let served = cluster.and_then(|(cluster, leader)| Prompt::new(cluster).serve(leader));
            // A script that was cut short has not passed, even if the cause is a closed output.
            served.unwrap_or_else(|error| failed(format_args!("error: {error}")))
        }
        #[cfg(feature = "bench")]
        Action::Bench(arguments) => {
            arguments.check().unwrap_or_else(|why| cli::refuse("bench", why));
            exit_code(bench::run(&arguments))
        }
        #[cfg(feature = "bench")]
        Action::Floor(arguments) => exit_code(bench::floor::run(&arguments)),
        Action::Node(arguments) => {
            let timing = arguments.check().unwrap_or_else(|why| cli::refuse("node", why));
            let adopted = arguments.file.map_or(Ok(()), ConfigFile::adopt);
            exit_code(adopted.and_then(|()| node::run(&arguments, timing)))
        }
        Action::Init(arguments) => exit_code(setup::init::run(&arguments)),
        Action::Join(arguments) => {
            arguments.check().unwrap_or_else(|why| cli::refuse("join", why));
            exit_code(setup::join::run(&arguments))
        }
        Action::Invite => exit_code(setup::invitation::run()),
        Action::Config(arguments) => setup::config::run(&arguments),
        #[cfg(feature = "zeromq")]
        Action::ZeromqNode(arguments) => exit_code(exercises::broker::run(&arguments)),
        Action::Client(arguments) => client::run(&arguments),
        Action::Health(arguments) => operate::health::run(&arguments),
        Action::Hold(arguments) => hold::run(&arguments),
        Action::Holds(arguments) => hold::holds::run(&arguments),
        #[cfg(all(linux, feature = "service"))]
        Action::Service(arguments) => service::run(&arguments),
        Action::IsLeader(arguments) => exercises::is_leader::run(&arguments),
        Action::Key(arguments) => exit_code(setup::key::run(&arguments)),
        #[cfg(feature = "http")]
        Action::Certificates(arguments) => exit_code(setup::certificates::run(&arguments)),
        Action::Inspect(arguments) => operate::inspect::run(&arguments),
        Action::Recover(arguments) => operate::recover::run(&arguments),
        Action::Backup(arguments) => operate::backup::run(&arguments),
        #[cfg(feature = "etcd")]
        Action::Import(arguments) => operate::import::run(&arguments),
        Action::Restore(arguments) => operate::restore::run(&arguments),
        Action::Resume(arguments) => exit_code(operate::resume::run(&arguments)),
        Action::Status(arguments) => operate::status::run(&arguments),
        Action::Member(arguments) => operate::member::run(&arguments),
        #[cfg(unix)]
        Action::Board(arguments) => board::run(&arguments),
        Action::Transfer(arguments) => operate::member::transfer(&arguments),
        Action::Upgrade(arguments) => operate::upgrade::run(&arguments),
        Action::Completions(arguments) => manual::complete(&arguments),
        Action::Manual(arguments) => exit_code(manual::write(&arguments)),
        #[cfg(linux)]
        Action::Guard(arguments) => arguments.run(),
    }
}

/// A prompt shares its terminal with the log of its nodes.
const fn default_log_level(action: &Action) -> LevelFilter {
    match action {
        Action::Cluster(_) => LevelFilter::Error,
        #[cfg(feature = "zeromq")]
        Action::ZeromqNode(arguments) if arguments.debug => LevelFilter::Debug,
        #[cfg(feature = "zeromq")]
        Action::ZeromqNode(_) => LevelFilter::Warn,
        Action::Node(_)
        | Action::Init(_)
        | Action::Join(_)
        | Action::Invite
        | Action::Config(_)
        | Action::Client(_)
        | Action::Health(_)
        | Action::Hold(_)
        | Action::Holds(_)
        | Action::IsLeader(_)
        | Action::Key(_)
        | Action::Inspect(_)
        | Action::Recover(_)
        | Action::Backup(_)
        | Action::Restore(_)
        | Action::Resume(_)
        | Action::Status(_)
        | Action::Member(_)
        | Action::Transfer(_)
        | Action::Upgrade(_)
        | Action::Completions(_)
        | Action::Manual(_) => LevelFilter::Warn,
        #[cfg(feature = "bench")]
        Action::Bench(_) | Action::Floor(_) => LevelFilter::Warn,
        #[cfg(unix)]
        Action::Board(_) => LevelFilter::Warn,
        #[cfg(feature = "http")]
        Action::Certificates(_) => LevelFilter::Warn,
        #[cfg(feature = "etcd")]
        Action::Import(_) => LevelFilter::Warn,
        #[cfg(linux)]
        Action::Guard(_) => LevelFilter::Warn,
        #[cfg(all(linux, feature = "service"))]
        Action::Service(_) => LevelFilter::Warn,
    }
}

fn exit_code(result: io::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of standard output is gone: that is not a failure.
        Err(why) if why.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(why) => failed(format_args!("error: {why}")),
    }
}
