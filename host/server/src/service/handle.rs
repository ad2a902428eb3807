//! How a program uses its member of a service.

use std::marker::PhantomData;
use std::{fmt, io};

use coracle::Status;

use super::envelope::{self, Reply, wrap};
use super::{Replica, Service};
use crate::failure::Failure;
use crate::handle::leadership::Leadership;
use crate::handle::pending::Pending;
use crate::handle::request::Done;
use crate::handle::submission::{Kind, Submission};
use crate::handle::view::View;
use crate::handle::{End, Handle};

/// A running member of a [`Service`]. Its clones are the same member, which ends with the last one.
///
/// Operations start at once and return a [`Pending`]: `.await` it in any runtime, or block with
/// [`wait`](Pending::wait). They fail after 10 seconds, or [`patience`](super::Builder::patience).
#[derive(Clone)]
pub struct ServiceHandle<S: Service> {
    handle: Handle<Replica>,
    service: PhantomData<fn() -> S>,
}

impl<S: Service> ServiceHandle<S> {
    pub(crate) fn new(handle: Handle<Replica>) -> Self {
        Self { handle, service: PhantomData }
    }

    /// Applies a command once on every member, and returns the response. It works on any member, and
    /// commands take effect in the order of these calls.
    pub fn command(&self, command: S::Command) -> Pending<S::Response> {
        let (pending, done) = envelope::pending::<S>(Some(self.handle.thread()));
        submit(&self.handle, wrap::<S>(&command), done);
        pending
    }

    /// Finds out what became of a command whose outcome is unknown. See [`Handle::retry`].
    pub fn retry(&self, failure: &Failure) -> Pending<S::Response> {
        retry(&self.handle, failure).map(|reply| reply?.response::<S>())
    }

    /// Calls a function with this member's state, once that includes every command that finished before
    /// this call. It runs on the member's thread, so it must be quick. If it panics, the read fails.
    pub fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<T> {
        self.handle.begin_read(|replica| look(replica.state()))
    }

    /// Like [`read`](Self::read), but asks no other member. So it works without a majority, and may
    /// miss any number of commands, even those that this handle has completed. Until the member
    /// [has caught up](Self::has_caught_up), the state may be older than before a restart.
    pub fn read_local<T: Send + 'static>(
        &self,
        look: impl FnOnce(&S) -> T + Send + 'static,
    ) -> Pending<T> {
        self.handle.read_local(|replica| look(replica.state()))
    }

    /// Whether this member has applied everything that was committed before it started. That needs a
    /// leader, but stays true if the majority is lost again.
    pub fn has_caught_up(&self) -> Pending<bool> {
        self.handle.has_caught_up()
    }

    /// Waits until a function returns `Some` for this member's state, and yields that. This has no
    /// time limit; drop the [`Pending`] to give up.
    ///
    /// The function is first called as that of [`read`](Self::read) is, so it never sees a state
    /// that is older than this call. It then runs after each batch of commands, and can miss a state
    /// that does not last.
    pub fn wait_until<T: Send + 'static>(
        &self,
        mut pick: impl FnMut(&S) -> Option<T> + Send + 'static,
    ) -> Pending<T> {
        self.handle.wait_until(move |replica| pick(replica.state()))
    }

    /// The member's state, limits and counters. [`Report::warnings`](crate::Report::warnings) derives
    /// its alarms from that.
    pub fn status(&self) -> Pending<Status> {
        self.handle.begin_status()
    }

    /// The cluster as this member sees it.
    pub fn view(&self) -> Pending<View> {
        self.handle.views().until(|view| Some(view.clone()))
    }

    /// The ids of the members that are down, in ascending order. See [`Handle::members_down`].
    pub fn members_down(&self) -> Pending<Vec<u32>> {
        self.handle.members_down()
    }

    /// See [`Handle::leader_change`].
    pub fn leader_change(&self, known: Option<u32>) -> Pending<Option<u32>> {
        self.handle.leader_change(known)
    }

    /// See [`Handle::leadership`].
    pub fn leadership(&self) -> Pending<Leadership> {
        self.handle.leadership()
    }

    /// See [`Handle::while_leading`].
    ///
    /// # Errors
    /// If the member has ended.
    pub async fn while_leading<F: Future>(
        &self,
        task: impl FnMut() -> F,
    ) -> Result<F::Output, Failure> {
        self.handle.while_leading(task).await
    }

    /// Hands the leadership to this member, or to the most up-to-date one, and returns the new leader.
    pub fn transfer(&self, to: Option<u32>) -> Pending<u32> {
        self.handle.transfer(to)
    }

    /// Adds the node at this address, which [waits to be added](super::Builder::wait_to_be_added). A
    /// voter gets its vote once it has caught up.
    pub fn add_member(&self, address: impl Into<String>, is_voter: bool) -> Pending<()> {
        self.handle.add_member(address, is_voter)
    }

    /// Removes a member, which then ends.
    pub fn remove_member(&self, id: u32) -> Pending<()> {
        self.handle.remove_member(id)
    }

    /// Gives a member a vote, or takes it away.
    pub fn set_voter(&self, id: u32, is_voter: bool) -> Pending<()> {
        self.handle.set_voter(id, is_voter)
    }

    /// Has every member take a snapshot, and drop all commands that finished before this call. No
    /// restart and no new member applies them again, so their code can be removed.
    ///
    /// It waits for as long as snapshots are being written. It fails with [`Failure::Unknown`] if a
    /// member is down or cannot take one, and may then be repeated.
    pub fn compact(&self) -> Pending<()> {
        self.handle.compact()
    }

    /// Switches a cluster that an earlier release has formed to wide sessions, which carry many
    /// commands at once. That release can then never run a member again.
    ///
    /// It is refused while a member that holds data is down, is a board, or runs that release. It
    /// has no effect on a cluster that has switched, as a new one does by itself.
    pub fn upgrade(&self) -> Pending<()> {
        self.handle.upgrade()
    }

    /// Ends the member, and blocks until its port and its directory are free. A leader first hands
    /// over. It stays a member of its cluster.
    ///
    /// # Errors
    /// Why it had ended before.
    pub fn stop(self) -> io::Result<End> {
        self.handle.stop()
    }

    /// Blocks until the member has ended.
    ///
    /// # Errors
    /// Why it could not continue, such as a failed disk or a command of a later version.
    pub fn wait(&self) -> io::Result<End> {
        self.handle.wait()
    }

    /// The underlying handle, for [`watch`](Handle::watch), [`leave`](Handle::leave) and
    /// [`kill`](Handle::kill).
    pub const fn handle(&self) -> &Handle<Replica> {
        &self.handle
    }
}

impl<S: Service> fmt::Debug for ServiceHandle<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_running = self.handle.is_running();
        f.debug_struct("ServiceHandle").field("is_running", &is_running).finish_non_exhaustive()
    }
}

/// The part of a command that is compiled once.
fn submit(handle: &Handle<Replica>, envelope: Result<Vec<u8>, Failure>, done: Done) {
    handle.start(envelope.map(|bytes| Submission::of(Kind::Ordered, bytes)), done);
}

fn retry(handle: &Handle<Replica>, failure: &Failure) -> Pending<Reply> {
    handle.retry(failure)
}
