//! The health of a whole cluster: its members, locks and store, and each problem with its remedy.

mod judge;
mod other_clusters;
mod text;

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Condition, NodeId, RoleName, Status};
use coracle_server::address::server;
use coracle_server::internal::address::place;
use coracle_server::internal::{Diagnosis, Refusals, SessionInternals, Urgency};
use coracle_server::{Failure, Reason, Session, Versions};
use serde::Serialize;

use crate::client::{Resources, another, resources};
use crate::error::os_failure;
use crate::lock::Line;
use crate::memory::Shortage;
use crate::{Client, StoreError, Usage};
use judge::Observed;

pub use judge::store_problem;

/// The result of [`check`]. `Display` prints it as `coracle health` does, and serde as `--json`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// The severity of the worst problem.
    pub verdict: Severity,
    /// The state in one line.
    pub summary: String,
    /// The leader's id.
    pub leader: Option<u32>,
    /// The number of voters, including witnesses.
    pub voters: usize,
    /// The number of voters that are running with their data.
    pub voters_up: usize,
    /// How many more members may fail, whichever they are, before commands stop.
    pub survives: usize,
    /// The members, by ascending id.
    pub members: Vec<Member>,
    #[serde(skip)]
    versions: Versions,
    /// The locks that are held or awaited. `None` if they could not be read.
    pub locks: Option<Vec<Lock>>,
    /// Lines that `Display` prints after the locks. [`check`] leaves them to the caller.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// Addresses of no member that send to one as members do, with another key. Anyone can cause that.
    #[serde(skip)]
    pub strangers: Vec<SocketAddr>,
    /// How full the store is. `None` if that could not be read.
    pub store: Option<Usage>,
    /// The problems, the worst first.
    pub problems: Vec<Problem>,
}

/// A severity, as monitoring plugins define it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// There is no problem.
    #[default]
    Ok,
    /// The cluster serves, but needs attention.
    Warning,
    /// The cluster does not serve, or is about to stop or to lose data.
    Critical,
    /// No node could be asked.
    Unknown,
}

/// One member. Fields that it could not report are `None`.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// Its id.
    pub id: u32,
    /// Its machine's name. [`check`] leaves that to the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its address in the member list.
    pub address: Option<SocketAddr>,
    /// Its part in the member list, such as `voter` or `learner`.
    pub part: String,
    /// Whether it is a witness.
    pub witness: bool,
    /// Whether it answers this machine or the leader.
    pub up: bool,
    /// `leader`, `follower`, `no leader`, `catching up`, `blank`, `hopeless`, `halted`, `down`, or
    /// `unreachable` if only the leader hears it.
    pub state: String,
    /// The number of committed entries that it lacks.
    pub behind: Option<u64>,
    /// Whether it has a data directory.
    pub stored: Option<bool>,
    /// The name of the key that it seals with; 0 for none.
    pub key: Option<u8>,
    /// The names of all keys that it accepts; 0 for unsealed datagrams.
    pub accepted_keys: Option<Vec<u8>>,
    /// The version that it runs, such as `0.1.3`.
    pub version: Option<String>,
    /// The latest level that its program knows.
    pub level: Option<u8>,
    /// When its TLS certificate expires, in seconds since 1970.
    pub certificate_expires: Option<u64>,
    /// The client certificates that it has refused, if the last was within a day.
    pub refused_certificates: Option<Refusals>,
}

/// One lock, or a service under `coracle hold`.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Lock {
    /// Its name.
    pub name: String,
    /// Its holder. `None` while a new cluster grants no lock yet.
    pub holder: Option<String>,
    /// The holder's fencing token.
    pub token: Option<u64>,
    /// The others, in the order in which they take over.
    pub waiting: Vec<String>,
}

/// Something that needs an operator.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// How urgent it is.
    pub severity: Severity,
    /// A stable name for scripts.
    pub kind: &'static str,
    /// The node concerned, if there is one.
    pub node: Option<u32>,
    /// What is wrong.
    pub text: String,
    /// What to do.
    pub remedy: &'static str,
}

/// Examines the cluster of this client. It changes nothing, and a client key is enough.
///
/// Each of a few steps waits at most `limit`, which becomes the session's time limit. One of them
/// waits for an election in progress.
pub fn check(client: &mut Client, limit: Duration) -> Health {
    client.session().limit(limit);
    let observed = match observe_after_election(client.session(), limit) {
        Ok(observed) => observed,
        Err(failure) => return Health::unknown(failure.why()),
    };
    let mut health = observed.judge();
    if limit >= MIN_STALL && health.problems.iter().all(|it| it.severity < Severity::Critical) {
        health.problems.extend(stall(client.session(), &observed, limit));
    }
    if observed.leader().is_some() && health.leader.is_some() {
        let mut other = match client_of_ready_servers(client.session(), &observed) {
            Ok(other) => other,
            Err(error) => return Health::unknown(error.to_string()),
        };
        let client = other.as_mut().unwrap_or(client);
        if let Err(error) = health.read_store(client) {
            let has_timed_out = client.session().cause().is_some();
            let is_other_service =
                matches!(&error, StoreError::Failure(it) if it.reason() == Reason::OtherService);
            if !is_other_service {
                health.problems.push(judge::read_problem(&error, has_timed_out));
            }
        }
    }
    if let Some(usage) = health.store {
        health.problems.extend(shortages(client.session(), &observed, usage, limit));
    }
    health.with_verdict()
}

/// A client of the servers that can answer a read, if this session has one that is catching up. Reads
/// wait there, although the cluster serves.
fn client_of_ready_servers(
    session: &Session,
    observed: &Observed,
) -> Result<Option<Client>, StoreError> {
    let is_given = |at: &SocketAddr| session.servers().iter().any(|it| it.address == *at);
    let mut given = observed.answers.iter().filter(|(at, _)| is_given(at));
    let is_needed = given.any(|(_, status)| status.condition == Condition::CatchingUp);
    let ready: Vec<_> = ready_servers(observed).map(|(_, at)| server(at)).collect();
    (is_needed && !ready.is_empty()).then(|| another(session, &ready).map(Client::new)).transpose()
}

fn ready_servers(observed: &Observed) -> impl Iterator<Item = (NodeId, SocketAddr)> {
    let can_read = |it: &Status| it.condition == Condition::Ready && it.leader.is_some();
    let servers = observed.members.iter().filter(|member| !member.is_witness());
    let servers = servers.filter(move |member| observed.status_of(member).is_some_and(can_read));
    servers.filter_map(|member| Some((member.member.id, place(&member.address)?)))
}

/// Reports a leader whose entries do not commit, whatever the cause.
fn stall(session: &mut Session, observed: &Observed, limit: Duration) -> Option<Problem> {
    let first =
        observed.leader().filter(|it| it.role == RoleName::Leader && it.last.index > it.commit)?;
    let (at, _) = observed.answers.iter().find(|(_, status)| status == first)?;
    let deadline = session.now().saturating_add(limit);
    loop {
        let (_, status) = session.statuses_at([*at], limit).pop()?;
        if (status.role, status.commit) != (first.role, first.commit) {
            return None;
        }
        if session.now() >= deadline {
            let text =
                format!("commands fail: none has committed for {limit:?}, although some wait");
            return Some(Problem::of(Diagnosis::NothingCommits, text));
        }
        session.sleep(POLL_INTERVAL);
    }
}

/// The servers with too little memory for the agreed capacity, or for their own once they lead.
fn shortages(
    session: &Session,
    observed: &Observed,
    usage: Usage,
    limit: Duration,
) -> Vec<Problem> {
    let problem = |(id, at): (NodeId, SocketAddr)| {
        // Silent members are reported elsewhere, and boards do not report their memory.
        let asked = resources_at(session, at, limit);
        let asked =
            asked.inspect_err(|why| log::debug!("the memory of node {id} is unknown: {why}"));
        let Resources { memory, configured } = asked.ok()?;
        let shortage = Shortage::of(memory?, usage.max_bytes.max(configured.bytes), usage.keys)?;
        let text = format!(" {shortage}");
        Some(Problem::of(Diagnosis::LowMemory, text).at(id.0))
    };
    ready_servers(observed).filter_map(problem).collect()
}

fn resources_at(
    session: &Session,
    at: SocketAddr,
    limit: Duration,
) -> Result<Resources, StoreError> {
    let mut session = another(session, &[server(at)])?;
    session.limit(limit);
    resources(&mut Client::new(session))
}

/// Clients wait for an election too, so one that ends within `limit` is no outage.
fn observe_after_election(session: &mut Session, limit: Duration) -> Result<Observed, Failure> {
    let mut observed = observe(session, limit)?;
    let deadline = session.now().saturating_add(limit);
    while observed.is_electing() && session.now() < deadline {
        session.sleep(POLL_INTERVAL);
        observed = observe(session, limit)?;
    }
    Ok(observed)
}

fn observe(session: &mut Session, limit: Duration) -> Result<Observed, Failure> {
    let list = session.listing(limit)?.list;
    let members = list.members.iter().filter_map(|member| place(&member.address));
    let servers = session.servers().iter().map(|server| server.address);
    let mut answers = session.statuses_at(members.chain(servers), limit);
    let senders = answers.iter().filter_map(|(_, it)| place(&it.outsiders.other_cluster?));
    let unasked: Vec<_> =
        senders.filter(|sender| answers.iter().all(|(at, _)| at != sender)).collect();
    let outside_answers =
        if unasked.is_empty() { Vec::new() } else { session.statuses_at(unasked, limit) };
    let statuses = answers.iter().map(|(_, status)| *status).collect();
    answers.extend(outside_answers);
    let mut observed =
        Observed { members: list.members, statuses, answers: answers.clone(), peers: Vec::new() };
    let leader = observed.leader().filter(|leader| leader.role == RoleName::Leader);
    // Before a cluster has formed, any node knows which others it waits for.
    let source = leader.or(observed.statuses.first().filter(|_| observed.members.is_empty()));
    let is_source = |(_, status): &&(SocketAddr, Status)| Some(status) == source;
    if let Some((address, _)) = answers.iter().find(is_source) {
        let failure = |error| os_failure("another socket", error);
        let peers = session.with_servers(&[server(*address)]).map_err(failure)?.peers();
        // Without them, members that only the leader reaches count as down.
        observed.peers = peers.inspect_err(|why| log::warn!("no peers: {why}")).unwrap_or_default();
    }
    Ok(observed)
}

impl Health {
    /// The result when the cluster cannot be asked, for this reason.
    #[must_use]
    pub fn unknown(reason: String) -> Self {
        let problem = Problem::of(Diagnosis::NoAnswer, reason);
        let summary = "the cluster cannot be asked".to_owned();
        Self { summary, problems: vec![problem], ..Self::default() }.with_verdict()
    }

    /// Adds a problem that the caller has found, and updates the verdict.
    pub fn add_problem(&mut self, problem: Problem) {
        self.problems.push(problem);
        *self = std::mem::take(self).with_verdict();
    }

    fn read_store(&mut self, client: &mut Client) -> Result<(), StoreError> {
        self.store = match client.usage() {
            // The cluster runs another state machine.
            Err(StoreError::Unsupported) => None,
            usage => Some(usage?),
        };
        self.problems.extend(self.store.as_ref().and_then(store_problem));
        let lines = if self.store.is_some() { client.lines(None)? } else { Vec::new() };
        self.locks = Some(lines.into_iter().map(Lock::from).collect());
        Ok(())
    }

    fn with_verdict(mut self) -> Self {
        self.problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        self.verdict = self.problems.first().map_or(Severity::Ok, |problem| problem.severity);
        self
    }
}

impl Severity {
    /// The exit status of a monitoring plugin: 0 to 3.
    #[must_use]
    pub const fn status(self) -> u8 {
        self as u8
    }
}

impl From<Line> for Lock {
    fn from(Line { name, is_open, places }: Line) -> Self {
        let mut places = places.into_iter();
        let holder = if is_open { places.next() } else { None };
        let (holder, token) = holder.map(|place| (place.who, place.token)).unzip();
        Self { name, holder, token, waiting: places.map(|place| place.who).collect() }
    }
}

impl Problem {
    /// Creates a problem that concerns no single node.
    #[must_use]
    pub const fn new(
        severity: Severity,
        kind: &'static str,
        text: String,
        remedy: &'static str,
    ) -> Self {
        Self { severity, kind, node: None, text, remedy }
    }

    /// Creates a problem with the name, severity and remedy of its diagnosis.
    #[must_use]
    pub const fn of(diagnosis: Diagnosis, text: String) -> Self {
        Self::of_member(diagnosis, text, false)
    }

    /// Like [`of`](Self::of), for a member that may be the leader.
    const fn of_member(diagnosis: Diagnosis, text: String, leads: bool) -> Self {
        let severity = match diagnosis.urgency() {
            Urgency::CriticalOnLeader if leads => Severity::Critical,
            Urgency::Warning | Urgency::CriticalOnLeader => Severity::Warning,
            Urgency::Critical => Severity::Critical,
            Urgency::Unknown => Severity::Unknown,
        };
        Self::new(severity, diagnosis.name(), text, diagnosis.remedy())
    }

    /// Whether it has the name of this diagnosis.
    #[must_use]
    pub fn is(&self, diagnosis: Diagnosis) -> bool {
        self.kind == diagnosis.name()
    }

    /// Attributes the problem to a node.
    fn at(self, id: u32) -> Self {
        Self { node: Some(id), text: format!("node {id}{}", self.text), ..self }
    }
}

/// A healthy cluster may take less than this for a commit.
const MIN_STALL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
