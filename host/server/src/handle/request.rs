//! The requests of a member's handles to its loop.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Epoch, Outcome};

use crate::failure::{Failure, member_ended};
use crate::handle::pending::Promise;
use crate::handle::submission::Submission;
use crate::handle::view::View;
use crate::keys::keyring::Keyring;
use crate::platform::{HostNode, ThreadMachine};
use crate::transfer::TooLong;

pub enum Request<M: ThreadMachine> {
    Submit(Submission, Done),
    /// A linearizable read, and its own time limit.
    Read(Answer<M>, Option<Duration>),
    /// A read of the node as it is.
    Look(Look<M>),
    /// Like `Look`, but not of the state machine, so it need not wait for a restore.
    Status(Look<M>),
    Contact(Promise<Contact>),
    Watch(Watcher),
    Follow(Follower<M>),
    /// The result of a lookup.
    Resolved(String, io::Result<Vec<SocketAddr>>),
    /// End for this reason, once another member leads.
    Leave(String),
    /// End at once.
    Kill,
}

impl<M: ThreadMachine> Request<M> {
    /// Ends a request that no member will see. Dropping a command would leave its outcome unknown.
    pub fn refuse(self) {
        if let Self::Submit(_, done) = self {
            done(Ending::Failed(Failure::Refused(member_ended()), None));
        }
    }
}

/// What a session needs to reach a member's cluster.
pub struct Contact {
    pub view: View,
    pub listen: SocketAddr,
    pub keys: Option<Keyring>,
    pub name: Option<String>,
    pub patience: Duration,
}

/// How a submission has ended.
pub enum Ending<'a> {
    /// A node of this epoch has answered.
    Outcome(Epoch, &'a Outcome<'a>),
    TooLong(TooLong),
    OtherEpoch,
    /// With a token, if the outcome is unknown.
    Failed(Failure, Option<String>),
}

pub type Done = Box<dyn FnOnce(Ending<'_>) + Send>;

type Look<M> = Box<dyn FnOnce(&HostNode<M>) + Send>;

/// Called whenever the member's view changes.
pub type Watcher = Box<dyn FnMut(&View) + Send>;

/// Called whenever the state has changed, until it returns false.
pub type Follower<M> = Box<dyn FnMut(&HostNode<M>) -> bool + Send>;

/// Reads from the node once that is linearizable, or learns why it cannot.
pub type Answer<M> = Box<dyn FnOnce(Result<&HostNode<M>, Failure>) + Send>;
