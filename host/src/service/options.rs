//! The options of `coracle service add`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use coracle_server::internal::duration;
use coracle_service::{Address, Check, Definition, Probe, Resource};

/// `coracle service add`.
#[derive(Args)]
pub struct AddArguments {
    /// Name of the service: letters, digits, hyphens and underscores
    #[arg(value_parser = super::parse_name)]
    pub name: String,
    #[command(flatten)]
    resources: Resources,
    /// Activate the definition in services/NAME.toml, as after copying it to this machine
    #[arg(long)]
    pub existing: bool,
    /// Interface for all addresses; repeat it to give one for each, in their order [default: the one
    /// in each address's subnet]
    #[arg(long, value_name = "NAME")]
    interface: Vec<String>,
    /// Run COMMAND as this user
    #[arg(long)]
    user: Option<String>,
    /// Health check: http://HOST[:PORT]/PATH, tcp://HOST:PORT or a shell command
    #[arg(long, value_name = "CHECK", verbatim_doc_comment)]
    #[allow(rustdoc::bare_urls, rustdoc::broken_intra_doc_links, reason = "it is help text")]
    check: Option<Probe>,
    /// Pause between checks [default: 1s]
    #[arg(long, value_name = "TIME", requires = "check", value_parser = duration::parse_seconds)]
    check_interval: Option<Duration>,
    /// A check fails after this time [default: 5s]
    #[arg(long, value_name = "TIME", requires = "check", value_parser = duration::parse_seconds)]
    check_timeout: Option<Duration>,
    /// The service has failed after this many failed checks in a row [default: 3]
    #[arg(long, value_name = "COUNT", requires = "check")]
    check_failures: Option<u32>,
    /// Ignore crashes of containers this long, and failed checks until one passes [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    start_period: Option<Duration>,
    /// A start has failed if the units are not active after this time [default: no limit]
    ///
    /// Allow for the longest recovery of a database.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    start_timeout: Option<Duration>,
    /// Check that each machine must pass to get the service, such as 'ping -c1 -W1 GATEWAY'
    ///
    /// It runs every second, also on a standby. A machine that fails it hands the service over, but
    /// only if another one passes it.
    #[arg(long, value_name = "CHECK")]
    ready_check: Option<Probe>,
    /// Restart a failed service on the same machine this often before it moves [default: 1]
    #[arg(long, value_name = "COUNT")]
    restarts: Option<u32>,
    /// Start the service on this machine whenever that is ready
    #[arg(long, value_name = "MACHINE")]
    prefer: Option<String>,
    /// Move back to the preferred machine once it has been ready this long [default: never]
    #[arg(long, value_name = "TIME", requires = "prefer", value_parser = duration::parse_seconds)]
    failback: Option<Duration>,
    /// How long the lock outlives a dead machine [default: 2.5s; 10s with --watchdog or the
    /// profile wan; 30s with Intel's watchdog; 60s with the profile quiet]
    ///
    /// At least 1s; 2s with an address; 5s with --watchdog. Above 10s, all machines must use the
    /// same value. With --watchdog, a service that is defined here or on another machine keeps its
    /// value unless you give one.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    ttl: Option<Duration>,
    /// Self-fencing: let this watchdog device reset the machine if the service does not stop in time
    ///
    /// Several services can share one device.
    #[arg(long, value_name = "DEVICE")]
    watchdog: Option<PathBuf>,
    /// Shell command to run at each change of state on this machine, for notifications
    ///
    /// It gets CORACLE_SERVICE, CORACLE_MACHINE, CORACLE_STATE, CORACLE_HEALTH and CORACLE_REASON.
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    on_change: Option<String>,
}

/// The resources, in the order of the command line.
struct Resources(Vec<Resource>);

#[derive(Args)]
struct ResourcesByKind {
    /// A systemd unit, unmodified; may be repeated
    #[arg(long, value_name = "UNIT")]
    unit: Vec<String>,
    /// A virtual IPv4 or IPv6 address, such as 10.0.0.100/24; may be repeated
    #[arg(long, value_name = "ADDRESS/PREFIX")]
    address: Vec<Address>,
    /// A command that stays in the foreground
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<String>,
}

impl AddArguments {
    /// The service that the options describe. It has not been validated.
    pub fn definition(&self) -> Definition {
        let check = self.check.clone().map(Check::new).map(|default| Check {
            interval: self.check_interval.unwrap_or(default.interval),
            timeout: self.check_timeout.unwrap_or(default.timeout),
            start_period: self.start_period.unwrap_or(default.start_period),
            failures: self.check_failures.unwrap_or(default.failures),
            probe: default.probe,
        });
        Definition {
            ready_check: self.ready_check.clone(),
            start_timeout: self.start_timeout,
            start_period: self.start_period.filter(|_| check.is_none()),
            ttl: self.ttl,
            prefer: self.prefer.clone(),
            failback: self.failback,
            restarts: self.restarts,
            user: self.user.clone(),
            interface: (!self.interface.is_empty()).then(|| self.interface.join(" ")),
            watchdog: self.watchdog.clone(),
            on_change: self.on_change.clone(),
            resources: self.resources.0.clone(),
            check,
        }
    }
}

impl FromArgMatches for Resources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let ResourcesByKind { unit, address, command } =
            ResourcesByKind::from_arg_matches(matches)?;
        let positions = |id: &str| matches.indices_of(id).into_iter().flatten();
        let units = unit.into_iter().map(|unit| Resource::Unit(with_suffix(unit)));
        let mut all: Vec<_> = positions("unit").zip(units).collect();
        all.extend(positions("address").zip(address.into_iter().map(Resource::Address)));
        all.extend(positions("command").zip([Resource::Command(command)]));
        all.sort_by_key(|(position, _)| *position);
        Ok(Self(all.into_iter().map(|(_, resource)| resource).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for Resources {
    fn augment_args(command: Command) -> Command {
        ResourcesByKind::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        ResourcesByKind::augment_args_for_update(command)
    }
}

/// Appends `.service` where `systemctl` would.
fn with_suffix(unit: String) -> String {
    const KINDS: [&str; 11] = [
        "automount",
        "device",
        "mount",
        "path",
        "scope",
        "service",
        "slice",
        "socket",
        "swap",
        "target",
        "timer",
    ];
    let has_kind = unit.rsplit_once('.').is_some_and(|(_, kind)| KINDS.contains(&kind));
    if has_kind { unit } else { format!("{unit}.service") }
}
