//! Sends a contender's requests over a transport.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle::{Epoch, Status};
use coracle_machines::store::{Answer, Query};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use super::{Ask, Contender, Question, Reply, Trouble, agreed_date};
use crate::StoreError;
use crate::client::transport::{Request, Transport};
use crate::client::{Reader, operations};
use crate::encoding::encode;

/// A contender, and what its requests depend on.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) contender: Contender,
    /// The epoch to which all requests are bound. It is needed unless they share one session.
    pub(super) epoch: Option<Epoch>,
    /// Replaces the system's wall clock: the date at which the transport's clock read zero.
    pub(super) date_origin: Option<Duration>,
}

impl Exchange {
    /// Sends a request, and passes its outcome to the contender. The transport must have the
    /// question's time limit.
    pub(super) async fn ask(
        &mut self,
        transport: &mut impl Transport,
        question: Question,
    ) -> Result<(), Trouble> {
        let (sent, mut answer) = (transport.now(), Vec::new());
        let outcome = match self.send(transport, question, &mut answer).await {
            Ok(Reply::Answered(epoch, _)) if self.epoch.is_some_and(|own| own != epoch) => {
                Err(Trouble::FormedAnew)
            }
            Ok(reply) => Ok(reply),
            // A session that others have used may have just caught up with this epoch.
            Err(StoreError::FormedAnew) if transport.known_epoch() != self.epoch => {
                Err(Trouble::FormedAnew)
            }
            Err(_) => Err(Trouble::Unanswered),
        };
        let result = outcome.as_ref().map(drop).map_err(|trouble| *trouble);
        self.contender.take(outcome, sent, transport.now());
        result
    }

    async fn send<'a>(
        &self,
        transport: &mut impl Transport,
        Question { ask, longest }: Question,
        answer: &'a mut Vec<u8>,
    ) -> Result<Reply<'a>, StoreError> {
        match ask {
            Ask::Command(bytes) => {
                let request = Request::Command { bytes, epoch: self.epoch, needs_copies: false };
                let done = operations::commit(transport, request).await.map_err(|it| it.error)?;
                Ok(Reply::Applied(done.entry.index.0, done.response))
            }
            Ask::Query(Query::Renew(lease)) => {
                let renewal = transport.keep_alive(lease).await?;
                Ok(Reply::Answered(renewal.epoch, Answer::Lease(renewal.span)))
            }
            Ask::Query(query) => {
                let epoch;
                let read = transport.fetch(move |reader| {
                    let mut ask = |query: &_| reader.ask(query, |answer| Some(encode(&answer)));
                    let answer = match (ask(&query), query) {
                        // A node that awaits its upgrade can only list the places.
                        (Err(StoreError::Unsupported), Query::Place { prefix, after, .. }) => {
                            ask(&Query::List { prefix, after })
                        }
                        (answer, _) => answer,
                    };
                    Ok((answer?, reader.epoch()))
                });
                (*answer, epoch) = read.await?;
                let answer = postcard::from_bytes(answer)
                    .map_err(|_| coracle_server::internal::unknown_answer())?;
                Ok(Reply::Answered(epoch, answer))
            }
            Ask::Status => {
                let status = transport.fetch(|it| Ok(session(it)?.status_of_any_server()?)).await?;
                let mut date = Duration::ZERO;
                if self.contender.needs_date(&status) {
                    date = self.members_date(transport, status, longest / 2).await?;
                }
                Ok(Reply::Status(status, date))
            }
        }
    }

    /// Reads the clocks of the members that answer within `limit`. One has just sent `known`.
    async fn members_date(
        &self,
        transport: &mut impl Transport,
        known: Status,
        limit: Duration,
    ) -> Result<Duration, StoreError> {
        let mut all = transport.fetch(move |it| Ok(session(it)?.statuses(limit)?)).await?;
        all.retain(|status| status.epoch == known.epoch && status.member.id != known.member.id);
        let dates = all.iter().chain([&known]).filter_map(|status| status.date);
        let dates: Vec<_> = dates.map(Duration::from_secs).collect();
        let own = match self.date_origin {
            Some(origin) => origin.saturating_add(transport.now()),
            // A clock before 1970 simply sorts first.
            None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
        };
        Ok(agreed_date(&dates, own))
    }
}

/// Only a session can ask for statuses; see [`Question::needs_session`].
fn session<'a>(reader: &'a mut Reader<'_>) -> Result<&'a mut Session, StoreError> {
    match reader {
        Reader::Session(client) => Ok(client.session()),
        Reader::Store(..) => Err(StoreError::Unsupported),
    }
}
