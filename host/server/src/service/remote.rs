//! Clients of a service in processes that are not members.

use std::marker::PhantomData;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use super::Service;
use super::envelope::{self, Reply, wrap};
use crate::addressing::{list, look_up_servers};
use crate::failure::Failure;
use crate::guards::fault::caught;
use crate::handle::pending::Pending;
use crate::handle::request::{Done, Ending};
use crate::handle::submission::{Kind, Submission};
use crate::keys::keyring::Keyring;
use crate::session::{Jobs, Session};

/// A client of a [`Service`], for a process that is not a member.
///
/// Its commands are applied in the order of the calls, with many in flight, and its clones share one
/// thread. Each may take 10 seconds. To read, send a command that changes nothing. Await the commands
/// before the process exits, since those that are still queued end with it.
pub struct Remote<S: Service> {
    thread: Arc<SessionThread>,
    service: PhantomData<fn() -> S>,
}

/// The thread that has a remote's session. It ends with the last clone.
struct SessionThread {
    jobs: Arc<Jobs>,
    ended: Mutex<Receiver<()>>,
}

/// Gives the thread a moment to close its session, since the process may be about to exit.
impl Drop for SessionThread {
    fn drop(&mut self) {
        self.jobs.close();
        if let Ok(ended) = self.ended.get_mut() {
            let _or_busy = ended.recv_timeout(CLOSE_TIMEOUT);
        }
    }
}

impl<S: Service> Remote<S> {
    /// Creates a client of some or all members, listed as for [`members`](crate::Server::members). It
    /// finds the leader, and moves on when those members are removed. It waits for them while they are
    /// all down, so list several. Nothing is sent yet.
    ///
    /// # Errors
    /// If the list is malformed, none of its names resolves, or no socket is available.
    pub fn connect(members: impl AsRef<str>) -> io::Result<Self> {
        Self::with_session(open(members.as_ref(), None)?)
    }

    /// Like [`connect`](Self::connect), for a cluster with [keys](crate::Server::keys).
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    pub fn sealed(members: impl AsRef<str>, keys: &Keyring) -> io::Result<Self> {
        Self::with_session(open(members.as_ref(), Some(keys))?)
    }

    /// Creates a client from a session that has its own time limit or transport.
    ///
    /// # Errors
    /// If no thread is available.
    pub fn with_session(session: Session) -> io::Result<Self> {
        Ok(Self {
            thread: Arc::new(SessionThread::spawn(session.named(S::NAME))?),
            service: PhantomData,
        })
    }

    /// Applies a command once on every member, and returns the response.
    pub fn command(&self, command: S::Command) -> Pending<S::Response> {
        let (pending, done) = envelope::pending::<S>(None);
        self.thread.submit(wrap::<S>(&command).map(|it| Submission::of(Kind::Ordered, it)), done);
        pending
    }

    /// Finds out what became of a command whose outcome is unknown. See
    /// [`Handle::retry`](crate::Handle::retry).
    pub fn retry(&self, failure: &Failure) -> Pending<S::Response> {
        self.thread.retry(failure).map(|reply| reply?.response::<S>())
    }
}

fn open(members: &str, keys: Option<&Keyring>) -> io::Result<Session> {
    let addresses: Vec<_> = list::parse(members)?.into_iter().map(|(_, at)| at).collect();
    let servers = look_up_servers("the members", &addresses.join(","))?;
    let mut session = match keys {
        Some(keys) => Session::sealed(&servers, keys)?,
        None => Session::new(&servers)?,
    };
    session.limit(LIMIT);
    Ok(session)
}

impl SessionThread {
    fn spawn(session: Session) -> io::Result<Self> {
        let (jobs, (running, ended)) = (Arc::<Jobs>::default(), channel());
        let queue = Arc::clone(&jobs);
        thread::Builder::new().name("remote".to_owned()).spawn(move || {
            if caught(|| session.serve(&queue)).is_err() {
                let mut left = Vec::new();
                queue.close();
                queue.take(&mut left);
                left.into_iter().for_each(|(_, done, _)| refuse(done));
            }
            drop(running);
        })?;
        Ok(Self { jobs, ended: Mutex::new(ended) })
    }

    fn retry(&self, failure: &Failure) -> Pending<Reply> {
        let (first, (promise, pending)) = (failure.clone(), Pending::new(Failure::Unknown));
        let done = move |ending: Ending<'_>| {
            promise.keep(envelope::reply(ending).map_err(|failure| failure.of_retry(&first)));
        };
        self.submit(Submission::retry(failure), Box::new(done));
        pending
    }

    fn submit(&self, submission: Result<Submission, Failure>, done: Done) {
        match submission {
            Ok(submission) => {
                let unsent = self.jobs.push((submission, done, Instant::now()));
                unsent.into_iter().for_each(|(_, done, _)| refuse(done));
            }
            Err(failure) => done(Ending::Failed(failure, None)),
        }
    }
}

fn refuse(done: Done) {
    done(Ending::Failed(Failure::refused("the client has panicked"), None));
}

impl Session {
    /// Applies a command of a service, and blocks for the response. The session must be
    /// [named](Self::named) after it. [`Remote`] does both.
    ///
    /// # Errors
    /// If the command was refused, or its outcome is unknown.
    pub fn submit<S: Service>(&mut self, command: &S::Command) -> Result<S::Response, Failure> {
        let bytes = wrap::<S>(command)?;
        // An unnamed cluster would not answer at all.
        self.check_name()?;
        let (_, reply): (_, Reply) = self.change(bytes)?;
        reply.response::<S>()
    }
}

impl<S: Service> Clone for Remote<S> {
    fn clone(&self) -> Self {
        Self { thread: Arc::clone(&self.thread), service: PhantomData }
    }
}

impl<S: Service> fmt::Debug for Remote<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("service", &S::NAME).finish_non_exhaustive()
    }
}

const LIMIT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(20);
