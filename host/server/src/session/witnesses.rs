//! Checks that a witness can be added. Members that predate witnesses would stop at its entry.

use std::time::Duration;

use super::{Failure, MemberList, Session};
use crate::report::check_knows_witnesses;

impl Session {
    /// Checks that all these members support witnesses, unless one is a witness already.
    ///
    /// # Errors
    /// Names the first member that does not, or is silent. Nothing has changed.
    pub fn check_knows_witnesses(&mut self, list: &MemberList) -> Result<(), Failure> {
        if list.members.iter().any(coracle::Member::is_witness) {
            return Ok(());
        }
        let limit = self.limits.status.min(PATIENCE);
        let places = list.places_or(self.given_servers());
        let told =
            self.inquire_aside(limit, async |it, limit| it.statuses_of(&places, limit).await);
        check_knows_witnesses(list, &told.unwrap_or_default()).map_err(Failure::Refused)
    }
}

const PATIENCE: Duration = Duration::from_secs(1);
