//! `coracle config check`: validates the configuration file without contacting the cluster.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::{Args, Parser as _, Subcommand};
use coracle::Key;
use coracle_server::address::listen_address;

use super::own_node;
use super::unit::launch::Launch;
use super::unit::{UNIT, access};
use crate::cli::{Action, Cli};
use crate::os::env;
use crate::settings::config_file::options::node_words;
use crate::settings::config_file::{self, ConfigFile, Machine, reach};
use crate::settings::machines::cache;
use crate::settings::{key, variables};
use crate::system::files;
#[cfg(linux)]
use crate::system::identity;
use crate::system::platform;
use crate::system::systemd::Systemd;
use crate::text::print::{complain, failed, give};

/// Arguments of `coracle config`.
#[derive(Args)]
pub struct ConfigArguments {
    #[command(subcommand)]
    action: ConfigAction,
}

#[derive(Subcommand)]
enum ConfigAction {
    /// Validate the configuration file and its key, and show what it means
    ///
    /// It also compares the file with the data directory, and with the node's systemd unit, whose
    /// environment counts. Changes nothing, and does not contact the cluster.
    ///
    /// Exit status: 0 if the file is valid, even with warnings; 1 if it is not.
    Check {
        /// File to check [default: the one that other commands read]
        file: Option<PathBuf>,
        /// Check instead that this program would start as the node of a systemd unit
        #[arg(long, value_name = "UNIT", conflicts_with = "file")]
        unit: Option<String>,
    },
}

/// Checks the file, and prints a summary.
pub fn run(arguments: &ConfigArguments) -> ExitCode {
    let ConfigAction::Check { file, unit } = &arguments.action;
    if let Some(unit) = unit {
        return match check_unit(unit) {
            Ok(()) => give(&format!("{unit} is valid")),
            Err(why) => failed(format_args!("error: {unit}: {why}")),
        };
    }
    let file = match file {
        Some(path) => ConfigFile::read(path),
        None => config_file::require().cloned(),
    };
    // `init --from-config` corrects the unit, so only this command looks at it.
    let check_all = |file| check(&file).and_then(|summary| access::check(&file).map(|()| summary));
    match file.and_then(check_all) {
        Ok(summary) => give(&summary),
        Err(why) => failed(format_args!("error: {why}")),
    }
}

/// Runs `node --check` as a unit would run its node.
fn check_unit(unit: &str) -> io::Result<()> {
    let launch =
        Launch::of(unit)?.ok_or_else(|| io::Error::other("systemd has no such service"))?;
    // Another program, such as `taskset`, may come first.
    let program = launch.words.iter().position(|word| Path::new(word).ends_with("coracle"));
    let program = program.ok_or_else(|| io::Error::other(WRAPPED))?;
    let mut node = Command::new(env::current_exe()?);
    for name in [variables::PLAIN, variables::MEMORY, variables::HTTP_PLAIN, key::VARIABLE] {
        node.env_remove(name);
    }
    node.args(&launch.words[program + 1..]).arg("--check").envs(&launch.environment);
    node.current_dir(&launch.directory);
    let output = match &launch.user {
        #[cfg(linux)]
        Some(name) if platform::is_root() => match crate::system::accounts::find_user(name)? {
            Some(user) => {
                identity::run_as(&user, &launch.groups, || node.output())?.map_err(|why| {
                    io::Error::other(format!("its user {name} cannot run this program: {why}"))
                })
            }
            None => node.output(),
        },
        _ => node.output(),
    }?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    output.status.success().ok_or_else(|| {
        io::Error::other(format!("its node would not start:\n{}", stderr.trim_end()))
    })
}

/// Validates a file and its key, and returns a summary.
pub(super) fn check(file: &ConfigFile) -> io::Result<String> {
    let mut lines = vec![format!("{} is valid", file.path.display())];
    if let Some(own) = file.own() {
        let words = check_node(file)?;
        if file.data_dir.metadata().is_ok_and(|found| !found.is_dir()) {
            return Err(files::named(&file.data_dir)(io::ErrorKind::NotADirectory.into()));
        }
        if let Some(address) = file.option("http").filter(|it| file.option("etcd") == Some(it)) {
            let path = file.path.display();
            return Err(io::Error::other(format!("{path}: `http` and `etcd` are both {address}")));
        }
        check_readable(file)?;
        own_node::check_owner(file)?;
        own_node::check_left_behind(file)?;
        lines.push(format!("machine  {}", own.name));
        lines.push(format!("node     coracle node {}", words.join(" ")));
    }
    if let Some(path) = &file.key_file {
        let keys = key::open_default(path)?.keys();
        if file.own().is_some() {
            Key::check_all(&keys, true)
                .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
        }
        lines.push(format!("key      {}", path.display()));
    }
    for Machine { name, id, address, witness, .. } in file.machines() {
        let kind = if witness { "witness" } else { "server " };
        lines.push(format!("{kind}  {name}, node {id} at {address}"));
    }
    for path in [file.path.as_path(), file.directory()] {
        if platform::mode(&path.metadata().map_err(files::named(path))?) & 0o002 != 0 {
            complain(format_args!("warning: every user can change {}", path.display()));
        }
    }
    let members = cache::read(&file.data_dir);
    let warnings = file.listed.iter().filter_map(|it| warning(it, members.as_deref()));
    let warnings = warnings.chain(file.tilde_warnings()).chain(unadvertised(file));
    let warnings =
        warnings.chain(reach::missing_listeners(file)).chain(reach::local_listeners(file));
    warnings.for_each(|warning| complain(format_args!("warning: {warning}")));
    Ok(lines.join("\n"))
}

/// Checks that the node's user, who owns the data directory, can read the files that the node needs. Only
/// root can try that.
#[cfg(linux)]
fn check_readable(file: &ConfigFile) -> io::Result<()> {
    use crate::system::systemd::SYSTEM_FILE;
    use nix::unistd::User;
    use rustix::fs::{Access, access};

    let owner = match file.data_dir.metadata() {
        Ok(found) => files::Owner::of(&found).map(|owner| owner.user),
        Err(_) if file.path == Path::new(SYSTEM_FILE) => {
            super::site::find_account()?.map(|it| it.user)
        }
        Err(_) => None,
    };
    let Some(id) = owner.filter(|id| *id != 0 && platform::is_root()) else {
        return Ok(());
    };
    let Some(user) = User::from_uid(id.into())? else { return Ok(()) };
    let User { name, gid, .. } = &user;
    let options = ["http-cert", "http-key", "http-client-ca", "http-token-file"];
    let options = options.iter().filter_map(|key| file.option(key).map(Path::new));
    let mut paths = [&*file.path].into_iter().chain(file.key_file.as_deref()).chain(options);
    let is_denied =
        |path: &&Path| matches!(access(*path, Access::READ_OK), Err(rustix::io::Errno::ACCESS));
    match identity::run_as(&user, &[], || paths.find(is_denied)) {
        Ok(None) => Ok(()),
        Ok(Some(path)) => Err(io::Error::other(format!(
            "the node's user {name} cannot read {0}: run `chgrp {gid} {0}` and `chmod g+r {0}`, and check \
             the folders above it",
            path.display()
        ))),
        Err(why) => {
            complain(format_args!("warning: cannot check which files {name} can read: {why}"));
            Ok(())
        }
    }
}

#[cfg(not(linux))]
fn check_readable(_: &ConfigFile) -> io::Result<()> {
    Ok(())
}

/// Checks that the node would start with its options, and returns them.
fn check_node(file: &ConfigFile) -> io::Result<Vec<String>> {
    let fail = |why: &str| io::Error::other(format!("{}: [node]: {why}", file.path.display()));
    let words = node_words(file, |_| None)?;
    let line = ["coracle", "node"].into_iter().chain(words.iter().map(String::as_str));
    let cli = Cli::try_parse_from(line).map_err(|error| {
        let text = error.to_string();
        let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        fail(&reason.split_whitespace().collect::<Vec<_>>().join(" "))
    })?;
    if let Action::Node(mut node) = cli.action {
        node.check().map_err(|why| fail(&why))?;
        // A unit has an environment of its own. It may not be installed yet.
        let launch = Systemd::find(&file.path).and_then(|_| Launch::of(UNIT).ok()?);
        let variables = |name: &str| match &launch {
            Some(launch) => launch.environment.get(name).map(OsString::from),
            None => variables::own(name),
        };
        node.read_variables(&variables)?;
        // Leaking is harmless, since the process ends soon.
        node.file = Some(Box::leak(Box::new(file.clone())));
        let named = variables(key::VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
        file.key_file.clone().or(named).as_deref().map_or(Ok(()), key::load_default)?;
        node.check_start().map_err(|error| fail(&error.to_string()))?;
    }
    Ok(words)
}

/// Warns if the node would tell the others another address than its listed one.
fn unadvertised(file: &ConfigFile) -> Option<String> {
    let own @ Machine { address, .. } = file.own()?;
    let is_same = |other: &str| {
        other == address
            || listen_address(address).is_ok_and(|it| listen_address(other).ok() == Some(it))
    };
    if let Some(advertised) = file.option("advertise") {
        return (!is_same(advertised)).then(|| {
            format!(
                "the node tells the others {advertised}, not its address {address}: correct `advertise` \
                 under [node], or its line under [machines]"
            )
        });
    }
    let listen = file.option("listen").filter(|_| !super::address::is_own_name(address))?;
    (!reach::advertises(file, own, listen) && !is_same(listen)).then(|| {
        format!(
            "the node listens on {listen}, and does not tell the others its address {address}. If a router \
             forwards that here, add advertise = \"{address}\" under [node]"
        )
    })
}

/// What is doubtful about a machine in the file, given the members that the node last saw.
fn warning(listed: &Machine, members: Option<&[Machine]>) -> Option<String> {
    let Machine { name, id, address, .. } = listed;
    match members.map(|members| members.iter().find(|member| member.id == *id)) {
        Some(None) => return Some(format!("{name} (node {id}) is not a member at present")),
        Some(Some(member)) if member.has_name() && member.name != *name => {
            return Some(format!("the cluster knows node {id} as {}, not {name}", member.name));
        }
        Some(Some(_)) | None => {}
    }
    match listen_address(address) {
        Err(error) => Some(format!("the address of {name} does not resolve: {error}")),
        Ok(found) => reach::misleads(address, found),
    }
}

const WRAPPED: &str = "it cannot be checked, since its command line does not name coracle; run \
                       `coracle node --check` with its options";
