//! `coracle restore`: creates the first node of a new cluster from a backup.

use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use coracle::{EntryId, Epoch, Index};
use coracle_machines::store::{Capacity, MAX_VALUE_BYTES};
use coracle_server::internal::{Lineage, RestoreInternals};
use coracle_server::{Failure, Restore};
use coracle_service::maintenance_of;
use coracle_store::Store;
use coracle_store::internal::mvcc::{KeyRange, Keyspace as _};

use crate::operate::health::date;
use crate::operate::inspect::backup;
use crate::os;
use crate::settings::config_file::{self, ConfigFile};
use crate::settings::machines::Registry;
use crate::settings::memory;
use crate::settings::sizes::{
    LogArguments, STORE_BYTES, STORE_KEYS, store_capacity, store_options,
};
use crate::setup::renewal::{self, Restoration, Target};
use crate::setup::{MachineArguments, lineage};
use crate::system::platform;
use crate::system::systemd::quote;
use crate::text::print::{complain, failed, give_done};
use crate::text::progress::Meter;
use crate::text::timing::Profile;

/// Arguments of `coracle restore`.
#[derive(Args)]
pub struct RestoreArguments {
    /// Backup to read, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    machine: MachineArguments,
    /// Set existing data aside
    #[arg(long)]
    force: bool,
    /// Restore although nodes of the old cluster are running, and may go on as a second one
    #[arg(long)]
    ignore_running: bool,
    /// Continue the versions above this one, such as the highest that a client has seen [default: the
    /// highest in the backup, in this machine's data, or at an old node that answers]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(..=MAX_VERSION))]
    after_version: Option<u64>,
    /// Timing preset of a machine that is not set up yet [default: lan]
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// Do not print the invitation, as when the output is logged
    #[arg(long)]
    no_invitation: bool,
    /// Id of the node that will use the directory [default: 1]
    #[arg(long, value_name = "ID", requires = "data_dir", help_heading = FLAGS_HEADING)]
    #[arg(conflicts_with_all = MACHINE_OPTIONS)]
    id: Option<u32>,
    /// As root, give the files to this user, by name or as UID:GID [default: the owner of the
    /// directory, or of its parent]
    #[arg(long, value_name = "USER", value_parser = parse_owner, help_heading = FLAGS_HEADING)]
    #[arg(requires = "data_dir", conflicts_with_all = MACHINE_OPTIONS)]
    owner: Option<(u32, u32)>,
    #[command(flatten, next_help_heading = "If the node will have a smaller log than usual")]
    log: LogArguments,
}

/// The cluster and the entry at which a backup was taken.
#[derive(Clone, Copy)]
struct Source {
    epoch: Epoch,
    last: EntryId,
}

/// Verifies the backup and writes the data directory.
pub fn run(arguments: &RestoreArguments) -> ExitCode {
    let (source, store) = match backup::load(&arguments.file) {
        // The file's bytes take as much memory as the store, so they are dropped here.
        Ok((backup, store)) => (Source { epoch: backup.epoch(), last: backup.last() }, store),
        Err(why) => return failed(format_args!("error: {why}; nothing was changed")),
    };
    if store.view().items(&KeyRange::ALL).any(|item| item.value.len() > MAX_VALUE_BYTES) {
        complain(LARGE_VALUES);
    }
    let RestoreArguments { machine, force, profile, no_invitation, .. } = arguments;
    let sets_up = machine.has_machine_options() || *force || profile.is_some() || *no_invitation;
    let restored = match machine.data_dir.as_deref().filter(|_| !sets_up) {
        Some(directory) => {
            into_directory(arguments, directory, source, store).map(|it| give_done(&it))
        }
        None => on_this_machine(arguments, source, store).map(|()| ExitCode::SUCCESS),
    };
    restored.unwrap_or_else(|error| match error.downcast::<Failure>() {
        Ok(Failure::Refused(why)) => failed(format_args!("error: {why}; nothing was restored")),
        Ok(failure) => {
            let status = failure.status();
            complain(failure);
            ExitCode::from(status)
        }
        Err(why) => failed(format_args!("error: {why}")),
    })
}

/// Makes this machine the first one of the new cluster. Standard output has only the invitation.
fn on_this_machine(arguments: &RestoreArguments, source: Source, store: Store) -> io::Result<()> {
    let profile = arguments.profile.map(|profile| ("profile".to_owned(), profile.to_string()));
    let limits = custom_capacity(&store).map(store_options).unwrap_or_default();
    // An existing file keeps its own limits. A broken one is reported below.
    if let Ok(Some(file)) = config_file::current() {
        let own = store_capacity(file)?;
        let lacking =
            custom_capacity(&store).filter(|it| it.keys > own.keys || it.bytes > own.bytes);
        lacking.into_iter().for_each(|capacity| complain(advice(capacity)));
    }
    let restoration = Restoration {
        machine: &arguments.machine,
        registry: Registry::of(&store)?,
        options: profile.into_iter().chain(limits).collect(),
        epoch: source.epoch,
        used: Capacity { keys: store.len() as u64, bytes: store.used_bytes() },
        force: arguments.force,
        ignores_running: arguments.ignore_running,
        shows_invitation: !arguments.no_invitation,
    };
    // The directory that it writes is discarded after a failure.
    let refused = |error: io::Error| match error.downcast::<Failure>() {
        Ok(failure) => io::Error::other(failure.without_effect()),
        Err(error) => error,
    };
    restoration.run(|target: &Target<'_>| write(arguments, target, source, store).map_err(refused))
}

/// Only writes a directory, and returns the next steps for the operator.
fn into_directory(
    arguments: &RestoreArguments,
    directory: &Path,
    source: Source,
    store: Store,
) -> io::Result<String> {
    // A broken file must not prevent a restore elsewhere.
    let file = config_file::current().inspect_err(|why| complain(format_args!("warning: {why}")));
    let file = file.unwrap_or_default();
    let own = file.filter(|file| file.is_data_dir(directory));
    if let Some(file) = own.filter(|_| !arguments.ignore_running) {
        renewal::check_others_stopped(file, &Registry::of(&store)?.machines)?;
    }
    let has_lineage = own.is_some() && directory.is_dir();
    let after =
        if has_lineage { lineage::floor(directory, source.last.index)? } else { Index::ZERO };
    let own = own.and_then(ConfigFile::own).map(|own| own.id);
    let id = arguments.id.or(own).unwrap_or(1);
    let limits = custom_capacity(&store);
    let target = Target { path: directory, data_dir: directory, id, after, machines: &[] };
    let (first, mut text) = write(arguments, &target, source, store)?;
    if has_lineage {
        lineage::reach(directory, first)?;
    }
    text.extend(limits.map(|capacity| format!("\n{}", advice(capacity))));
    if own == Some(id) {
        text.push_str(
            "
Stop all nodes of the old cluster. Then start this machine's node. Run `coracle invite` \
             here, and `coracle join` on the other machines.",
        );
        return Ok(text);
    }
    let key = file.and_then(|file| file.key_file.as_deref());
    let key = key.map(|path| format!(" --key-file {}", quote(path))).unwrap_or_default();
    let limits = limits
        .map(|Capacity { keys, bytes }| format!(" --store-keys {keys} --store-bytes {bytes}"))
        .unwrap_or_default();
    write!(
        text,
        "
Stop all nodes of the old cluster. Then start this node, at any address:
  \
         coracle node --no-console --id {id} --listen HOST:PORT --data-dir {}{key}{limits}
\
         Start the other nodes with new directories and --join HOST:PORT. Unless they listen on \
         loopback, give every node --key-file.",
        directory.display()
    )
    .map_err(io::Error::other)?;
    Ok(text)
}

/// Fills an empty directory, and returns the first index and a description. A [`Failure`] says what
/// state the directory is in.
fn write(
    arguments: &RestoreArguments,
    &Target { path, data_dir, id, after, machines }: &Target<'_>,
    Source { epoch, last }: Source,
    mut store: Store,
) -> io::Result<(Index, String)> {
    // Only the clock can keep versions above those of an earlier restore on another machine.
    let elapsed = date().checked_sub(VERSION_ORIGIN);
    let skipped = elapsed.map_or(0, |it| it.as_micros() / TIME_PER_VERSION.as_micros());
    let index = last.index.plus(u64::try_from(skipped).unwrap_or(u64::MAX).min(MAX_VERSION));
    let index = index.max(after).max(Index(arguments.after_version.unwrap_or(0))).next();
    let (log, last) = (&arguments.log, EntryId { index, ..last });
    let mut restore = Restore::new(path, id).log(log.log_bytes, log.log_entries);
    let ancestors = [vec![epoch], Lineage::history(data_dir)?].concat();
    let servers = machines.iter().filter(|it| !it.witness).map(|it| it.address.clone());
    restore = restore.superseding(ancestors, servers.collect());
    if elapsed.is_some() {
        restore = restore.exact();
    }
    if let Some((user, group)) = arguments.owner {
        if !platform::is_root() && platform::user() != user {
            return Err(io::Error::other("--owner needs root; nothing was changed"));
        }
        restore = restore.owner(user, group);
    }
    // Keys that start with a zero byte belong to locks, and no list shows them.
    let (hidden, _) = store.page(&[0], None, usize::MAX);
    let keys = store.len() - hidden.len();
    for (kind, name) in hidden.iter().filter_map(|it| maintenance_of(&it.key)) {
        complain(format_args!(
            "warning: the backup has {name} in maintenance, until you run `coracle service maintenance \
             off --{kind} {name}`"
        ));
    }
    memory::check(store.capacity().bytes, store.len() as u64);
    let meter = Meter::new(store.used_bytes());
    meter.follow(&mut store);
    let restored = meter.during("writing the data", || os::restore(restore, path, store, last));
    let first = restored.map_err(io::Error::other)?.index;
    let (noun, directory) = (if keys == 1 { "key" } else { "keys" }, data_dir.display());
    Ok((first, format!("restored {keys} {noun} into {directory}; versions continue after {first}")))
}

fn advice(Capacity { keys, bytes }: Capacity) -> String {
    format!(
        "The old cluster had --store-keys {keys} --store-bytes {bytes}: give them to every node."
    )
}

/// The store's capacity, if that exceeds the default.
fn custom_capacity(store: &Store) -> Option<Capacity> {
    Some(store.capacity()).filter(|it| it.keys > STORE_KEYS || it.bytes > STORE_BYTES)
}

fn parse_owner(text: &str) -> Result<(u32, u32), String> {
    let (user, group) = text.split_once(':').unwrap_or((text, text));
    if let (Ok(user), Ok(group)) = (user.parse(), group.parse()) {
        return Ok((user, group));
    }
    #[cfg(linux)]
    if let Some(user) = nix::unistd::User::from_name(text).map_err(|error| error.to_string())? {
        return Ok((user.uid.as_raw(), user.gid.as_raw()));
    }
    Err("there is no such user: write a user's name, or numbers such as 1000:1000".to_owned())
}

/// A restore skips one version per such interval since [`VERSION_ORIGIN`]. Few clusters write
/// faster for long, and ten restores stay below 10^14 until 2040.
const TIME_PER_VERSION: Duration = Duration::from_micros(100);
/// The start of 2012, which is so long ago that a restore skips more than a recovery does at random.
const VERSION_ORIGIN: Duration = Duration::from_secs(1_325_376_000);
/// Leaves room for further restores below 2^53.
const MAX_VERSION: u64 = 1 << 52;
pub const LARGE_VALUES: &str =
    "warning: some values exceed 1 MiB: to write such values, the servers need `etcd-large = true`";
const FLAGS_HEADING: &str = "For a node that is started with flags";
const MACHINE_OPTIONS: [&str; 7] =
    ["name", "address", "no_start", "timeout", "force", "profile", "no_invitation"];
