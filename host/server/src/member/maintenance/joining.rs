//! Asks a running cluster to add this member.
//!
//! A leader may contact the member, and then lose the addition. After a restart that looks like a
//! removal, so the directory records the request until it is granted.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use coracle::internal::RaftInternals;
use coracle::{
    Change, ChangeError, Index, MemberId, NodeId, RoleName, StateMachine, Storage, Ticks,
};
use log::{info, warn};

use super::moving::Moving;
use crate::addressing::roster::is_external;
use crate::addressing::{encode, reached_from, server_names};
use crate::environment::Network;
use crate::failure::refusals::{change_error, may_follow_success};
use crate::guards::name::Name;
use crate::inquiry::{Inquiries, Listed, NoAnswer, Task};
use crate::member::contacts::Contacts;
use crate::member::guards::vetting::check_cluster;
use crate::platform::HostNode;
use crate::report::MemberList;
use crate::settings::choices::Lack;
use crate::settings::{self, Settings};
use crate::storage::{Note, first_line};

/// A blank member's request to join. It first surveys the cluster, and takes no part in the protocol until
/// then, because it may have been given the id of another member.
pub struct Joining {
    /// The servers to ask, as the operator wrote them.
    names: String,
    is_voter: bool,
    /// Whether it will be the only voter without a directory.
    is_only_volatile_voter: bool,
    /// The incarnation whose request was granted.
    admitted: Option<MemberId>,
    /// The incarnation whose request is open. A directory records it.
    recorded: Option<MemberId>,
    survey: Task<io::Result<Survey>>,
    request: Task<Result<(), ChangeError>>,
    /// The servers that were asked.
    servers: Vec<SocketAddr>,
    /// Waits for a committed list that names a witness, which has stopped asking.
    confirmation: Task<()>,
}

struct Survey {
    servers: Vec<SocketAddr>,
    /// The members, or why nobody answered.
    list: Result<MemberList, NoAnswer>,
}

impl Joining {
    /// Starts the survey, unless the member forms its cluster, waits to be added or is in one already.
    pub fn new<M: StateMachine>(
        settings: &Settings,
        listen: SocketAddr,
        node: &HostNode<M>,
        inquiries: &Inquiries,
    ) -> Self {
        let mut joining = Self {
            names: String::new(),
            is_voter: false,
            is_only_volatile_voter: false,
            admitted: None,
            recorded: None,
            survey: Task::NONE,
            request: Task::NONE,
            servers: Vec::new(),
            confirmation: Task::NONE,
        };
        if node.raft().role() == RoleName::Blank {
            joining.start(settings, listen, node, inquiries);
        }
        joining
    }

    /// Starts the survey, if the member was told to join.
    pub fn start<M: StateMachine>(
        &mut self,
        settings: &Settings,
        listen: SocketAddr,
        node: &HostNode<M>,
        inquiries: &Inquiries,
    ) {
        let raft = node.raft();
        match &settings.joining {
            settings::Joining::Forms => {}
            settings::Joining::Waits => info!("Node {} waits to be added", raft.member().id),
            settings::Joining::Asks { members, is_voter } => {
                self.survey = Task::new(take_survey(
                    inquiries.clone(),
                    members.clone(),
                    listen,
                    raft.is_witness(),
                    settings.name().cloned(),
                    M::IS_STORE,
                    settings.inherits_plain,
                ));
                (self.names, self.is_voter) = (members.clone(), *is_voter);
            }
        }
    }

    /// Records the request of a node that has not run yet, or reads that of its last run.
    ///
    /// # Errors
    /// When the record cannot be read.
    pub fn open<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        settings: &Settings,
    ) -> io::Result<()> {
        let member = node.raft().member();
        self.recorded = self.is_surveying().then_some(member);
        let Some(notes) = node.storage_mut().notes().filter(|_| settings.joined().is_some()) else {
            return Ok(());
        };
        let line = first_line(member.incarnation);
        if self.is_surveying() {
            notes.write_now(NOTE, Some(&line));
        } else if notes.read_at_start(NOTE)? == Some(line) {
            self.recorded = Some(member);
        }
        Ok(())
    }

    /// Records that a committed list names this member.
    pub fn on_listed(&mut self) {
        self.admitted = self.recorded.or(self.admitted);
        self.confirmation = Task::NONE;
    }

    /// Deletes the record once the request has been granted, of which a removal is proof too.
    pub fn update_record<M: StateMachine>(&mut self, node: &mut HostNode<M>) {
        let is_over = |member: &mut MemberId| {
            self.admitted == Some(*member) || is_listed(node) || node.raft().is_removed()
        };
        if self.recorded.take_if(is_over).is_some()
            && let Some(notes) = node.storage_mut().notes()
        {
            notes.write(NOTE, None);
        }
    }

    /// Whether this incarnation has asked to join, and has not seen that granted.
    pub fn is_unanswered<M: StateMachine>(&self, node: &HostNode<M>) -> bool {
        self.recorded == Some(node.raft().member())
    }

    pub const fn is_surveying(&self) -> bool {
        self.survey.is_running()
    }

    /// Whether the member may still be added.
    pub const fn is_asking(&self) -> bool {
        self.survey.is_running() || self.request.is_running()
    }

    /// Whether the member has no cluster that could have removed it.
    pub fn is_outside<M: StateMachine>(&self, node: &HostNode<M>) -> bool {
        let raft = node.raft();
        self.is_asking() || raft.role() == RoleName::Blank && self.admitted != Some(raft.member())
    }

    /// Advances the request.
    ///
    /// # Errors
    /// `TimedOut` if no server is found or answers, so that another attempt may succeed. Other kinds are
    /// refusals.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &mut Contacts,
        moving: &mut Moving,
        network: &dyn Network,
        inquiries: &Inquiries,
    ) -> io::Result<()> {
        let raft = node.raft();
        let (member, id) = (raft.member(), raft.member().id);
        let failed =
            |kind, why: &str| io::Error::new(kind, format!("node {id} did not join: {why}"));
        if let Some(survey) = self.survey.poll() {
            let Survey { servers, list } = survey.map_err(|error| match error.kind() {
                ErrorKind::AddrNotAvailable => failed(ErrorKind::TimedOut, &error.to_string()),
                _ => error,
            })?;
            let members = list.as_ref().map(MemberList::places).unwrap_or_default();
            // A server on this machine may have peers elsewhere.
            let others = members.iter().filter(|(other, _)| *other != id).map(|(_, at)| *at);
            let own = moving.toward(servers.iter().copied().chain(others), network);
            let list = match list {
                // Without a route yet, the address is not to blame.
                Err(why) if own.is_some() || !moving.is_on_loopback() => {
                    return Err(failed(ErrorKind::TimedOut, &why.to_string()));
                }
                list => list.ok(),
            };
            let (own, list) = own.zip(list).ok_or_else(|| failed(ErrorKind::Other, UNREACHABLE))?;
            check_predecessor(node, &list, own)?;
            members.into_iter().for_each(|(id, address)| contacts.meet(id, address));
            info!("Node {id} asks {} to join their cluster", self.names);
            let (sizes, is_voter) = (raft.sizes(), self.is_voter);
            let change = Change::Add { member, sizes, address: encode(own), is_voter };
            // Only a cluster that stores its state accepts a voter that it was not formed with.
            let is_new = list.members.iter().all(|it| it.member.id != id);
            self.is_only_volatile_voter = is_voter && is_new && !node.storage().is_durable();
            (self.servers, self.confirmation) = (servers.clone(), Task::NONE);
            let inquiries = inquiries.clone();
            self.request = Task::new(async move {
                let version = ask_to_join(&inquiries, &servers, change).await?;
                info!("joined: the configuration has version {version}");
                Ok(())
            });
        }
        let outcome = self.request.poll();
        // If the answer was lost, another copy of the request could undo a later removal.
        let is_led_witness = raft.is_witness() && raft.leader().is_some();
        if self.request.is_running() && (is_listed(node) || is_led_witness) {
            self.request = Task::NONE;
            if is_led_witness {
                let servers = self.servers.clone();
                self.confirmation = Task::new(await_listing(inquiries.clone(), servers, member));
            }
            info!("joined: the cluster has node {id} as a member");
            self.warn_if_forgetful(id);
        }
        if self.confirmation.poll().is_some() {
            self.admitted = Some(member);
        }
        if let Some(Ok(())) = outcome {
            self.admitted = Some(member);
            self.warn_if_forgetful(id);
        }
        match outcome {
            // The refusal does not matter if the node is a member already.
            Some(Err(why)) if raft.applied_configuration().find(member).is_none() => {
                Err(failed(ErrorKind::Other, &change_error(why)))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn warn_if_forgetful(&self, id: NodeId) {
        if self.is_only_volatile_voter {
            warn!(
                "node {id} gets a vote but stores nothing, unlike the other nodes: after a restart \
                 its vote is missing until it has joined again; start it with a data directory"
            );
        }
    }
}

/// Whether this node has applied a list that names it. A witness never does.
fn is_listed<M: StateMachine>(node: &HostNode<M>) -> bool {
    let raft = node.raft();
    raft.applied_configuration().find(raft.member()).is_some()
}

/// Returns once this member's addition is committed. It asks often at first, because a member that
/// is removed before it has seen that list joins again.
async fn await_listing(inquiries: Inquiries, servers: Vec<SocketAddr>, member: MemberId) {
    let mut pause = FIRST_PAUSE;
    // A vote comes only after the addition is committed, so that list need not be.
    let is_added = |Listed { list, .. }| {
        list.find(member).is_some_and(|it| list.is_committed || it.part.is_in_new_half())
    };
    while !inquiries.members(&servers, STATUS_LIMIT).await.is_ok_and(is_added) {
        inquiries.sleep(pause).await;
        pause = Ticks(pause.0 * 2).min(ATTEMPT);
    }
}

/// The version of the cluster's list, if that is committed and names this member.
async fn committed_version(
    inquiries: &Inquiries,
    servers: &[SocketAddr],
    member: MemberId,
) -> Option<Index> {
    let Listed { list, .. } = inquiries.members(servers, STATUS_LIMIT).await.ok()?;
    (list.is_committed && list.find(member).is_some()).then_some(list.version)
}

async fn take_survey(
    inquiries: Inquiries,
    names: String,
    listen: SocketAddr,
    is_witness: bool,
    name: Option<Name>,
    is_store: bool,
    inherits_plain: bool,
) -> io::Result<Survey> {
    let servers = resolve_servers(&inquiries, &names, listen).await;
    let mut servers = servers
        .map_err(|error| io::Error::new(error.kind(), format!("the members to join: {error}")))?;
    if inherits_plain {
        // A cluster on loopback answers plain without being open, and this member would open it.
        servers.retain(|server| is_external(*server));
        (!servers.is_empty()).ok_or(Lack::Key(listen))?;
    }
    let list = inquiries.members(&servers, ATTEMPT).await.map(|it| it.list);
    if list.is_ok() && !is_witness {
        let checked = check_cluster(&inquiries, &servers, name.as_ref(), is_store).await;
        checked.map_err(|why| io::Error::other(format!("cannot join {names}: {why}")))?;
    }
    Ok(Survey { servers, list })
}

/// The servers of a list that a socket at `listen` reaches.
///
/// # Errors
/// When the list is malformed, or none of its names is found.
pub async fn resolve_servers(
    inquiries: &Inquiries,
    list: &str,
    listen: SocketAddr,
) -> io::Result<Vec<SocketAddr>> {
    let names = server_names(list)?;
    let (mut servers, mut missing) = (Vec::new(), None);
    for (name, found) in names.iter().zip(inquiries.resolve(&names, LOOKUP_LIMIT).await) {
        match found.and_then(|found| reached_from(name, &found, listen)) {
            Ok(address) if servers.contains(&address) => {}
            Ok(address) => servers.push(address),
            Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(error),
            Err(error) => missing = missing.or(Some(error)),
        }
    }
    missing.filter(|_| servers.is_empty()).map_or(Ok(servers), Err)
}

/// Refuses to replace a member with this id that is elsewhere, or whose stored data would be given up.
fn check_predecessor<M: StateMachine>(
    node: &HostNode<M>,
    list: &MemberList,
    own: SocketAddr,
) -> io::Result<()> {
    let id = node.raft().member().id;
    list.check_place(id, own).map_err(io::Error::other)?;
    let mut earlier = list.members.iter().map(|it| it.member).filter(|it| it.id == id);
    if !node.storage().is_durable() && earlier.any(|it| it.incarnation.is_stored()) {
        return Err(io::Error::other(format!(
            "node {id} has stored its state until now, and this one stores nothing: start it with its \
             data directory again, or let it wait to be added and see `coracle member replace`; nothing \
             happened"
        )));
    }
    Ok(())
}

/// Repeats the request until it is granted or refused. A cluster without a leader, or in another change,
/// does neither. After an attempt with an unknown outcome, a refusal counts only when it persists.
async fn ask_to_join(
    inquiries: &Inquiries,
    servers: &[SocketAddr],
    change: Change,
) -> Result<Index, ChangeError> {
    let started = inquiries.now();
    let (mut has_warned, mut was_unknown, mut refused_since) = (false, false, None);
    loop {
        let refusal = match inquiries.change(servers, change, ATTEMPT).await {
            Ok(Ok(version)) => return Ok(version),
            Ok(Err(error)) => Ok(error),
            Err(why) => Err(why),
        };
        if let Change::Add { member, .. } = change
            && let Some(version) = committed_version(inquiries, servers, member).await
        {
            return Ok(version);
        }
        let now = inquiries.now();
        if let Ok(error) = refusal
            && !may_follow_success(error)
        {
            if !was_unknown || now.since(*refused_since.get_or_insert(now)) >= REFUSAL_LIMIT {
                return Err(error);
            }
        } else {
            (was_unknown, refused_since) = (true, None);
            if now.since(started) >= ATTEMPT && !std::mem::replace(&mut has_warned, true) {
                let why = refusal.map_or_else(|why| why.to_string(), change_error);
                warn!("this node has not joined yet: {why}; still trying");
            }
        }
        inquiries.sleep(RETRY_INTERVAL).await;
    }
}

const NOTE: Note = Note {
    name: "joining",
    unwritten: "after a restart, this node may mistake a lost request to join for its removal",
};
const UNREACHABLE: &str = "other machines cannot reach the address that it listens on; listen on \
    0.0.0.0, or on another address of this machine";
const ATTEMPT: Ticks = Ticks(5_000_000);
const LOOKUP_LIMIT: Ticks = Ticks(2_000_000);
const STATUS_LIMIT: Ticks = Ticks(1_000_000);
const REFUSAL_LIMIT: Ticks = Ticks(30_000_000);
const FIRST_PAUSE: Ticks = Ticks(1_000);
const RETRY_INTERVAL: Ticks = Ticks(200_000);
