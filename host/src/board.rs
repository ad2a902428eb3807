//! `coracle board`: configures the witness firmware over its serial port.

mod plan;
mod port;
mod setup;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use clap::{Args, Subcommand};
use coracle::Key;
use data_encoding::HEXLOWER;

use crate::settings::config_file::{self, ConfigFile};
use crate::settings::key;
use crate::text::print::{complain, failed, give, give_done};
use port::Port;
use setup::SetupArguments;

/// `coracle board`.
#[derive(Args)]
pub struct BoardArguments {
    #[command(subcommand)]
    action: BoardAction,
}

#[derive(Subcommand)]
enum BoardAction {
    /// Configure a board, and add it to a cluster as a witness
    ///
    ///   coracle board setup /dev/ttyACM0 --servers HOST:PORT --key-file FILE --wifi NAME
    ///
    /// Sends the network settings, the servers' addresses and the keys, waits until the board is
    /// online, and adds it. Run it again to continue after a failure, or to change a setting: the
    /// board keeps its vote, and the settings that are not given.
    #[command(verbatim_doc_comment)]
    Setup(Box<SetupArguments>),
    /// Replace a board's keys with those in the key file
    ///
    /// The board keeps voting. To rotate a key, run this after each change of the nodes' key file.
    Keys(Device),
    /// Show a board's state and settings, without its secrets
    Status(Device),
    /// Erase a board's settings, keys and vote
    Erase {
        #[command(flatten)]
        device: Device,
        /// Erase it even if it is a member of a cluster, which then loses its vote
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args)]
struct Device {
    /// The board's serial port, such as /dev/ttyACM0
    #[arg(value_name = "DEVICE")]
    path: PathBuf,
}

/// Why a command did not finish.
enum BoardError {
    /// Nothing has changed.
    Refused(String),
    /// The board has changed, or may have.
    InPart(String),
}

impl From<String> for BoardError {
    fn from(why: String) -> Self {
        Self::Refused(why)
    }
}

impl BoardArguments {
    /// Whether the key file is needed.
    pub const fn uses_keys(&self) -> bool {
        matches!(self.action, BoardAction::Setup(_) | BoardAction::Keys(_))
    }
}

/// Runs a subcommand.
pub fn run(arguments: &BoardArguments) -> ExitCode {
    let done = match &arguments.action {
        BoardAction::Setup(arguments) => setup::run(arguments),
        BoardAction::Keys(device) => replace_keys(&device.path),
        BoardAction::Erase { device, force } => erase(&device.path, *force),
        BoardAction::Status(device) => {
            let status = Port::open(&device.path).and_then(|mut port| port.status());
            return status.map_or_else(|why| failed(format_args!("error: {why}")), |it| give(&it));
        }
    };
    match done {
        Ok(answer) => give_done(&answer),
        Err(BoardError::Refused(why)) => failed(format_args!("error: {why}; nothing happened")),
        Err(BoardError::InPart(why)) => {
            complain(format_args!("done in part: {why}"));
            ExitCode::from(IN_PART)
        }
    }
}

fn replace_keys(path: &Path) -> Result<String, BoardError> {
    if key::keys().is_none() {
        let adopted =
            config_file::current().and_then(|file| file.map(ConfigFile::adopt).transpose());
        adopted.map_err(|error| error.to_string())?;
    }
    let missing = || "name the file with the new keys: --key-file FILE".to_owned();
    let line = keys_line()?.ok_or_else(missing)?;
    let mut port = Port::open(path)?;
    let before = port.status()?;
    if before.get("id").is_none() {
        return Err("the board is not set up: run `coracle board setup`".to_owned().into());
    }
    port.save(&[line])?;
    let after = port.status().map_err(BoardError::InPart)?;
    let names = after.get("keys").unwrap_or_default();
    if before.get("leader").is_some() {
        // The board believes in its leader for up to an election timeout.
        let longest = after.get("timing").and_then(|it| it.rsplit(' ').next()?.parse().ok());
        let longest = Duration::from_millis(longest.unwrap_or(0));
        thread::sleep(longest);
        let heard = port.wait(LEADER_LIMIT + longest, |status| status.get("leader").is_some());
        if heard.map_err(BoardError::InPart)?.get("leader").is_none() {
            return Err(BoardError::InPart(format!(
                "the board has the keys {names}, but no longer hears a leader: give it the same \
                 key file as the nodes"
            )));
        }
    }
    Ok(format!("replaced: the board has the keys {names}"))
}

fn erase(path: &Path, is_forced: bool) -> Result<String, BoardError> {
    let mut port = Port::open(path)?;
    let status = port.status()?;
    if status.has_joined() && !is_forced {
        let id = status.get("id").unwrap_or_default();
        return Err(BoardError::Refused(format!(
            "the board is node {id} of a cluster, which would lose that vote: pass --force if the \
             node was removed or will be replaced"
        )));
    }
    port.ask("erase").map_err(|why| BoardError::InPart(why.to_string()))?;
    Ok("erased".to_owned())
}

/// The console command that sets this process's keys, if it has any.
fn keys_line() -> Result<Option<String>, String> {
    let Some(keyring) = key::keys() else { return Ok(None) };
    let mut line = "keys".to_owned();
    for key in keyring.keys() {
        match key {
            Key::Plain => line += " plain",
            Key::Member(secret) => line += &format!(" member {}", HEXLOWER.encode(&secret)),
            _ => return Err("a board needs the nodes' key file, with the member key".to_owned()),
        }
    }
    Ok(Some(line))
}

const IN_PART: u8 = 3;
const LEADER_LIMIT: Duration = Duration::from_secs(3);
