//! An operation in progress, and its eventual outcome.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::{self, ThreadId};

use crate::failure::{Failure, Why, member_ended};

/// An operation in progress. It continues whether or not a thread waits for it.
///
/// There are three ways to get its outcome: [`wait`](Self::wait) blocks the thread,
/// [`then`](Self::then) takes a callback, and `.await` works in any runtime.
#[must_use = "its outcome tells whether it took effect"]
pub struct Pending<T> {
    shared: Arc<Shared<T>>,
    /// The thread that delivers the outcome, and so cannot wait for it.
    owner: Option<ThreadId>,
    broken: fn(Why) -> Failure,
}

/// The sending side, held by the member's loop.
pub struct Promise<T> {
    shared: Arc<Shared<T>>,
    /// Creates the failure if the member ends first. `None` once the outcome is delivered.
    broken: Option<fn(Why) -> Failure>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    ended: Condvar,
}

type Callback<T> = Box<dyn FnOnce(Result<T, Failure>) + Send>;

enum Outcome<T> {
    Ready(Result<T, Failure>),
    /// Whoever takes the outcome computes it, on their own thread.
    Deferred(Box<dyn FnOnce() -> Result<T, Failure> + Send>),
}

impl<T> Outcome<T> {
    fn take(self) -> Result<T, Failure> {
        match self {
            Self::Ready(outcome) => outcome,
            Self::Deferred(compute) => compute(),
        }
    }
}

enum State<T> {
    /// No outcome yet. Holds the waker of a waiting task.
    Open(Option<Waker>),
    /// A thread waits for the condition variable.
    Blocked,
    /// No outcome yet. Holds the callback.
    Callback(Callback<T>),
    Ended(Outcome<T>),
    /// The outcome was taken.
    Over,
}

impl<T> Pending<T> {
    /// Creates both sides of an operation. `broken` creates its failure if the member ends first.
    pub(crate) fn new(broken: fn(Why) -> Failure) -> (Promise<T>, Self) {
        let shared =
            Arc::new(Shared { state: Mutex::new(State::Open(None)), ended: Condvar::new() });
        let promise = Promise { shared: Arc::clone(&shared), broken: Some(broken) };
        (promise, Self { shared, owner: None, broken })
    }

    /// Like [`new`](Self::new), for an outcome that depends on this thread.
    pub(crate) fn on(
        owner: impl Into<Option<ThreadId>>,
        broken: fn(Why) -> Failure,
    ) -> (Promise<T>, Self) {
        let (promise, pending) = Self::new(broken);
        (promise, Self { owner: owner.into(), ..pending })
    }

    pub(crate) fn ready(outcome: Result<T, Failure>) -> Self {
        let (promise, pending) = Self::new(Failure::Refused);
        promise.keep(outcome);
        pending
    }

    /// Converts the outcome, on the thread that delivers it.
    pub(crate) fn map<U: Send + 'static>(
        self,
        convert: impl FnOnce(Result<T, Failure>) -> Result<U, Failure> + Send + 'static,
    ) -> Pending<U> {
        let (promise, pending) = Pending::new(self.broken);
        let pending = Pending { owner: self.owner, ..pending };
        self.then(|outcome| promise.keep(convert(outcome)));
        pending
    }

    /// Waits for the outcome.
    ///
    /// # Errors
    /// [`Failure`] says whether nothing happened or the outcome is unknown. On the member's own
    /// thread this fails at once, and the operation continues.
    pub fn wait(self) -> Result<T, Failure> {
        let mut state = self.shared.lock();
        loop {
            match std::mem::replace(&mut *state, State::Over) {
                State::Ended(outcome) => {
                    drop(state);
                    return outcome.take();
                }
                _ => *state = State::Blocked,
            }
            if self.owner == Some(thread::current().id()) {
                return Err((self.broken)(OWN_THREAD.into()));
            }
            state = self.shared.ended.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Passes the outcome to a callback. That runs at once if the outcome is ready, and otherwise
    /// on the member's thread, so it must not block.
    pub fn then(self, call: impl FnOnce(Result<T, Failure>) + Send + 'static) {
        let mut state = self.shared.lock();
        match std::mem::replace(&mut *state, State::Over) {
            State::Ended(outcome) => {
                drop(state);
                call(outcome.take());
            }
            _ => *state = State::Callback(Box::new(call)),
        }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, Failure>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.shared.lock();
        match std::mem::replace(&mut *state, State::Over) {
            State::Ended(outcome) => {
                drop(state);
                Poll::Ready(outcome.take())
            }
            State::Open(_) => {
                *state = State::Open(Some(context.waker().clone()));
                Poll::Pending
            }
            // The outcome was already delivered.
            State::Blocked | State::Callback(_) | State::Over => Poll::Pending,
        }
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}

impl<T> Promise<T> {
    /// Delivers the outcome.
    pub fn keep(mut self, outcome: Result<T, Failure>) {
        self.tell(Outcome::Ready(outcome));
    }

    /// Delivers a function that computes the outcome when that is taken.
    pub fn fulfill_with(mut self, compute: impl FnOnce() -> Result<T, Failure> + Send + 'static) {
        self.tell(Outcome::Deferred(Box::new(compute)));
    }

    /// Whether nobody can get the outcome any more.
    pub fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.shared) == 1 && matches!(*self.shared.lock(), State::Open(_))
    }

    fn tell(&mut self, outcome: Outcome<T>) {
        self.broken = None;
        let mut state = self.shared.lock();
        match std::mem::replace(&mut *state, State::Over) {
            State::Callback(call) => {
                drop(state);
                call(outcome.take());
            }
            State::Open(waker) => {
                *state = State::Ended(outcome);
                drop(state);
                if let Some(waker) = waker {
                    waker.wake();
                }
            }
            State::Blocked => {
                *state = State::Ended(outcome);
                drop(state);
                self.shared.ended.notify_all();
            }
            State::Ended(_) | State::Over => {}
        }
    }
}

/// Fails the operation of a member that has ended.
impl<T> Drop for Promise<T> {
    fn drop(&mut self) {
        if let Some(failure) = self.broken {
            self.tell(Outcome::Ready(Err(failure(member_ended()))));
        }
    }
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reason that a callback cannot block.
pub const OWN_THREAD: &str = "the member's own thread, which runs its callbacks, cannot wait for the \
    member: use `Pending::then`, or another thread";

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::task::Wake;

    use super::*;

    #[test]
    fn an_outcome_reaches_a_thread_that_waits_before_or_after_it() {
        let (promise, pending) = Pending::new(Failure::Unknown);
        promise.keep(Ok(7));
        assert_eq!(pending.wait(), Ok(7));
        let (promise, pending) = Pending::new(Failure::Unknown);
        let waits = thread::spawn(|| pending.wait());
        promise.keep(Ok(8));
        assert_eq!(waits.join().unwrap(), Ok(8));
    }

    #[test]
    fn a_function_is_called_once_with_the_outcome() {
        for is_early in [true, false] {
            let (tell, told) = channel();
            let call = move |outcome| tell.send(outcome).unwrap();
            let (promise, pending) = Pending::new(Failure::Unknown);
            if is_early {
                promise.keep(Ok(7));
                pending.then(call);
            } else {
                pending.then(call);
                promise.keep(Ok(7));
            }
            assert_eq!(told.iter().collect::<Vec<_>>(), [Ok(7)], "{is_early}");
        }
    }

    #[test]
    fn a_promise_that_is_broken_leaves_the_outcome_unknown() {
        let (promise, pending) = Pending::<u8>::new(Failure::Unknown);
        drop(promise);
        assert_eq!(pending.wait(), Err(Failure::Unknown(member_ended())));
    }

    struct Woken(std::sync::mpsc::Sender<()>);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.send(()).unwrap();
        }
    }

    #[test]
    fn a_task_is_woken_when_there_is_an_outcome() {
        let (woken, wakes) = channel();
        let waker = Waker::from(Arc::new(Woken(woken)));
        let mut context = Context::from_waker(&waker);
        let (promise, mut pending) = Pending::new(Failure::Unknown);
        assert!(Pin::new(&mut pending).poll(&mut context).is_pending());
        assert!(wakes.try_recv().is_err());
        promise.keep(Ok(7));
        assert!(wakes.try_recv().is_ok());
        assert_eq!(Pin::new(&mut pending).poll(&mut context), Poll::Ready(Ok(7)));
        assert!(Pin::new(&mut pending).poll(&mut context).is_pending(), "it is given once");
    }
}
