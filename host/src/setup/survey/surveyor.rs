//! Asks machines for their status and their lineage, and listens for those that do not answer.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Epoch, Status, Ticks, Timing};
use coracle_server::address::{any_address, listen_address, server};
use coracle_server::internal::address::address_like;
use coracle_server::internal::limits::MAX_NODES;
use coracle_server::internal::{Lineage, SessionInternals, is_of_member, time_to_hear};
use coracle_server::{Keyring, Session};

use super::{Finding, Survey, Verdict};
use crate::os::{self, Instant, UdpSocket, thread};
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::setup::lineage;
use crate::text::print::complain;

/// Whom a survey asks, and with which key.
pub struct Surveyor<'a> {
    /// This machine's file. Without one, this machine has no node and no data.
    file: Option<&'a ConfigFile>,
    others: Vec<Machine>,
    /// Machines that may have left long ago, and count only if they answer.
    former: Vec<Machine>,
    access: Access,
    /// The epochs that a restore or recovery here would supersede.
    history: Vec<Epoch>,
}

enum Access {
    Sealed(Keyring),
    Plain,
    /// Without their key, a request would only make the nodes log warnings.
    None,
}

/// The addresses for one survey. They are looked up once, since each attempt may cost a name server's timeout.
struct Targets {
    own: Option<SocketAddr>,
    others: Vec<(Machine, io::Result<SocketAddr>)>,
    former: Vec<(Machine, SocketAddr)>,
}

/// The statuses that have arrived, by address.
type Answers = Vec<(SocketAddr, Status)>;

impl<'a> Surveyor<'a> {
    /// For the machines under `[machines]`, with this process's key.
    pub fn of_listed(file: &'a ConfigFile) -> Self {
        let others = file.listed.iter().filter(|machine| Some(*machine) != file.own());
        let access = key::keys().cloned().map_or(Access::Plain, Access::Sealed);
        Self { file: Some(file), access, ..Self::without_key(others.cloned().collect()) }
    }

    /// For all machines that this one knows, and those of `more` that it does not, with the file's key.
    pub fn of_cluster(file: &'a ConfigFile, more: &[Machine]) -> io::Result<Self> {
        let mut others = file.machines();
        for machine in more {
            if others
                .iter()
                .all(|known| known.name != machine.name && known.address != machine.address)
            {
                others.push(machine.clone());
            }
        }
        let mut former = file.listed.clone();
        former.retain(|listed| others.iter().all(|known| known.address != listed.address));
        others.retain(|machine| Some(machine) != file.own());
        let keys = file.key_file.as_deref().map(key::open_default).transpose()?;
        let access = keys.or_else(|| key::keys().cloned()).map_or(Access::Plain, Access::Sealed);
        Ok(Self { file: Some(file), others, former, access, history: Vec::new() })
    }

    /// Like [`of_cluster`](Self::of_cluster), but also for the machines of this one's earlier clusters.
    pub fn of_all_clusters(file: &'a ConfigFile, more: &[Machine]) -> io::Result<Self> {
        let mut surveyor = Self::of_cluster(file, more)?;
        let former = lineage::former_machines(&file.data_dir)?.into_iter();
        let is_other =
            |machine: &Machine| file.own().is_none_or(|own| own.address != machine.address);
        surveyor.former.extend(former.filter(is_other));
        surveyor.history = Lineage::history(&file.data_dir)?;
        Ok(surveyor)
    }

    /// For machines of the cluster that has this key.
    pub const fn with_key(others: Vec<Machine>, keys: Keyring) -> Self {
        Self {
            file: None,
            others,
            former: Vec::new(),
            access: Access::Sealed(keys),
            history: Vec::new(),
        }
    }

    /// For a machine that has no key, and so can only [listen](Self::listen).
    pub const fn without_key(others: Vec<Machine>) -> Self {
        Self { file: None, others, former: Vec::new(), access: Access::None, history: Vec::new() }
    }

    /// Recognizes other restores of a backup with this epoch.
    pub fn restoring(mut self, backup: Epoch) -> Self {
        self.history.push(backup);
        self
    }

    /// Asks all machines at once, for up to [`PROBE`]. Use it where a missed answer is safe.
    pub fn ask(&self) -> io::Result<Survey> {
        let targets = self.targets();
        let answers = self.statuses(&targets.addresses(), PROBE)?;
        self.judge(targets, &answers, &[])
    }

    /// Like [`ask`](Self::ask), but retries a node that was busy or restarting. Use it for safety
    /// checks, which a silent node would pass.
    pub fn ask_twice(&self) -> io::Result<Survey> {
        let targets = self.targets();
        let mut silent = targets.addresses();
        let mut answers = self.statuses(&silent, PROBE)?;
        silent.retain(|address| answers.iter().all(|(from, _)| from != address));
        if silent.iter().any(|address| Some(*address) != targets.own) {
            thread::sleep(PAUSE);
            answers.extend(self.statuses(&silent, PROBE)?);
        }
        self.judge(targets, &answers, &[])
    }

    /// Asks again until the elections that `survey` shows have had time to end.
    pub fn await_elections(&self, mut survey: Survey) -> io::Result<Survey> {
        let limit = self.timing()?.election_max.times(ELECTION_ROUNDS);
        let (started, mut is_reported) = (Instant::now(), false);
        while is_electing(&survey, limit) && started.elapsed() < Duration::from_micros(limit.0) {
            if started.elapsed() >= PROBE && !std::mem::replace(&mut is_reported, true) {
                complain("Waiting to see whether the nodes that run elect a leader.");
            }
            thread::sleep(PAUSE);
            survey = self.ask_twice()?;
        }
        Ok(survey)
    }

    /// Listens on the socket of this machine's stopped node, and then asks the machines and the
    /// senders. That finds members that no list has, or that use another key.
    pub fn listen(&self, socket: &UdpSocket) -> io::Result<Survey> {
        // The members may have a key even if this machine has none.
        let duration = Duration::from_micros(time_to_hear(self.timing()?, true, true).0);
        let senders = senders(socket, duration.max(MIN_LISTENING))?;
        let targets = self.targets();
        let mut addresses = targets.addresses();
        addresses.retain(|address| Some(*address) != targets.own);
        addresses.extend(&senders);
        self.judge(targets, &self.statuses(&addresses, PROBE)?, &senders)
    }

    /// Asks the server at this address which epochs its cluster descends from.
    pub fn ancestors_at(&self, address: SocketAddr) -> io::Result<Option<Vec<Epoch>>> {
        Ok(self.session(address)?.ancestors(2 * PROBE))
    }

    /// Asks one address alone.
    pub fn status_at(&self, address: SocketAddr, limit: Duration) -> io::Result<Option<Status>> {
        Ok(self.statuses(&[address], limit)?.pop().map(|(_, status)| status))
    }

    /// A session with the node at this address.
    pub fn session(&self, address: SocketAddr) -> io::Result<Session> {
        let keys = if let Access::Sealed(keys) = &self.access { Some(keys) } else { None };
        os::session(&[server(address)], keys)
    }

    /// Where this machine reaches its own node.
    pub fn own_address(&self) -> Option<SocketAddr> {
        let file = self.file?;
        listen_address(&file.reached_here(&file.own()?.address)).ok()
    }

    fn targets(&self) -> Targets {
        let own = self.own_address();
        let resolve = |machine: &Machine| (machine.clone(), look_up(&machine.address, own));
        let former = self.former.iter().map(resolve);
        Targets {
            own,
            others: self.others.iter().map(resolve).collect(),
            former: former.filter_map(|(machine, at)| Some((machine, at.ok()?))).collect(),
        }
    }

    fn statuses(&self, addresses: &[SocketAddr], limit: Duration) -> io::Result<Answers> {
        let mut answers = Vec::new();
        if matches!(self.access, Access::None) {
            return Ok(answers);
        }
        for is_ipv4 in [true, false] {
            let family = addresses.iter().copied().filter(|address| address.is_ipv4() == is_ipv4);
            if let Some(first) = family.clone().next() {
                answers.extend(self.session(first)?.statuses_at(family, limit));
            }
        }
        Ok(answers)
    }

    fn judge(
        &self,
        targets: Targets,
        answers: &Answers,
        senders: &[SocketAddr],
    ) -> io::Result<Survey> {
        let status_at =
            |address| answers.iter().find(|(from, _)| *from == address).map(|answer| answer.1);
        let Targets { own, others: mut targets, former } = targets;
        let own = own.and_then(status_at);
        let unnamed = senders.iter().map(|from| (Machine::unnamed(*from), *from));
        for (machine, address) in former.into_iter().chain(unnamed) {
            let is_present = status_at(address).is_some() || senders.contains(&address);
            if is_present && targets.iter().all(|(_, known)| known.as_ref().ok() != Some(&address))
            {
                targets.push((machine, Ok(address)));
            }
        }
        let mut others = Vec::new();
        for (machine, address) in targets {
            let address = address.map_err(|error| error.to_string());
            let has_sent = address.as_ref().is_ok_and(|address| senders.contains(address));
            let answer = address.as_ref().ok().and_then(|at| Some((*at, status_at(*at)?)));
            let verdict = match answer {
                Some((address, status)) => self.verdict(address, &status)?,
                None if has_sent => Verdict::UnknownKey,
                None => Verdict::Silent,
            };
            let status = answer.map(|(_, status)| status);
            others.push(Finding { machine, address, status, verdict, has_sent });
        }
        Ok(Survey { own, others })
    }

    fn verdict(&self, address: SocketAddr, status: &Status) -> io::Result<Verdict> {
        if status.epoch == Epoch(0) {
            return Ok(Verdict::Blank);
        }
        // A witness would pass the question on to its leader, if it has one.
        if status.is_witness || self.history.is_empty() || self.history.contains(&status.epoch) {
            return Ok(Verdict::Member);
        }
        let ancestors = self.ancestors_at(address)?.unwrap_or_default();
        let is_related = ancestors.iter().any(|epoch| self.history.contains(epoch));
        Ok(if is_related { Verdict::Renewed } else { Verdict::Member })
    }

    fn timing(&self) -> io::Result<Timing> {
        let default = Ok(Timing::from_heartbeat(DEFAULT_HEARTBEAT));
        self.file.map_or(default, ConfigFile::timing).map_err(io::Error::other)
    }
}

impl Targets {
    fn addresses(&self) -> Vec<SocketAddr> {
        let others = self.others.iter().filter_map(|(_, address)| address.as_ref().ok());
        let former = self.former.iter().map(|(_, address)| address);
        others.chain(former).chain(&self.own).copied().collect()
    }
}

/// Prefers the address family of this machine's node.
fn look_up(name: &str, own: Option<SocketAddr>) -> io::Result<SocketAddr> {
    match own.map(|own| address_like(name, own)) {
        Some(Ok(address)) => Ok(address),
        Some(Err(_)) | None => any_address(name),
    }
}

/// Whether a cluster has only just started or lost its leader, and may have enough nodes to elect one.
fn is_electing(survey: &Survey, limit: Ticks) -> bool {
    let running = |epoch| survey.statuses().filter(|status| status.epoch == epoch).count();
    survey.statuses().any(|status| {
        status.leaderless_for < limit
            && survey.working().all(|epoch| epoch != status.epoch)
            && (status.members == 1 || running(status.epoch) > 1)
    })
}

/// The addresses from which members send to this socket. Clients and blank nodes do not count.
fn senders(socket: &UdpSocket, duration: Duration) -> io::Result<Vec<SocketAddr>> {
    // On Windows, a datagram that exceeds the buffer is an error.
    let (started, mut buffer, mut senders) = (Instant::now(), vec![0; 1 << 16], Vec::new());
    while let Some(remaining) =
        duration.checked_sub(started.elapsed()).filter(|remaining| !remaining.is_zero())
    {
        socket.set_read_timeout(Some(remaining))?;
        match socket.recv_from(&mut buffer) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                break;
            }
            Err(error) => return Err(error),
            Ok((length, from)) => {
                let is_new = !senders.contains(&from) && senders.len() < MAX_NODES;
                senders.extend((is_new && is_of_member(&buffer[..length])).then_some(from));
            }
        }
    }
    Ok(senders)
}

/// How long a running node may take to answer. The request is retried meanwhile.
pub const PROBE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);
/// Longer than the heartbeats and election timeouts of the profiles `lan` and `wan`.
const MIN_LISTENING: Duration = Duration::from_secs(2);
const DEFAULT_HEARTBEAT: Ticks = Ticks(50_000);
/// A vote may be split once or twice.
const ELECTION_ROUNDS: u64 = 3;
