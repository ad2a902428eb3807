//! Commands that are valid in one epoch only, because they contain its indexes.

use coracle::internal::ClientInternals;
use coracle::{EntryId, Epoch};
use serde::de::DeserializeOwned;

use super::Session;
use crate::failure::Failure;

/// The result of `Session::change_in`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InEpoch<R> {
    /// The command was applied in this entry, with this response.
    Applied(EntryId, R),
    /// A node does not understand the command: see `Session::try_change`.
    NotUnderstood,
    /// The command was not sent, because the session belongs to another epoch.
    OtherEpoch,
}

impl Session {
    /// The epoch of the last applied command or answered query. Indexes are comparable within one epoch only.
    pub const fn epoch(&self) -> Option<Epoch> {
        self.epoch
    }

    /// Like [`try_change`](Self::try_change), but the command can take effect in this epoch only.
    ///
    /// # Errors
    /// As [`Session::change`].
    pub(crate) fn change_in<R: DeserializeOwned>(
        &mut self,
        epoch: Epoch,
        command: impl AsRef<[u8]>,
    ) -> Result<InEpoch<R>, Failure> {
        self.bound_to = Some(epoch);
        let result = self.try_change(command);
        let is_other = self.is_in_another_epoch();
        self.bound_to = None;
        match result {
            Ok(Some((entry, response))) => Ok(InEpoch::Applied(entry, response)),
            Ok(None) => Ok(InEpoch::NotUnderstood),
            Err(Failure::Refused(_)) if is_other => Ok(InEpoch::OtherEpoch),
            Err(failure) => Err(failure),
        }
    }

    /// Nodes apply a command only in the epoch of its session, so it is enough to check that before sending.
    pub(super) fn is_in_another_epoch(&self) -> bool {
        self.bound_to.zip(self.client.session_epoch()).is_some_and(|(bound, own)| bound != own)
    }
}
