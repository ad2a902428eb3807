//! Checks that a node can be added.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{RoleName, Status};

use super::{Failure, MemberList, Session};
use crate::report::check_knows_witnesses;

impl Session {
    /// Checks that the node with this status and address can be added.
    ///
    /// # Errors
    /// The reason that it cannot. Nothing has changed.
    #[doc(hidden)] // For the program.
    pub fn check_newcomer(&mut self, status: &Status, address: SocketAddr) -> Result<(), Failure> {
        let (list, id) = (self.members()?, status.member.id);
        // An attempt that failed may have left it in this epoch.
        let is_left_over = status.epoch == self.heard_in && list.find(status.member).is_none();
        if status.role != RoleName::Blank && !is_left_over {
            return Err(Failure::Refused(format!(
                "node {id} at {address} belongs to a cluster already: only a blank node can be added"
            )));
        }
        list.check_place(id, address).map_err(Failure::Refused)?;
        match status.witness {
            Some(it) if it.is_witness => self.check_knows_witnesses(&list),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that all these members support witnesses, unless one is a witness already. Older ones
    /// would stop at its entry.
    ///
    /// # Errors
    /// Names the first member that does not, or is silent. Nothing has changed.
    pub fn check_knows_witnesses(&mut self, list: &MemberList) -> Result<(), Failure> {
        if list.members.iter().any(coracle::Member::is_witness) {
            return Ok(());
        }
        let limit = self.limits.status.min(STATUS_LIMIT);
        let places = list.places_or(self.given_servers());
        let told =
            self.inquire_aside(limit, async |it, limit| it.statuses_of(&places, limit).await);
        check_knows_witnesses(list, &told.unwrap_or_default()).map_err(Failure::Refused)
    }
}

const STATUS_LIMIT: Duration = Duration::from_secs(1);
