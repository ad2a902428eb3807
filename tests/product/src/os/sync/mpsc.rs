//! Like `std::sync::mpsc`.

use std::collections::VecDeque;
pub use std::sync::mpsc::{RecvError, RecvTimeoutError, SendError, TryRecvError, TrySendError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::os::kernel::WaitQueue;

pub struct Sender<T>(Arc<Channel<T>>);
pub type SyncSender<T> = Sender<T>;
pub struct Receiver<T>(Arc<Channel<T>>);

struct Channel<T> {
    /// `None` once the receiver is gone. It includes the values of blocked senders.
    values: Mutex<Option<VecDeque<T>>>,
    capacity: usize,
    changed: WaitQueue,
}

pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    sync_channel(usize::MAX)
}

pub fn sync_channel<T>(capacity: usize) -> (SyncSender<T>, Receiver<T>) {
    let values = Mutex::new(Some(VecDeque::new()));
    let channel = Arc::new(Channel { values, capacity, changed: WaitQueue::default() });
    (Sender(Arc::clone(&channel)), Receiver(channel))
}

impl<T> Channel<T> {
    fn values(&self) -> MutexGuard<'_, Option<VecDeque<T>>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn len(&self) -> usize {
        self.values().as_ref().map_or(0, VecDeque::len)
    }
}

impl<T> Sender<T> {
    pub fn send(&self, value: T) -> Result<(), SendError<T>> {
        match &mut *self.0.values() {
            Some(values) => values.push_back(value),
            None => return Err(SendError(value)),
        }
        self.0.changed.wake();
        self.0.changed.poll(|| (self.0.len() <= self.0.capacity).then_some(Ok(())))
    }

    pub fn try_send(&self, value: T) -> Result<(), TrySendError<T>> {
        if self.0.len() >= self.0.capacity {
            return Err(TrySendError::Full(value));
        }
        Ok(self.send(value)?)
    }

    /// Blocks until the receiver is dropped.
    pub(crate) fn wait_until_closed(&self) {
        self.0.changed.poll(|| self.0.values().is_none().then_some(()));
    }
}

impl<T> Receiver<T> {
    pub fn try_recv(&self) -> Result<T, TryRecvError> {
        let value = self.0.values().as_mut().and_then(VecDeque::pop_front);
        let error =
            if self.has_senders() { TryRecvError::Empty } else { TryRecvError::Disconnected };
        value.inspect(|_| self.0.changed.wake()).ok_or(error)
    }

    pub fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        let received = self.0.changed.poll_for(timeout, || match self.try_recv() {
            Ok(value) => Some(Ok(value)),
            Err(TryRecvError::Disconnected) => Some(Err(RecvTimeoutError::Disconnected)),
            Err(TryRecvError::Empty) => None,
        });
        received.unwrap_or(Err(RecvTimeoutError::Timeout))
    }

    pub fn recv(&self) -> Result<T, RecvError> {
        self.recv_timeout(Duration::MAX).map_err(|_| RecvError)
    }

    pub(crate) fn has_senders(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub fn try_iter(&self) -> impl Iterator<Item = T> {
        std::iter::from_fn(|| self.try_recv().ok())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        // Only the last sender disconnects the receiver.
        if Arc::strong_count(&self.0) == 2 {
            self.0.changed.wake();
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        *self.0.values() = None;
        self.0.changed.wake();
    }
}
