//! Warns of members whose version is too old to share a cluster with this one.

use coracle::{Member, NodeId, StateMachine, Status, Ticks, Version};
use log::warn;

use crate::inquiry::{BRIEFLY, Inquiries, Statuses, Task};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;
use crate::report::warnings::outdated;

/// Asks each other member for its version, until it has answered once.
pub struct Versions {
    inquiries: Inquiries,
    answered: Vec<NodeId>,
    ask_at: Ticks,
    /// The time between two rounds. It doubles, since a member may be away for years.
    pause: Ticks,
    statuses: Task<Statuses>,
}

impl Versions {
    pub const fn new(inquiries: Inquiries) -> Self {
        let (ask_at, pause) = (FIRST_PAUSE, FIRST_PAUSE);
        Self { inquiries, answered: Vec::new(), ask_at, pause, statuses: Task::NONE }
    }

    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts, now: Ticks) {
        for status in self.statuses.poll().iter().flat_map(Statuses::values) {
            self.on_status(status);
        }
        if now < self.ask_at || self.statuses.is_running() {
            return;
        }
        let is_open = |it: &Member| !self.answered.contains(&it.member.id);
        let (asked, inquiries) = (contacts.others(node, is_open), self.inquiries.clone());
        self.pause =
            if asked.is_empty() { FIRST_PAUSE } else { self.pause.times(2).min(LONGEST_PAUSE) };
        self.ask_at = now.plus(self.pause);
        if !asked.is_empty() {
            self.statuses = Task::new(async move { inquiries.statuses_of(&asked, BRIEFLY).await });
        }
    }

    fn on_status(&mut self, status: &Status) {
        self.answered.push(status.member.id);
        if status.version < Version::OLDEST_SUPPORTED {
            warn!("Node {} {}", status.member.id, outdated(status.version));
        }
    }
}

const FIRST_PAUSE: Ticks = Ticks(1_000_000);
const LONGEST_PAUSE: Ticks = Ticks(600_000_000);
