//! What the handles of a member ask of its loop.

use std::io;
use std::net::SocketAddr;

use crate::failure::Failure;
use crate::pending::Promise;
use crate::platform::{HostNode, ThreadMachine};
use crate::view::View;

/// What a handle asks of the loop.
pub enum Request<M: ThreadMachine> {
    /// Have this command committed.
    Command(Vec<u8>, Promise<M::Response>),
    /// Read the newest state.
    Read(Answer<M>),
    /// Look at the node as it is.
    Look(Look<M>),
    /// Tell of each change.
    Watch(Watcher),
    /// Take the result of a lookup.
    Resolved(String, io::Result<Vec<SocketAddr>>),
    /// End for this reason, once another member leads.
    Leave(String),
    /// End at once.
    Kill,
}

/// Looks at a node.
type Look<M> = Box<dyn FnOnce(&HostNode<M>) + Send>;

/// Is told what a member sees whenever that changes.
pub type Watcher = Box<dyn FnMut(&View) + Send>;

/// Takes what is needed from the state machine, or learns why there is nothing.
pub type Answer<M> = Box<dyn FnOnce(Result<&M, Failure>) + Send>;
