//! Admission of clients' requests.

use super::command::{Content, SESSION_BYTES_MAX};
use super::pending::{Requester, Work};
use super::sessions::Admission;
use super::{Node, Platform};
use crate::encode::read_whole;
use crate::machine::StateMachine;
use crate::message::{Admin, Refusal, Want};
use crate::raft::{ClientRequest, ProposeError, ReadError};
use crate::status::{RoleName, count};
use crate::types::{ClientId, EntryId, Epoch, Index, SessionId};
use crate::wire::PaddingHint;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn on_request(&mut self, from: P::Address, request: &ClientRequest<'_>) {
        let requester = Requester {
            client: request.route.client,
            address: from,
            number: request.number,
            length: request.length,
        };
        let raft = &self.raft;
        let is_alive = |entry: EntryId| raft.term_at(entry.index) == Some(entry.term);
        let is_repeated = match request.request.want {
            Want::Open => self.pending.is_proposed(&requester, None, is_alive),
            Want::Command { .. } if request.route.epoch != raft.hard_state().epoch => {
                self.pending.is_checking_epoch(&requester)
            }
            Want::Command { session, sequence, .. } => {
                self.pending.is_proposed(&requester, Some((session, sequence)), is_alive)
            }
            Want::Query { .. } => self.pending.is_reading(&requester),
            Want::Status | Want::Peers { .. } => false,
            Want::Admin(admin) => {
                let hint = PaddingHint::read(request.request.padding);
                return self.on_admin_request(requester, admin, hint);
            }
        };
        if is_repeated {
            return;
        }
        if !self.pending.admit(&requester) {
            count(&mut self.raft.counters_mut().busy);
            return;
        }
        let work = match request.request.want {
            Want::Open => self.on_open(&requester, request.request.padding),
            Want::Command { session, sequence, command } => {
                let epoch = request.route.epoch;
                self.on_command(epoch, session, sequence, command)
            }
            Want::Query { query } => self.on_query(request.route.epoch, query),
            Want::Status => match PaddingHint::read(request.request.padding) {
                PaddingHint::Check { session, wants_wide } => {
                    self.on_check(requester.client, session, wants_wide)
                }
                #[cfg(feature = "alloc")]
                PaddingHint::Close(session) => return self.on_close(requester.client, session),
                hint => Work::Status { with_details: hint == PaddingHint::More },
            },
            Want::Peers { first } => Work::Peers(first),
            Want::Admin(_) => return,
        };
        self.pending.add(requester, work);
    }

    /// An operator's request takes a slot only if it does not repeat the pending one.
    fn on_admin_request(
        &mut self,
        requester: Requester<P::Address>,
        admin: Admin,
        hint: PaddingHint,
    ) {
        if let Admin::Change(change) = admin
            && self.pending.is_changing(&requester, change)
        {
            return;
        }
        if self.pending.admit(&requester) {
            let work = self.on_admin(admin, hint);
            self.pending.add(requester, work);
        } else {
            count(&mut self.raft.counters_mut().busy);
        }
    }

    fn on_open(&mut self, requester: &Requester<P::Address>, padding: &[u8]) -> Work<P> {
        let hint = PaddingHint::read(padding);
        #[cfg(feature = "alloc")]
        let content = self.opening(requester.client, hint.session_kind());
        #[cfg(not(feature = "alloc"))]
        let content = Content::Open(
            requester.client,
            u64::try_from(self.sessions.max_len()).unwrap_or(u64::MAX),
        );
        let is_exempt = || matches!(hint, PaddingHint::Open { without_copies: true, .. });
        let proposed = self.propose_request(1, content, is_exempt);
        #[cfg(feature = "alloc")]
        if proposed.is_ok() {
            self.on_opening(&content);
        }
        self.proposed(proposed, None)
    }

    /// Tells a client that was idle whether to keep its session. Either answer is safe.
    #[cfg_attr(not(feature = "alloc"), expect(unused_variables, reason = "there are no lanes"))]
    fn on_check(&self, client: ClientId, session: SessionId, wants_wide: bool) -> Work<P> {
        if self.raft.role() != RoleName::Leader {
            return Work::NotLeader(self.raft.leader());
        }
        let is_safe = self.sessions.is_safe(session, client);
        #[cfg(feature = "alloc")]
        let is_safe = is_safe
            && (!wants_wide || self.sessions.wide.contains(session) || !self.has_wide_sessions());
        match self.raft.settled_term() {
            None => Work::Busy,
            Some(_) if is_safe => Work::Opened(session),
            Some(_) => Work::Expired,
        }
    }

    fn on_command(
        &mut self,
        epoch: Epoch,
        session: SessionId,
        sequence: u64,
        command: &[u8],
    ) -> Work<P> {
        if epoch != self.raft.hard_state().epoch {
            return self.on_other_epoch();
        }
        // Whether the session is still open is decided when the command is applied.
        match self.sessions.peek(session, sequence) {
            Some(Admission::Before(entry, response)) => {
                count(&mut self.raft.counters_mut().duplicates);
                return match self.raft.may_repeat_result() {
                    true => Work::Applied(entry, response),
                    false => Work::NotLeader(self.raft.leader()),
                };
            }
            Some(Admission::Unknown) => return Work::Expired,
            Some(Admission::New(_)) | None => {}
        }
        #[cfg(feature = "alloc")]
        if let Some(work) = self.running(session, sequence) {
            return work;
        }
        let known = read_whole::<<P::Machine as StateMachine>::Command<'_>>(command);
        let Some(known) = known else { return Work::Refused(Refusal::Malformed) };
        let level = match self.admit_level(&known) {
            Ok(level) => level,
            Err(work) => return work,
        };
        let limit = self.raft.command_limit().saturating_sub(SESSION_BYTES_MAX);
        if command.len() > limit && self.raft.role() == RoleName::Leader {
            #[cfg(feature = "alloc")]
            return self.on_long_command(level, (session, sequence), command);
            #[cfg(not(feature = "alloc"))]
            return self.too_large(limit);
        }
        let content = Content::Session { session, sequence, command };
        let proposed = self.propose_request(level, content, || !P::Machine::needs_copies(&known));
        self.proposed(proposed, Some((session, sequence)))
    }

    pub(super) fn too_large(&mut self, limit: usize) -> Work<P> {
        count(&mut self.raft.counters_mut().too_large);
        Work::Refused(Refusal::TooLarge(u32::try_from(limit).unwrap_or(u32::MAX)))
    }

    fn on_query(&mut self, epoch: Epoch, query: &[u8]) -> Work<P> {
        let Some(query) = read_whole::<<P::Machine as StateMachine>::Query>(query) else {
            return Work::Refused(Refusal::Malformed);
        };
        if P::Machine::is_renewal(&query) {
            // An id from another epoch may refer to something else in this one.
            let is_other = epoch != Epoch(0) && epoch != self.raft.hard_state().epoch;
            return if is_other { self.on_other_epoch() } else { self.on_renewal(query) };
        }
        match self.raft.read() {
            Ok(read) => Work::Query(read, query),
            Err(ReadError::NoLeader | ReadError::Failed) => Work::NotLeader(self.raft.leader()),
        }
    }

    /// A session of another epoch has ended only if our epoch is the live one. This node may have
    /// been left behind, even while it still trusts its leader, so a read must prove that first.
    fn on_other_epoch(&mut self) -> Work<P> {
        // Of two concurrent first starts, ours may be the one that never commits.
        if self.raft.commit() == Index::ZERO {
            return Work::NotLeader(None);
        }
        let Ok(read) = self.raft.read() else { return Work::NotLeader(None) };
        count(&mut self.raft.counters_mut().sessions_expired);
        Work::OtherEpoch(read)
    }

    fn proposed(
        &mut self,
        proposed: Result<EntryId, ProposeError>,
        command: Option<(SessionId, u64)>,
    ) -> Work<P> {
        match proposed {
            Ok(entry) => Work::Entry(entry, command),
            Err(ProposeError::NotLeader(leader)) => Work::NotLeader(leader),
            Err(ProposeError::NotReady | ProposeError::LogFull | ProposeError::TooFewCopies) => {
                count(&mut self.raft.counters_mut().busy);
                Work::Busy
            }
            Err(ProposeError::TooLarge { limit }) => {
                Work::Refused(Refusal::TooLarge(u32::try_from(limit).unwrap_or(u32::MAX)))
            }
            Err(ProposeError::Failed) => Work::NotLeader(None),
            Err(ProposeError::Undecodable) => Work::Refused(Refusal::Malformed),
        }
    }
}
