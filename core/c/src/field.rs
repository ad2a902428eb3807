//! Pointers from a node to other fields of its own memory.

use core::ops::{Deref, DerefMut};

use coracle::{Memory, Slot};

/// Exclusive access to a field during calls into the node.
///
/// C may read the whole memory between calls, for example by copying a struct that contains it.
/// That would invalidate a stored `&mut`.
pub(crate) struct Field<T: ?Sized>(*mut T);

impl<T: ?Sized> Field<T> {
    /// # Safety
    /// `field` must be initialised and outlive the result. While a call uses the result, nothing else
    /// may access the field.
    pub(crate) unsafe fn new(field: *mut T) -> Self {
        Self(field)
    }

    pub(crate) fn into_raw(self) -> *mut T {
        self.0
    }
}

impl<T: ?Sized> Deref for Field<T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { &*self.0 }
    }
}

impl<T: ?Sized> DerefMut for Field<T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { &mut *self.0 }
    }
}

impl<M: Memory> Memory for Field<M> {
    fn bytes(&self) -> &[u8] {
        M::bytes(self)
    }

    fn slots(&self) -> &[Slot] {
        M::slots(self)
    }

    fn parts_mut(&mut self) -> (&mut [u8], &mut [Slot]) {
        M::parts_mut(self)
    }
}
