//! `coracle service move`.

use std::io::{self, Error};
use std::ops::ControlFlow::{Break, Continue};
use std::process::ExitCode;
use std::time::Duration;

use coracle_service::{Health, State, Summary, View, changes};
use coracle_store::Client;

use super::handover::{self, StuckNotices};
use super::wait::{Timeout, Wait};
use super::{UNKNOWN, commit, connect, list};
use crate::settings::servers::ServersArguments;
use crate::text::print::{complain, failed, give, give_done};

/// Orders a move, and waits for its outcome.
pub fn run(
    name: &str,
    to: Option<&str>,
    is_forced: bool,
    servers: &ServersArguments,
) -> io::Result<ExitCode> {
    let mut client = connect(servers)?;
    let view = list::find(&mut client, name)?;
    let to = target(name, &view, to, is_forced)
        .map_err(|why| Error::other(format!("{why}; nothing happened")))?;
    if view.holder() == Some(to) {
        return Ok(give(&format_args!("{name}: already on {to}")));
    }
    handover::check_service(&mut client, name, &view)?;
    if view.has_conflict() {
        complain(format_args!("warning: the definitions of {name} differ between the machines"));
    }
    if let Err(status) = commit(&mut client, &changes::order(name, Some(to))) {
        return Ok(status);
    }
    let last_token = view.reports.values().map(|report| report.token).max().unwrap_or(0);
    let outcome = match wait(&mut client, name, to, last_token) {
        Ok(outcome) => outcome,
        Err(timeout) => {
            complain(match timeout {
                Timeout::Pending(_) => {
                    format!("error: {name} is not on {to} yet: see `coracle service list`")
                }
                Timeout::Unreadable(why) => format!("error: {name} may not be on {to} yet: {why}"),
            });
            return Ok(ExitCode::from(UNKNOWN));
        }
    };
    if let Err(why) = client.change(&changes::order(name, None)) {
        log::warn!("the order to move {name} is left to expire: {why}");
    }
    Ok(match outcome {
        Ok(()) => give_done(&format_args!("{name}: running on {to}")),
        Err(why) => failed(format_args!("error: {name} has not moved to {to}: {why}")),
    })
}

/// Chooses or checks the target.
fn target<'a>(
    name: &str,
    view: &'a View,
    to: Option<&'a str>,
    is_forced: bool,
) -> Result<&'a str, String> {
    if view.is_paused {
        return Err(format!("{name} is in maintenance"));
    }
    let summary = Summary::new(name, view);
    let others = summary.machines.iter().filter(|it| Some(&*it.name) != view.holder());
    let others: Vec<_> = others.map(|machine| format!("; {machine}")).collect();
    let Some(to) = to else {
        let mut next = view.targets().chain(view.ready().filter(|_| is_forced));
        let next = next.find(|&machine| Some(machine) != view.holder());
        return next.ok_or_else(|| format!("no other machine is ready{}", others.concat()));
    };
    match summary.machines.iter().find(|it| it.name == to) {
        Some(_) if view.holder() == Some(to) || view.targets().any(|it| it == to) => Ok(to),
        Some(machine) if view.ready().any(|it| it == to) => match is_forced {
            true => Ok(to),
            false => Err(format!("{machine}; if the check needs the address, pass --force")),
        },
        Some(machine) => Err(machine.to_string().replacen(':', " is not ready:", 1)),
        None => Err(format!("{name} is not defined on {to}{}", others.concat())),
    }
}

/// Waits until the target has run the service or given up. Its turn has a token above `last_token`.
fn wait(
    client: &mut Client,
    name: &str,
    to: &str,
    last_token: u64,
) -> Result<Result<(), String>, Timeout> {
    let mut notices = StuckNotices::default();
    Wait::new(Duration::from_secs(2)).until(name, || {
        let view = View::read(client, name)?;
        let turn = view.reports.get(to).filter(|report| report.token > last_token);
        if let Some(why) = turn.and_then(|report| report.left.clone()) {
            return Ok(Break(Err(why)));
        }
        let is_healthy = |health| matches!(health, Health::Healthy | Health::Unchecked);
        if turn.is_some_and(|report| report.state == State::Running && is_healthy(report.health)) {
            return Ok(Break(Ok(())));
        }
        if turn.is_none() && !view.ready().any(|it| it == to) {
            return Ok(Break(Err("it is no longer ready".to_owned())));
        }
        notices.report_stuck(client, name, &view)?;
        Ok(Continue(format!("it to stop, and to start on {to}")))
    })
}
