//! Arguments of `coracle node`, which name the nodes by id, by file or by port.

#[cfg(feature = "http")]
mod integer;
mod joining;
mod limits;
mod peers;
mod storage;
mod witness;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use coracle::{NodeId, Timing};
#[cfg(feature = "http")]
use coracle_http::Gateway;
use coracle_server::address::listen_address;
use coracle_server::internal::address::address_like;
use coracle_server::internal::limits::MAX_NODES;
use coracle_server::internal::{Roster, ServerInternals};
use coracle_server::{Server, ThreadMachine, Witness};
use num_bigint::BigInt;

use crate::faults::FaultArguments;
use crate::node::choices;
#[cfg(feature = "http")]
use crate::node::http::HttpArguments;
use crate::settings::config_file::ConfigFile;
use crate::settings::config_file::options::HOMEWORK;
use crate::settings::key;
use crate::settings::machines::fits;
use crate::settings::node_list::{Config, parse_number};
use crate::settings::variables::{MEMORY, PLAIN, Variables, is_enabled};
use crate::text::commands;
use crate::text::print::complain;
use crate::text::timing::TimingArguments;
#[cfg(feature = "http")]
use integer::IntegerArguments;
use joining::JoiningArguments;
use limits::LimitArguments;
use peers::Peers;
use storage::StorageArguments;
use witness::WitnessArguments;

/// Arguments of `coracle node`.
#[derive(Args)]
#[command(group = ArgGroup::new("form").required(true).args(["id", "config", "port"]))]
pub struct NodeArguments {
    /// Voters without data.
    #[command(flatten)]
    witness: WitnessArguments,
    /// Numeric id of this node
    #[arg(long, value_name = "ID", requires = "listen")]
    id: Option<u32>,
    /// UDP address to listen on; overrides the one in --config. The default port is 50051, and
    /// :PORT means all interfaces
    #[arg(
        long,
        value_name = "HOST:PORT",
        conflicts_with = "port",
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    listen: Option<String>,
    /// Id and address of another node; repeat it, or separate several with commas. The list may
    /// include this node
    #[arg(long = "peer", value_name = "ID=HOST:PORT", requires = "id")]
    peers: Vec<Peers>,
    /// File with one line per node, such as `node0: localhost:18812`; for coracle.toml, see
    /// --config-file
    #[arg(long, value_name = "FILE", requires = "number")]
    config: Option<PathBuf>,
    /// Number of this node in the --config file
    #[arg(value_name = "NUMBER", requires = "config", value_parser = parse_number)]
    number: Option<u32>,
    /// Run as a service: ignore standard input, and stop on a signal
    #[arg(long, conflicts_with_all = ["controlled", "counted"])]
    no_console: bool,
    /// Run without a key on any address, so that anyone who reaches the node controls its cluster.
    /// With a key, it has no effect [default: CORACLE_PLAIN]
    #[arg(long)]
    plain: bool,
    /// Check the options and the files that they name, and exit without starting the node
    #[arg(long)]
    pub check: bool,
    /// Membership.
    #[command(flatten)]
    joining: JoiningArguments,
    /// Storage.
    #[command(flatten)]
    storage: StorageArguments,
    /// Timeouts.
    #[command(flatten, next_help_heading = "Timing")]
    timing: TimingArguments,
    /// HTTP.
    #[cfg(feature = "http")]
    #[command(flatten, next_help_heading = "HTTP")]
    pub http: HttpArguments,
    /// etcd's API.
    #[cfg(feature = "etcd")]
    #[command(flatten, next_help_heading = "etcd's API")]
    pub etcd: super::etcd::EtcdArguments,
    /// Capacities.
    #[command(flatten)]
    pub limits: LimitArguments,
    /// Fault injection for tests.
    #[command(flatten)]
    pub faults: Box<FaultArguments>,
    /// Initial value of this node's integer, which may differ between nodes. It is not stored, so
    /// pass it at every later start
    #[arg(
        short = 'i',
        long = "init_value",
        help_heading = HOMEWORK,
        value_name = "INIT",
        default_value = "0",
        allow_negative_numbers = true,
        value_parser = commands::parse_init
    )]
    pub init: BigInt,
    /// UDP port of this node, which is also its id
    #[arg(
        short = 'm',
        long = "my_port",
        help_heading = HOMEWORK,
        visible_alias = "my_raft_port",
        value_name = "PORT",
        requires = "others",
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    port: Option<u16>,
    /// UDP ports of the other nodes; none makes a single-node cluster
    #[arg(
        short = 'o',
        long = "other_ports",
        help_heading = HOMEWORK,
        visible_alias = "others_raft_port",
        value_name = "PORT",
        requires = "port",
        num_args = 0..,
        value_parser = parse_other_port
    )]
    others: Option<Vec<u16>>,
    /// The integer over HTTP.
    #[cfg(feature = "http")]
    #[command(flatten, next_help_heading = HOMEWORK)]
    integer: IntegerArguments,
    /// Answer lines on standard input with what was counted, in place of a console
    #[arg(long, hide = true)]
    pub counted: bool,
    /// The configuration file that these arguments were completed from.
    #[arg(skip)]
    pub file: Option<&'static ConfigFile>,
}

impl NodeArguments {
    /// Validates the arguments as a whole, and returns the timing.
    pub fn check(&self) -> Result<Timing, String> {
        self.witness.check()?;
        if let (Some(port), Some(others)) = (self.port, &self.others) {
            check_different("port", port, others)?;
        }
        if let Some(id) = self.id {
            let peers: Vec<u32> = self.split_peers().1.iter().map(|(id, _)| id.0).collect();
            check_different("id", id, &peers)?;
        }
        self.timing.timing()
    }

    /// Applies the settings from the environment. The homework's flags imply `--memory`, since that
    /// exercise forbids storage.
    ///
    /// # Errors
    /// If a variable is invalid.
    pub fn read_variables(&mut self, variables: Variables<'_>) -> io::Result<()> {
        self.plain |= is_enabled(PLAIN, variables)?;
        self.storage.memory |= is_enabled(MEMORY, variables)? || self.port.is_some();
        #[cfg(feature = "http")]
        self.http.read_variables(variables)?;
        Ok(())
    }

    /// Refuses a node at this address that lacks a directory or a key. Without an address, only the
    /// directory is checked.
    ///
    /// # Errors
    /// The message names both remedies.
    pub fn check_choices(&self, listen: Option<SocketAddr>) -> io::Result<()> {
        // The state machine does not matter.
        let mut server = self.secure(self.storage.apply(Server::witness(), || Witness));
        // Every machine with a file gets --join, so there it does not opt in to a plain cluster.
        if self.file.is_none() {
            server = self.joining.apply(server);
        }
        server.check_choices(listen).map_err(|error| choices::explain(error, self.file.is_some()))
    }

    /// Refuses a listener that lacks tokens or TLS. One whose name does not resolve yet is checked
    /// when it starts.
    ///
    /// # Errors
    /// The message names both remedies.
    #[cfg(feature = "http")]
    pub fn check_exposure(&self) -> io::Result<()> {
        self.listener_settings().try_for_each(|settings| match settings {
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => Ok(()),
            settings => settings.map(drop),
        })
    }

    /// Checks what a start needs, without binding a port. A name that does not resolve yet is only a
    /// warning, since the node waits for it.
    ///
    /// # Errors
    /// Why the node would not start.
    pub fn check_start(&self) -> io::Result<()> {
        self.check_choices(None)?;
        let results = [self.checked_roster().map(drop)].into_iter();
        let results =
            results.chain(self.joining.advertised().map(|it| listen_address(it).map(drop)));
        #[cfg(feature = "http")]
        let results = results.chain(self.listener_settings().map(|it| Gateway::check(&it?)));
        for error in results.filter_map(Result::err) {
            if error.kind() != io::ErrorKind::AddrNotAvailable {
                return Err(error);
            }
            complain(format_args!("warning: {error}"));
        }
        Ok(())
    }

    #[cfg(feature = "http")]
    fn listener_settings(&self) -> impl Iterator<Item = io::Result<coracle_http::Settings>> {
        let listeners = self.http.address().map(|it| ("--http", it)).into_iter();
        #[cfg(feature = "etcd")]
        let listeners = listeners.chain(self.etcd.address().map(|it| ("--etcd", it)));
        listeners.map(|(flag, address)| self.http.settings(flag, address, None))
    }

    /// Applies this process's keys, or the request to run without.
    pub fn secure<M: ThreadMachine>(&self, server: Server<M>) -> Server<M> {
        match key::keys() {
            Some(keys) => server.keys(keys.clone()),
            None if self.plain => server.plain(),
            None => server,
        }
    }

    /// Whether it only founds a cluster.
    pub const fn founds(&self) -> bool {
        self.storage.found
    }

    /// Whether the node votes without data.
    pub const fn is_witness(&self) -> bool {
        self.witness.is_witness()
    }

    /// Whether it runs as a service. A witness always does, since it has no state to show.
    pub const fn is_service(&self) -> bool {
        self.no_console || self.is_witness()
    }

    /// The HTTP port of the integer, if there is one.
    pub const fn integer_port(&self) -> Option<u16> {
        #[cfg(feature = "http")]
        return self.integer.http_port;
        #[cfg(not(feature = "http"))]
        None
    }

    /// Whether it reads commands from standard input. With HTTP it does not: the script that starts
    /// it may have no input, or need it itself.
    pub const fn has_console(&self) -> bool {
        !self.is_service() && self.integer_port().is_none()
    }

    /// How long its own commands and reads may wait for a majority.
    pub const fn patience(&self) -> Duration {
        if self.integer_port().is_some() { HTTP_COMMAND_LIMIT } else { Duration::MAX }
    }

    /// The directory in which the node stores its state.
    pub fn data_dir(&self) -> Option<&Path> {
        self.storage.data_dir.as_deref()
    }

    /// The configuration file, if the node has its data directory.
    pub fn own_file(&self) -> Option<&'static ConfigFile> {
        self.file.filter(|file| self.data_dir() == Some(&*file.data_dir))
    }

    /// The members that the node is to join.
    pub fn joined(&self) -> Option<&str> {
        self.joining.joined()
    }

    /// Applies all options except the list of nodes. `machine` constructs the state machine.
    pub fn apply<M: ThreadMachine>(
        &self,
        server: Server<M>,
        machine: impl Fn() -> M + Send + 'static,
    ) -> Server<M> {
        let server = self.limits.apply(server);
        #[cfg(feature = "etcd")]
        let server = server.command_bytes(self.limits.command_bytes.max(self.etcd.command_bytes()));
        let server = self.witness.apply(server);
        self.storage.apply(self.joining.apply(server), machine)
    }

    /// Applies the options that concern a witness.
    pub fn apply_to_witness(&self, server: Server<Witness>) -> Server<Witness> {
        self.storage.apply(self.joining.apply(server), || Witness)
    }

    /// The address to advertise: `--advertise`, or for a wildcard listener its own entry in the
    /// file or in `--peer`. An entry that does not resolve here is ignored.
    ///
    /// # Errors
    /// If the file is unusable.
    pub fn advertised(&self, roster: &Roster) -> io::Result<Option<String>> {
        if let Some(given) = self.joining.advertised() {
            return Ok(Some(given.to_owned()));
        }
        if self.listen.is_none() || !roster.listen.ip().is_unspecified() {
            return Ok(None);
        }
        let listed = self.listed()?.map(|(_, listed, _)| listed).or(self.split_peers().0);
        Ok(listed.filter(|listed| address_like(listed, roster.listen).is_ok()))
    }

    /// The address to listen on, as it was written.
    ///
    /// # Errors
    /// If the file is unusable.
    pub fn listens_on(&self) -> io::Result<Option<String>> {
        Ok(self.listen.clone().or(self.listed()?.map(|(_, listed, _)| listed)))
    }

    /// Resolves the nodes of the cluster, and checks that this one may listen at its address.
    ///
    /// # Errors
    /// If the file is unusable, an address does not resolve, or the node lacks a key or a cluster.
    pub fn checked_roster(&self) -> io::Result<Roster> {
        let roster = self.roster()?;
        self.check_choices(Some(roster.listen))?;
        let server = self.storage.apply(self.joining.apply(Server::new(Witness)), || Witness);
        server
            .check_founding(&roster)
            .map_err(|error| choices::explain(error, self.file.is_some()))?;
        Ok(roster)
    }

    /// Resolves the nodes of the cluster.
    fn roster(&self) -> io::Result<Roster> {
        if let Some((number, listed, others)) = self.listed()? {
            return Roster::look_up(number, self.listen.as_ref().unwrap_or(&listed), &others);
        }
        if let (Some(id), Some(listen)) = (self.id, &self.listen) {
            return Roster::look_up(NodeId(id), listen, &self.split_peers().1);
        }
        let others = self.others.as_deref().unwrap_or_default();
        Ok(Roster::of_ports(self.port.unwrap_or_default(), others))
    }

    /// This node's address in `--peer`, if it is there, and the other nodes.
    ///
    /// An entry with this node's id but another address stays among the others, where it is
    /// refused: two machines probably have the same id.
    fn split_peers(&self) -> (Option<String>, Vec<(NodeId, String)>) {
        let mut peers: Vec<_> = self.peers.iter().flat_map(|list| list.0.clone()).collect();
        let own = || self.listen.as_deref().into_iter().chain(self.joining.advertised());
        let position = peers
            .iter()
            .position(|(id, listed)| Some(id.0) == self.id && own().any(|own| fits(listed, own)));
        (position.map(|position| peers.remove(position).1), peers)
    }

    /// This node's id and address, and the other nodes, from `--config`.
    fn listed(&self) -> io::Result<Option<Listed>> {
        let (Some(file), Some(number)) = (&self.config, self.number) else { return Ok(None) };
        let number = NodeId(number);
        let fail = |why| io::Error::other(format!("{}: {why}", file.display()));
        let (listed, mut others) = Config::read(file)?.split(number).map_err(fail)?;
        if self.joining.joins_cluster() {
            others.clear();
        }
        if others.len() >= MAX_NODES {
            return Err(fail(format!("a cluster has at most {MAX_NODES} nodes")));
        }
        Ok(Some((number, listed, others)))
    }
}

type Listed = (NodeId, String, Vec<(NodeId, String)>);

fn check_different<T: Copy + PartialEq + std::fmt::Display>(
    what: &str,
    own: T,
    others: &[T],
) -> Result<(), String> {
    if others.contains(&own) {
        return Err(format!("{what} {own} belongs to this node, so no other node can have it"));
    }
    let is_repeated = |(at, other): (usize, &T)| others.iter().take(at).any(|it| it == other);
    if let Some((_, duplicate)) = others.iter().enumerate().find(|&other| is_repeated(other)) {
        return Err(format!("{what} {duplicate} is given twice"));
    }
    if others.len() >= MAX_NODES {
        return Err(format!("a cluster has at most {MAX_NODES} nodes"));
    }
    Ok(())
}

fn parse_other_port(text: &str) -> Result<u16, &'static str> {
    if text.contains([',', ';', ' ']) {
        return Err("give each port as a separate argument, as in -o 8002 8003");
    }
    text.parse().ok().filter(|port| *port > 0).ok_or("a port is a number from 1 to 65535")
}

/// Leaves time to answer HTTP clients within five seconds.
const HTTP_COMMAND_LIMIT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use clap::{CommandFactory, Parser};
    use coracle_machines::store::Capacity;

    use super::*;
    use crate::cli::{Action, Cli};

    fn node(line: &str) -> Result<NodeArguments, clap::Error> {
        let cli = Cli::try_parse_from(["coracle", "node"].into_iter().chain(line.split(' ')))?;
        let Action::Node(arguments) = cli.action else { panic!("not a node") };
        Ok(*arguments)
    }

    #[test]
    fn a_node_takes_short_and_long_names() {
        for line in [
            "-i 4 -m 8001 -o 8002 8003",
            "--init_value 4 --my_port 8001 --other_ports 8002 8003",
            "-o 8002 8003 -m 8001 --init_value=4",
            #[cfg(feature = "http")]
            "-p 5001 -m 8001 -o 8002 8003 -i 4",
            #[cfg(feature = "http")]
            "--my_http_port 5001 --my_raft_port 8001 --others_raft_port 8002 8003 -i 4",
        ] {
            let arguments = node(line).unwrap();
            assert_eq!(arguments.init, BigInt::from(4), "{line}");
            assert_eq!(
                arguments.roster().unwrap(),
                Roster::of_ports(8001, &[8002, 8003]),
                "{line}"
            );
        }
    }

    #[test]
    fn a_wrong_list_of_ports_is_explained() {
        for (ports, hint) in [
            ("8002,8003", "as in -o 8002 8003"),
            ("8002, 8003", "as in -o 8002 8003"),
            ("8002 0", "from 1 to 65535"),
            ("65536", "from 1 to 65535"),
        ] {
            let line = format!("coracle node -m 8001 -o {ports}");
            let error = Cli::try_parse_from(line.split(' ')).err().unwrap().to_string();
            assert!(error.contains(hint), "{error}");
        }
    }

    #[test]
    fn a_node_takes_an_id_and_addresses() {
        let line = "--id 0 --listen 127.0.0.1:7000 --peer 2=127.0.0.1:7002 --peer 1=127.0.0.1:7001";
        let arguments = node(&format!("{line} -i -5")).unwrap();
        assert_eq!(arguments.init, BigInt::from(-5));
        assert!(arguments.check().is_ok());
        let roster = arguments.roster().unwrap();
        assert_eq!(roster.id, NodeId(0));
        let ids: Vec<u32> = roster.others.iter().map(|peer| peer.id.0).collect();
        assert_eq!(ids, [2, 1]);
        assert!(node("--id 1 --listen 127.0.0.1:7000").unwrap().check().is_ok());
    }

    #[test]
    fn all_nodes_may_share_one_list_of_peers() {
        let list = "--peer 1=127.0.0.1:7001,2=127.0.0.2, --peer 3=udp://127.0.0.3:7003";
        for (listen, advertised) in [("127.0.0.1:7001", None), (":7001", Some("127.0.0.1:7001"))] {
            let arguments = node(&format!("--id 1 --listen {listen} {list}")).unwrap();
            assert!(arguments.check().is_ok());
            let roster = arguments.roster().unwrap();
            let others = roster.others.iter().map(|peer| peer.address.unwrap().to_string());
            assert!(others.eq(["127.0.0.2:50051", "127.0.0.3:7003"]));
            assert_eq!(arguments.advertised(&roster).unwrap().as_deref(), advertised);
        }
        for listen in ["127.0.0.9:7001", ":701"] {
            assert!(node(&format!("--id 1 --listen {listen} {list}")).unwrap().check().is_err());
        }
        assert!(node("--id 1 --listen a:1 --peer 2=b:2,,3=c:3").is_err());
    }

    #[test]
    fn the_initial_value_may_be_missing_negative_or_large() {
        assert_eq!(node("-m 8001 -o 8002").unwrap().init, BigInt::ZERO);
        assert_eq!(node("-i -5 -m 8001 -o 8002").unwrap().init, BigInt::from(-5));
        assert_eq!(node("--init_value -5 -m 8001 -o 8002").unwrap().init, BigInt::from(-5));
        let digits = "7".repeat(2000);
        let large = node(&format!("-i -{digits} -m 8001 -o 8002")).unwrap().init;
        assert_eq!(large.to_string(), format!("-{digits}"));
    }

    #[test]
    fn wrong_arguments_are_wrong_usage() {
        for (line, kind) in [
            ("-i 4", ErrorKind::MissingRequiredArgument),
            ("-i 4 -m 8001", ErrorKind::MissingRequiredArgument),
            ("-o 8001", ErrorKind::MissingRequiredArgument),
            ("-i four -m 8001 -o 8002", ErrorKind::ValueValidation),
            ("-i -m 8001 -o 8002", ErrorKind::InvalidValue),
            ("-m 80010 -o 8002", ErrorKind::ValueValidation),
            ("-m 0 -o 8002", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --unknown", ErrorKind::UnknownArgument),
            ("--id 1", ErrorKind::MissingRequiredArgument),
            ("-m 8001 -o 8002 --priority 101", ErrorKind::ValueValidation),
            ("--id 1 --listen a:1 --learner", ErrorKind::MissingRequiredArgument),
            ("--id 1 --listen a:1 --join b:2 --peer 2=b:2", ErrorKind::ArgumentConflict),
            ("-m 8001 -o --join b:2", ErrorKind::ArgumentConflict),
            ("--join b:2", ErrorKind::MissingRequiredArgument),
            ("--id 1 --listen a:1 --join b:2 --wait-to-be-added", ErrorKind::ArgumentConflict),
            ("--listen a:1", ErrorKind::MissingRequiredArgument),
            ("--id 1 --listen ", ErrorKind::InvalidValue),
            ("--id 1 --listen a:1 --advertise ", ErrorKind::InvalidValue),
            ("--id 1 --listen a:1 --peer b:2", ErrorKind::ValueValidation),
            ("--id 1 --listen a:1 --peer x=b:2", ErrorKind::ValueValidation),
            ("--id -1 --listen a:1", ErrorKind::UnknownArgument),
            ("--config nodes", ErrorKind::MissingRequiredArgument),
            ("--config nodes one", ErrorKind::ValueValidation),
            ("--config nodes 1 --id 1 --listen a:1", ErrorKind::ArgumentConflict),
            ("-m 8001 -o 8002 --id 1 --listen a:1", ErrorKind::ArgumentConflict),
            ("-m 8001 -o 8002 --heartbeat 50", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --election 5s", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --pending 0", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --pending 5001", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --sessions 0", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --sessions 5001", ErrorKind::ValueValidation),
            ("-m 8001 -o 8002 --first-start", ErrorKind::MissingRequiredArgument),
            ("--id 1 --listen a:1 --data-dir d --memory", ErrorKind::ArgumentConflict),
            ("-m 8001 -o 8002 --no-console --controlled", ErrorKind::ArgumentConflict),
            (
                "--id 1 --listen a:1 --data-dir d --first-start --join b:2",
                ErrorKind::ArgumentConflict,
            ),
            (
                "--id 1 --listen a:1 --data-dir d --first-start --wait-to-be-added",
                ErrorKind::ArgumentConflict,
            ),
        ] {
            let error = node(line).err().map(|error| error.kind());
            assert_eq!(error, Some(kind), "{line}");
        }
    }

    #[test]
    fn what_a_node_needs_at_every_start_says_so_in_its_help() {
        let command = Cli::command();
        let node = command.find_subcommand("node").unwrap();
        for id in ["init", "join", "wait_to_be_added"] {
            let argument = node.get_arguments().find(|argument| argument.get_id() == id).unwrap();
            let help = argument.get_help().unwrap().to_string();
            assert!(help.contains("at every later start"), "{id}: {help}");
        }
    }

    #[test]
    fn tables_may_be_smaller_or_larger_than_usual() {
        let tables = |line: &str| {
            let tables = node(&format!("-m 8001 -o 8002{line}")).unwrap().limits.tables();
            (tables.sessions, tables.pending)
        };
        assert_eq!(tables(""), (1024, 5000));
        assert_eq!(tables(" --sessions 1 --pending 1"), (1, 1));
        assert_eq!(tables(" --sessions 5000 --pending 1024"), (5000, 1024));
    }

    #[test]
    fn the_store_has_room_for_as_much_as_is_said() {
        let capacity = |line: &str| {
            let Capacity { keys, bytes } =
                node(&format!("-m 8001 -o 8002{line}")).unwrap().limits.capacity();
            (keys, bytes)
        };
        assert_eq!(capacity(""), (1 << 20, 64 << 20));
        assert_eq!(
            capacity(""),
            (crate::settings::sizes::STORE_KEYS, crate::settings::sizes::STORE_BYTES)
        );
        assert_eq!(capacity(" --store-keys 10 --store-bytes 1GiB"), (10, 1 << 30));
        assert!(node("-m 8001 -o 8002 --store-keys 0").is_err());
    }

    #[test]
    fn ports_and_ids_must_differ_and_spans_go_together() {
        let is_valid = |line: &str| node(line).unwrap().check().is_ok();
        assert!(is_valid("-m 8001 -o 8002 8003 --priority 100"));
        assert!(!is_valid("-m 8001 -o 8002 8001"));
        assert!(!is_valid("-m 8001 -o 8002 8002"));
        assert!(!is_valid("--id 1 --listen a:1 --peer 1=b:2"));
        assert!(!is_valid("--id 1 --listen a:1 --peer 2=b:2 --peer 2=c:3"));
        let others = |most: u16| (1..=most).map(|port| port.to_string()).collect::<Vec<_>>();
        assert!(is_valid(&format!("-m 8001 -o {}", others(31).join(" "))));
        assert!(!is_valid(&format!("-m 8001 -o {}", others(32).join(" "))));
        assert!(is_valid("-m 8001 -o 8002 --heartbeat 6s --election 20s..30s"));
        assert!(!is_valid("-m 8001 -o 8002 --heartbeat 200ms --election 150ms..300ms"));
    }
}
