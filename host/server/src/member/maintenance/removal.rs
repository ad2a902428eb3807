//! Fetches the member list for a node whose log cannot tell it whether it is a member. The others send
//! nothing to one that was removed while it was cut off.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use coracle::internal::RaftInternals;
use coracle::{Epoch, Index, StateMachine, Ticks};
use log::info;

use super::joining::{Joining, resolve_servers};
use crate::inquiry::{Inquiries, Task};
use crate::limits::MAX_NODES;
use crate::member::contacts::Contacts;
use crate::platform::HostNode;
use crate::report::Listing;
use crate::settings::Settings;

/// Asks the others for their members while this one hears no leader, or waits to be added.
pub struct Removal {
    inquiries: Inquiries,
    listen: SocketAddr,
    /// The servers that it was told to join: it may have been killed before it stored any others.
    joined: Option<String>,
    /// Whether only an operator adds this node.
    waits: bool,
    election_max: Ticks,
    ask_at: Option<Ticks>,
    check: Task<Option<Finding>>,
}

/// What the other members say.
pub struct Finding {
    pub listing: Listing,
    /// Whether the list is authoritative.
    pub is_confirmed: bool,
}

impl Removal {
    pub fn new(settings: &Settings, listen: SocketAddr, inquiries: Inquiries) -> Self {
        let (joined, election_max) = (settings.joined(), settings.timing.election_max);
        let waits = settings.waits();
        Self { inquiries, listen, joined, waits, election_max, ask_at: None, check: Task::NONE }
    }

    /// Returns the result of a check.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        joining: &Joining,
        now: Ticks,
    ) -> Option<Finding> {
        let raft = node.raft();
        // A witness never learns from its leader that it was added, and a server only with the log.
        let is_membership_unknown = raft.leader().is_none()
            || self.waits && raft.is_unlisted()
            || joining.is_unanswered(node);
        if !is_membership_unknown || joining.is_outside(node) {
            (self.ask_at, self.check) = (None, Task::NONE);
            return None;
        }
        // With a leader the answer comes soon, and must come before the node may be removed again.
        let timeouts = if raft.leader().is_some() { 1 } else { TIMEOUTS };
        let next = now.plus(self.election_max.times(timeouts));
        let ask_at = *self.ask_at.insert(self.ask_at.map_or(next, |at| at.min(next)));
        if now >= ask_at && !self.check.is_running() {
            self.ask_at = Some(next);
            self.start(node, contacts);
        }
        self.check.poll().flatten()
    }

    fn start<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts) {
        let raft = node.raft();
        let (member, epoch) = (raft.member(), raft.hard_state().epoch);
        // After a restart, only applied entries are known to be committed.
        let version = raft.applied_configuration().index;
        let mut others = others(node, contacts);
        let (inquiries, listen) = (self.inquiries.clone(), self.listen);
        // A witness may know only former members.
        let joined = self.joined.clone().filter(|_| others.is_empty() || raft.is_witness());
        self.check = Task::new(async move {
            if let Some(names) = joined {
                match resolve_servers(&inquiries, &names, listen).await {
                    Ok(servers) => {
                        others.retain(|address| !servers.contains(address));
                        others = servers.into_iter().chain(others).take(MAX_NODES).collect();
                    }
                    Err(error) => {
                        info!(
                            "Node {} cannot ask {names} whether it was removed: {error}",
                            member.id
                        );
                    }
                }
            }
            let mut listed = inquiries.members(&others, ANSWER_LIMIT).await.ok()?;
            // A blank member was admitted, but has never heard its leader.
            let epoch = if epoch == Epoch(0) { listed.epoch } else { epoch };
            if listed.epoch != epoch {
                // Another cluster has a member's address, and may always answer first.
                listed = inquiries.find_list(&others, ANSWER_LIMIT, |it| it.epoch == epoch).await?;
            }
            let listing = Listing::follow(listed, &[], &others, &inquiries, ANSWER_LIMIT).await;
            Some(Finding { is_confirmed: is_authoritative(&listing, epoch, version), listing })
        });
    }
}

/// Whether the leader has committed this list, and a majority of its voters follows the leader, so
/// that no other one can have changed it. It may be the very `version` that this node applied last.
fn is_authoritative(listing: &Listing, epoch: Epoch, version: Index) -> bool {
    listing.list.is_settled() && listing.list.version >= version && listing.is_confirmed(epoch)
}

/// The addresses of the nodes that it has heard or was told of, and of the members in its log.
fn others<M: StateMachine>(node: &HostNode<M>, contacts: &Contacts) -> Vec<SocketAddr> {
    let named = contacts.others(node, |_| true).into_iter().map(|(_, address)| address);
    let all = contacts.addresses().chain(contacts.learned()).chain(named);
    all.collect::<BTreeSet<_>>().into_iter().take(MAX_NODES).collect()
}

/// The number of maximal election timeouts without a leader before the others are asked.
const TIMEOUTS: u64 = 10;
const ANSWER_LIMIT: Ticks = Ticks(2_000_000);

#[cfg(test)]
mod tests {
    use coracle::{
        Address, Incarnation, LogSize, Member, MemberId, NodeId, Part, Sizes, Status, Term,
    };

    use super::*;
    use crate::report::MemberList;
    use crate::report::tests::status;

    fn id(id: u32) -> MemberId {
        MemberId { id: NodeId(id), incarnation: Incarnation(u64::from(id)) }
    }

    /// Nodes 1 to 3 are members by version 9, and follow node 1 in term 4.
    fn listing() -> Listing {
        let sizes = Sizes { datagram: 1200, log: LogSize::new(4096, 128) };
        let member =
            |it| Member { member: id(it), sizes, part: Part::Voter, address: Address::EMPTY };
        let members = [1, 2, 3].map(member).to_vec();
        let list = MemberList { version: Index(9), is_committed: true, members };
        let (epoch, term, leader) = (Epoch(7), Term(4), Some(NodeId(1)));
        let statuses = [1, 2, 3]
            .map(|it| (NodeId(it), Status { member: id(it), epoch, term, leader, ..status() }));
        let mut listing = Listing::new(list);
        (listing.is_current, listing.statuses) = (true, statuses.into());
        listing
    }

    #[test]
    fn a_list_counts_only_where_a_majority_follows_the_leader_that_has_committed_it() {
        let counts = |change: fn(&mut Listing)| {
            let mut listing = listing();
            change(&mut listing);
            is_authoritative(&listing, Epoch(7), Index(9))
        };
        assert!(counts(|_| {}));
        assert!(counts(|listing| listing.statuses.retain(|id, _| *id != NodeId(3))));
        assert!(!is_authoritative(&listing(), Epoch(8), Index(9)));
        let stale: [fn(&mut Listing); 7] = [
            |listing| listing.list.version = Index(8),
            |listing| listing.is_current = false,
            |listing| listing.list.is_committed = false,
            |listing| listing.list.members[2].part = Part::Outgoing,
            |listing| listing.statuses.retain(|id, _| *id == NodeId(1)),
            |listing| {
                listing.statuses.values_mut().skip(1).for_each(|status| status.term = Term(3));
            },
            |listing| listing.statuses.values_mut().for_each(|status| status.leader = None),
        ];
        for (number, change) in stale.into_iter().enumerate() {
            assert!(!counts(change), "number {number}");
        }
    }
}
