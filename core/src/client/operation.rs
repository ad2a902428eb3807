//! Starting, cancelling and retrying operations.

use rand_core::Rng;

use super::request::{self, NextRequest};
use super::{Active, Client, Ending, Fate, Finish, Kind, Phase, RetryError, StartError};
use crate::bytes::copy;
use crate::message::Admin;
use crate::seal::Seal;
use crate::types::Term;
use crate::wire::{MAX_NUMBER, PaddingHint};

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// Starts a command, given as its postcard bytes.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn command(&mut self, command: &[u8]) -> Result<(), StartError> {
        let limit = self.limit(request::command_bytes(S::BYTES));
        self.start_copy(Kind::Command, limit, command)
    }

    /// Starts a command that `write` encodes in place.
    ///
    /// `write` gets a slice of the maximum command size. It returns the command's length, or `None`
    /// if the slice is too short.
    ///
    /// # Errors
    /// [`StartError`]: nothing was started. A cancelled command can no longer be retried, unless
    /// the error is `Busy` or `Exhausted`.
    pub(crate) fn command_with(
        &mut self,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
    ) -> Result<(), StartError> {
        let limit = self.limit(request::command_bytes(S::BYTES));
        self.start(Kind::Command, limit, write)
    }

    /// Starts a linearizable read, given as the postcard bytes of the query.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn query(&mut self, query: &[u8]) -> Result<(), StartError> {
        let limit = self.limit(request::query_bytes(S::BYTES));
        self.start_copy(Kind::Query, limit, query)
    }

    /// Starts a linearizable read whose query `write` encodes in place.
    ///
    /// # Errors
    /// See [`Client::command_with`].
    pub(crate) fn query_with(
        &mut self,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
    ) -> Result<(), StartError> {
        let limit = self.limit(request::query_bytes(S::BYTES));
        self.start(Kind::Query, limit, write)
    }

    /// Requests the status of a server. `server` is an index into the list passed to `new`, or
    /// `None` for any server that answers.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn status(&mut self, server: Option<usize>) -> Result<(), StartError> {
        self.check_server(server)?;
        self.start(Kind::Status(server), 0, |_| Some(0))
    }

    /// Requests one page of a server's peers, by ascending id, skipping the `first` ones. `server`
    /// is as for [`Client::status`].
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn peers(&mut self, server: Option<usize>, first: u8) -> Result<(), StartError> {
        self.check_server(server)?;
        self.start(Kind::Peers(server, first), 0, |_| Some(0))
    }

    /// Sends an operator's request to the leader, or to the server at index `server`. If a change
    /// arrives twice, the reply may say that it has already been made.
    ///
    /// A change takes a second round trip, which binds it to the leader's current member list. A
    /// delayed copy therefore cannot undo a later change. That needs nine spare bytes in the
    /// datagram.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn admin(&mut self, server: Option<usize>, admin: Admin) -> Result<(), StartError> {
        self.admin_in_term(server, admin, Term(0))
    }

    /// Like [`Client::admin`], but the request is valid only in `term`, or in any term if that is
    /// zero.
    ///
    /// A delayed or retransmitted copy then has no effect once another leader has been elected.
    /// This applies to [`Admin::Transfer`] and [`Admin::FoundAlone`].
    ///
    /// If leadership has already been transferred in that term, the reply names the new leader, as
    /// the first reply did.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub(crate) fn admin_in_term(
        &mut self,
        server: Option<usize>,
        admin: Admin,
        term: Term,
    ) -> Result<(), StartError> {
        if server.is_some_and(|at| at >= self.servers.len()) {
            return Err(StartError::NoSuchServer);
        }
        let hint = match admin {
            Admin::Change(_) => PaddingHint::InConfiguration(0),
            _ if term > Term(0) => PaddingHint::InTerm(term),
            Admin::Transfer(_) | Admin::Members | Admin::FoundAlone(_) | Admin::Upgrade => {
                PaddingHint::None
            }
        };
        self.start(Kind::Admin(server, admin, hint), 0, |_| Some(0))
    }

    /// Cancels the current operation. Its reply is discarded, even if it has arrived but was not
    /// polled yet.
    ///
    /// A command that was sent may still take effect. Until the next operation starts,
    /// [`Client::retry`] can find out its outcome.
    pub const fn cancel(&mut self) -> Fate {
        let (fate, next) = match &self.phase {
            Phase::Idle => (Fate::NothingHappened, Phase::Idle),
            Phase::Abandoned { .. } => return Fate::Unknown,
            Phase::Active(active) => match self.next_request(active.kind) {
                NextRequest::Command(_) if self.number >= active.first => {
                    (Fate::Unknown, Phase::Abandoned { first: active.first })
                }
                // A change that was sent may still be made, but has no session to retry in.
                NextRequest::Admin(_) if self.number >= active.first => {
                    (Fate::Unknown, Phase::Idle)
                }
                NextRequest::Command(_)
                | NextRequest::Open
                | NextRequest::Check(_)
                | NextRequest::Query
                | NextRequest::Status
                | NextRequest::Peers(_)
                | NextRequest::Admin(_) => (Fate::NothingHappened, Phase::Idle),
            },
            Phase::Finished(finish) => (finish.fate(), Phase::Idle),
        };
        if let (Phase::Abandoned { .. }, Some(session)) = (&next, &mut self.session) {
            session.has_ticket = true;
        }
        self.phase = next;
        fate
    }

    /// Resends the last cancelled command, with the same bytes and sequence number. It takes effect
    /// exactly once, whether or not it already has.
    ///
    /// # Errors
    /// [`RetryError`]: nothing has changed.
    pub fn retry(&mut self) -> Result<(), RetryError> {
        match self.phase {
            Phase::Abandoned { first } => {
                self.phase = Phase::Active(Active::new(Kind::Command, first));
                Ok(())
            }
            Phase::Idle => Err(RetryError::NothingToRetry),
            Phase::Active(_) | Phase::Finished(_) => Err(RetryError::Busy),
        }
    }

    fn check_server(&self, server: Option<usize>) -> Result<(), StartError> {
        let is_there = server.is_none_or(|at| at < self.servers.len());
        is_there.then_some(()).ok_or(StartError::NoSuchServer)
    }

    pub(super) fn limit(&self, overhead: usize) -> usize {
        usize::from(self.options.datagram).saturating_sub(overhead).min(BYTES)
    }

    fn start_copy(&mut self, kind: Kind, limit: usize, bytes: &[u8]) -> Result<(), StartError> {
        self.check_start()?;
        if bytes.len() > limit {
            return Err(StartError::TooLarge { limit });
        }
        self.start(kind, limit, |room| {
            copy(room, bytes);
            Some(bytes.len())
        })
    }

    pub(super) fn start(
        &mut self,
        kind: Kind,
        limit: usize,
        write: impl FnOnce(&mut [u8]) -> Option<usize>,
    ) -> Result<(), StartError> {
        self.check_start()?;
        self.forget_abandoned();
        if self.session.is_some_and(|session| session.is_borrowed) {
            self.drop_session();
        }
        let length = self.bytes.get_mut(..limit).and_then(write);
        self.length =
            (length.filter(|length| *length <= limit)).ok_or(StartError::TooLarge { limit })?;
        self.phase = Phase::Active(Active::new(kind, self.number.saturating_add(1)));
        Ok(())
    }

    pub(super) const fn check_start(&self) -> Result<(), StartError> {
        if !self.is_idle() {
            return Err(StartError::Busy);
        }
        if self.number >= MAX_NUMBER {
            return Err(StartError::Exhausted);
        }
        Ok(())
    }

    /// Gives up a cancelled command before its bytes are overwritten. Its sequence number is
    /// skipped, or the next command could be mistaken for it.
    const fn forget_abandoned(&mut self) {
        if matches!(self.phase, Phase::Abandoned { .. }) {
            if let Some(session) = &mut self.session {
                session.sequence = session.sequence.saturating_add(1);
            }
            self.phase = Phase::Idle;
        }
    }
}

impl Finish {
    const fn fate(&self) -> Fate {
        match (self.kind, self.ending) {
            (_, Ending::Refused { fate, .. }) => fate,
            (Kind::Command, _) => Fate::Unknown,
            _ => Fate::NothingHappened,
        }
    }
}
