//! What a service consists of, and its policies.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use coracle_server::internal::duration;
use coracle_store::lock::{LONGEST_HOLD, SHORTEST_HOLD};
use serde::{Deserialize, Serialize};

use crate::{Address, Probe, durations};

/// A service, as its file on each machine defines it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Definition {
    /// What this machine must pass to get the service. It may differ between machines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_check: Option<Probe>,
    /// After this time a start has failed. It may differ too.
    #[serde(default, with = "durations::optional", skip_serializing_if = "Option::is_none")]
    pub start_timeout: Option<Duration>,
    /// The [start period](Definition::start_period) of a service without a check.
    #[serde(default, with = "durations::optional", skip_serializing_if = "Option::is_none")]
    pub start_period: Option<Duration>,
    /// How long the lock outlives a dead machine; see [`Definition::ttl`].
    #[serde(default, with = "durations::optional", skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
    /// The machine that gets the service when it has to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefer: Option<String>,
    /// The service returns to that machine once it has been ready this long.
    #[serde(default, with = "durations::optional", skip_serializing_if = "Option::is_none")]
    pub failback: Option<Duration>,
    /// Local restarts before the service moves; one by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
    /// The account that runs the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The interface of the addresses, if not the one in their subnet. Several names, separated by
    /// spaces, give one for each address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// The watchdog device for self-fencing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<PathBuf>,
    /// A shell command that runs at each change of state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_change: Option<String>,
    /// Started in this order, and stopped in reverse.
    pub resources: Vec<Resource>,
    /// The health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
}

/// One part of a service.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resource {
    /// A systemd unit, by its full name.
    Unit(String),
    /// A program and its arguments.
    Command(Vec<String>),
    /// A virtual address.
    Address(Address),
}

/// A health check and its thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Check {
    /// What is checked.
    pub probe: Probe,
    /// The pause between checks.
    #[serde(default = "seconds::<1>", with = "durations")]
    pub interval: Duration,
    /// A check fails after this time.
    #[serde(default = "seconds::<5>", with = "durations")]
    pub timeout: Duration,
    /// Failures do not count for this long after a start, unless a check has passed.
    #[serde(default = "seconds::<60>", with = "durations")]
    pub start_period: Duration,
    /// The service has failed after this many failures in a row.
    #[serde(default = "usual_failures")]
    pub failures: u32,
}

impl Definition {
    /// The lock's span: 2.5 s by default, or 10 s with a watchdog.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        let default = if self.watchdog.is_some() { WATCHDOG_TTL } else { DEFAULT_TTL };
        self.ttl.unwrap_or(default)
    }

    /// How long its containers may crash before that counts.
    #[must_use]
    pub fn start_period(&self) -> Duration {
        let from_check = self.check.as_ref().map(|check| check.start_period);
        from_check.or(self.start_period).unwrap_or(Check::START_PERIOD)
    }

    /// Its units, in order.
    pub fn units(&self) -> impl Iterator<Item = &str> {
        self.resources.iter().filter_map(|resource| match resource {
            Resource::Unit(unit) => Some(unit.as_str()),
            Resource::Command(_) | Resource::Address(_) => None,
        })
    }

    /// Its addresses, in order.
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        self.resources.iter().filter_map(|resource| match resource {
            Resource::Address(address) => Some(*address),
            Resource::Unit(_) | Resource::Command(_) => None,
        })
    }

    /// The interface that is named for one of its addresses, if any.
    #[must_use]
    pub fn interface_of(&self, address: Address) -> Option<&str> {
        let mut names = self.interface.as_deref()?.split(' ').cycle();
        names.nth(self.addresses().position(|it| it == address)?)
    }

    /// Its command, if it has one.
    #[must_use]
    pub fn command(&self) -> Option<&[String]> {
        self.resources.iter().find_map(|resource| match resource {
            Resource::Command(words) => Some(words.as_slice()),
            Resource::Unit(_) | Resource::Address(_) => None,
        })
    }

    /// A checksum for comparing definitions. Device names, the ready check and the start timeout
    /// may differ between machines, and so do not count.
    #[must_use]
    pub fn digest(&self) -> String {
        let shared = Self {
            ttl: Some(self.ttl()),
            restarts: Some(self.restarts()),
            interface: None,
            ready_check: None,
            start_timeout: None,
            watchdog: self.watchdog.as_ref().map(|_| PathBuf::new()),
            ..self.clone()
        };
        let json = serde_json::to_vec(&shared).expect("its only path is empty, and so is UTF-8");
        format!("{:08x}", crc32fast::hash(&json))
    }

    /// The first part in which `new` differs, of those that a running agent cannot change.
    #[must_use]
    pub fn needs_restart(&self, new: &Self) -> Option<&'static str> {
        let parts = [
            (self.resources != new.resources, "the units, addresses and command"),
            (self.watchdog != new.watchdog, "--watchdog"),
            (self.ttl() != new.ttl(), "--ttl"),
            (self.interface != new.interface, "--interface"),
            (self.user != new.user, "--user"),
        ];
        parts.into_iter().find(|(differs, _)| *differs).map(|(_, part)| part)
    }

    /// Checks that the parts fit together.
    ///
    /// # Errors
    /// The first problem, with its remedy.
    pub fn validate(&self) -> Result<(), String> {
        self.validate_resources()?;
        let (shortest, case) = if self.watchdog.is_some() {
            (MIN_TTL_WITH_WATCHDOG, " with a watchdog")
        } else if self.addresses().next().is_some() {
            (MIN_TTL_WITH_ADDRESS, " with an address, whose lifetime counts whole seconds")
        } else {
            (SHORTEST_HOLD, "")
        };
        if !(shortest..=LONGEST_HOLD).contains(&self.ttl()) {
            return Err(format!("ttl must be {} to 60s{case}", duration::format(shortest)));
        }
        let is_zero = |it: &Check| it.failures == 0 || it.interval.min(it.timeout).is_zero();
        let interfaces = self.interface.as_ref().map_or(1, |names| names.split(' ').count());
        let rules = [
            (self.start_period.is_some() && self.check.is_some(), "move start-period into [check]"),
            (
                self.start_timeout == Some(Duration::ZERO),
                "start-timeout must be above zero; leave it out for no limit",
            ),
            (self.failback.is_some() && self.prefer.is_none(), "failback needs prefer"),
            (self.user.is_some() && self.command().is_none(), "user needs a command"),
            (
                self.interface.is_some() && self.addresses().next().is_none(),
                "interface needs an address",
            ),
            (
                interfaces > 1 && interfaces != self.addresses().count(),
                "give one interface for all addresses, or one for each",
            ),
            (
                self.watchdog.as_ref().is_some_and(|path| !path.is_absolute()),
                "watchdog must be an absolute path, such as /dev/watchdog",
            ),
            (
                self.check.as_ref().is_some_and(is_zero),
                "the interval, timeout and failures of a check must be above zero",
            ),
        ];
        rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |it| Err(it.1.into()))
    }

    pub(crate) fn restarts(&self) -> u32 {
        self.restarts.unwrap_or(1)
    }

    fn validate_resources(&self) -> Result<(), String> {
        if !(1..=MAX_RESOURCES).contains(&self.resources.len()) {
            return Err(format!(
                "a service needs 1 to {MAX_RESOURCES} units, addresses or commands"
            ));
        }
        for (index, resource) in self.resources.iter().enumerate() {
            if self.resources[..index].iter().any(|earlier| earlier.collides(resource)) {
                return Err(match resource {
                    Resource::Command(_) => "a service can have only one command".to_owned(),
                    Resource::Unit(_) | Resource::Address(_) => {
                        format!("{resource} is given twice")
                    }
                });
            }
        }
        if self.command().is_some_and(|words| words.first().is_none_or(String::is_empty)) {
            return Err("the command is empty".to_owned());
        }
        self.units().try_for_each(|unit| self.validate_unit(unit))
    }

    fn validate_unit(&self, unit: &str) -> Result<(), String> {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || ":-_.@\\".contains(it);
        let (stem, kind) = unit.rsplit_once('.').unwrap_or((unit, ""));
        if !unit.chars().all(is_plain) || stem.is_empty() || stem.ends_with('@') {
            return Err(format!("{unit:?} is not the name of a unit, such as shop.service"));
        }
        if stem == "coracle"
            || ["coracle@", "coracle-service@", "coracle-guard@"]
                .iter()
                .any(|own| stem.starts_with(own))
        {
            return Err(format!("{unit} is part of coracle, and cannot fail over"));
        }
        match kind {
            "service" | "socket" => Ok(()),
            "mount" if self.watchdog.is_some() => Ok(()),
            "mount" => Err(format!(
                "{unit} cannot be killed, so it needs self-fencing: add --watchdog /dev/watchdog"
            )),
            // What a timer, a path or a target starts would outlive the lock.
            _ => Err(format!("{unit} must be a .service, .socket or .mount unit")),
        }
    }
}

impl Resource {
    /// Whether both are the same unit or address, or both are commands.
    #[must_use]
    pub fn collides(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Address(own), Self::Address(other)) => own.ip() == other.ip(),
            (Self::Command(_), Self::Command(_)) => true,
            _ => self == other,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unit(unit) => f.write_str(unit),
            Self::Command(_) => f.write_str("the command"),
            Self::Address(address) => address.fmt(f),
        }
    }
}

impl Check {
    /// The default start period, which is also that of a service without a check.
    const START_PERIOD: Duration = seconds::<60>();

    /// A check with the default thresholds.
    #[must_use]
    pub const fn new(probe: Probe) -> Self {
        Self {
            probe,
            interval: seconds::<1>(),
            timeout: seconds::<5>(),
            start_period: Self::START_PERIOD,
            failures: usual_failures(),
        }
    }
}

/// Checks the name of a service, which becomes part of file and unit names.
///
/// # Errors
/// Unless it has 1 to 64 letters, digits, hyphens and underscores, and starts with no hyphen.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    if is_plain && (1..=64).contains(&name.len()) && !name.starts_with('-') {
        return Ok(());
    }
    Err("the name of a service has 1 to 64 letters, digits, hyphens and underscores".to_owned())
}

const fn seconds<const SECONDS: u64>() -> Duration {
    Duration::from_secs(SECONDS)
}

const fn usual_failures() -> u32 {
    3
}

const MAX_RESOURCES: usize = 32;
/// With an election and a start, a dead machine's service is back within 3.2 s.
const DEFAULT_TTL: Duration = Duration::from_millis(2500);
const WATCHDOG_TTL: Duration = Duration::from_secs(10);
const MIN_TTL_WITH_ADDRESS: Duration = Duration::from_secs(2);
const MIN_TTL_WITH_WATCHDOG: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(value: Value) -> Definition {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    #[cfg_attr(windows, ignore = "definitions have the paths of Linux")]
    fn what_cannot_be_made_safe_is_refused() {
        let (unit, address) = (json!({"unit": "a.service"}), json!({"address": "10.0.0.9/24"}));
        for (value, part) in [
            (json!({"resources": []}), "needs 1 to 32"),
            (json!({"resources": [unit, unit]}), "a.service is given twice"),
            (json!({"resources": [address, {"address": "10.0.0.9/32"}]}), "given twice"),
            (json!({"resources": [{"command": []}]}), "is empty"),
            (json!({"resources": [{"unit": "srv.mount"}]}), "needs self-fencing"),
            (json!({"resources": [{"unit": "all.target"}]}), "must be a .service"),
            (json!({"resources": [{"unit": "job.timer"}]}), "must be a .service"),
            (json!({"resources": [{"unit": "../a.service"}]}), "not the name of a unit"),
            (json!({"resources": [{"unit": "coracle.service"}]}), "part of coracle"),
            (json!({"resources": [unit], "ttl": "999ms"}), "1s to 60s"),
            (json!({"resources": [unit], "ttl": "61s"}), "1s to 60s"),
            (json!({"resources": [address], "ttl": "1999ms"}), "2s to 60s"),
            (json!({"resources": [unit], "ttl": "4s", "watchdog": "/w"}), "5s to 60s"),
            (json!({"resources": [address], "interface": "wan lan"}), "one for each"),
            (json!({"resources": [unit], "failback": "1s"}), "needs prefer"),
            (json!({"resources": [unit], "start-timeout": "0"}), "above zero"),
        ] {
            let problem = parse(value).validate().unwrap_err();
            assert!(problem.contains(part), "{problem}");
        }
        parse(json!({"resources": [unit], "ttl": "1s"})).validate().unwrap();
        parse(json!({"resources": [{"unit": "srv.mount"}], "watchdog": "/w"})).validate().unwrap();
    }

    #[test]
    fn the_digest_covers_what_must_agree_between_machines() {
        let (unit, address) = (json!({"unit": "a.service"}), json!({"address": "10.0.0.9/24"}));
        let digest = |value| parse(value).digest();
        let usual = digest(json!({"resources": [unit, address]}));
        let same = json!({"resources": [unit, address], "interface": "eth1", "ttl": "2500ms"});
        assert_eq!(digest(same), usual);
        let local =
            json!({"resources": [unit, address], "ready-check": "true", "start-timeout": "9"});
        assert_eq!(digest(local), usual);
        assert_ne!(digest(json!({"resources": [address, unit]})), usual);
        assert_ne!(digest(json!({"resources": [unit, address], "prefer": "a"})), usual);
    }
}
