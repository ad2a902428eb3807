//! An operator's requests through a member's own handle.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, thread};

use coracle::{Change, LogSize, NodeId, Sizes};

use super::Session;
use crate::addressing::{any_address, encode, from_here, place, server};
use crate::failure::Failure;
use crate::guards::name::MachineName;
use crate::handle::Handle;
use crate::handle::pending::Pending;
use crate::handle::request::Contact;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::ThreadMachine;
use crate::report::Listing;

impl<M: ThreadMachine> Handle<M> {
    /// Hands the leadership to this member, or to the most up-to-date one, and returns the new leader.
    pub fn transfer(&self, to: Option<u32>) -> Pending<u32> {
        self.operate(move |session, _| session.transfer(to.map(NodeId)).map(|id| id.0))
    }

    /// Adds the node at this address, which [waits to be added](crate::Server::wait_to_be_added). A
    /// voter gets its vote once it has caught up.
    pub fn add_member(&self, address: impl Into<String>, is_voter: bool) -> Pending<()> {
        let address = address.into();
        self.operate(move |session, ours| {
            let address = any_address(&address).map_err(refused)?;
            let mut newcomer = session.with_servers(&[server(address)]).map_err(refused)?;
            let status = newcomer.status_of_any().map_err(Failure::without_effect)?;
            let id = status.member.id;
            session.check_newcomer(&status, address)?;
            let sizes = if status.is_witness {
                Sizes::witness(DATAGRAM_BYTES)
            } else {
                if let Some(name) = newcomer.ask_name().filter(|it| it.as_deref() != ours) {
                    let (theirs, ours) = (MachineName(name.as_deref()), MachineName(ours));
                    return Err(refused(format!(
                        "node {id} runs {theirs}, and this cluster {ours}"
                    )));
                }
                let (bytes, entries) = (status.log_capacity, status.limits.log_entries.bound);
                Sizes {
                    datagram: DATAGRAM_BYTES,
                    log: LogSize::new(bytes as usize, entries as usize),
                }
            };
            let (member, address) = (status.member, encode(address));
            session.change_members(Change::Add { member, sizes, address, is_voter }).map(drop)
        })
    }

    /// Removes a member, which then ends.
    pub fn remove_member(&self, id: u32) -> Pending<()> {
        self.change_members(Change::Remove(NodeId(id)))
    }

    /// Gives a member a vote, or takes it away.
    pub fn set_voter(&self, id: u32, is_voter: bool) -> Pending<()> {
        let change = if is_voter { Change::Promote } else { Change::Demote };
        self.change_members(change(NodeId(id)))
    }

    /// Has every member take a snapshot, and drop all commands that finished before this call. No
    /// restart and no new member applies them again, so their code can be removed.
    ///
    /// It waits for as long as snapshots are being written. It fails with [`Failure::Unknown`] if a
    /// member is down or cannot take one, and may then be repeated.
    pub fn compact(&self) -> Pending<()> {
        let applied = self.begin_read_node(|node| node.raft().applied());
        self.operate(move |session, _| session.compact(applied.wait()?))
    }

    /// Switches a cluster that an earlier release has formed to wide sessions, which carry many
    /// commands at once. That release can then never run a member again.
    ///
    /// It is refused while a member that holds data is down, is a board, or runs that release. It
    /// has no effect on a cluster that has switched, as a new one does by itself.
    pub fn upgrade(&self) -> Pending<()> {
        self.operate(|session, _| session.upgrade())
    }

    /// The ids of the members that are down, in ascending order.
    ///
    /// It asks all members now, and needs neither a leader nor a majority. A member is down if for
    /// half a second it answers neither this one nor the leader. So a member that is cut off from
    /// all others reports them as down. The call fails if this member has not joined a cluster yet.
    pub fn members_down(&self) -> Pending<Vec<u32>> {
        self.operate(|session, _| session.members_down())
    }

    fn change_members(&self, change: Change) -> Pending<()> {
        self.operate(move |session, _| session.change_members(change).map(drop))
    }

    /// Runs an operator's request as `coracle member` would, on a thread of its own.
    pub(crate) fn operate<T: Send + 'static>(
        &self,
        request: impl FnOnce(&mut Session, Option<&str>) -> Result<T, Failure> + Send + 'static,
    ) -> Pending<T> {
        let (promise, pending) = self.pending(Failure::Unknown);
        let contact = self.contact();
        let operate = move || {
            let Contact { view, listen, keys, name, patience } = contact.wait()?;
            let others = view.members.iter().filter(|it| it.member.id != view.member.id);
            let mut servers = vec![server(from_here(listen))];
            for address in others.filter_map(|it| place(&it.address)) {
                if servers.iter().all(|it| it.address != address) {
                    servers.push(server(address));
                }
            }
            let session = match &keys {
                Some(keys) => Session::sealed(&servers, keys),
                None => Session::new(&servers),
            };
            let (mut session, name) = (session.map_err(refused)?, name.as_deref());
            if let Some(name) = name {
                session = session.named(name);
            }
            session.limits.write = session.limits.write.max(patience);
            request(&mut session, name)
        };
        let thread = thread::Builder::new().name("operator".to_owned());
        match thread.spawn(move || promise.keep(operate())) {
            Ok(_) => pending,
            Err(error) => Pending::ready(Err(refused(error))),
        }
    }
}

impl Session {
    fn members_down(&mut self) -> Result<Vec<u32>, Failure> {
        let began = self.now();
        let listing = self.listing(MAX_SILENCE).map_err(Failure::without_effect)?;
        let members = &listing.list.members;
        if members.is_empty() {
            return Err(refused("this member has not joined a cluster yet"));
        }
        let mut down: Vec<_> = members.iter().map(|member| member.member).collect();
        // A node that has lost its data is not the member that it was.
        down.retain(|member| {
            let reported = listing.statuses.get(&member.id);
            reported.is_none_or(|status| member.has_incarnation() && status.member != *member)
        });
        // A member behind NAT may be reachable only for the leader.
        if let Some(leader) = address_of_leader(&listing).filter(|_| !down.is_empty()) {
            self.sleep((began + MAX_SILENCE).saturating_sub(self.now()));
            let mut leader = self.with_servers(&[server(leader)]).map_err(refused)?;
            leader.limits.status = MAX_SILENCE;
            // A leader that has failed meanwhile has heard no member.
            for peer in leader.peers().unwrap_or_default() {
                let silence =
                    peer.progress.map(|progress| Duration::from_micros(progress.silent_for.0));
                if silence.is_some_and(|silence| silence < MAX_SILENCE) {
                    down.retain(|member| *member != peer.member);
                }
            }
        }
        Ok(down.into_iter().map(|member| member.id.0).collect())
    }
}

/// `None` unless the leader has answered.
fn address_of_leader(listing: &Listing) -> Option<SocketAddr> {
    let (_, id, _) = listing.leader().filter(|(_, id, _)| listing.statuses.contains_key(id))?;
    place(&listing.list.members.iter().find(|member| member.member.id == id)?.address)
}

fn refused(why: impl fmt::Display) -> Failure {
    Failure::refused(why.to_string())
}

/// A member that is silent for this long is down.
pub(super) const MAX_SILENCE: Duration = Duration::from_millis(500);
