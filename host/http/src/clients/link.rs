//! The transport of one request.

use std::time::Duration;

use coracle::Epoch;
use coracle_server::Failure;
use coracle_server::internal::limits::SHORT_BYTES;
use coracle_server::internal::system_clock;
use coracle_store::internal::{
    CommandError, Committed, LocalMember, Reader, Renewal, Request, Transport, complete,
};
use coracle_store::{LeaseId, StoreError};
use tokio::time::timeout;

use super::sessions::{Loan, Sessions, TIMEOUT};

/// A request's route to the cluster. It may hold one of the few sessions, so drop it as soon as the
/// cluster has answered.
pub struct Link<'a> {
    route: Route<'a>,
    /// Learns whether the cluster answers, if the link is for changes.
    sessions: Option<&'a Sessions>,
    /// How long the cluster may take for one step of an operation.
    pub limit: Duration,
}

pub enum Route<'a> {
    Member(&'a LocalMember),
    Session(Loan),
}

impl<'a> Link<'a> {
    pub(super) const fn new(route: Route<'a>, sessions: Option<&'a Sessions>) -> Self {
        Self { route, sessions, limit: TIMEOUT }
    }

    fn note_failure(&self, error: &StoreError) {
        if let (Some(sessions), StoreError::Failure(_)) = (self.sessions, error) {
            sessions.set_silent(true);
        }
    }
}

impl Transport for Link<'_> {
    fn known_epoch(&self) -> Option<Epoch> {
        match &self.route {
            Route::Member(member) => member.known_epoch(),
            Route::Session(loan) => loan.with(|client| client.known_epoch()),
        }
    }

    fn epoch_with_versions(&self) -> Option<Epoch> {
        match &self.route {
            Route::Member(member) => member.epoch_with_versions(),
            Route::Session(loan) => loan.with(|client| client.epoch_with_versions()),
        }
    }

    fn note_versions(&mut self, epoch: Epoch) {
        match &self.route {
            Route::Member(member) => member.note_versions(epoch),
            Route::Session(loan) => loan.with(|client| client.note_versions(epoch)),
        }
    }

    fn now(&self) -> Duration {
        system_clock()
    }

    async fn fetch<T: Send + 'static>(
        &mut self,
        look: impl FnOnce(&mut Reader<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let result = match &self.route {
            Route::Member(member) => unless_stuck(member.fetch(self.limit, look)).await,
            Route::Session(loan) => loan.read(self.limit, |it| complete(it.fetch(look))).await,
        };
        result.inspect_err(|error| self.note_failure(error))
    }

    async fn keep_alive(&mut self, lease: LeaseId) -> Result<Renewal, StoreError> {
        match &self.route {
            Route::Member(member) => unless_stuck(member.keep_alive(self.limit, lease)).await,
            Route::Session(loan) => {
                loan.read(self.limit, move |it| complete(it.keep_alive(lease))).await
            }
        }
    }

    async fn submit(&mut self, request: Request) -> Result<Committed, CommandError> {
        let result = match &self.route {
            Route::Member(member) => {
                // The time limit of a long command starts again whenever its transfer advances.
                let is_long =
                    matches!(&request, Request::Command { bytes, .. } if bytes.len() > SHORT_BYTES);
                let limit = if is_long { Duration::MAX } else { STUCK_AFTER };
                let stuck = |_| Err(StoreError::from(Failure::unknown(STUCK)).into());
                timeout(limit, member.submit(self.limit, request)).await.unwrap_or_else(stuck)
            }
            Route::Session(loan) => loan.submit(self.limit, request).await,
        };
        result.inspect_err(|failed| self.note_failure(&failed.error))
    }
}

/// Waits for a read. The member enforces its time limit, unless its own loop is stuck.
async fn unless_stuck<T>(
    read: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let stuck = |_| Err(Failure::refused(STUCK).into());
    timeout(STUCK_AFTER, read).await.unwrap_or_else(stuck)
}

/// Far longer than [`TIMEOUT`], since short commands also wait while long ones advance.
const STUCK_AFTER: Duration = Duration::from_secs(16);
const STUCK: &str = "the node does not answer";
