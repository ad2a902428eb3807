//! `coracle hold`: a command that runs only while its lock is held.

pub mod holds;
mod list;

cfg_select! {
    linux => {
        mod claim;
        mod copies;
        pub mod delegation;
        pub mod guard;
        mod outage;
        pub mod program;
        pub mod pulse;
        mod run;

        #[cfg(feature = "service")]
        pub use claim::prepare;
        pub use claim::{Claim, Doubt, SHARED, check, own_directory, user_directories};
        pub use guard::GuardArguments;
        use run::run as hold;
    }
    _ => {
        /// Only Linux has a timer that kills a suspended process.
        fn hold(_name: &str, _arguments: &HoldArguments, _client: Client) -> ExitCode {
            failed("error: `hold` needs Linux to end its command in time; nothing happened")
        }
    }
}

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use coracle_server::internal::duration;
use coracle_store::Client;
use coracle_store::lock::{LONGEST_HOLD, SHORTEST_HOLD};

use crate::settings::key;
use crate::settings::servers::ServersArguments;
use crate::text::print::failed;

/// `coracle hold`.
#[derive(Args)]
pub struct HoldArguments {
    /// Name of the lock: up to 128 bytes
    #[arg(value_name = "NAME", required_unless_present = "list")]
    name: Option<String>,
    /// Command to run under the lock [default: none; hold the lock until a signal]
    #[arg(value_name = "COMMAND", last = true, conflicts_with = "list")]
    command: Vec<OsString>,
    /// List all locks with their holders and waiters
    #[arg(long)]
    list: bool,
    /// Print the list as JSON, one object per line
    #[arg(long, requires = "list")]
    json: bool,
    /// Exit with status 5 if the lock is not free, or with 1 if the cluster cannot tell
    #[arg(long = "try", conflicts_with_all = ["wait", "list"])]
    is_try: bool,
    /// Exit with status 5 if the lock is not acquired in this time [default: wait forever]
    #[arg(long, value_name = "TIME", conflicts_with = "list", value_parser = duration::parse_seconds)]
    wait: Option<Duration>,
    /// How long the lock outlives this machine, from 1s to 60s
    ///
    /// The command is terminated after 59 % of this time without an answer from the cluster. Use
    /// 60s with --profile quiet, or a leader failure ends the command. Above 10s, all machines must
    /// use the same value for a lock. Below 3s, all members must support level 3.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ttl)]
    ttl: Duration,
    /// Shell command to run after acquiring the lock, before COMMAND
    ///
    /// If it fails, COMMAND is skipped and the lock is released.
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    on_gain: Option<String>,
    /// Shell command to run after COMMAND, before releasing the lock
    ///
    /// Use it to stop what a kill does not end, such as the container of `docker run`.
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    on_loss: Option<String>,
    /// Release the lock once --on-loss has failed for this long [default: keep the lock, and retry
    /// every second until it succeeds]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    on_loss_retry: Option<Duration>,
    /// Kill --on-gain or --on-loss after this time
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration::parse_seconds)]
    hook_timeout: Duration,
    /// Signal that asks COMMAND to stop: TERM, INT, QUIT, HUP, USR1, USR2 or WINCH [default: TERM]
    #[arg(long, value_name = "SIGNAL", value_parser = parse_signal, requires = "command")]
    stop_signal: Option<i32>,
    /// Shell command that asks COMMAND to stop; the signal is sent only if it fails
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true, requires = "command")]
    stop_command: Option<String>,
    /// Kill COMMAND and its descendants this long after asking them to stop [default: no limit for
    /// COMMAND, then 30s for the rest]
    ///
    /// A lost lock may leave them less time.
    #[arg(long, value_name = "TIME", requires = "command", value_parser = duration::parse_seconds)]
    stop_timeout: Option<Duration>,
    /// Hold the lock until COMMAND's last descendant has ended, for a daemon that forks
    #[arg(long, requires = "command")]
    forking: bool,
    /// Run COMMAND as this user; needs root, and hooks still run as root
    #[arg(long, value_name = "USER", requires = "command")]
    user: Option<String>,
    /// Run COMMAND with this primary group [default: that of --user]
    #[arg(long, value_name = "GROUP", requires = "command")]
    group: Option<String>,
    /// Pass systemd's notification socket, watchdog and activated sockets on to COMMAND
    ///
    /// While the lock is held, COMMAND must answer the watchdog. The unit needs NotifyAccess=all.
    #[arg(long, requires = "command")]
    pass_systemd: bool,
    /// Keep the lock this long after COMMAND ends, so that `coracle holds` checks notice first
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    linger: Option<Duration>,
    /// Name of this holder in --list [default: host name and process id]
    #[arg(long, value_name = "TEXT")]
    who: Option<String>,
    /// Directory for the file that `coracle holds` reads [default: /run/coracle for root, else
    /// coracle in XDG_RUNTIME_DIR, else a temporary directory]
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Do not run COMMAND in its own PID namespace
    ///
    /// The namespace ends all of COMMAND's descendants with it, but changes their process ids.
    /// COMMAND itself keeps its id only if root runs `hold`. Without the namespace, a helper
    /// process kills the descendants, and must be alive to do so.
    #[arg(long)]
    no_namespace: bool,
    /// Which servers to ask.
    #[command(flatten)]
    servers: ServersArguments,
}

/// Holds a lock, or lists the locks.
pub fn run(arguments: &HoldArguments) -> ExitCode {
    let session = arguments.servers.look_up().and_then(|servers| key::session(&servers));
    let client = match session {
        Ok(session) => Client::new(session),
        Err(why) => return failed(format_args!("error: {why}; nothing happened")),
    };
    if arguments.list {
        return list::run(arguments.name.as_deref(), arguments.json, client);
    }
    let name = arguments.name.as_deref().unwrap_or_default();
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return failed("error: a lock's name must be 1 to 128 bytes; nothing happened");
    }
    hold(name, arguments, client)
}

/// The exit status as a shell reports it.
#[cfg(unix)]
pub fn code(status: std::process::ExitStatus) -> u8 {
    use std::os::unix::process::ExitStatusExt as _;
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    let span = duration::parse_seconds(text)?;
    let is_allowed = (SHORTEST_HOLD..=LONGEST_HOLD).contains(&span);
    if is_allowed { Ok(span) } else { Err("it must be 1s to 60s".to_owned()) }
}

#[cfg(windows)]
fn parse_signal(_text: &str) -> Result<i32, String> {
    Err("signals need Unix".to_owned())
}

#[cfg(unix)]
fn parse_signal(text: &str) -> Result<i32, String> {
    use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};

    let name = text.to_ascii_uppercase();
    Ok(match name.trim_prefix("SIG") {
        "TERM" => SIGTERM,
        "INT" => SIGINT,
        "QUIT" => SIGQUIT,
        "HUP" => SIGHUP,
        "USR1" => SIGUSR1,
        "USR2" => SIGUSR2,
        "WINCH" => SIGWINCH,
        _ => return Err("it must be TERM, INT, QUIT, HUP, USR1, USR2 or WINCH".to_owned()),
    })
}

const MAX_NAME_BYTES: usize = 128;
