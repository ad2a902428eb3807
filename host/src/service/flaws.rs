//! Flaws of a definition. `add` refuses most of them, and the agent of an existing service reports them.

use std::io::{self, Error};
use std::process::{Command, Stdio};
use std::time::Duration;

use coracle_server::internal::duration;
use coracle_service::{Definition, Probe};
use coracle_store::lock::LONGEST_HOLD;

use super::shell;
use super::site::Site;

/// A TTL that lets the service outlast several elections: 10 s for `wan`, and 60 s for `quiet`.
pub fn suitable_ttl(site: &Site) -> io::Result<Duration> {
    Ok((longest_election(site)? * 20 / 3).min(LONGEST_HOLD))
}

/// Why an election could stop the service, if it could.
pub fn of_ttl(site: &Site, definition: &Definition) -> io::Result<Option<String>> {
    let (ttl, election) = (definition.ttl(), longest_election(site)?);
    let suitable = suitable_ttl(site)?;
    // Renewals may fail for about half of the TTL.
    Ok((ttl < suitable.min(3 * election)).then(|| {
        let [ttl, election, suitable] = [ttl, election, suitable].map(duration::format);
        format!(
            "an election takes up to {election} here, so with a ttl of {ttl} the failure of another \
             machine can stop the service: use --ttl {suitable}"
        )
    }))
}

/// Why a check can never pass, if so. It names no argument, which could be a secret.
pub fn of_checks(definition: &Definition) -> io::Result<Option<String>> {
    let may_be_mounted = definition.units().any(|unit| unit.ends_with(".mount"));
    let health = definition.check.as_ref().map(|it| ("--check", &it.probe, may_be_mounted));
    let ready = definition.ready_check.as_ref().map(|probe| ("--ready-check", probe, false));
    for (flag, probe, may_be_mounted) in health.into_iter().chain(ready) {
        let Probe::Command(script) = probe else { continue };
        if !succeeds(&["-n", "-c", script])? {
            return Ok(Some(format!("the command of {flag} has a syntax error")));
        }
        let word = script.split_whitespace().next().unwrap_or_default();
        let is_literal = !word.contains(|it| "$`'\"\\(){};&|<>~*!#".contains(it))
            && word.split_once('=').is_none_or(|(name, _)| name.contains('/'));
        let is_known = !is_literal
            || may_be_mounted && word.starts_with('/')
            || succeeds(&["-c", IS_COMMAND, word])?;
        if !is_known {
            let program = word.split('?').next().unwrap_or_default();
            let hint = match program.contains([':', '/']) && !program.starts_with(['/', '.']) {
                true => format!("for a URL, write http://{program}"),
                false => "install it, or give its absolute path".to_owned(),
            };
            return Ok(Some(format!("{flag} runs {program}, which is not a command here: {hint}")));
        }
    }
    Ok(None)
}

fn longest_election(site: &Site) -> io::Result<Duration> {
    let timing = site.config.timing().map_err(Error::other)?;
    Ok(Duration::from_micros(timing.election_max.0))
}

/// Runs a shell in the directory that systemd gives the agent.
fn succeeds(words: &[&str]) -> io::Result<bool> {
    let mut command = Command::new("sh");
    command.args(words).current_dir("/").stdin(Stdio::null());
    let spawning = shell::lock_spawning();
    let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    drop(spawning);
    Ok(child?.wait()?.success())
}

const IS_COMMAND: &str = r#"case $0 in */*) test -f "$0" -a -x "$0" ;; *) command -v "$0" ;; esac"#;
