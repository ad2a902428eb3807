//! How a member holds back commands that another member may not understand. `service::gate` decides.

use coracle::{Index, NodeId, Ticks};

use super::contacts::Contacts;
use super::requests::uploads::Held;
use crate::guards::probe::{Contents, Sampled};
use crate::handle::request::Request;
use crate::platform::{HostNode, ThreadMachine};

/// The gate of a member, whatever its service is.
pub trait Gate<M: ThreadMachine> {
    fn update(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) -> Option<Action<M>>;

    /// Whether a client's command must wait for a check or a verdict, which this requests.
    fn delays(&self, node: &HostNode<M>, command: Held<'_>) -> bool;

    /// Takes part of a command that the leader asks about.
    fn on_sample(
        &mut self,
        machine: &M,
        checksum: u32,
        length: usize,
        offset: usize,
        part: &[u8],
    ) -> Sampled;

    /// Answers [`Probe::Contents`](crate::guards::probe::Probe::Contents).
    fn on_contents(&self, node: &mut HostNode<M>, index: Index, common: Option<u64>) -> Contents;

    /// The other members that have announced another build.
    fn other_builds(&self, node: &HostNode<M>) -> Vec<NodeId>;

    /// Makes further digests include the state after a restart.
    fn include_restored_digests(&self, node: &HostNode<M>);
}

pub enum Action<M: ThreadMachine> {
    /// The node has a new entry, or a command that was delayed can go on.
    Poll,
    Submit(Request<M>),
}
