//! Warns of members whose version is too old to share a cluster with this one.

use std::collections::BTreeSet;

use coracle::{Address, Epoch, Index, NodeId, StateMachine, Ticks};
use log::warn;

use super::survey::Survey;
use crate::inquiry::{Inquiries, Statuses};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;
use crate::report::warnings::outdated;

/// Asks the other members soon after they change, and then periodically, since one may be rolled
/// back.
pub struct Versions {
    survey: Survey,
    /// The configuration and the epoch whose members were asked last.
    asked: Option<(Index, Epoch)>,
    /// The members that were outdated when they last answered.
    reported: BTreeSet<NodeId>,
}

impl Versions {
    pub const fn new(inquiries: Inquiries) -> Self {
        let mut survey = Survey::new(inquiries, INTERVAL);
        survey.postpone(Ticks::NEVER);
        Self { survey, asked: None, reported: BTreeSet::new() }
    }

    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts, now: Ticks) {
        let raft = node.raft();
        let current = (raft.configuration().index, raft.hard_state().epoch);
        if self.asked.replace(current) != Some(current) {
            self.survey.ask_by(now.plus(DELAY));
        }
        let locate = |id| Some((id, contacts.locate(id, &Address::EMPTY)?.remote));
        let statuses = self.survey.poll(now, || match raft.is_witness() {
            // It has no member list.
            true => raft.peers().filter_map(|peer| locate(peer.member.id)).collect(),
            false => contacts.others(node, |_| true),
        });
        for status in statuses.iter().flat_map(Statuses::values) {
            if !status.is_outdated() {
                self.reported.remove(&status.member.id);
            } else if self.reported.insert(status.member.id) {
                warn!("Node {} {}", status.member.id, outdated(status.version));
            }
        }
    }
}

/// Lets the members start, and learn each other's addresses.
const DELAY: Ticks = Ticks(1_000_000);
const INTERVAL: Ticks = Ticks(60_000_000);
