//! Operators' requests: membership changes and leadership transfers.

use super::pending::Work;
use super::{Node, Platform};
use crate::admin::{Change, ChangeError, FoundAloneError, TransferError};
use crate::configuration::{Address, Member, Part};
use crate::message::{Admin, AdminAnswer};
use crate::raft::Membership;
use crate::raft::Urgency;
use crate::status::RoleName;
use crate::storage::Storage;
use crate::types::{EntryId, MemberId, NodeId};
use crate::wire::PaddingHint;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Starts a membership change. [`change_is_done`](crate::Raft::change_is_done) reports its
    /// completion.
    ///
    /// # Errors
    /// [`ChangeError`]: nothing has changed.
    pub fn change(&mut self, change: Change) -> Result<EntryId, ChangeError> {
        // Only the leader judges: a follower without storage may be in a cluster that has some.
        let is_leader = self.raft.role() == RoleName::Leader;
        if is_leader && !self.storage.is_durable() && !self.keeps_voters(change) {
            return Err(ChangeError::FixedVoters);
        }
        #[cfg(feature = "alloc")]
        self.judge_newcomers();
        self.raft.change(&[change])
    }

    /// Transfers leadership; see [`Raft::transfer`](crate::Raft::transfer).
    ///
    /// # Errors
    /// [`TransferError`]: nothing has changed.
    pub fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        self.raft.transfer(to)
    }

    /// Like `transfer`, for a leader that is failing or leaving: if all voters decline, it insists
    /// on one.
    pub(crate) fn transfer_urgently(
        &mut self,
        to: Option<NodeId>,
    ) -> Result<NodeId, TransferError> {
        self.raft.transfer_to(to, Urgency::Urgent)
    }

    /// Tells the successor again to campaign, if a transfer is in progress.
    ///
    /// Every heartbeat does so too. Use it when the node will stop before its next heartbeat.
    pub(crate) fn repeat_transfer(&mut self) {
        self.raft.repeat_timeout_now();
    }

    /// Whether a restart would forget that some durable entries are committed.
    #[must_use]
    pub(crate) fn has_unstored_commit(&self) -> bool {
        self.raft.has_unstored_commit()
    }

    /// Has the next poll write the commit index. No message waits for that.
    pub(crate) fn store_commit(&mut self) {
        self.raft.store_commit();
    }

    /// Tells a voter to campaign at once, even though it lacks entries of this leader.
    ///
    /// Use it when a majority has no space for the leader's uncommitted entries. The voter wins
    /// only if it holds every committed entry, and then discards the others, including a membership
    /// change that it lacks.
    ///
    /// # Errors
    /// [`TransferError`]: nothing has changed.
    pub(crate) fn nominate(&mut self, to: NodeId) -> Result<(), TransferError> {
        self.raft.transfer_to(Some(to), Urgency::Nomination).map(drop)
    }

    /// Reports the last entry that a witness of this epoch has seen, from its status.
    ///
    /// A witness's refusal does not say why. With this report, a server that lacks the entry knows
    /// that it cannot get that vote: it halts once all newer logs are lost, and allows a recovery.
    pub(crate) fn report_witness(&mut self, witness: MemberId, seen: EntryId) {
        self.raft.report_witness(witness, seen);
    }

    /// Judges the committed members of a leader that a majority has just confirmed. `address` is
    /// where they reach this node, and `waits` says whether it waits for an operator to add it.
    pub(crate) fn confirm_members(
        &mut self,
        members: &[Member],
        address: &Address,
        waits: bool,
    ) -> Membership {
        self.raft.confirm_members(members, address, waits)
    }

    /// Whether the change keeps the voters' ids. Without storage they must stay the initial ones,
    /// because a blank node could not recognise a cluster with other ids as its own.
    fn keeps_voters(&self, change: Change) -> bool {
        let mut members = self.raft.configuration().members.iter();
        let mut is_voter =
            |id: NodeId| members.any(|member| member.member.id == id && member.part == Part::Voter);
        match change {
            Change::Add { member, is_voter: votes, .. } => votes == is_voter(member.id),
            Change::Remove(id) => !is_voter(id),
            Change::Promote(_) | Change::Demote(_) => false,
        }
    }

    pub(super) fn on_admin(&mut self, admin: Admin, hint: PaddingHint) -> Work<P> {
        let term = self.raft.hard_state().term;
        let is_late = matches!(hint, PaddingHint::InTerm(named) if named != term);
        match admin {
            Admin::Members => Work::Members,
            #[cfg(feature = "alloc")]
            Admin::Upgrade => self.on_upgrade(),
            #[cfg(not(feature = "alloc"))]
            Admin::Upgrade => {
                let board = self.raft.member().id;
                Work::Admin(AdminAnswer::NotChanged(ChangeError::Unconfirmed(board)))
            }
            Admin::FoundAlone(_) if is_late => {
                Work::Admin(AdminAnswer::NotFounded(FoundAloneError::OtherTerm(term)))
            }
            Admin::FoundAlone(epoch) => match self.founder {
                Some(found) => found(self, epoch),
                None if self.storage.is_durable() => {
                    Work::Admin(AdminAnswer::NotFounded(FoundAloneError::Stored))
                }
                None => Work::Admin(AdminAnswer::NotFounded(FoundAloneError::NotAllowed)),
            },
            // The client knows of a later election than we do.
            Admin::Transfer(_) if matches!(hint, PaddingHint::InTerm(named) if named > term) => {
                Work::NotLeader(None)
            }
            Admin::Transfer(to) if is_late && self.raft.role() == RoleName::Leader => {
                let us = self.raft.member().id;
                Work::Admin(match to {
                    // The transfer happened in that term, or is no longer needed.
                    None => AdminAnswer::Transferring(us),
                    Some(id) if id == us => AdminAnswer::Transferring(us),
                    Some(_) => AdminAnswer::NotTransferred(TransferError::NotLeader(Some(us))),
                })
            }
            Admin::Transfer(to) => match self.transfer_once(to) {
                Ok(to) => Work::Admin(AdminAnswer::Transferring(to)),
                Err(TransferError::NotLeader(leader)) => Work::NotLeader(leader),
                Err(error) => Work::Admin(AdminAnswer::NotTransferred(error)),
            },
            Admin::Change(_) if self.needs_confirmation(hint) => {
                let version = self.raft.configuration().index;
                Work::Admin(AdminAnswer::Members { version, is_committed: true, members: &[] })
            }
            Admin::Change(change) => match self.change(change) {
                Ok(entry) => Work::Change(entry, change),
                Err(ChangeError::NotLeader(leader)) => Work::NotLeader(leader),
                Err(ChangeError::NotReady) => Work::Busy,
                Err(error) => Work::Admin(AdminAnswer::NotChanged(error)),
            },
        }
    }

    /// Whether a change names another configuration than ours. It may be a delayed copy that would
    /// undo a later change, so it takes effect only if its client is still there to repeat it.
    fn needs_confirmation(&self, hint: PaddingHint) -> bool {
        let raft = &self.raft;
        let ours =
            PaddingHint::in_configuration(raft.hard_state().epoch, raft.configuration().index);
        let may_change = raft.role() == RoleName::Leader && !raft.is_changing();
        may_change && matches!(hint, PaddingHint::InConfiguration(_)) && hint != ours
    }

    /// A retransmitted request gets the same answer as the one that started the transfer.
    fn transfer_once(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        match self.raft.successor() {
            Some(successor) if to.is_none_or(|id| id == successor) => Ok(successor),
            Some(_) | None => self.transfer(to),
        }
    }

    /// Answers the changes that have completed or been lost.
    pub(super) fn answer_changes(&mut self) {
        let raft = &self.raft;
        let version = raft.configuration().index;
        self.pending.on_changes(version, |entry| raft.change_is_done(entry));
    }
}
