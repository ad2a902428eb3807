//! Commands for studying the protocol step by step: the pace, and a command for one node.

use std::time::Duration;

use coracle::{EntryId, NodeId};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use super::actions::{order_failed, refused};
use super::nodes::OrderFailure;
use super::{Cluster, NodeRef};
use crate::faults::{Pace, SLOWDOWN};
use crate::settings::key;

impl Cluster {
    pub(super) fn set_pace(&mut self, pace: Pace) -> Result<String, String> {
        let failures = self.nodes.set_pace(pace);
        self.show();
        if !failures.is_empty() {
            let failures: Vec<String> =
                failures.iter().map(|(id, why)| format!("node {id} {why}")).collect();
            return Err(format!("failed in part: {}", failures.join(", ")));
        }
        Ok(match pace {
            Pace::Normal => "the nodes run in real time".to_owned(),
            Pace::Slow => format!("the nodes run {SLOWDOWN} times slower"),
            Pace::Frozen => "the nodes' timers and datagrams stand still".to_owned(),
        })
    }

    /// Whether the nodes' clocks stand still.
    pub fn is_frozen(&self) -> bool {
        self.nodes.pace() == Pace::Frozen
    }

    /// Adapts a client's timeouts to the pace.
    pub fn pace_client(&self, session: &mut Session) {
        let (limit_factor, retry_delay) = match self.nodes.pace() {
            Pace::Normal => (1, Duration::ZERO),
            // Enough for an election and a few delayed retries. A person is waiting, too.
            Pace::Slow => (9, RETRY_DELAY),
            Pace::Frozen => (1, RETRY_DELAY),
        };
        session.scale_limits(limit_factor);
        session.delay_retries(retry_delay);
    }

    /// Opens a session with this node alone.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn session_with(&mut self, node_ref: NodeRef) -> Result<(NodeId, Session), String> {
        let (position, id) = self.find_unpaused(node_ref)?;
        let mut session = key::session(&[self.servers()[position]]).map_err(refused)?;
        self.pace_client(&mut session);
        Ok((id, session))
    }

    /// Has this node append an encoded command, as a leader does for a client. Nothing forwards or
    /// retries the command, so it is gone if its entry is overwritten.
    ///
    /// # Errors
    /// If the node is not running, or does not lead.
    pub fn propose(
        &mut self,
        node_ref: NodeRef,
        command: Vec<u8>,
    ) -> Result<(NodeId, EntryId), String> {
        let (position, id) = self.find_unpaused(node_ref)?;
        match self.nodes.propose(position, command) {
            Ok(entry) => Ok((id, entry)),
            Err(OrderFailure::Rejected(reply)) => {
                let why = reply.rsplit_once("; ").map_or(&*reply, |(why, _)| why);
                Err(refused(format_args!("node {id} cannot take the command: {why}")))
            }
            Err(why @ (OrderFailure::Ended | OrderFailure::Silent)) => Err(order_failed(id, &why)),
        }
    }

    fn find_unpaused(&mut self, node_ref: NodeRef) -> Result<(usize, NodeId), String> {
        let (position, id) = self.running(node_ref)?;
        if self.paused.contains(&id) {
            return Err(refused(format_args!("node {id} is paused; resume {id} continues it")));
        }
        Ok((position, id))
    }
}

/// Over two round trips between slow nodes. An earlier retry would reach the leader through another
/// node, after the first copy was answered, and be appended again.
const RETRY_DELAY: Duration = Duration::from_secs(3);
