//! Has a running cluster take this member in.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{Change, Member, NodeId, RoleName, StateMachine, Storage};
use log::{info, warn};
use mio::Waker;

use crate::address::{encode, look_up_servers, place};
use crate::event_loop::wake;
use crate::failure::Failure;
use crate::member::moving::Moving;
use crate::platform::HostNode;
use crate::session::Session;
use crate::settings::{Joining, Settings};

/// A node that asks to join a cluster.
pub struct Asking {
    /// Where the members are: until it has the log it knows them from nowhere else.
    pub members: Vec<(NodeId, SocketAddr)>,
    refusals: Receiver<String>,
    /// While this is there the node goes on asking.
    joining: Arc<()>,
}

impl Asking {
    /// Whether it has had no answer so far.
    pub fn goes_on(&self) -> bool {
        Arc::weak_count(&self.joining) > 0
    }

    /// Why the node is refused, if it is.
    pub fn refusal(&self) -> Option<String> {
        self.refusals.try_recv().ok()
    }
}

/// Has the cluster asked to take this member in, if that is wanted and not done already: one that goes
/// on from its directory in a cluster does not ask.
///
/// # Errors
/// `TimedOut` when no address is found or no member answers; another kind when the id is that of a member
/// elsewhere.
pub fn ask<M: StateMachine>(
    settings: &Settings,
    moving: &mut Moving,
    node: &HostNode<M>,
    waker: Arc<Waker>,
) -> io::Result<Option<Asking>> {
    let id = node.raft().member().id;
    let is_in = node.raft().role() != RoleName::Blank;
    let (names, is_voter) = match &settings.joining {
        Joining::Asks { members, is_voter } if !is_in => (members, *is_voter),
        Joining::Waits if !is_in => {
            info!("Node {id} waits to be added");
            return Ok(None);
        }
        Joining::Forms | Joining::Asks { .. } | Joining::Waits => return Ok(None),
    };
    let servers =
        look_up_servers("the members to join", names).map_err(|error| match error.kind() {
            ErrorKind::AddrNotAvailable => unanswered(id, &error),
            _ => error,
        })?;
    let mut session = Session::open(&servers, settings.keys.as_ref())?;
    session.limit(ATTEMPT);
    let list = session.members().map_err(|failure| unanswered(id, &failure.why()))?;
    let located = |member: &Member| Some((member.member.id, place(&member.address)?));
    let members: Vec<_> = list.members.iter().filter_map(located).collect();
    // One that it asks on this machine may have others elsewhere.
    let others = members.iter().filter(|(other, _)| *other != id).map(|(_, address)| *address);
    let others = servers.iter().map(|server| server.address).chain(others);
    let own = moving.toward(others).ok_or_else(|| {
        io::Error::other(format!(
            "node {id} did not join: other machines cannot reach the address that it listens on; \
             listen on 0.0.0.0, or on another address of this machine"
        ))
    })?;
    if let Err(why) = list.check_place(id, own) {
        return Err(io::Error::other(format!("{why}; nothing happened")));
    }
    // Asking by itself is no operator's wish to give up what the earlier incarnation has stored.
    let mut ours = list.members.iter().map(|it| it.member).filter(|it| it.id == id);
    if !node.storage().is_durable() && ours.any(|it| it.incarnation.is_stored()) {
        return Err(io::Error::other(format!(
            "node {id} has stored its state until now, and this one stores nothing: start it with its \
             data directory again, or let it wait to be added and see `coracle member replace`; nothing \
             happened"
        )));
    }
    let raft = node.raft();
    if raft.is_witness()
        && let Err(failure) = session.check_knows_witnesses(&list)
    {
        return Err(io::Error::other(format!("node {id} did not join: {}", failure.why())));
    }
    let change =
        Change::Add { member: raft.member(), sizes: raft.sizes(), address: encode(own), is_voter };
    let (refusal, refusals) = channel();
    info!("Node {id} asks {names} to join their cluster");
    // Only a cluster that stores its state takes in another voter than those of its start.
    let forgets_alone = is_voter
        && !node.storage().is_durable()
        && list.members.iter().all(|member| member.member.id != id);
    let joining = Arc::new(());
    let asked = Arc::downgrade(&joining);
    let refuse = move |why| {
        // A node that has ended meanwhile needs no reason.
        let _told = refusal.send(why);
        wake(&waker);
    };
    let asks = move || {
        if knock(&mut session, change, &asked, refuse) && forgets_alone {
            warn!(
                "node {id} gets a vote but stores nothing, unlike the other nodes: after a restart \
                 its vote is missing until it has joined again; start it with a data directory"
            );
        }
    };
    thread::Builder::new().name("joining".to_owned()).spawn(asks)?;
    Ok(Some(Asking { members, refusals, joining }))
}

/// Nobody was asked so far, and another attempt may succeed: so it has a kind of its own.
fn unanswered(id: NodeId, why: &dyn fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, format!("node {id} did not join: {why}"))
}

/// Asks until there is an answer, and says whether the node is taken in. As long as the members have no leader, or
/// take others in, there is none. A refusal does not count at once if an earlier request of the node may have made
/// it a member.
fn knock(
    session: &mut Session,
    change: Change,
    joining: &Weak<()>,
    refuse: impl Fn(String),
) -> bool {
    let started = Instant::now();
    let (mut is_told, mut was_unknown, mut refused_since) = (false, false, None);
    while joining.strong_count() > 0 {
        let failure = match session.join(change) {
            Ok(version) => {
                info!("joined: the configuration has version {version}");
                return true;
            }
            Err(failure) => failure,
        };
        if is_in(session, change) {
            return true;
        }
        match failure {
            Failure::Refused(why) => {
                let since = *refused_since.get_or_insert_with(Instant::now);
                if !was_unknown || since.elapsed() >= PATIENCE {
                    refuse(why);
                    return false;
                }
            }
            Failure::Unknown(_) => {
                (was_unknown, refused_since) = (true, None);
                if started.elapsed() >= ATTEMPT && !std::mem::replace(&mut is_told, true) {
                    let why = failure.unnoticed().why();
                    warn!("this node has not joined yet: {why}; it goes on asking");
                }
            }
        }
        thread::sleep(PAUSE);
    }
    false
}

/// Whether the members that are committed name this incarnation of this node.
fn is_in(session: &mut Session, change: Change) -> bool {
    let Change::Add { member, .. } = change else { return false };
    session.members().is_ok_and(|list| list.is_committed && list.find(member).is_some())
}

const ATTEMPT: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);
