//! How a program uses a member that runs on another thread.

pub mod admission;
pub mod leadership;
pub mod pending;
pub mod request;
pub mod submission;
pub mod submitted;
pub mod view;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender, TryRecvError};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::thread::{self, ThreadId};
use std::time::Duration;
use std::{fmt, io};

use coracle::internal::RaftInternals;
use coracle::{StateMachine, Status};

use crate::failure::{Failure, Why};
use crate::guards::fault::caught;
use crate::platform::{HostNode, ThreadMachine};
use admission::Admission;
use leadership::Views;
use pending::{OWN_THREAD, Pending, Promise};
use request::{Contact, Done, Follower, Request};
use submission::{Kind, Submission, Submitted};
use view::View;

/// A running member. Its clones are the same member, and any thread may use one.
///
/// A member that [`Server::start`](crate::Server::start) has started ends with its last handle.
pub struct Handle<M: ThreadMachine> {
    requests: Sender<Request<M>>,
    waker: Waker,
    /// Set from a wake-up until the loop reads its requests, so that one wake-up serves many.
    is_woken: Arc<AtomicBool>,
    /// Woken instead of the member, if the program batches its requests.
    on_queued: Option<Waker>,
    ending: Arc<Ending>,
    admission: Arc<Admission>,
    /// Stops the member when the last handle that holds it is dropped.
    _guard: Option<Arc<Guard<M>>>,
}

/// How a member has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum End {
    /// It was asked to, and was not the leader any more.
    Left,
    /// It was told to end at once.
    Killed,
    /// It is no longer a member of its cluster.
    Removed,
}

/// The end of a member, for those that wait for it.
pub struct Ending {
    /// The member's thread, which created this.
    thread: ThreadId,
    state: Mutex<EndState>,
    changed: Condvar,
    /// The member's views, once a handle has asked for them.
    views: OnceLock<Views>,
}

#[derive(Default)]
struct EndState {
    end: Option<Result<End, String>>,
    is_held: bool,
}

/// Keeps the handles from seeing the member's end, until its port and its directory are released.
pub(crate) struct Hold(Arc<Ending>);

struct Guard<M: ThreadMachine> {
    requests: Sender<Request<M>>,
    waker: Waker,
}

impl<M: ThreadMachine> Handle<M> {
    pub(crate) const fn new(
        requests: Sender<Request<M>>,
        waker: Waker,
        is_woken: Arc<AtomicBool>,
        ending: Arc<Ending>,
        admission: Arc<Admission>,
    ) -> Self {
        Self { requests, waker, is_woken, on_queued: None, ending, admission, _guard: None }
    }

    /// Makes the member end with this handle and its clones.
    pub(crate) fn guarded(self) -> Self {
        let guard = Guard { requests: self.requests.clone(), waker: self.waker.clone() };
        Self { _guard: Some(Arc::new(guard)), ..self }
    }

    pub(crate) fn hold(&self) -> Hold {
        self.ending.lock().is_held = true;
        Hold(Arc::clone(&self.ending))
    }

    /// Commits a command, which takes effect once, and returns the response. Any member can be asked: it
    /// finds the leader. Both may be as long as [`Server::command_bytes`](crate::Server::command_bytes).
    ///
    /// # Errors
    /// [`Failure`] says whether nothing happened or the outcome is unknown.
    pub fn command(&self, command: &M::Command<'_>) -> Result<M::Response, Failure> {
        if self.is_own_thread() {
            return Err(Failure::refused(OWN_THREAD));
        }
        self.begin_command(command).wait()
    }

    /// Like [`command`](Self::command), but returns at once.
    ///
    /// The commands of a handle and its clones are applied in call order, with many in flight. The
    /// exceptions are a command that has timed out, which may take effect later, and a leader that is a
    /// board.
    pub fn begin_command(&self, command: &M::Command<'_>) -> Pending<M::Response> {
        let submission =
            submitted::encode::<M>(command).map(|it| Submission::of(Kind::Ordered, it));
        self.begin(submission, M::level_of(command))
    }

    /// Sends the command that has ended in this failure again, and returns its response. It takes effect
    /// once, however often and at whichever member it is retried. Unless the failure
    /// [can be retried](Failure::can_retry), it is returned as it is.
    pub fn retry(&self, failure: &Failure) -> Pending<M::Response> {
        let first = failure.clone();
        let pending = self.begin(Submission::retry(failure), Some(1));
        pending.map(move |outcome| outcome.map_err(|failure| failure.of_retry(&first)))
    }

    fn begin(
        &self,
        submission: Result<Submission, Failure>,
        level: Option<u8>,
    ) -> Pending<M::Response> {
        let (promise, pending) = self.pending(Failure::Unknown);
        let done =
            move |ending: request::Ending<'_>| promise.keep(submitted::response(ending, level));
        self.start(submission, Box::new(done));
        pending
    }

    /// Starts a command that is given as bytes. It is not ordered with others, so a long one holds up no
    /// short one. A failure of the [`Pending`] itself means that nothing happened, or the member has ended.
    pub(crate) fn submit(&self, submission: Submission) -> Pending<Submitted<M::Response>> {
        let (promise, pending) = self.pending(Failure::Unknown);
        let counted = self.admission.count_command(submission.bytes.len());
        let done = Box::new(|ending: request::Ending<'_>| {
            drop(counted);
            promise.keep(submitted::command(ending));
        });
        self.ask(Request::Submit(submission, done));
        pending
    }

    /// Sends the leader a query that [renews](StateMachine::is_renewal) something. The query and the
    /// answer are postcard bytes, and the answer's entry has term zero.
    pub(crate) fn begin_renewal_within(
        &self,
        limit: Duration,
        query: Vec<u8>,
    ) -> Pending<Submitted<Vec<u8>>> {
        let (promise, pending) = self.pending(Failure::Refused);
        let done = Box::new(|ending: request::Ending<'_>| promise.keep(submitted::renewal(ending)));
        self.ask(Request::Submit(Submission::of(Kind::Renewal, query).within(limit), done));
        pending
    }

    /// Queries the state machine of this member, after it has applied everything committed before this
    /// call. For an answer that borrows from the state machine, see [`read`](Self::read).
    ///
    /// # Errors
    /// No majority answers: a query never has an effect.
    pub fn query<A>(&self, query: &M::Query) -> Result<A, Failure>
    where
        M: for<'a> StateMachine<Answer<'a> = A>,
        M::Query: Send,
        A: Send + 'static,
    {
        let query = query.clone();
        self.read(move |machine| machine.query(&query))
    }

    /// Calls a function with the state machine of this member, after it has applied everything committed
    /// before this call. The function runs on the member's own thread, so it must not block.
    ///
    /// # Errors
    /// No majority answers: a read never has an effect.
    pub fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.begin_read(look).wait()
    }

    /// Like [`read`](Self::read), but returns at once. Concurrent reads share one round of messages.
    pub fn begin_read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        self.begin_read_node(|node| look(node.machine()))
    }

    /// Like [`begin_read`](Self::begin_read), but passes the whole node, with its epoch and indexes.
    pub(crate) fn begin_read_node<T: Send + 'static>(
        &self,
        look: impl FnOnce(&HostNode<M>) -> T + Send + 'static,
    ) -> Pending<T> {
        self.start_read(None, look)
    }

    /// Like [`begin_read_node`](Self::begin_read_node), with its own time limit.
    pub(crate) fn begin_read_node_within<T: Send + 'static>(
        &self,
        limit: Duration,
        look: impl FnOnce(&HostNode<M>) -> T + Send + 'static,
    ) -> Pending<T> {
        self.start_read(Some(limit), look)
    }

    fn start_read<T: Send + 'static>(
        &self,
        limit: Option<Duration>,
        look: impl FnOnce(&HostNode<M>) -> T + Send + 'static,
    ) -> Pending<T> {
        let (promise, pending) = self.pending(Failure::Refused);
        let look = move |node: &HostNode<M>| caught(|| look(node)).map_err(panicked);
        self.ask(Request::Read(Box::new(|node| promise.keep(node.and_then(look))), limit));
        pending
    }

    /// Like [`begin_read`](Self::begin_read), but asks no other member. So it works without a majority,
    /// and may miss any number of commands, even those that this handle has completed. Until the member
    /// [has caught up](Self::has_caught_up), the state may be older than before a restart.
    pub fn read_local<T: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        let looked = self.begin_look(|node| caught(|| look(node.machine())));
        looked.map(|looked| looked?.map_err(panicked))
    }

    /// Waits until a function returns `Some` for this member's state machine, and yields that. This has
    /// no time limit; drop the [`Pending`] to give up.
    ///
    /// The function is first called as that of [`read`](Self::read) is, so it never sees a state
    /// that is older than this call. It then runs after each batch of commands, and can miss a state
    /// that does not last.
    pub fn wait_until<T: Send + 'static>(
        &self,
        mut pick: impl FnMut(&M) -> Option<T> + Send + 'static,
    ) -> Pending<T> {
        let (promise, pending) = self.pending(Failure::Refused);
        let mut open = Some(promise);
        self.follow_after_read(move |node| {
            let Some(promise) = open.take().filter(|it| !it.is_abandoned()) else { return false };
            match caught(|| pick(node.machine())).map_err(panicked).transpose() {
                Some(outcome) => promise.keep(outcome),
                None => open = Some(promise),
            }
            open.is_some()
        });
        pending
    }

    /// The member's state, limits and counters.
    ///
    /// # Errors
    /// It has ended.
    pub fn status(&self) -> Result<Status, Failure> {
        self.begin_status().wait()
    }

    /// Like [`status`](Self::status), but returns at once.
    pub fn begin_status(&self) -> Pending<Status> {
        self.begin_status_with(HostNode::<M>::status)
    }

    /// Whether this member has applied everything that was committed before it started. Until then,
    /// a local read may show an older state than it did before a restart.
    pub fn has_caught_up(&self) -> Pending<bool> {
        self.begin_status_with(|node| node.local_state().is_some())
    }

    /// Whether this member follows a leader, but is too far behind it to answer a read soon.
    pub(crate) fn begin_is_far_behind(&self) -> Pending<bool> {
        self.begin_status_with(|node| {
            node.raft().leader().is_some() && node.raft().is_far_behind()
                || node.raft().is_restoring()
        })
    }

    /// The cluster as this member sees it now.
    ///
    /// # Errors
    /// It has ended.
    pub fn view(&self) -> Result<View, Failure> {
        self.begin_status_with(|node| View::of(node)).wait()
    }

    fn begin_status_with<T: Send + 'static>(&self, look: fn(&HostNode<M>) -> T) -> Pending<T> {
        let (promise, pending) = self.pending(Failure::Refused);
        self.ask(Request::Status(Box::new(move |node| promise.keep(Ok(look(node))))));
        pending
    }

    /// Calls a function with the node as it is, which may lag behind the cluster. It must not block.
    pub(crate) fn begin_look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&HostNode<M>) -> T + Send + 'static,
    ) -> Pending<T> {
        let (promise, pending) = self.pending(Failure::Refused);
        self.ask(Request::Look(Box::new(|node| promise.keep(Ok(look(node))))));
        pending
    }

    /// Calls a function with this member's view, now and whenever it changes: leaders, members and its own
    /// condition. It runs on the member's own thread, so it must not block.
    pub fn watch(&self, watcher: impl FnMut(&View) + Send + 'static) {
        self.ask(Request::Watch(Box::new(watcher)));
    }

    /// Calls a function with the node, now and whenever its state has changed, until it returns false. It
    /// must not block. Meanwhile the leader tells this member of each commit at once.
    pub fn follow(&self, follower: impl FnMut(&HostNode<M>) -> bool + Send + 'static) {
        self.ask(Request::Follow(Box::new(follower)));
    }

    /// Like [`follow`](Self::follow), but the first call is a linearizable read without a time limit.
    fn follow_after_read(&self, mut follower: impl FnMut(&HostNode<M>) -> bool + Send + 'static) {
        let (hand_over, handed) = mpsc::channel();
        let mut running = None;
        self.follow(move |node| {
            if running.is_none() {
                match handed.try_recv() {
                    Ok(follower) => running = Some(follower),
                    Err(why) => return why == TryRecvError::Empty,
                }
            }
            running.as_mut().is_some_and(|follower: &mut Follower<M>| follower(node))
        });
        let read = move |node: Result<&HostNode<M>, Failure>| {
            if node.is_ok_and(&mut follower) {
                // The receiver is gone only if the member is.
                let _handed = hand_over.send(Box::new(follower));
            }
        };
        self.ask(Request::Read(Box::new(read), Some(Duration::MAX)));
    }

    /// Asks the member to end, for this reason, which it logs. A leader first hands leadership over,
    /// for which it takes a second at most. Its place in the cluster stays.
    pub fn leave(&self, reason: &str) {
        self.ask(Request::Leave(reason.to_owned()));
    }

    /// Ends the member as [`leave`](Self::leave) does, and waits until it has ended.
    ///
    /// # Errors
    /// Why the member ended before.
    pub fn stop(self) -> io::Result<End> {
        self.leave("its program asks for it");
        self.wait()
    }

    /// Wakes a loop that the program runs itself.
    pub fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Ends the member at once, as a crash would.
    pub fn kill(&self) {
        self.ask(Request::Kill);
    }

    /// Waits until the member has ended. One with its own thread has then released its port and its
    /// directory.
    ///
    /// # Errors
    /// Why it could not continue: its storage has failed, its cluster has refused to add it, or its
    /// state machine has panicked.
    pub fn wait(&self) -> io::Result<End> {
        if self.is_own_thread() {
            return Err(io::Error::other(OWN_THREAD));
        }
        let mut state = self.ending.lock();
        loop {
            if let Some(end) = state.end.as_ref().filter(|_| !state.is_held) {
                return end.clone().map_err(io::Error::other);
            }
            state = self.ending.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Whether the member has not ended yet.
    #[must_use]
    pub fn is_running(&self) -> bool {
        let state = self.ending.lock();
        state.end.is_none() || state.is_held
    }

    pub(crate) fn contact(&self) -> Pending<Contact> {
        let (promise, pending) = self.pending(Failure::Refused);
        self.ask(Request::Contact(promise));
        pending
    }

    pub(crate) fn thread(&self) -> ThreadId {
        self.ending.thread
    }

    /// Whether waiting for the member would keep it from running.
    fn is_own_thread(&self) -> bool {
        self.thread() == thread::current().id() && self.is_running()
    }

    /// Returns a handle that wakes `on_queued` instead of the member when it queues a request.
    /// Call [`wake`](Self::wake) after a batch of requests, so that they share a sync and a round of
    /// datagrams. Without that call they wait until something else wakes the member.
    #[must_use]
    pub(crate) fn deferring(&self, on_queued: Waker) -> Self {
        Self { on_queued: Some(on_queued), ..self.clone() }
    }

    /// The rule that the member's gateways share. The handle itself refuses nothing for overload.
    pub(crate) fn admission(&self) -> Arc<Admission> {
        Arc::clone(&self.admission)
    }

    pub(crate) fn pending<T>(&self, broken: fn(Why) -> Failure) -> (Promise<T>, Pending<T>) {
        Pending::on(self.thread(), broken)
    }

    /// Submits a command, or tells `done` why there is none.
    pub(crate) fn start(&self, submission: Result<Submission, Failure>, done: Done) {
        match submission {
            Ok(submission) => self.ask(Request::Submit(submission, done)),
            Err(failure) => done(request::Ending::Failed(failure, None)),
        }
    }

    /// A request to a member that has ended fails at once.
    fn ask(&self, request: Request<M>) {
        if let Err(unsent) = self.requests.send(request) {
            return unsent.0.refuse();
        }
        if let Some(on_queued) = &self.on_queued {
            on_queued.wake_by_ref();
        } else if !self.is_woken.swap(true, Ordering::SeqCst) {
            self.wake();
        }
    }
}

fn panicked(why: String) -> Failure {
    Failure::refused(format!("the read has panicked: {why}"))
}

impl<M: ThreadMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self {
            requests: self.requests.clone(),
            waker: self.waker.clone(),
            is_woken: Arc::clone(&self.is_woken),
            on_queued: self.on_queued.clone(),
            ending: Arc::clone(&self.ending),
            admission: Arc::clone(&self.admission),
            _guard: self._guard.clone(),
        }
    }
}

impl<M: ThreadMachine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("is_running", &self.is_running()).finish_non_exhaustive()
    }
}

impl<M: ThreadMachine> Drop for Guard<M> {
    fn drop(&mut self) {
        let reason = "its last handle is gone".to_owned();
        if self.requests.send(Request::Leave(reason)).is_ok() {
            self.waker.wake_by_ref();
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.lock().is_held = false;
        self.0.changed.notify_all();
    }
}

impl Default for Ending {
    fn default() -> Self {
        Self {
            thread: thread::current().id(),
            state: Mutex::default(),
            changed: Condvar::new(),
            views: OnceLock::new(),
        }
    }
}

impl Ending {
    /// Publishes the member's end. Only the first call has an effect.
    pub fn publish(&self, end: Result<End, String>) {
        // A program may keep its `Steps` long after their end, and must not take itself for the leader.
        let end_views = || self.views.get().into_iter().for_each(Views::end);
        end_views();
        self.lock().end.get_or_insert(end);
        self.changed.notify_all();
        // A handle may have created them in between.
        end_views();
    }

    fn lock(&self) -> MutexGuard<'_, EndState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
