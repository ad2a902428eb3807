//! `coracle service list`.

use std::io::{self, Error};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use coracle_service::{Health, Standing, State, Summary, View};
use coracle_store::Client;

use super::connect;
use crate::print::{complain, give};
use crate::servers::ServersArguments;
use crate::toml_file::suggest;

/// Prints all services, or only the named one.
pub fn run(name: Option<&str>, is_json: bool, servers: &ServersArguments) -> io::Result<ExitCode> {
    let mut client = connect(servers)?;
    let views = match name {
        Some(name) => [(name.to_owned(), find(&mut client, name)?)].into(),
        None => View::read_all(&mut client).map_err(Error::other)?,
    };
    if views.is_empty() {
        if !is_json {
            complain("there are no services: define one with `coracle service add`");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let summaries = views.iter().map(|(name, view)| Summary::new(name, view));
    let show = |it: Summary| if is_json { serde_json::to_string(&it) } else { Ok(text(&it)) };
    Ok(give(&summaries.map(show).collect::<Result<Vec<_>, _>>()?.join("\n")))
}

/// The view of a service that some machine has defined.
pub fn find(client: &mut Client, name: &str) -> io::Result<View> {
    let mut all = View::read_all(client).map_err(Error::other)?;
    all.remove(name).ok_or_else(|| {
        Error::other(match suggest(name, all.keys().map(String::as_str)) {
            Some(other) => format!("there is no service {name}; did you mean {other}?"),
            None => format!("there is no service {name}: see `coracle service list`"),
        })
    })
}

/// Describes a service in a few lines.
pub fn text(summary: &Summary) -> String {
    let mut head = format!("{}: {}", summary.service, summary.state);
    head.extend(summary.machine.as_ref().map(|machine| format!(" on {machine}")));
    if summary.state == "running" {
        head.extend(summary.since.map(|since| format!(" for {}", age(since))));
    }
    head.extend((summary.health != Health::Unchecked).then(|| format!(", {}", summary.health)));
    head.extend(summary.maintenance.then_some(", in maintenance"));
    let mut lines = vec![head];
    let is_notable = |it: &&Standing| {
        Some(&it.name) != summary.machine.as_ref() || it.problem.is_some() || it.maintenance
    };
    let machines = summary.machines.iter().filter(is_notable);
    lines.extend(machines.map(|it| format!("  {}: {}", it.name, standing(it))));
    lines.extend(summary.last_move.as_ref().map(|why| format!("  last move: {why}")));
    if summary.definitions_differ {
        let digests = summary.machines.iter().map(|it| format!("{} has {}", it.name, it.digest));
        let digests = digests.collect::<Vec<_>>().join(", ");
        lines.push(format!("  warning: the definitions differ: {digests}"));
    }
    lines.join("\n")
}

/// Describes the state of a service on one machine.
pub fn standing(machine: &Standing) -> String {
    let mut text = machine.state.to_string();
    text.push_str(match (machine.state == State::Maintenance, machine.maintenance) {
        (true, false) => " of the service",
        (false, true) => ", in maintenance",
        _ => "",
    });
    text.extend(machine.problem.as_ref().map(|problem| format!(": {problem}")));
    text
}

/// The time since this date, in its largest unit.
fn age(since: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    match now.as_secs().saturating_sub(since) {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds / 60),
        seconds @ 7200..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}
