//! Requests of operators: members, transfers of leadership, and recovery.

use std::time::Duration;

use coracle::internal::ClientInternals;
use coracle::{
    Admin, AdminAnswer, Change, ChangeError, EntryId, Epoch, FoundAloneError, Index, Key, Member,
    NodeId, Outcome, Part, Term, TransferError,
};

use super::{Failure, STATUS_LIMIT, Session, Surveys, ended, not_started};
use crate::failure::refusals::{change_error, found_error, may_follow_success, transfer_error};
use crate::failure::{Effect, unknown_answer};
use crate::keys::keyring::Keyring;
use crate::platform::CLUSTER;
use crate::report::{MemberList, member_list};

/// What the member list says about a change before it is requested.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prior {
    Needed,
    /// This version of the leader's list reflects it already.
    RedundantAt(Index),
    Unknown,
}

/// A successful answer.
enum Done {
    Changed(Index),
    Transferring(NodeId),
    Members(MemberList),
    Founded(Epoch, EntryId),
}

/// A refusal.
enum Refused {
    Change(ChangeError),
    Transfer(TransferError),
    Founding(FoundAloneError),
}

impl Session {
    /// Whether this node is a recruit, which votes once it has caught up. `false` if no node
    /// answers.
    pub(crate) fn waits_for_vote(&mut self, id: NodeId) -> bool {
        let is_recruit = |member: &Member| member.member.id == id && member.part == Part::Recruit;
        self.members().is_ok_and(|list| list.members.iter().any(is_recruit))
    }

    /// Changes the members, and returns the new version of the list. Such requests are not
    /// deduplicated, so an uncertain outcome is settled by reading the list. It is also read
    /// first, which can add a quarter to the time limit. If another change is in progress, this
    /// waits for up to half the limit. An uncertain removal stays unknown unless the first read
    /// showed the member.
    ///
    /// # Errors
    /// If the request was refused, or its outcome is unknown.
    pub fn change_members(&mut self, change: Change) -> Result<Index, Failure> {
        self.check_key(Admin::Change(change))?;
        // After a retransmission, a change with a mistyped id would look like a success.
        let (prior, is_removal) = (self.prior(change), matches!(change, Change::Remove(_)));
        if is_removal && matches!(prior, Prior::RedundantAt(_)) {
            return Err(redundant(change));
        }
        let deadline = self.now().saturating_add(self.limits.write);
        match self.admin(Admin::Change(change)) {
            Ok(Done::Changed(version)) => Ok(version),
            Ok(Done::Transferring(_) | Done::Members(_) | Done::Founded(..)) => {
                Err(unrelated_reply())
            }
            // That the id is absent now proves nothing.
            Err(failure) if is_removal && prior == Prior::Unknown => Err(failure),
            Err(Failure::Unknown(why)) => match self.await_change(change, deadline) {
                Some(version) if prior == Prior::RedundantAt(version) => Err(redundant(change)),
                Some(version) => Ok(version),
                None => Err(Failure::Unknown(why)),
            },
            Err(refused @ Failure::Refused(_)) => Err(refused),
        }
    }

    /// Reads the list before a change. Only the leader's can show that it is redundant.
    fn prior(&mut self, change: Change) -> Prior {
        let (limits, limit) = (self.limits, self.limits.write / 4);
        self.limits.write = limit;
        let prior = match self.members() {
            Ok(list) if !list.is_redundant(change) => Prior::Needed,
            Ok(_) => match self.latest_listing(limit) {
                Ok(latest) if !latest.list.is_redundant(change) => Prior::Needed,
                Ok(latest) if latest.is_current => Prior::RedundantAt(latest.list.version),
                Ok(_) | Err(_) => Prior::Unknown,
            },
            Err(_) => Prior::Unknown,
        };
        self.limits = limits;
        prior
    }

    /// Waits until the list reflects this change, and returns its version.
    fn await_change(&mut self, change: Change, deadline: Duration) -> Option<Index> {
        let limits = self.limits;
        let mut version = None;
        while version.is_none() {
            self.limits.write = deadline.saturating_sub(self.now());
            if self.limits.write.is_zero() {
                break;
            }
            match self.members() {
                Ok(list) if list.is_after(change) => version = Some(list.version),
                Ok(_) | Err(_) => self.sleep(STATUS_LIMIT / 10),
            }
        }
        self.limits = limits;
        version
    }

    /// Transfers leadership to this node, or to the most up-to-date one, and waits until it leads.
    ///
    /// # Errors
    /// If the transfer was refused, or its outcome is unknown.
    pub fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, Failure> {
        let Done::Transferring(successor) = self.request_transfer(to)? else {
            return Err(unrelated_reply());
        };
        // If the leader chooses, another node may take the place of one that declines.
        let former = self.answered_by.filter(|_| to.is_none());
        let has_succeeded = |id: &NodeId| *id == successor || former.is_some_and(|it| it != *id);
        let (asked, deadline) = (self.answered_by, self.now().saturating_add(self.limits.write));
        let (mut ask_at, mut pause) = (self.now().saturating_add(TRANSFER_PAUSE), TRANSFER_PAUSE);
        loop {
            let leader_and_term = self.leader_and_term();
            let leader = leader_and_term.map(|(id, _)| id);
            if let Some(leader) = leader.filter(has_succeeded) {
                return Ok(leader);
            }
            // A successor declines while it catches up. The term keeps the next leader from obeying.
            let is_due = self.now() >= ask_at && self.now().saturating_add(pause) < deadline;
            if let Some((_, term)) = leader_and_term.filter(|_| leader == asked && is_due) {
                let limits = self.limits;
                self.limits.write = deadline.saturating_sub(self.now());
                let repeated = self.admin_in_term(Admin::Transfer(to), term);
                self.limits = limits;
                if let Err(why) = repeated {
                    log::debug!("the transfer is not repeated: {why}");
                }
                // Each attempt holds up the cluster's commands.
                pause = pause.saturating_add(TRANSFER_PAUSE / 2);
                ask_at = self.now().saturating_add(pause);
                continue;
            }
            if self.now() >= deadline {
                let now = leader.map_or_else(
                    || "no leader is known".to_owned(),
                    |leader| {
                        format!("node {leader} leads; the other may be catching up, have a slow disk, or be set never to lead")
                    },
                );
                return Err(Failure::unknown(format!(
                    "node {successor} was told to lead, but {now}"
                )));
            }
            self.sleep(STATUS_LIMIT / 10);
        }
    }

    /// Binds the request to a term, so that a delayed copy does not make the next leader transfer too.
    fn request_transfer(&mut self, to: Option<NodeId>) -> Result<Done, Failure> {
        let term = self.leader_and_term().map_or(Term(0), |(_, term)| term);
        let unanswered = self.client.counters().timeouts;
        let answer = self.admin_in_term(Admin::Transfer(to), term);
        // The node that told us the term may have missed an election. The leader then takes the
        // request for such a copy, and refuses it or names itself as the successor.
        let is_unmoved = match answer {
            Ok(Done::Transferring(id)) => to.is_none() && self.answered_by == Some(id),
            Err(Failure::Refused(_)) => true,
            Ok(_) | Err(Failure::Unknown(_)) => false,
        };
        let was_repeated = self.client.counters().timeouts != unanswered;
        match (is_unmoved && !was_repeated).then(|| self.leader_and_term()).flatten() {
            Some((_, current)) if current > term => {
                self.admin_in_term(Admin::Transfer(to), current)
            }
            _ => answer,
        }
    }

    /// Has the leader switch to wide sessions. Repeating that is harmless.
    pub(super) fn request_upgrade(&mut self) -> Result<(), Failure> {
        match self.admin(Admin::Upgrade)? {
            Done::Changed(_) => Ok(()),
            Done::Transferring(_) | Done::Members(_) | Done::Founded(..) => Err(unrelated_reply()),
        }
    }

    /// Fetches the member list from any node. An empty list, as of a blank node, is returned only
    /// if no server has another.
    ///
    /// # Errors
    /// When none answers.
    pub fn members(&mut self) -> Result<MemberList, Failure> {
        let limits = self.limits;
        let deadline = self.now().saturating_add(limits.write);
        let list = match self.admin(Admin::Members).map_err(Failure::without_effect)? {
            Done::Members(list) => list,
            Done::Changed(_) | Done::Transferring(_) | Done::Founded(..) => {
                return Err(unrelated_reply());
            }
        };
        if !list.members.is_empty() {
            return Ok(self.noted(list));
        }
        // A witness forwards the request to its leader only if it is repeated soon.
        let named = self.places_from_answered().find_map(|place| {
            let left = deadline.saturating_sub(self.now());
            self.limits.status = left.min(STATUS_LIMIT);
            self.members_at(place).ok().filter(|list| !list.members.is_empty())
        });
        self.limits = limits;
        Ok(named.unwrap_or(list))
    }

    /// Fetches the member list from the server at this place.
    ///
    /// # Errors
    /// When it does not answer.
    pub(crate) fn members_at(&mut self, place: usize) -> Result<MemberList, Failure> {
        self.members_of(Some(place), self.limits.status)
    }

    /// Like [`members_at`](Self::members_at), but asks any server if `place` is `None`.
    pub(crate) fn members_of(
        &mut self,
        place: Option<usize>,
        limit: Duration,
    ) -> Result<MemberList, Failure> {
        self.client.for_new_operation().admin(place, Admin::Members).map_err(not_started)?;
        match self.finish_directly(limit, settled)? {
            Ok(Done::Members(list)) => Ok(self.noted(list)),
            Ok(Done::Changed(_) | Done::Transferring(_) | Done::Founded(..)) | Err(_) => {
                Err(unrelated_reply())
            }
        }
    }

    /// Makes the only server abandon this epoch and found a new cluster alone. Returns the new
    /// epoch and its configuration entry.
    ///
    /// # Errors
    /// If the request was refused, or its outcome is unknown.
    pub fn found_alone(&mut self, given_up: Epoch) -> Result<(Epoch, EntryId), Failure> {
        let request = Admin::FoundAlone(given_up);
        self.check_key(request)?;
        let (started, limit) = (self.now(), self.limits.write);
        let mut status = self.status(0)?;
        let was_current = status.epoch == given_up;
        loop {
            // Binding it to the term keeps a delayed copy from acting under a later leader.
            let client = self.client.for_new_operation();
            client.admin_in_term(Some(0), request, status.term).map_err(not_started)?;
            let left = started.saturating_add(limit).saturating_sub(self.now());
            let answer = self.finish_directly(left, settled);
            if let (Err(Failure::Unknown(_)), Some(timeout)) = (&answer, &mut self.timeout) {
                timeout.limit = limit;
                return Err(Effect::MayBeFounded.after(&*timeout));
            }
            let error = match answer? {
                Ok(Done::Founded(epoch, last)) => return Ok((epoch, last)),
                Err(Refused::Founding(error)) => error,
                Ok(_) | Err(_) => return Err(unrelated_reply()),
            };
            let patience = match error {
                // A leader may not have noticed yet that its followers are gone.
                FoundAloneError::HasLeader(_) => LEADER_LIMIT.min(limit),
                FoundAloneError::TooEarly | FoundAloneError::OtherTerm(_) => limit,
                FoundAloneError::OtherEpoch(_) if was_current => Duration::ZERO,
                _ => return Err(Failure::refused(found_error(error))),
            };
            self.sleep(STATUS_LIMIT / 10);
            // Another copy of the request may have succeeded, and others may have joined since.
            status = self.status(0).map_err(|it| Effect::MayBeFounded.after(it))?;
            if was_current && status.epoch != given_up {
                return match status.epoch == Epoch::founded_by(CLUSTER, status.member) {
                    true => Ok((status.epoch, status.base)),
                    false => Err(Failure::unknown("the node is in another epoch by now")),
                };
            }
            if self.now().saturating_sub(started) >= patience {
                return Err(Failure::refused(found_error(error)));
            }
        }
    }

    /// Remembers a list that has just arrived.
    fn noted(&self, list: MemberList) -> MemberList {
        self.answered_at
            .into_iter()
            .for_each(|from| self.following.learn(from, self.heard_in, &list));
        list
    }

    /// Fails early, because nodes ignore requests that the key does not permit.
    pub(super) fn check_key(&self, admin: Admin) -> Result<(), Failure> {
        let keys = self.link.keys().map(Keyring::secrets);
        let first = keys.and_then(|keys| keys.first().copied());
        if matches!(first, Some(Key::Client(_))) && admin != Admin::Members {
            return Err(Failure::refused(
                "the key is a client's: this needs one of operators (`coracle key operator`)",
            ));
        }
        Ok(())
    }

    fn admin(&mut self, admin: Admin) -> Result<Done, Failure> {
        self.admin_in_term(admin, Term(0))
    }

    fn admin_in_term(&mut self, admin: Admin, term: Term) -> Result<Done, Failure> {
        self.check_key(admin)?;
        let unanswered = self.client.counters().timeouts;
        let (started, limit) = (self.now(), self.limits.write);
        let mut answer = self.request_admin(admin, term, limit)?;
        // Members change the list too, to record an address or to promote a recruit.
        while match answer {
            Err(Refused::Change(ChangeError::InProgress)) => true,
            // After a retransmission, the transfer in progress is probably ours.
            Err(Refused::Transfer(TransferError::InProgress)) => {
                self.client.counters().timeouts == unanswered
            }
            _ => false,
        } {
            let waited = self.now().saturating_sub(started) + STATUS_LIMIT / 10;
            if waited > limit / 2 {
                break;
            }
            self.sleep(STATUS_LIMIT / 10);
            answer = self.request_admin(admin, term, limit - waited)?;
        }
        let was_repeated = self.client.counters().timeouts != unanswered;
        answer.map_err(|refused| match (&refused, admin) {
            // A leader does not count itself among the members that could succeed it.
            (Refused::Transfer(TransferError::UnknownMember), Admin::Transfer(Some(to)))
                if self.answered_by == Some(to) =>
            {
                Failure::refused(format!("node {to} leads already"))
            }
            _ => refused.failure(was_repeated.then_some(admin)),
        })
    }

    /// Makes one request, in the time that is `left` of the operation's limit.
    fn request_admin(
        &mut self,
        admin: Admin,
        term: Term,
        left: Duration,
    ) -> Result<Result<Done, Refused>, Failure> {
        self.client.for_new_operation().admin_in_term(None, admin, term).map_err(not_started)?;
        let mut surveys = Surveys::new(self.now(), left, Duration::ZERO);
        surveys.vets_servers = admin != Admin::Members;
        match (self.drive(left, surveys, settled), &mut self.timeout) {
            (Err(Failure::Unknown(_)), Some(timeout)) if admin == Admin::Members => {
                Err(Failure::refused(&*timeout))
            }
            (Err(Failure::Unknown(_)), Some(timeout)) => {
                timeout.limit += self.limits.write.saturating_sub(left);
                Err(Effect::MayBeDone.after(&*timeout))
            }
            (answer, _) => answer,
        }
    }
}

impl Refused {
    /// Such requests are not deduplicated. If one was `repeated`, its first copy may have succeeded
    /// and caused this refusal.
    fn failure(&self, repeated: Option<Admin>) -> Failure {
        let is_removal = matches!(repeated, Some(Admin::Change(Change::Remove(_))));
        let (why, may_be_own_doing) = match self {
            Self::Change(error) => {
                let is_gone = is_removal && *error == ChangeError::UnknownMember;
                (change_error(*error), is_gone || may_follow_success(*error))
            }
            Self::Transfer(error) => (transfer_error(*error), follows_a_transfer(*error)),
            Self::Founding(error) => (found_error(*error), false),
        };
        if repeated.is_some() && may_be_own_doing {
            return Effect::Repeated.after(why);
        }
        Failure::refused(why)
    }
}

fn settled(outcome: Outcome<'_>) -> Result<Result<Done, Refused>, Failure> {
    match outcome {
        Outcome::Admin(AdminAnswer::Changed(version)) => Ok(Ok(Done::Changed(version))),
        Outcome::Admin(AdminAnswer::NotChanged(error)) => Ok(Err(Refused::Change(error))),
        Outcome::Admin(AdminAnswer::Transferring(to)) => Ok(Ok(Done::Transferring(to))),
        Outcome::Admin(AdminAnswer::NotTransferred(error)) => Ok(Err(Refused::Transfer(error))),
        Outcome::Admin(AdminAnswer::Founded { epoch, last }) => Ok(Ok(Done::Founded(epoch, last))),
        Outcome::Admin(AdminAnswer::NotFounded(error)) => Ok(Err(Refused::Founding(error))),
        Outcome::Admin(AdminAnswer::Members { .. }) => {
            Ok(Ok(Done::Members(member_list(&outcome).ok_or_else(unrelated_reply)?)))
        }
        other => Err(ended(&other)),
    }
}

/// The refusal of a change that leaves the list as it is.
fn redundant(change: Change) -> Failure {
    Failure::refused(change_error(match change {
        Change::Add { .. } => ChangeError::AlreadyMember,
        Change::Remove(_) => ChangeError::UnknownMember,
        Change::Promote(_) | Change::Demote(_) => ChangeError::NothingToDo,
    }))
}

fn unrelated_reply() -> Failure {
    Failure::unknown(unknown_answer())
}

/// No copy of a request transfers leadership to a node that cannot lead.
const fn follows_a_transfer(error: TransferError) -> bool {
    !matches!(
        error,
        TransferError::UnknownMember | TransferError::NotAVoter | TransferError::Witness
    )
}

/// How long a leader without followers may take to step down; a few times the usual timeouts.
const LEADER_LIMIT: Duration = Duration::from_secs(1);
/// How long a transfer may take before it is requested again.
const TRANSFER_PAUSE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_that_nothing_happened_unless_it_was_sent_twice() {
        let refused = Refused::Change(ChangeError::UnknownMember);
        let removal = Some(Admin::Change(Change::Remove(NodeId(7))));
        let text = refused.failure(None).to_string();
        assert_eq!(text, "refused: no member has this id; nothing happened");
        assert!(matches!(refused.failure(removal), Failure::Unknown(_)));
        let full = Refused::Change(ChangeError::TooManyMembers { capacity: 32 });
        assert_eq!(full.failure(removal), full.failure(None), "no change makes the cluster full");
        let transfer = Refused::Transfer(TransferError::InProgress);
        let repeated = Some(Admin::Transfer(Some(NodeId(7))));
        assert!(matches!(transfer.failure(repeated), Failure::Unknown(_)));
        for change in [Change::Promote(NodeId(7)), Change::Demote(NodeId(7))] {
            assert!(matches!(refused.failure(Some(Admin::Change(change))), Failure::Refused(_)));
        }
    }
}
