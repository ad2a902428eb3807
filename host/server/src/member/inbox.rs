//! The queue between a member's handles and the loop that drives it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::Waker;

use coracle::Ticks;

use crate::handle::admission::Admission;
use crate::handle::request::Request;
use crate::handle::{End, Ending, Handle};
use crate::member::Member;
use crate::platform::ThreadMachine;

/// Provides [`Handle`]s for a [`Member`] that the program drives itself. They see the member as
/// killed once this is dropped.
pub struct Inbox<M: ThreadMachine> {
    pub(crate) sender: Sender<Request<M>>,
    receiver: Receiver<Request<M>>,
    waker: Waker,
    is_woken: Arc<AtomicBool>,
    pub(crate) ending: Arc<Ending>,
    admission: Arc<Admission>,
}

impl<M: ThreadMachine> Inbox<M> {
    /// Creates an inbox on the member's thread. `waker` is woken when requests are waiting.
    #[must_use]
    pub fn new(waker: Waker) -> Self {
        let (sender, receiver) = channel();
        let (is_woken, ending, admission) = Default::default();
        Self { sender, receiver, waker, is_woken, ending, admission }
    }

    /// Creates a handle.
    #[must_use]
    pub fn handle(&self) -> Handle<M> {
        let (is_woken, ending) = (Arc::clone(&self.is_woken), Arc::clone(&self.ending));
        Handle::new(
            self.sender.clone(),
            self.waker.clone(),
            is_woken,
            ending,
            Arc::clone(&self.admission),
        )
    }

    /// Passes the waiting requests to the member, each at the time that `now` returns. Call it in
    /// each round, before [`Member::poll`].
    #[inline]
    pub fn deliver(&self, member: &mut Member<M>, now: impl Fn() -> Ticks) {
        // The last round has started all that it could, so what is queued now really waits.
        self.admission.set_headroom(member.commands.headroom());
        self.is_woken.swap(false, Ordering::SeqCst);
        let mut has_time = false;
        while let Ok(request) = self.receiver.try_recv() {
            match request {
                // Unlike a read, a command needs the time only for its limit.
                Request::Submit(submission, done) if has_time => {
                    member.commands.add(submission, done, member.now);
                }
                request => member.on_request(now(), request),
            }
            has_time = true;
        }
    }
}

impl<M: ThreadMachine> Drop for Inbox<M> {
    fn drop(&mut self) {
        self.ending.publish(Ok(End::Killed));
        self.receiver.try_iter().for_each(Request::refuse);
    }
}
