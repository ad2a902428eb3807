//! `coracle import`: copies a running etcd into a backup.

use std::io::{self, IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use coracle_etcd::import::{Copied, CopyError, Endpoint, Login, Source, Tls};
use coracle_machines::store::Capacity;
use coracle_server::internal::duration;
use coracle_store::Backup;
use coracle_store::internal::memory::suitable_limit;

use crate::cli::refuse;
use crate::operate::backup::{self, Supersedes};
use crate::operate::contents::{Contents, ETCD_SNAPSHOT};
use crate::operate::restore::LARGE_VALUES;
use crate::settings::sizes::{STORE_BYTES, STORE_KEYS, parse_size, store_capacity};
use crate::settings::{config_file, memory};
use crate::setup::invitation::Hidden;
use crate::system::lines::first_line;
use crate::text::commands::printable;
use crate::text::print::{complain, failed};
use crate::text::progress::Meter;

/// Arguments of `coracle import`. Those for etcd have the names that etcdctl gives them.
#[derive(Args)]
#[command(override_usage = "coracle import [OPTIONS] --endpoints <URL,...> <FILE>")]
pub struct ImportArguments {
    /// Backup to write (not a snapshot of etcd to read), or - for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Client URLs of etcd's members; the first that answers is used (required)
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    endpoints: Vec<Endpoint>,
    /// Use TLS, and trust the authorities in this file
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Client certificate for etcd
    #[arg(long, value_name = "FILE", requires_all = ["cacert", "key"])]
    cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// User of etcd who may read all keys. Without a password, it is read from standard input
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    user: Option<String>,
    /// Size limit of the new store [default: that of this machine's node, or what `coracle init`
    /// would choose here]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    store_bytes: Option<u64>,
    /// Maximum keys in the new store [default: that of this machine's node, or 1048576]
    #[arg(long, value_name = "COUNT")]
    store_keys: Option<u64>,
    /// How long to wait for each answer [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    timeout: Option<Duration>,
}

/// Copies etcd and writes the backup.
pub fn run(arguments: &ImportArguments) -> ExitCode {
    // Check the file first: a user who mistakes FILE for the input has omitted the options.
    if let Err(why) = check_replaceable(&arguments.file) {
        return failed(format_args!(
            "error: no backup was saved: {}: {why}",
            arguments.file.display()
        ));
    }
    if arguments.endpoints.is_empty() {
        refuse(
            "import",
            "--endpoints <URL,...> is required: it names the running etcd to copy into FILE".into(),
        );
    }
    backup::save(&arguments.file, Supersedes::SameState, || copy(arguments))
}

/// Refuses to write over anything but a backup.
fn check_replaceable(file: &Path) -> Result<(), String> {
    if file == Path::new("-") || file == Path::new("/dev/stdout") {
        return Ok(());
    }
    match Contents::of_file(file).map_err(|error| error.to_string())? {
        Contents::Nothing | Contents::Backup => Ok(()),
        Contents::EtcdSnapshot => Err(ETCD_SNAPSHOT.to_owned()),
        Contents::Other => {
            Err("it exists, and is not a backup of coracle. FILE is where this command writes \
            its copy of the etcd at --endpoints: name a new file"
                .to_owned())
        }
    }
}

fn copy(arguments: &ImportArguments) -> Result<Backup, String> {
    let capacity = capacity(arguments).map_err(|error| error.to_string())?;
    let login = arguments.user.as_deref().map(login).transpose();
    let identity = arguments.cert.clone().zip(arguments.key.clone());
    let source = Source {
        endpoints: arguments.endpoints.clone(),
        tls: arguments.cacert.clone().map(|authorities| Tls { authorities, identity }),
        login: login.map_err(|error| format!("cannot read the password: {error}"))?,
        timeout: arguments.timeout.unwrap_or(TIMEOUT),
    };
    // The size is known only afterwards.
    let (meter, mut log) = (Meter::new(u64::MAX), backup::log_progress("keys"));
    let progress = |done, total| {
        meter.count_keys(usize::try_from(done).unwrap_or(usize::MAX), Some(total));
        log(done, total);
    };
    let copied = meter.during("copying etcd", || source.copy(capacity, progress));
    let copied = copied.map_err(explain)?;
    describe(&copied, capacity);
    Ok(copied.backup)
}

/// The limits of the cluster that will be restored, as far as this machine can tell.
fn capacity(arguments: &ImportArguments) -> io::Result<Capacity> {
    let file = match config_file::current() {
        // `restore` will create it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        file => file?,
    };
    let default = match file.filter(|file| file.own().is_some_and(|own| !own.witness)) {
        Some(file) => store_capacity(file)?,
        None => Capacity {
            keys: STORE_KEYS,
            bytes: memory::available().map_or(STORE_BYTES, suitable_limit),
        },
    };
    Ok(Capacity {
        keys: arguments.store_keys.unwrap_or(default.keys),
        bytes: arguments.store_bytes.unwrap_or(default.bytes),
    })
}

fn login(user: &str) -> io::Result<Login> {
    let (name, password) = match user.split_once(':') {
        Some((name, password)) => (name, password.to_owned()),
        None => (user, read_password(user)?),
    };
    Ok(Login { name: name.to_owned(), password })
}

fn read_password(user: &str) -> io::Result<String> {
    let hidden = io::stdin().is_terminal().then(Hidden::new).transpose()?;
    if hidden.is_some() {
        write!(io::stderr(), "Password of {user}: ")?;
    }
    let line = first_line(io::stdin().lock());
    if hidden.is_some() {
        writeln!(io::stderr())?;
    }
    line?.ok_or_else(|| io::Error::other("standard input is empty"))
}

fn explain(error: CopyError) -> String {
    let misfits = match error {
        CopyError::Unreadable(why) => return why,
        CopyError::Outdated(key) => {
            let key =
                key.map_or_else(|| "a key".to_owned(), |it| format!("the key {}", printable(&it)));
            return format!(
                "everything fits, but {key} has changed in etcd during the copy. Stop the clients \
                 of etcd, and repeat the command"
            );
        }
        CopyError::Misfits(misfits) => misfits,
    };
    let mut text = "etcd holds what does not fit:".to_owned();
    text.extend(misfits.iter().take(SHOWN_MISFITS).map(|misfit| format!("\n  {misfit}")));
    if misfits.len() > SHOWN_MISFITS {
        text += &format!("\n  and {} more", misfits.len() - SHOWN_MISFITS);
    }
    text
}

fn describe(copied: &Copied, capacity: Capacity) {
    let Copied { backup, used, leases, has_large_values, latest } = copied;
    let (keys, revision) = (pluralize(used.keys, "key"), backup.version());
    let (leases, bytes) = (pluralize(*leases as u64, "lease"), ByteSize(used.bytes));
    complain(format_args!(
        "copied {keys} and {leases}, which take {bytes} of a store of {}",
        ByteSize(capacity.bytes)
    ));
    if used.keys == 0 {
        complain("warning: etcd has no keys in its v3 API; those of the v2 API are not copied");
    } else {
        complain("if etcd also has keys in its v2 API, those are not copied");
    }
    if *has_large_values {
        complain(LARGE_VALUES);
    }
    if *latest > revision {
        complain(format_args!(
            "etcd went on from revision {revision} to {latest} during the copy, but only keys with \
             a lease have changed"
        ));
    }
}

fn pluralize(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

const TIMEOUT: Duration = Duration::from_secs(30);
const SHOWN_MISFITS: usize = 100;
