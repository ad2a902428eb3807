//! `coracle restore`: creates the first node of a new cluster from a backup.

use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use coracle_server::{Failure, Restore};

use crate::inspect::backup;
use crate::print::{complain, failed, give_done};
use crate::sizes::{LogArguments, STORE_BYTES, STORE_KEYS};

/// Arguments of `coracle restore`.
#[derive(Args)]
pub struct RestoreArguments {
    /// Backup to read, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Data directory to create; it must be empty or missing
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Id of the node that will use the directory
    #[arg(long, value_name = "ID", default_value_t = 1)]
    id: u32,
    /// As root, give the files to this user, by name or as UID:GID [default: the owner of the
    /// directory, or of its parent]
    #[arg(long, value_name = "USER", value_parser = parse_owner)]
    owner: Option<(u32, u32)>,
    #[command(flatten, next_help_heading = "If the node will have a smaller log than usual")]
    log: LogArguments,
}

/// Verifies the backup and writes the data directory.
pub fn run(arguments: &RestoreArguments) -> ExitCode {
    let RestoreArguments { file, data_dir, id, owner, log } = arguments;
    let (backup, store) = match backup::load(file) {
        Ok(loaded) => loaded,
        Err(why) => return failed(format_args!("error: {why}; nothing was changed")),
    };
    let mut restore = Restore::new(data_dir, *id).log(log.log_bytes, log.log_entries);
    if let Some((user, group)) = *owner {
        let own = rustix::process::geteuid();
        if !own.is_root() && own.as_raw() != user {
            return failed("error: --owner needs root; nothing was changed");
        }
        restore = restore.owner(user, group);
    }
    // Keys that start with a zero byte belong to locks, and no list shows them.
    let (hidden, _) = store.page(&[0], None, usize::MAX);
    let (keys, capacity) = (store.len() - hidden.len(), store.capacity());
    let first = match restore.run(store, backup.last()) {
        Ok(first) => first.index,
        Err(Failure::Refused(why)) => {
            return failed(format_args!("error: {why}; nothing was restored"));
        }
        Err(failure) => {
            let status = failure.status();
            complain(failure);
            return ExitCode::from(status);
        }
    };
    let directory = data_dir.display();
    let mut text = format!(
        "restored {keys} {} into {directory}; versions continue after {first}\n\
         Stop all nodes of the old cluster. Then start this node, at any address:\n  \
         coracle node --no-console --id {id} --listen HOST:PORT --data-dir {directory}\n\
         Start the other nodes with empty directories and --join HOST:PORT.",
        if keys == 1 { "key" } else { "keys" }
    );
    if capacity.keys > STORE_KEYS || capacity.bytes > STORE_BYTES {
        // Writing to a string cannot fail.
        let _written = write!(
            text,
            "\nThe old cluster had --store-keys {} --store-bytes {}: give them to every node.",
            capacity.keys, capacity.bytes
        );
    }
    give_done(&text)
}

fn parse_owner(text: &str) -> Result<(u32, u32), String> {
    let (user, group) = text.split_once(':').unwrap_or((text, text));
    if let (Ok(user), Ok(group)) = (user.parse(), group.parse()) {
        return Ok((user, group));
    }
    #[cfg(target_os = "linux")]
    if let Some(user) = nix::unistd::User::from_name(text).map_err(|error| error.to_string())? {
        return Ok((user.uid.as_raw(), user.gid.as_raw()));
    }
    Err("there is no such user: write a user's name, or numbers such as 1000:1000".to_owned())
}
