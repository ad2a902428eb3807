//! `coracle init`, `coracle join` and `coracle invite`: set machines up as members of a cluster.
//! `coracle restore` and `coracle recover` do so too, after a disaster.
//!
//! The configuration file is written last. Before that, an interrupted command starts over; after
//! it, a repeated one only makes sure that the node runs.

mod address;
mod aside;
#[cfg(feature = "http")]
pub mod certificates;
pub mod config;
mod from_config;
pub mod init;
pub mod invitation;
pub mod join;
pub mod key;
pub mod lineage;
mod own_node;
pub mod renewal;
mod site;
pub mod survey;
mod unit;

pub use site::{leave_to_owner, make_for_owner};

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use clap::Args;
use coracle_server::internal::duration;

use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::machines::check_name;
use crate::text::print::complain;

/// The options that `init`, `join` and `restore` share.
#[derive(Args, Default)]
pub struct MachineArguments {
    /// Name of this machine [default: its host name]
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    /// Address or host name at which the other machines reach this one; the default port is 9000
    /// [default: detected]
    #[arg(long, value_name = "HOST:PORT", value_parser = address::parse)]
    address: Option<address::AddressSpec>,
    /// Address to listen on, if a router forwards --address to it (NAT); :PORT means all interfaces
    #[arg(long, value_name = "HOST:PORT", value_parser = address::parse, requires = "address")]
    listen: Option<address::AddressSpec>,
    /// Directory for the node's data [default: /var/lib/coracle/node; ~/.local/state/coracle/node
    /// if not root]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Write the files, but do not enable or start the systemd unit
    #[arg(long)]
    no_start: bool,
    /// How long to wait for the cluster, and for the node to become a member [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds)]
    timeout: Option<Duration>,
}

impl MachineArguments {
    /// Whether an option other than the data directory is given.
    pub const fn has_machine_options(&self) -> bool {
        self.name.is_some() || self.address.is_some() || self.no_start || self.timeout.is_some()
    }

    fn name(&self) -> io::Result<String> {
        if let Some(name) = &self.name {
            return Ok(name.clone());
        }
        let fail = |why: String| io::Error::other(format!("{why}; pass --name NAME"));
        let host = fs::read_to_string("/proc/sys/kernel/hostname")
            .map_err(|error| fail(format!("the host name is not known: {error}")))?;
        match host.trim().split('.').next().unwrap_or_default() {
            "localhost" => Err(fail("the host name is localhost".to_owned())),
            name => parse_name(name).map_err(fail),
        }
    }

    /// Binds this machine's address. `server` is one of the cluster to join.
    fn bind(&self, server: Option<SocketAddr>) -> io::Result<address::Bound> {
        self.address.clone().unwrap_or_default().bind(self.listen.as_ref(), server)
    }

    fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT)
    }

    /// Checks that a repeated command asks for what the file has, and returns this machine.
    fn check_same<'a>(&self, file: &'a ConfigFile) -> io::Result<&'a Machine> {
        let path = file.path.display();
        let own = file.own().ok_or_else(|| {
            io::Error::other(format!("{path} exists, but has no `name`: move it away first"))
        })?;
        let data_dir = self.data_dir.as_ref().map(std::path::absolute).transpose()?;
        let listen = file.option("listen").unwrap_or(&own.address);
        let (what, option) = if self.name.as_ref().is_some_and(|name| *name != own.name) {
            (format!("the name {}", own.name), "--name")
        } else if self.address.as_ref().is_some_and(|wanted| !wanted.is(&own.address)) {
            (format!("the address {}", own.address), OTHER_ADDRESS)
        } else if self.listen.as_ref().is_some_and(|wanted| !wanted.is(listen)) {
            (format!("a node that listens on {listen}"), "--listen, or change that under [node]")
        } else if data_dir.is_some_and(|directory| directory != file.data_dir) {
            (format!("the data directory {}", file.data_dir.display()), "--data-dir")
        } else {
            return Ok(own);
        };
        Err(differs(file, &what, &format!("Leave out {option}")))
    }
}

/// The error of a repeated command that contradicts the file.
fn differs(file: &ConfigFile, what: &str, remedy: &str) -> io::Error {
    io::Error::other(format!(
        "this machine is already set up with {what}; nothing was changed. {remedy}. {}",
        start_over(file)
    ))
}

/// Starts this machine's node, without waiting for a majority.
///
/// # Errors
/// If it stops at once.
pub fn start_own_node(file: &ConfigFile) -> io::Result<()> {
    let (site, arguments) = (site::Site::open()?, MachineArguments::default());
    if unit::launch(&site, file, &arguments, unit::Restart::Never)?.is_none() {
        complain(format_args!("Start it with: coracle node{}", file.flag()));
    }
    Ok(())
}

/// How to correct a machine whose id the cluster has at another address.
pub fn rejoin_advice(file: &ConfigFile) -> String {
    format!(
        "If this machine replaces one that is gone, run `coracle join --replace`. If it has joined with a \
         wrong address, set it up anew, with that command and the right --address. {}",
        start_over(file)
    )
}

fn start_over(file: &ConfigFile) -> String {
    let (path, data) = (file.path.display(), file.data_dir.display());
    format!(
        "To set the machine up anew, stop its node and move {path} and {data} away; that data may be the only copy"
    )
}

fn parse_name(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned())
}

const OTHER_ADDRESS: &str = "--address. For a voter that has moved, change that under [machines], and behind \
    NAT set `listen` under [node]. A machine that has never voted must be set up anew, with `coracle join \
    --replace` and the right --address";
const TIMEOUT: Duration = Duration::from_secs(30);
