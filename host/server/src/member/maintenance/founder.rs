//! Stops a second cluster that a founder has formed by mistake.
//!
//! A lone node with an empty directory listens before it forms a cluster, but silence proves nothing.
//! So its directory records that the cluster rests on that guess, until it gains another member. If a
//! working cluster turns out to list this node, the guess was wrong.

use std::io;
use std::net::SocketAddr;

use coracle::{Epoch, Incarnation, MemberId, RoleName, StateMachine, Ticks};
use log::warn;

use super::moving::Moving;
use crate::addressing::place;
use crate::addressing::roster::Roster;
use crate::environment::Network;
use crate::inquiry::{Inquiries, Task};
use crate::platform::HostNode;
use crate::report::Listing;
use crate::settings::{Joining, Settings};
use crate::storage::{Note, first_line};

/// Watches for the cluster that a lone founder may have belonged to.
pub struct Founder {
    inquiries: Inquiries,
    /// The incarnation that has formed, or will form, a cluster on a guess. A recovery replaces it.
    guessed: Option<Incarnation>,
    ask_at: Ticks,
    /// Yields the address of a member of a working cluster that lists this node.
    check: Task<Option<SocketAddr>>,
}

impl Founder {
    pub const fn new(inquiries: Inquiries) -> Self {
        Self { inquiries, guessed: None, ask_at: Ticks(0), check: Task::NONE }
    }

    /// Reads and updates the record in the directory of a node that has not run yet.
    ///
    /// # Errors
    /// When the directory holds a second cluster, or the record cannot be read.
    pub fn open<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        roster: &Roster,
        settings: &Settings,
    ) -> io::Result<()> {
        (self.guessed, self.check) = (None, Task::NONE);
        let (member, is_blank) = (node.raft().member(), node.raft().role() == RoleName::Blank);
        let Some(notes) = node.storage_mut().notes().filter(|_| !settings.is_witness) else {
            return Ok(());
        };
        if settings.is_first_start {
            notes.write_now(NOTE, None);
        } else if is_blank {
            let is_alone = roster.others.is_empty() && matches!(settings.joining, Joining::Forms);
            self.guessed = is_alone.then_some(member.incarnation);
            notes.write_now(NOTE, self.guessed.map(first_line).as_deref());
        } else {
            let text = notes.read_at_start(NOTE)?;
            match text.as_deref().and_then(|it| it.strip_prefix(&first_line(member.incarnation))) {
                Some("") => self.guessed = Some(member.incarnation),
                Some(other) => return Err(second_cluster(member, other.trim())),
                None => {}
            }
        }
        Ok(())
    }

    /// Asks the node of another cluster that has addressed this one, if there is one, for its members.
    ///
    /// # Errors
    /// When this node has formed a second cluster.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        other: Option<SocketAddr>,
        moving: &mut Moving,
        network: &dyn Network,
        now: Ticks,
    ) -> io::Result<()> {
        let Some(guessed) = self.guessed else { return Ok(()) };
        let raft = node.raft();
        let (member, epoch, members) =
            (raft.member(), raft.hard_state().epoch, &raft.configuration().members);
        let is_over = member.incarnation != guessed || members.iter().any(|it| it.member != member);
        if let Some(other) = other.filter(|_| !members.is_empty())
            && now >= self.ask_at
            && !self.check.is_running()
        {
            self.ask_at = now.plus(RETRY_INTERVAL);
            let own = moving.toward(std::iter::once(other), network);
            self.check = Task::new(check(self.inquiries.clone(), other, (member, epoch), own));
        }
        let Some(notes) = node.storage_mut().notes() else { return Ok(()) };
        if is_over {
            (self.guessed, self.check) = (None, Task::NONE);
            notes.write(NOTE, None);
        } else if let Some(other) = self.check.poll().flatten() {
            warn!("Node {} stops serving, because it has formed a second cluster", member.id);
            notes.write_now(NOTE, Some(&format!("{}{other}\n", first_line(guessed))));
            return Err(second_cluster(member, &other.to_string()));
        }
        Ok(())
    }
}

/// Returns `other` if a majority of its cluster follows a leader that lists this node's id and address.
async fn check(
    inquiries: Inquiries,
    other: SocketAddr,
    (member, epoch): (MemberId, Epoch),
    own: Option<SocketAddr>,
) -> Option<SocketAddr> {
    let listed = inquiries.list_at(other, ANSWER_LIMIT).await.filter(|it| it.epoch != epoch)?;
    let theirs = listed.epoch;
    let listing = Listing::follow(listed, &[], &[other], &inquiries, ANSWER_LIMIT).await;
    if !listing.is_confirmed(theirs) {
        return None;
    }
    let same_id = listing.list.members.iter().filter(|it| it.member.id == member.id);
    for at in same_id.filter_map(|it| place(&it.address)) {
        // A machine may have several addresses.
        let is_here = Some(at) == own
            || inquiries.status_at(at, ANSWER_LIMIT).await.is_some_and(|it| it.member == member);
        if is_here {
            return Some(other);
        }
    }
    None
}

fn second_cluster(member: MemberId, other: &str) -> io::Error {
    let id = member.id;
    io::Error::other(format!(
        "node {id} has formed a second cluster: it started with an empty directory, but a working cluster \
         at {other} lists node {id} at this address. Its directory still holds what clients wrote to it. To \
         join that cluster again, move that directory away and start it with --join {other}. To run the second \
         cluster anyway, for example to copy its data, start it once with --first-start, and at another \
         address, or clients of the first cluster could reach it"
    ))
}

const NOTE: Note = Note {
    name: "founded",
    unwritten: "after a restart, this node may not know whether it has formed a second cluster",
};
const RETRY_INTERVAL: Ticks = Ticks(500_000);
const ANSWER_LIMIT: Ticks = Ticks(1_000_000);
