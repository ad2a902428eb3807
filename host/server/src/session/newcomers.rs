//! Checks that a node can be added.

use std::net::SocketAddr;

use coracle::{RoleName, Status};

use super::{Failure, Session};

impl Session {
    /// Checks that the node with this status and address can be added.
    ///
    /// # Errors
    /// The reason that it cannot. Nothing has changed.
    pub(crate) fn check_newcomer(
        &mut self,
        status: &Status,
        address: SocketAddr,
    ) -> Result<(), Failure> {
        let (list, id) = (self.members()?, status.member.id);
        // An attempt that failed may have left it in this epoch.
        let is_left_over = status.epoch == self.heard_in && list.find(status.member).is_none();
        if status.role != RoleName::Blank && !is_left_over {
            return Err(Failure::refused(format!(
                "node {id} at {address} belongs to a cluster already: only a blank node can be added"
            )));
        }
        list.check_place(id, address).map_err(|why| Failure::refused(format!("{why:#}")))
    }
}
