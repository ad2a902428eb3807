//! Allows a long log on disk once no server runs 0.1.0, which cannot read one. Until then an
//! upgrade can be rolled back.

use coracle::{Member, MemberId, Part, StateMachine, Ticks};
use log::info;

use crate::inquiry::{BRIEFLY, Inquiries, Statuses, Task};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

/// Asks the other servers for their versions, once the state is large.
pub struct LongLog {
    inquiries: Inquiries,
    log_bytes: usize,
    /// The servers that have answered with a version that knows long logs.
    upgraded: Vec<MemberId>,
    ask_at: Ticks,
    statuses: Task<Statuses>,
}

impl LongLog {
    pub const fn new(log_bytes: usize, inquiries: Inquiries) -> Self {
        Self { inquiries, log_bytes, upgraded: Vec::new(), ask_at: Ticks(0), statuses: Task::NONE }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        // Every member uses only as much of its log as the smallest voter has.
        let voters = node.raft().configuration().members.iter();
        let servers = voters.filter(|it| !it.is_witness() && it.part != Part::Learner);
        let log_bytes = servers.map(|it| it.sizes.log.bytes()).fold(self.log_bytes, usize::min);
        if node.storage().allows_long_log() {
            return node.storage_mut().allow_long_log(log_bytes);
        }
        // Asking at half the size leaves time for the answers.
        if !node.storage().awaits_long_log(log_bytes / 2) {
            return;
        }
        for status in self.statuses.poll().iter().flat_map(Statuses::values) {
            self.upgraded.retain(|member| member.id != status.member.id);
            if status.version().numbers() >= FIRST_VERSION {
                self.upgraded.push(status.member);
            }
        }
        let us = node.raft().member().id;
        let is_other = |it: &Member| it.member.id != us && !it.is_witness();
        let members = &node.raft().configuration().members;
        if members.iter().filter(|it| is_other(it)).all(|it| self.upgraded.contains(&it.member)) {
            info!(
                "Node {us} takes snapshots in proportion to its state: every server supports that"
            );
            node.storage_mut().allow_long_log(log_bytes);
        } else if now >= self.ask_at && !self.statuses.is_running() {
            self.ask_at = now.plus(INTERVAL);
            // All are asked again, since one may have been rolled back.
            let (asked, inquiries) = (contacts.others(node, is_other), self.inquiries.clone());
            self.statuses = Task::new(async move { inquiries.statuses_of(&asked, BRIEFLY).await });
        }
    }
}

const FIRST_VERSION: [u8; 3] = [0, 1, 1];
const INTERVAL: Ticks = Ticks(10_000_000);
