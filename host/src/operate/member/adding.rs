//! Adds nodes that wait for it, and replaces members with them.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Change, Index, LogSize, Member, MemberId, NodeId, Part, Sizes, Status};
use coracle_server::address::server;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::{encode, place};
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::{Failure, Session};

use crate::os::{Instant, thread};
use crate::settings::key;
use crate::settings::servers::look_up_one;
use crate::text::print::{complain, print};

/// A node to be added, as it describes itself.
#[derive(Clone, Copy, Debug)]
pub struct Newcomer {
    /// Which incarnation of which node.
    pub member: MemberId,
    status: Status,
    address: SocketAddr,
    /// Whether it votes without data.
    pub is_witness: bool,
}

/// The result of an incomplete replacement.
pub enum Unfinished {
    /// Its first step failed.
    Failed(Failure),
    /// A later step failed; the text says what was done.
    InPart(String),
}

impl Newcomer {
    /// Asks the node at this address for its identity.
    ///
    /// # Errors
    /// When it cannot be reached, by us or by others. Nothing has changed.
    pub fn meet(name: &str, limit: Duration) -> io::Result<Self> {
        let address = look_up_one("the address of the new node", name)?;
        Self::meet_at(address, limit)
    }

    /// Like [`meet`](Self::meet), with a resolved address.
    ///
    /// # Errors
    /// As [`Newcomer::meet`].
    pub fn meet_at(address: SocketAddr, limit: Duration) -> io::Result<Self> {
        if place(&encode(address)).is_none() {
            return Err(io::Error::other(format!("other nodes cannot reach {address}")));
        }
        let mut session = key::session(&[server(address)])?;
        session.limit(limit);
        let status = session.status_of_any();
        let status = status.map_err(|failure| io::Error::other(failure.why()))?;
        let is_witness = status.is_witness;
        Ok(Self { member: status.member, status, address, is_witness })
    }

    /// Adds the node, and returns the new version of the member list.
    ///
    /// # Errors
    /// If it belongs to a cluster, its id is a member's at another address, or the change is
    /// refused or has an unknown outcome.
    pub fn add(&self, session: &mut Session, is_voter: bool) -> Result<Index, Failure> {
        let Self { member, status, address, is_witness } = *self;
        session.check_newcomer(&status, address)?;
        let entries = usize::try_from(status.limits.log_entries.bound).unwrap_or(usize::MAX);
        let log = LogSize::new(usize::try_from(status.log_capacity).unwrap_or(usize::MAX), entries);
        let sizes = match is_witness {
            true => Sizes::witness(DATAGRAM_BYTES),
            false => Sizes { datagram: DATAGRAM_BYTES, log },
        };
        let address = encode(address);
        session.change_members(Change::Add { member, sizes, address, is_voter })
    }

    /// Checks that the node is a witness if and only if one is expected.
    ///
    /// # Errors
    /// A message with the remedy.
    pub fn check_kind(&self, expects_witness: bool) -> Result<(), String> {
        let Self { member, address, is_witness, .. } = self;
        let id = member.id;
        match (is_witness, expects_witness) {
            (true, false) => Err(format!(
                "node {id} at {address} is a witness, which votes but holds no data: add it with --witness, or \
                 start it without that option"
            )),
            (false, true) => Err(format!(
                "node {id} at {address} is a server, not a witness: start it with --witness and an empty \
                 directory, or add it without that option"
            )),
            (true, true) | (false, false) => Ok(()),
        }
    }

    /// Waits until a committed list names it with this part, and returns that list's version.
    ///
    /// # Errors
    /// Its state at the timeout.
    pub fn await_part(
        &self,
        session: &mut Session,
        part: Part,
        limit: Duration,
    ) -> Result<Index, String> {
        let id = self.member.id;
        let started = Instant::now();
        let deadline = started + limit;
        loop {
            // A member whose disk hangs keeps answering with an old list.
            let list = if started.elapsed() < ASK_LEADER_AFTER {
                session.members()
            } else {
                session.listing(ASK_LEADER_AFTER).map(|it| it.list)
            };
            let state = match list {
                Ok(list) => match list.find(self.member).map(|named| named.part) {
                    Some(state) if state == part && list.is_settled() => return Ok(list.version),
                    Some(state) => format!("node {id} is a {state}"),
                    None => format!("node {id} is not a member"),
                },
                Err(failure) => failure.why(),
            };
            if Instant::now() >= deadline {
                return Err(format!("{state} after {} s", limit.as_secs_f32()));
            }
            thread::sleep(PAUSE);
        }
    }
}

/// Adds a node, and removes another once the new one has its part. Prints each step.
///
/// # Errors
/// If any step fails.
pub fn replace(
    session: &mut Session,
    old: NodeId,
    new: &Newcomer,
    catch_up: Duration,
) -> Result<String, Unfinished> {
    let id = new.member.id;
    let list = session.members().map_err(Unfinished::Failed)?;
    let mut with_old_id = list.members.iter().filter(|listed| listed.member.id == old);
    let is_other = |listed: &&Member| listed.member != new.member;
    let Some(replaced) = with_old_id.find(is_other) else {
        let why = format!("no other member has the id {old}");
        return Err(Unfinished::Failed(Failure::refused(why)));
    };
    if replaced.is_witness() != new.is_witness {
        let (old_kind, new_kind) =
            if new.is_witness { ("server", "witness") } else { ("witness", "server") };
        return Err(Unfinished::Failed(Failure::refused(format!(
            "node {old} is a {old_kind}, and the node at {} a {new_kind}: start a {old_kind} in \
             its place, or add the {new_kind} under another id and then remove node {old}",
            new.address
        ))));
    }
    let part = if replaced.part == Part::Learner { Part::Learner } else { Part::Voter };
    // Skip a node that an earlier attempt has added.
    let listed = list.find(new.member);
    if listed.is_none() {
        let version = new.add(session, part == Part::Voter).map_err(|failure| match failure {
            Failure::Refused(_) => Unfinished::Failed(failure),
            Failure::Unknown(why) => {
                Unfinished::Failed(Failure::unknown(format!("{why}; node {old} was not removed")))
            }
        })?;
        say(&format!("added: node {id} (version {version})"));
    } else if id != old && listed.is_some_and(|listed| listed.part == part) {
        // It may also be another member, by mistake.
        complain(format_args!("node {id} is a member already: node {old} is only removed"));
    }
    let version = new.await_part(session, part, catch_up).map_err(|why| {
        Unfinished::InPart(format!(
            "node {id} was added, but {why}; node {old} was not removed: the same command continues \
             from there"
        ))
    })?;
    let outcome = if part == Part::Voter { "promoted" } else { "a learner" };
    let settled = format!("{outcome}: node {id} (version {version})");
    if id == old {
        return Ok(settled);
    }
    say(&settled);
    match session.change_members(Change::Remove(old)) {
        Ok(version) => Ok(format!("removed: node {old} (version {version})")),
        Err(Failure::Refused(why)) => Err(Unfinished::InPart(format!(
            "node {id} was added, but node {old} was not removed: {why}"
        ))),
        Err(Failure::Unknown(why)) => Err(Unfinished::InPart(format!(
            "node {id} was added; it is unknown whether node {old} was removed: {why}"
        ))),
    }
}

/// Prints a step. A failure is only logged: the work goes on without it.
pub fn say(step: &str) {
    if let Err(error) = print(&step) {
        log::debug!("{error}");
    }
}

const PAUSE: Duration = Duration::from_millis(50);
const ASK_LEADER_AFTER: Duration = Duration::from_secs(2);
