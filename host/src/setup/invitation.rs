//! Invitations: the cluster's key, its servers and its timing, as one word to paste.

mod word;

use std::io::{self, Write};
use std::path::Path;

use coracle::{Epoch, Key};
use coracle_server::Keyring;
use coracle_server::address::listen_address;
use coracle_server::internal::Lineage;
use coracle_server::internal::address::look_up_servers;
use coracle_store::Client;

use super::address;
use super::survey::Surveyor;
use crate::os::{self, IsTerminal};
use crate::settings::config_file::reach::misleads;
use crate::settings::config_file::{self, ConfigFile, Machine};
use crate::settings::key;
use crate::settings::machines::{Registry, cache};
use crate::system::files;
use crate::system::platform::Terminal;
use crate::text::print::{complain, print};
pub(super) use word::Invitation;
use word::{DecodeError, SHARED};

/// `coracle invite`.
///
/// # Errors
/// If this machine has no member key, or the output fails.
pub fn run() -> io::Result<()> {
    let file = config_file::require()?;
    file.adopt()?;
    let invitation = Invitation::of(file, key::keys())?;
    register_names(file)?;
    invitation.show()
}

/// Registers the names of members that only this file has, as in a cluster that was set up by hand.
/// Otherwise a new machine could take one of them.
fn register_names(file: &ConfigFile) -> io::Result<()> {
    let members = cache::read(&file.data_dir).unwrap_or_default();
    let mut unknown = file.listed.clone();
    unknown.retain(|listed| members.iter().any(|it| it.id == listed.id && !it.has_name()));
    if unknown.is_empty() {
        return Ok(());
    }
    let servers = look_up_servers("servers", &file.list_from_here(&file.contacts()))?;
    let mut client = Client::new(key::session(&servers)?);
    loop {
        let mut registry = Registry::read(&mut client)?;
        unknown.retain(|new| {
            registry.machines.iter().all(|it| it.id != new.id && it.name != new.name)
        });
        registry.machines.extend(unknown.iter().cloned());
        if unknown.is_empty() || registry.write(&mut client)? {
            return Ok(());
        }
    }
}

/// The epochs by which an old machine can tell its cluster's successor from an unrelated cluster.
fn ancestors(file: &ConfigFile) -> io::Result<Vec<Epoch>> {
    let error = match Lineage::read(&file.data_dir) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => error,
        lineage => return Ok(lineage?.ancestors),
    };
    // The node's group has the key, but cannot read its files.
    let surveyor = Surveyor::of_cluster(file, &[])?;
    let answer = surveyor.own_address().map(|own| surveyor.ancestors_at(own)).transpose()?;
    Ok(answer.flatten().unwrap_or_else(|| {
        complain(format_args!("warning: old machines may refuse this invitation: {error}"));
        Vec::new()
    }))
}

impl Invitation {
    /// An invitation to the cluster of this file.
    pub fn of(file: &ConfigFile, keys: Option<&Keyring>) -> io::Result<Self> {
        let Some(Key::Member(secret)) = keys.and_then(|keys| keys.keys().first().copied()) else {
            return Err(io::Error::other(
                "an invitation needs a key file that starts with a member key; see `coracle key`",
            ));
        };
        // The member list has the addresses that work, whatever names mean on this machine.
        let members = cache::read(&file.data_dir).unwrap_or_default();
        let is_unlisted = |own: &Machine| !own.witness && members.iter().all(|it| it.id != own.id);
        let mut servers = if file.own().is_some_and(is_unlisted) {
            address::fallback_addresses(file)?
        } else {
            Vec::new()
        };
        let members = members.into_iter().filter(|it| !it.witness).map(|it| it.address);
        for text in members.chain(file.contacts()) {
            match listen_address(&text) {
                Ok(found) if servers.contains(&found) || misleads(&text, found).is_some() => {}
                Ok(found) => servers.push(found),
                Err(error) => log::warn!("the invitation leaves out a server: {error}"),
            }
        }
        if servers.is_empty() {
            return Err(io::Error::other("no server has an address that others can reach"));
        }
        servers.truncate(MAX_SERVERS);
        let mut ancestors = ancestors(file)?;
        ancestors.truncate(MAX_ANCESTORS);
        let shared = file.options.iter().filter(|option| SHARED.contains(&option.key.as_str()));
        let options = shared.filter_map(|it| Some((it.key.clone(), it.value()?.to_owned())));
        Ok(Self { secret, servers, options: options.collect(), ancestors })
    }

    pub const fn key(&self) -> Key {
        Key::Member(self.secret)
    }

    pub fn keys(&self) -> Keyring {
        Keyring::new(&[self.key()])
    }

    /// Prints it as the only line of standard output.
    pub fn show(&self) -> io::Result<()> {
        complain("Run `coracle join` on the other machines, with this invitation. Keep it secret:");
        os::protect_stdout()?;
        print(&self.encode()?)
    }

    /// Reads a file, or else standard input. `None` if that is empty.
    pub fn read(file: Option<&Path>) -> io::Result<Option<Self>> {
        let text = match file.filter(|file| *file != Path::new("-")) {
            Some(file) => files::read(file)?,
            None if os::stdin().is_terminal() => Self::prompt()?,
            None => {
                files::read_from(os::stdin()).map_err(files::named("standard input".as_ref()))?
            }
        };
        let decode = || Self::decode(&text).map_err(io::Error::other);
        (!text.trim().is_empty()).then(decode).transpose()
    }

    /// Reads lines without echo until they hold an invitation, so that none of it reaches the shell.
    fn prompt() -> io::Result<String> {
        let _hidden = Hidden::new()?;
        write!(os::stderr(), "Invitation: ")?;
        let mut text = String::new();
        loop {
            let mut line = String::new();
            let is_finished = os::stdin().read_line(&mut line)? == 0
                || line.trim().is_empty() && !text.trim().is_empty();
            text.push_str(&line);
            if is_finished
                || !matches!(Self::decode(&text), Err(DecodeError::Missing | DecodeError::Damaged))
            {
                writeln!(os::stderr())?;
                return Ok(text);
            }
            if text.trim() == line.trim() && !line.trim().is_empty() {
                write!(os::stderr(), "(waiting for the rest; an empty line ends it) ")?;
            }
        }
    }
}

/// Turns off the terminal's echo until it is dropped. That also discards what was not read.
pub struct Hidden(Terminal);

impl Hidden {
    /// # Errors
    /// If standard input is no terminal.
    pub fn new() -> io::Result<Self> {
        let before = Terminal::save()?;
        before.hide_input()?;
        Ok(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        if let Err(error) = self.0.restore_and_discard() {
            complain(format_args!(
                "warning: the terminal's echo stays off ({error}): run stty echo"
            ));
        }
    }
}

/// One server that answers is enough, and each makes the invitation longer.
const MAX_SERVERS: usize = 5;
/// Each makes it eleven characters longer.
const MAX_ANCESTORS: usize = 6;
