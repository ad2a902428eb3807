//! Checks that a witness can be added. Members that predate witnesses would stop at its entry.

use std::time::Duration;

use super::{Failure, MemberList, Session};
use crate::inquiry::Statuses;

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

/// Like [`Session::check_knows_witnesses`], given the members' statuses.
pub fn check_knows_witnesses(list: &MemberList, told: &Statuses) -> Result<(), String> {
    if list.members.iter().any(coracle::Member::is_witness) {
        return Ok(());
    }
    for member in list.members.iter().filter(|it| it.member.has_incarnation()) {
        let id = member.member.id;
        let why = match told.get(&id) {
            Some(status) if status.witness.is_some() => continue,
            Some(_) => "runs an earlier version, which does not know witnesses: upgrade it first",
            None => {
                "does not answer, and may run an earlier version, which does not know witnesses: \
                 start it first, or remove it"
            }
        };
        return Err(format!("node {id} {why}"));
    }
    Ok(())
}

const PATIENCE: Duration = Duration::from_secs(1);
