//! A fixed-capacity list on the heap. With thousands of clients inline, a node or an envelope would
//! overflow the stack during construction.

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

/// A replacement for `heapless::Vec` that allocates once, on creation.
#[derive(Clone, Debug)]
pub(crate) struct Table<T, const CAPACITY: usize>(Vec<T>);

impl<T, const CAPACITY: usize> Table<T, CAPACITY> {
    pub(crate) fn new() -> Self {
        Self(Vec::with_capacity(CAPACITY))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= CAPACITY
    }

    /// Returns the item if the table is full.
    pub(crate) fn push(&mut self, item: T) -> Result<(), T> {
        if self.is_full() {
            return Err(item);
        }
        self.0.push(item);
        Ok(())
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        self.0.pop()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

impl<T, const CAPACITY: usize> Deref for Table<T, CAPACITY> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T, const CAPACITY: usize> DerefMut for Table<T, CAPACITY> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.0
    }
}
