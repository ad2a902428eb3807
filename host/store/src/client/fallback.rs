//! Falls back to short answers where long ones exceed a node's limit.

use std::time::Duration;

use coracle_machines::store::{Answer, Query};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use super::{StoreError, ask};

/// Remembers for a while that the long form was refused, so that it is not tried each time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fallback {
    /// By the session's clock.
    until: Duration,
}

impl Fallback {
    pub(super) fn is_active(self, session: &Session) -> bool {
        session.now() < self.until
    }

    pub(super) fn begin(&mut self, session: &Session) {
        self.until = session.now().saturating_add(FALLBACK_DURATION);
    }

    /// Sends the `long` query, or the `short` one if the node cannot answer that.
    pub(super) fn ask<T>(
        &mut self,
        session: &mut Session,
        [long, short]: [Query<&[u8]>; 2],
        take: impl Fn(Answer<'_>) -> Option<T>,
    ) -> Result<T, StoreError> {
        if !self.is_active(session) {
            match ask(session, &long, &take) {
                Err(StoreError::Failure(_)) if session.refused_length().is_some() => {}
                result => return result,
            }
            self.begin(session);
        }
        ask(session, &short, take)
    }
}

const FALLBACK_DURATION: Duration = Duration::from_secs(60);
