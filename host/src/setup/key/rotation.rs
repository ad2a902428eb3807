//! `coracle key add`, `switch` and `retire`: the three steps of a rotation, each run on every machine.

use std::fs;
use std::io::{self, Error, Write};
use std::time::Duration;

use clap::Args;
use coracle::{Key, KeyError, NodeId, Status};
use coracle_server::Keyring;
use coracle_server::address::any_address;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::place;
use data_encoding::HEXLOWER_PERMISSIVE;

use super::{missing, successor};
use crate::os::{self, Instant, IsTerminal, thread};
use crate::settings::config_file::{adopted, adopted_names};
use crate::settings::key::{self, file, keys, line, new};
use crate::settings::servers::ServersArguments;
use crate::setup::invitation::Hidden;
use crate::system::files::{self, Owner, named};
use crate::system::platform;
use crate::text::print::{complain, print};

/// The arguments of `switch` and `retire`.
#[derive(Args)]
pub struct Step {
    /// Name of the key, as `coracle key name` shows it
    name: u8,
    /// Do not ask the members. One that lacks the new key is cut off until it gets it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    servers: ServersArguments,
}

/// Appends a key to the key file.
pub fn add(is_new: bool) -> io::Result<()> {
    let mut keyring = keys().ok_or_else(missing)?.keys();
    if let Err(KeyError::NotForMembers) = Key::check_all(&keyring, true) {
        return Err(Error::other(
            "this file has a client's or an operator's key, and a member key would give it all rights; \
             nothing was changed. Replace it by a new one from `coracle key client` or `coracle key \
             operator` on a member",
        ));
    }
    let key = if is_new { successor(&keyring, new)? } else { read()? };
    if !keyring.contains(&key) {
        keyring.push(key);
        write(&keyring)?;
    }
    let name = key.name();
    if !is_new {
        complain(format_args!(
            "Added key {name}. Once all machines have it: coracle key switch {name}"
        ));
        return Ok(());
    }
    complain(format_args!(
        "Added key {name}. Run `coracle key add` on the other machines, and paste:"
    ));
    os::protect_stdout()?;
    print(&line(&key))
}

/// Makes a key the first one, which seals.
pub fn switch(step: &Step) -> io::Result<()> {
    let (mut keyring, name) = (keys().ok_or_else(missing)?.keys(), step.name);
    let position = keyring.iter().position(|key| key.name() == name).ok_or_else(|| {
        Error::other(format!("this machine has no key {name}: run `coracle key add` first"))
    })?;
    keyring[..=position].rotate_right(1);
    // A member that lacks the key ignores the request.
    let problem = format!("is down, or does not answer to key {name}: run `coracle key add` there");
    step.await_members(&keyring, |_| true, &problem)?;
    write(&keyring)?;
    let retire = |old: &Key| format!(" Once all machines do: coracle key retire {}", old.name());
    complain(format_args!(
        "Sealing with key {name}.{}",
        keyring.get(1).map(retire).unwrap_or_default()
    ));
    Ok(())
}

/// Removes a key from the key file.
pub fn retire(step: &Step) -> io::Result<()> {
    let (mut keyring, name) = (keys().ok_or_else(missing)?.keys(), step.name);
    if keyring.first().is_some_and(|key| key.name() == name) {
        return Err(Error::other(format!(
            "this machine seals with key {name}: run `coracle key switch` first; nothing was changed"
        )));
    }
    if keyring.iter().any(|key| key.name() == name) {
        let has_switched = |status: &Status| status.key != name;
        let problem = format!("is down, or seals with key {name}: run `coracle key switch` there");
        step.await_members(&keyring, has_switched, &problem)?;
        keyring.retain(|key| key.name() != name);
        write(&keyring)?;
        complain(format_args!("Key {name} is no longer accepted here."));
    } else {
        // Not an error, so that a script can repeat the step.
        let names: Vec<_> = keyring.iter().map(|key| key.name().to_string()).collect();
        complain(format_args!(
            "This machine has no key {name}, only {}; nothing was changed.",
            names.join(" and ")
        ));
    }
    for other in keyring.iter().skip(1).map(Key::name) {
        complain(format_args!(
            "warning: key {other} is still accepted; retire it too if it is unused"
        ));
    }
    Ok(())
}

impl Step {
    /// Waits until all members answer a client with these keys, and are ready. A node takes a moment to
    /// notice its new file.
    fn await_members(
        &self,
        keyring: &[Key],
        is_ready: impl Fn(&Status) -> bool,
        problem: &str,
    ) -> io::Result<()> {
        if self.force {
            return Ok(());
        }
        let servers = self.servers.look_up()?;
        let members = key::session(&servers)?.members().map_err(|it| Error::other(it.why()))?;
        let (session, started) =
            (os::session(&servers, Some(&Keyring::new(keyring)))?, Instant::now());
        let addresses =
            members.members.iter().filter_map(|it| Some((it.member.id, place(&it.address)?)));
        let mut addresses: Vec<(NodeId, _)> = addresses.collect();
        // Behind NAT, this machine may not reach its own listed address.
        if let Some(file) = adopted().filter(|file| file.option("listen").is_some())
            && let Some(own) = file.own()
            && let Some((_, at)) = addresses.iter_mut().find(|(id, _)| *id == NodeId(own.id))
        {
            *at = any_address(&file.reached_here(&own.address))?;
        }
        loop {
            let statuses =
                session.statuses_at(addresses.iter().map(|(_, address)| *address), PROBE);
            let is_done = |id| statuses.iter().any(|(_, it)| it.member.id == id && is_ready(it));
            let Some((id, _)) = addresses.iter().find(|(id, _)| !is_done(*id)) else {
                return Ok(());
            };
            if started.elapsed() > RELOAD_LIMIT {
                let member = adopted_names().remove(id).unwrap_or_else(|| format!("node {id}"));
                return Err(Error::other(format!("{member} {problem}; nothing was changed")));
            }
            thread::sleep(PROBE / 10);
        }
    }
}

/// Reads a member key, without echo at a terminal.
fn read() -> io::Result<Key> {
    let mut text = String::new();
    if os::stdin().is_terminal() {
        let _hidden = Hidden::new()?;
        write!(os::stderr(), "Key: ")?;
        os::stdin().read_line(&mut text)?;
        writeln!(os::stderr())?;
    } else {
        text = files::read_from(os::stdin())?;
    }
    let secret = || {
        let digits = text.split('#').next()?.trim().trim_start_matches("member").trim_start();
        HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?.try_into().ok()
    };
    secret().map(Key::Member).ok_or_else(|| {
        Error::other("that is not a key: `coracle key add --new` prints `member` and 64 hex digits")
    })
}

/// Replaces the keys in the key file, which keeps its comments, owner and mode.
fn write(keyring: &[Key]) -> io::Result<()> {
    let path = file().ok_or_else(missing)?;
    let path = path.canonicalize().map_err(named(path))?;
    Key::check_all(keyring, false)
        .map_err(|why| Error::other(format!("{}: {why}; nothing was changed", path.display())))?;
    let (old, found) = (files::read(&path)?, fs::metadata(&path).map_err(named(&path))?);
    let comments = old.lines().filter(|it| it.trim_start().starts_with('#')).map(str::to_owned);
    let keys = keyring.iter().map(|key| commented(&old, line(key)));
    let text: String = comments.chain(keys).map(|line| line + "\n").collect();
    files::replace(&path, &text, platform::mode(&found), Owner::of(&found)).map(drop)
}

/// Appends the comment that follows this key in the old text.
fn commented(old: &str, line: String) -> String {
    let is_same = |key: &str| {
        key.split_whitespace().collect::<Vec<_>>().join(" ").eq_ignore_ascii_case(&line)
    };
    match old.lines().filter_map(|it| it.split_once('#')).find(|(key, _)| is_same(key)) {
        Some((_, comment)) => format!("{line} #{comment}"),
        None => line,
    }
}

const PROBE: Duration = Duration::from_secs(1);
const RELOAD_LIMIT: Duration = Duration::from_secs(4);
