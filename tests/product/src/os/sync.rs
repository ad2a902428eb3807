//! Like `std::sync`. Nothing is ever poisoned.

pub mod mpsc;

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::{LockResult, TryLockError};
use std::time::Duration;

use super::kernel::{WaitQueue, current};

/// A `static` that has its own value in each process.
pub struct OnceLock<T> {
    /// Gives each static its own address.
    _size: u8,
    value: PhantomData<T>,
}

/// A mutex that a thread may hold while it blocks.
#[derive(Default)]
pub struct Mutex<T> {
    value: std::sync::Mutex<T>,
    unlocked: WaitQueue,
}

pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    value: std::sync::MutexGuard<'a, T>,
}

#[derive(Default)]
pub struct Condvar(WaitQueue);

impl<T> OnceLock<T> {
    #[expect(clippy::new_without_default, reason = "it works only as a static")]
    pub const fn new() -> Self {
        Self { _size: 0, value: PhantomData }
    }

    pub fn get(&'static self) -> Option<&'static T> {
        current().statics.get(&std::ptr::from_ref(self).addr()).copied()?.downcast_ref()
    }

    pub fn get_or_init(&'static self, init: impl FnOnce() -> T) -> &'static T {
        self.get().unwrap_or_else(|| {
            let value: &'static T = Box::leak(Box::new(init()));
            current().statics.insert(std::ptr::from_ref(self).addr(), value);
            value
        })
    }

    pub fn set(&'static self, value: T) -> Result<(), T> {
        if self.get().is_some() {
            return Err(value);
        }
        self.get_or_init(|| value);
        Ok(())
    }
}

impl<T> Mutex<T> {
    pub fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        let value = self.unlocked.poll(|| match self.value.try_lock() {
            Ok(value) => Some(value),
            Err(TryLockError::Poisoned(killed)) => Some(killed.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        });
        Ok(MutexGuard { mutex: self, value })
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        self.mutex.unlocked.wake();
    }
}

impl Condvar {
    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        let mutex = guard.mutex;
        drop(guard);
        self.0.wait(None);
        mutex.lock()
    }

    /// Unlike the original, it does not report whether it timed out.
    pub fn wait_timeout_while<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Duration,
        mut condition: impl FnMut(&mut T) -> bool,
    ) -> LockResult<(MutexGuard<'a, T>, ())> {
        let mutex = guard.mutex;
        drop(guard);
        let lock = || mutex.lock().expect("it is never poisoned");
        self.0.poll_for(timeout, || (!condition(&mut lock())).then_some(()));
        Ok((lock(), ()))
    }

    /// Wakes all threads, which callers must allow for.
    pub fn notify_one(&self) {
        self.0.wake();
    }

    pub fn notify_all(&self) {
        self.0.wake();
    }
}
