//! Lets the leader of a database promote a recruit only once that has imported its snapshot.
//!
//! A follower acknowledges a snapshot before it imports it. If it were a voter then, an import that
//! fails could cost the cluster its majority.

use coracle::internal::{NodeInternals, Offload};
use coracle::{Index, Member, Part, RoleName, StateMachine, Ticks};

use super::survey::Survey;
use crate::inquiry::Inquiries;
use crate::member::contacts::Contacts;
use crate::platform::HostNode;

pub struct Promotion {
    survey: Survey,
    /// What a recruit must have applied. It is fixed when a round begins: a silent recruit delays
    /// the round's end, and meanwhile a busy log's base passes the others' answers.
    needed: Index,
    /// Counts the rounds, so that the recruits get the approval in turn.
    round: usize,
}

impl Promotion {
    pub const fn new(inquiries: Inquiries) -> Self {
        Self { survey: Survey::new(inquiries, INTERVAL), needed: Index::ZERO, round: 0 }
    }

    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) {
        if !node.machine().offload().imports_snapshots() {
            return;
        }
        let is_recruit = |it: &Member| it.part == Part::Recruit && !it.is_witness();
        let raft = node.raft();
        if raft.role() != RoleName::Leader || !raft.configuration().members.iter().any(is_recruit) {
            self.survey.cancel();
            return node.approve_recruit(None);
        }
        let recruits = || {
            // A member that is importing reports no applied entry, and one below our base may yet
            // have to import.
            self.needed = raft.base().index.max(Index(1));
            contacts.others(node, is_recruit)
        };
        let Some(statuses) = self.survey.poll(now, recruits) else { return };
        let able: Vec<_> = statuses.values().filter(|it| it.applied >= self.needed).collect();
        self.round = self.round.wrapping_add(1);
        node.approve_recruit(self.round.checked_rem(able.len()).map(|turn| able[turn].member));
    }
}

const INTERVAL: Ticks = Ticks(200_000);
