//! A session as a transport.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{EntryId, Epoch, Server};
use coracle_machines::store::{Answer, LeaseId, Query, Response};
use coracle_server::Session;
use coracle_server::internal::{InEpoch, SessionInternals};
use serde::Serialize;

use super::transport::{CommandError, Committed, Renewal, Request, Transport};
use super::{Client, Reader};
use crate::error::os_failure;
use crate::{StoreError, direct};

impl Transport for Client {
    /// It changes only with an error that says so.
    fn known_epoch(&self) -> Option<Epoch> {
        self.session.query_epoch().or(self.epoch())
    }

    fn epoch_with_versions(&self) -> Option<Epoch> {
        self.versioned.filter(|epoch| Some(*epoch) == self.epoch())
    }

    fn note_versions(&mut self, epoch: Epoch) {
        self.versioned = Some(epoch);
    }

    fn now(&self) -> Duration {
        self.session.now()
    }

    async fn fetch<T>(
        &mut self,
        look: impl FnOnce(&mut Reader<'_>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        look(&mut Reader::Session(self))
    }

    async fn keep_alive(&mut self, lease: LeaseId) -> Result<Renewal, StoreError> {
        self.session.expect_brief_answers(true);
        let span = self.ask(&Query::<&[u8]>::Renew(lease), |answer| match answer {
            Answer::Lease(span) => Some(span),
            _ => None,
        });
        self.session.expect_brief_answers(false);
        Ok(Renewal { span: span?, epoch: self.epoch().unwrap_or_default() })
    }

    async fn submit(&mut self, request: Request) -> Result<Committed, CommandError> {
        let result = match request {
            Request::Command { bytes, epoch, needs_copies } => {
                if !needs_copies {
                    self.session.open_without_copies();
                }
                self.send(&bytes, epoch)
            }
            Request::Resume(ticket) => {
                self.session.resume(&ticket).map(|(_, applied)| applied).map_err(StoreError::from)
            }
        };
        self.outcome(result)
    }
}

impl Client {
    fn send(
        &mut self,
        command: &[u8],
        epoch: Option<Epoch>,
    ) -> Result<(EntryId, Response), StoreError> {
        let result = match epoch {
            None => self.session.try_change(command).map(|it| it.ok_or(StoreError::Unsupported)),
            Some(epoch) => self.session.change_in(epoch, command).map(|it| match it {
                InEpoch::Applied(entry, response) => Ok((entry, response)),
                InEpoch::NotUnderstood => Err(StoreError::Unsupported),
                InEpoch::OtherEpoch => Err(StoreError::FormedAnew),
            }),
        };
        result.map_err(|failure| match self.session.refused_length() {
            Some(limit) => StoreError::too_long(command.len(), limit),
            None => failure.into(),
        })?
    }

    /// Adds the epoch to a command's result, or a token if its outcome is unknown.
    pub(super) fn outcome(
        &self,
        result: Result<(EntryId, Response), StoreError>,
    ) -> Result<Committed, CommandError> {
        let (entry, response) = result.map_err(|error| {
            let token = error.is_unknown().then(|| self.session.token_with(&direct::substitute()));
            CommandError { error, token: token.flatten() }
        })?;
        Ok(Committed { epoch: self.epoch().unwrap_or_default(), entry, response })
    }

    pub(super) fn ask<T>(
        &mut self,
        query: &Query<impl Serialize>,
        take: impl Fn(Answer<'_>) -> Option<T>,
    ) -> Result<T, StoreError> {
        ask(&mut self.session, query, take)
    }

    /// Opens another session with the same servers.
    pub(crate) fn another(&self) -> Result<Session, StoreError> {
        another(&self.session, self.session.servers())
    }
}

/// Sends a query, and extracts a result from the answer.
pub(super) fn ask<T>(
    session: &mut Session,
    query: &Query<impl Serialize>,
    take: impl Fn(Answer<'_>) -> Option<T>,
) -> Result<T, StoreError> {
    let epoch = session.query_epoch();
    match session.ask(query, |bytes| take(postcard::from_bytes(bytes).ok()?)) {
        Ok(answer) => answer.ok_or(StoreError::Unsupported),
        // A failed query changes the epoch only if the old one has ended.
        Err(_) if session.query_epoch() != epoch => Err(StoreError::FormedAnew),
        Err(failure) => Err(failure.into()),
    }
}

/// Opens another session with these servers.
pub(crate) fn another(
    session: &Session,
    servers: &[Server<SocketAddr>],
) -> Result<Session, StoreError> {
    Ok(session.with_servers(servers).map_err(|error| os_failure("another socket", error))?)
}
