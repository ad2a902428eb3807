//! `coracle service list`.

use std::io::{self, Error};
use std::process::ExitCode;
use std::time::Duration;

use coracle_service::{Overview, ServiceStatus, View};
use coracle_store::Client;
use coracle_store::internal::health;

use super::connect;
use crate::operate::health::date;
use crate::settings::config_file::adopted_names;
use crate::settings::servers::ServersArguments;
use crate::settings::toml_file::suggest;
use crate::text::print::{complain, give};

/// Prints all services, or only the named one.
pub fn run(name: Option<&str>, is_json: bool, servers: &ServersArguments) -> io::Result<ExitCode> {
    let mut services = survey(&mut connect(servers)?)?.services.unwrap_or_default();
    if let Some(name) = name {
        let names = || services.iter().map(|it| it.summary.service.as_str());
        if names().all(|other| other != name) {
            return Err(unknown(name, names()));
        }
        services.retain(|it| it.summary.service == name);
    }
    if services.is_empty() {
        if !is_json {
            complain("there are no services: define one with `coracle service add`");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let show = |it| if is_json { serde_json::to_string(it) } else { Ok(ToString::to_string(it)) };
    Ok(give(&services.iter().map(show).collect::<Result<Vec<_>, _>>()?.join("\n")))
}

/// Describes a service that was just added.
pub fn describe(client: &mut Client, name: &str) -> io::Result<String> {
    let mut services = survey(client)?.services.into_iter().flatten();
    let service = services.find(|it| it.summary.service == name);
    Ok(service.map_or_else(|| format!("{name}: added; its agent is starting"), |it| it.to_string()))
}

/// Reads the services, and asks the members, without whose votes no standby can take over.
pub fn survey(client: &mut Client) -> io::Result<Overview> {
    let services = ServiceStatus::read_all(client, date()).map_err(Error::other)?;
    Ok(Overview::new(health::check(client, MEMBER_LIMIT), Some(services), &adopted_names()))
}

/// The view of a service that some machine has defined.
pub fn find(client: &mut Client, name: &str) -> io::Result<View> {
    let mut all = View::read_all(client).map_err(Error::other)?;
    all.remove(name).ok_or_else(|| unknown(name, all.keys().map(String::as_str)))
}

fn unknown<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Error {
    Error::other(match suggest(name, known) {
        Some(other) => format!("there is no service {name}; did you mean {other}?"),
        None => format!("there is no service {name}: see `coracle service list`"),
    })
}

/// How long a member that is down delays the list.
const MEMBER_LIMIT: Duration = Duration::from_secs(1);
