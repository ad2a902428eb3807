//! `coracle board setup`.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32};
use std::time::Duration;

use clap::{Args, ValueEnum};
use coracle::{NodeId, Part, Server};
use coracle_server::internal::address::look_up_servers;
use coracle_server::internal::duration;
use coracle_server::{Failure, Session};
use rustix::termios::{self, LocalModes, OptionalActions};

use super::plan::{self, Intent, Plan};
use super::port::{Port, Status};
use super::{BoardError, Device, keys_line};
use crate::operate::member::adding::{self, Newcomer, Unfinished, say};
use crate::settings::config_file::options::NodeOption;
use crate::settings::servers::{ServersArguments, look_up_given};
use crate::settings::{config_file, key};
use crate::system::lines::first_line;
use crate::text::print::complain;
use crate::text::timing::{DurationRange, Profile, TimingArguments};

#[derive(Args)]
pub struct SetupArguments {
    #[command(flatten)]
    device: Device,
    #[command(flatten)]
    servers: ServersArguments,
    /// Wi-Fi network to join; its password is asked for, or read from standard input
    #[arg(long, value_name = "NAME")]
    wifi: Option<String>,
    /// Fixed IPv4 address, such as 10.0.0.3/24, or dhcp [default: dhcp]
    #[arg(long, value_name = "IP/PREFIX")]
    address: Option<String>,
    /// Router to servers on other networks, with a fixed address
    #[arg(long, value_name = "IP", requires = "address")]
    gateway: Option<Ipv4Addr>,
    /// The board's UDP port [default: 9000]
    #[arg(long)]
    port: Option<NonZeroU16>,
    /// The board's member id [default: the next free one]
    #[arg(long)]
    id: Option<NonZeroU32>,
    /// Take the place of this witness, such as a dead board; both servers must be up
    #[arg(long, value_name = "ID")]
    replace: Option<u32>,
    /// Form a new cluster with this server, instead of joining one; repeat it for each server
    #[arg(long, value_name = "ID=HOST:PORT", requires = "id", conflicts_with_all = ["replace", "servers"])]
    peer: Vec<String>,
    /// The servers' timing preset [default: that of the configuration file, or else the board's, at first lan]
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// The servers' heartbeat interval [default: from --profile]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    heartbeat: Option<Duration>,
    /// The servers' election timeouts [default: from --profile or --heartbeat]
    #[arg(long, value_name = "MIN..MAX")]
    election: Option<DurationRange>,
    /// Minimum interval between flash writes while a server is down; it limits wear, and delays
    /// commands by as much [default: 0s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    write_pause: Option<Duration>,
    /// Time allowed for the board to get online, and again to get its vote
    #[arg(long, value_name = "TIME", default_value = "45s", value_parser = duration::parse_seconds)]
    timeout: Duration,
}

pub fn run(arguments: &SetupArguments) -> Result<String, BoardError> {
    // This comes first, because it loads the key of the configuration file.
    let servers = arguments.look_up().map_err(|error| error.to_string())?;
    let (keys, mut commands) = (keys_line()?, arguments.commands()?);
    let mut port = Port::open(&arguments.device.path)?;
    let limit = arguments.timeout;
    let board = port.wait(limit, |board| board.get("state") != Some("restarting"))?;
    check(&board, arguments, keys.is_some())?;
    commands.push(keys.unwrap_or_else(|| "keys plain".to_owned()));

    let intent = Intent {
        id: arguments.id.map(|id| NodeId(id.get())),
        replaces: arguments.replace.map(NodeId),
    };
    let (plan, session) = if let Some(id) = intent.id.filter(|_| !arguments.peer.is_empty()) {
        let servers = servers.iter().filter_map(|it| Some((it.id?, it.address))).collect();
        commands.push("join no".to_owned());
        (Plan { id, is_listed: false, replaces: None, servers }, None)
    } else {
        let (plan, session) = survey(&servers, &board, intent)?;
        commands.extend((!plan.is_listed).then(|| "join yes".to_owned()));
        (plan, Some(session))
    };
    let servers = plan.servers.iter().map(|(id, address)| format!(" {id}={address}"));
    commands.extend([format!("id {}", plan.id), format!("members{}", servers.collect::<String>())]);
    if let Some(name) = &arguments.wifi {
        commands.extend([format!("wifi {name}"), format!("password {}", read_password(name)?)]);
    }
    port.save(&commands)?;
    say(&format!("saved: the board is node {}", plan.id));

    finish(&mut port, &plan, session, limit).map_err(|why| {
        BoardError::InPart(format!(
            "the settings are saved, but {why}; run the command again to continue"
        ))
    })
}

impl SetupArguments {
    /// Resolves the peers, which have ids, or else the servers of a running cluster.
    fn look_up(&self) -> io::Result<Vec<Server<SocketAddr>>> {
        if self.peer.is_empty() {
            return self.servers.look_up();
        }
        let peers = self.peer.iter().map(|text| {
            let invalid = || io::Error::other(format!("--peer {text}: write ID=HOST:PORT"));
            let (id, name) = text.split_once('=').ok_or_else(invalid)?;
            let id = NodeId(id.parse().map_err(|_| invalid())?);
            match look_up_given(name, |name| look_up_servers("--peer", name))?[..] {
                [server] => Ok(Server { id: Some(id), ..server }),
                _ => Err(invalid()),
            }
        });
        peers.collect()
    }

    /// The console commands for the options that were given.
    fn commands(&self) -> Result<Vec<String>, String> {
        let mut commands = Vec::new();
        if let Some(address) = &self.address {
            let gateway = self.gateway.map(|ip| format!(" {ip}")).unwrap_or_default();
            commands.push(format!("address {address}{gateway}"));
        }
        commands.extend(self.port.map(|port| format!("port {port}")));
        let milliseconds = |microseconds: u64| microseconds.div_ceil(1000);
        commands.extend(
            self.write_pause
                .map(|pause| format!("pause {}", milliseconds(duration::micros(pause)))),
        );
        let profile = or_configured(self.profile, "profile", |it| ValueEnum::from_str(it, false))?;
        let heartbeat = or_configured(self.heartbeat, "heartbeat", duration::parse)?;
        let election = or_configured(self.election, "election", str::parse)?;
        // A configuration file without these options means the default timing.
        let has_config_file = config_file::adopted().is_some();
        if has_config_file || profile.is_some() || heartbeat.is_some() || election.is_some() {
            let profile = profile.unwrap_or_default();
            let timing = TimingArguments { profile, heartbeat, election }.timing()?;
            let timeouts = [timing.heartbeat, timing.election_min, timing.election_max];
            let [heartbeat, min, max] = timeouts.map(|timeout| milliseconds(timeout.0));
            commands.push(format!("timing {heartbeat} {min} {max}"));
        }
        Ok(commands)
    }
}

fn check(board: &Status, arguments: &SetupArguments, has_keys: bool) -> Result<(), String> {
    if let Some(fault) = board.get("fault") {
        return Err(format!("the board has stopped: {fault} (see `coracle board erase`)"));
    }
    if !has_keys && board.get("keys").is_some_and(|names| names != "plain") {
        return Err("the board has a key, which it would lose: pass --key-file, or use the servers of the configuration file".to_owned());
    }
    match (board.has("wifi"), &arguments.wifi) {
        (false, Some(_)) => Err("the board has no Wi-Fi: leave out --wifi".to_owned()),
        (true, None) if board.get("id").is_none() => {
            Err("the board needs a Wi-Fi network: pass --wifi NAME".to_owned())
        }
        _ => Ok(()),
    }
}

/// The flag's value, or else that of the nodes' option in the cluster's configuration file.
fn or_configured<T>(
    flag: Option<T>,
    key: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    let mut options = config_file::adopted().into_iter().flat_map(|file| &file.options);
    let text = options.find(|option| option.key == key).and_then(NodeOption::value);
    flag.map(Ok).or_else(|| text.map(parse)).transpose()
}

/// Asks the cluster for its members, and plans the board's place among them.
fn survey(
    servers: &[Server<SocketAddr>],
    board: &Status,
    intent: Intent,
) -> Result<(Plan, Session), String> {
    let mut session = key::session(servers).map_err(|error| error.to_string())?;
    session.limit(REQUEST_LIMIT);
    let hint = |why: &str| format!("{why}; to form a new cluster, pass --id and --peer");
    let list = session.members().map_err(|failure| hint(&failure.why()))?;
    if list.members.is_empty() {
        return Err(hint("the servers have not formed a cluster yet"));
    }
    let plan = plan::make(&list, board, intent)?;
    Ok((plan, session))
}

/// Waits until the board is online, and gives it its vote.
fn finish(
    port: &mut Port,
    plan: &Plan,
    session: Option<Session>,
    limit: Duration,
) -> Result<String, String> {
    let (board, address) = await_network(port, limit)?;
    if let Some(note) = erase_note(&board) {
        complain(format_args!("note: {note}"));
    }
    let id = plan.id;
    let Some(mut session) = session else {
        return Ok(format!("ready: start the servers with --peer {id}={address}"));
    };
    let newcomer = Newcomer::meet_at(address, REQUEST_LIMIT)
        .map_err(|error| format!("the board cannot be reached from this machine: {error}"))?;
    if Some(newcomer.member) != plan::identity(&board) {
        return Err(format!("another node answers at {address}: choose another --address"));
    }
    if let Some(old) = plan.replaces {
        say(&adding::replace(&mut session, old, &newcomer, limit).map_err(|why| match why {
            Unfinished::Failed(failure) => failure.why(),
            Unfinished::InPart(why) => why,
        })?);
    } else if !plan.is_listed {
        let version = newcomer.add(&mut session, true).map_err(Failure::why)?;
        say(&format!("added: node {id} (version {version})"));
    }
    newcomer.await_part(&mut session, Part::Voter, limit)?;
    if port.wait(limit, |board| board.get("leader").is_some())?.get("leader").is_none() {
        return Err(format!("the board hears no leader: let the servers reach {address} over UDP"));
    }
    Ok(format!("ready: node {id} at {address} is a witness, and votes"))
}

/// What to expect of a chip whose erases outlast the shortest election timeout.
fn erase_note(board: &Status) -> Option<String> {
    let erase: u64 = board.get("erase-ms")?.parse().ok()?;
    let election: u64 = board.get("timing")?.split(' ').nth(1)?.parse().ok()?;
    let (writes, safe_election) = (board.get("page-writes")?, erase + erase / 4);
    (erase >= election).then(|| {
        format!(
            "this board takes up to {erase}ms to erase a page, and the election timeout is \
             {election}ms. It erases ahead, so failovers work. But while a server is down, commands \
             pause for an erase and an election after every {writes} writes. --write-pause makes \
             that rarer, and --election {safe_election}ms..{}ms here and on the servers avoids \
             the election",
            2 * safe_election
        )
    })
}

/// Waits for the board's address, and reports each state on the way.
fn await_network(port: &mut Port, limit: Duration) -> Result<(Status, SocketAddr), String> {
    let address_of = |board: &Status| {
        board.get("incarnation").filter(|_| board.get("link") == Some("up"))?;
        Some(SocketAddr::new(board.get("ip")?.parse().ok()?, board.get("port")?.parse().ok()?))
    };
    let mut last_problem = String::new();
    let board = port.wait(limit, |board| {
        let current = match (board.get("fault"), board.get("link").unwrap_or_default()) {
            _ if address_of(board).is_some() => return true,
            (Some(fault), _) => fault,
            (None, "up") if board.get("ip").is_some() => "it is restarting",
            (None, "up") => "no DHCP server has answered",
            (None, "down") if board.has("wifi") => "it has not joined the Wi-Fi network",
            (None, "down") => "its Ethernet link is down",
            (None, problem) => problem,
        };
        if last_problem != current {
            complain(format_args!("waiting for the board: {current}"));
            current.clone_into(&mut last_problem);
        }
        false
    })?;
    let address =
        address_of(&board).ok_or_else(|| format!("the board is offline: {last_problem}"))?;
    Ok((board, address))
}

/// Reads a line from standard input, without echo on a terminal.
fn read_password(network: &str) -> Result<String, String> {
    let read = || -> io::Result<Option<String>> {
        let input = io::stdin();
        if !input.is_terminal() {
            return first_line(input.lock());
        }
        let original = termios::tcgetattr(&input)?;
        let mut hidden = original.clone();
        hidden.local_modes -= LocalModes::ECHO;
        hidden.local_modes |= LocalModes::ECHONL;
        termios::tcsetattr(&input, OptionalActions::Now, &hidden)?;
        let line = write!(io::stderr(), "Password of {network:?} (empty if it is open): ")
            .and_then(|()| first_line(input.lock()));
        termios::tcsetattr(&input, OptionalActions::Now, &original)?;
        line
    };
    let line = read().map_err(|error| format!("cannot read the Wi-Fi password: {error}"))?;
    line.ok_or_else(|| {
        "standard input has no Wi-Fi password: an open network needs an empty line".to_owned()
    })
}

const REQUEST_LIMIT: Duration = Duration::from_secs(5);
