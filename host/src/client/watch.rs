//! `coracle client watch`: delivers each change once, in order.

use std::io::{self, Write as _};
use std::process::{Command, ExitCode, Stdio};

use coracle::Epoch;
use coracle_store::internal::json;
use coracle_store::{Client, Content, Event, EventKind, StoreError, Version};

use super::arguments::WatchArguments;
use super::error::ClientError;
use crate::os;
use crate::system::{platform, threads};
use crate::text::commands::printable;
use crate::text::print::{complain, print};

/// Prints the changes to a key or a prefix until standard output is closed.
///
/// # Errors
/// If the requested history is gone, or the cluster has lost its data.
pub fn run(
    watch: &WatchArguments,
    is_json: bool,
    client: &mut Client,
) -> Result<ExitCode, ClientError> {
    let key = watch.prefix.as_str();
    if cfg!(windows) && watch.exec.is_some() {
        return Err(ClientError::Message("error: --exec needs Unix; nothing happened".to_owned()));
    }
    exit_when_stdout_closes()?;
    let changes = match watch.from {
        Some(from) => client.watch_from(key, !watch.exact, from),
        None => client.watch(key, !watch.exact, None),
    };
    let changes = changes.map_err(|error| match (error, watch.from) {
        (error @ StoreError::OtherEpoch, _) => ClientError::Gone(error.to_string()),
        (StoreError::FormedAnew, Some(from)) => ClientError::Message(format!(
            "error: there is no version {from} yet; without --from changes are watched from now on"
        )),
        (error, _) => error.into(),
    })?;
    let epoch = changes.epoch();
    let mut is_silent = false;
    for event in changes {
        let event = match event {
            // The watch resumes after an election or a restart, without missing a change.
            Err(StoreError::Failure(failure)) => {
                if !std::mem::replace(&mut is_silent, true) {
                    complain(format_args!("{}; still watching", failure.why()));
                }
                continue;
            }
            Err(error @ StoreError::FormedAnew) => {
                return Err(ClientError::Gone(error.to_string()));
            }
            event => event?,
        };
        if std::mem::take(&mut is_silent) {
            complain("the cluster answers again");
        }
        match &watch.exec {
            Some(command) => execute(command, &event, value_of(&event.what, event.version)?, epoch)
                .map_err(|error| {
                    ClientError::Message(format!("error: the command cannot be run: {error}"))
                })?,
            None => match print(&line(&event, is_json, epoch)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(error) => {
                    let version = event.version;
                    return Err(ClientError::Message(format!(
                        "error: the change of version {version} cannot be written: {error}"
                    )));
                }
            },
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Exits when the reader of standard output goes away, even if no change arrives.
fn exit_when_stdout_closes() -> Result<(), ClientError> {
    let failed = |error| {
        ClientError::Message(format!("error: cannot start a thread to monitor the output: {error}"))
    };
    threads::spawn("output", || {
        os::wait_for_closed_stdout();
        os::process::exit(0);
    })
    .map(drop)
    .map_err(failed)
}

fn line(event: &Event, is_json: bool, epoch: Epoch) -> String {
    let Event { version, key, what, .. } = event;
    if is_json {
        return json::tagged(json::event(event), Some(epoch)).to_string();
    }
    let key = printable(key);
    match what {
        EventKind::Set(Content::Whole(value)) => format!("{version}: {key} = {}", printable(value)),
        EventKind::Set(Content::Long(length)) => format!("{version}: {key}: {length} bytes"),
        EventKind::Deleted => format!("{version}: {key} was deleted"),
        EventKind::Ended => format!("{version}: {key} has expired"),
        _ => format!("{version}: {key} has changed"),
    }
}

/// The value to pass to the `--exec` command, if the change has one.
///
/// # Errors
/// If the value is gone. The command could not tell that from an empty value.
fn value_of(what: &EventKind, version: u64) -> Result<Option<&[u8]>, ClientError> {
    let EventKind::Set(content) = what else { return Ok(None) };
    let gone = || {
        ClientError::Gone(format!(
            "the value of version {version} was replaced before it could be read; `coracle client list` shows \
             the current keys"
        ))
    };
    content.whole().map(Some).ok_or_else(gone)
}

/// Runs the command for a change and waits for it. A failing command does not end the watch.
fn execute(command: &str, event: &Event, value: Option<&[u8]>, epoch: Epoch) -> io::Result<()> {
    let Event { version, key, what, .. } = event;
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::piped());
    shell.env("CORACLE_WATCH_EVENT", what.name()).env("CORACLE_WATCH_VERSION", version.to_string());
    shell.env("CORACLE_WATCH_TAG", Version { number: *version, epoch: Some(epoch) }.to_string());
    for (name, bytes) in [("CORACLE_WATCH_KEY", Some(&key[..])), ("CORACLE_WATCH_VALUE", value)] {
        // A value that does not fit the environment is only on standard input.
        match bytes.filter(|bytes| bytes.len() <= MAX_VARIABLE_BYTES).and_then(platform::variable) {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    let mut child = shell.spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // The command may ignore its input.
        let _written = input.write_all(value.unwrap_or_default());
    }
    let status = child.wait()?;
    if !status.success() {
        complain(format_args!("the command for version {version} has failed: {status}"));
    }
    Ok(())
}

/// Linux limits a variable to 128 KiB.
const MAX_VARIABLE_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_value_ends_the_watch_and_an_empty_one_does_not() {
        let gone = value_of(&EventKind::Set(Content::Long(20_000)), 7).unwrap_err();
        assert_eq!(gone.status(), ExitCode::from(6), "{gone}");
        assert_eq!(
            value_of(&EventKind::Set(Content::Whole(Vec::new())), 7).unwrap(),
            Some(&[][..])
        );
        assert_eq!(value_of(&EventKind::Deleted, 7).unwrap(), None);
    }
}
