//! Caller-provided memory for a witness or a client, and guarded access to it.

use core::ffi::c_void;
use core::mem::MaybeUninit;

use crate::errors::Error;

/// A value in C's memory. `MAGIC` marks it as started, and differs for each type.
#[repr(C)]
pub(crate) struct Guarded<T, const MAGIC: u32> {
    state: u32,
    value: MaybeUninit<T>,
}

impl<T, const MAGIC: u32> Guarded<T, MAGIC> {
    const IN_USE: u32 = !MAGIC;

    /// Puts the value that `make` returns into the memory. After an error it holds none.
    ///
    /// # Safety
    /// `memory` must be null, or valid for `size` bytes that nothing else uses.
    pub(crate) unsafe fn start<E: From<Error>>(
        memory: *mut c_void,
        size: usize,
        make: impl FnOnce() -> Result<T, E>,
    ) -> Result<(), E> {
        let this = memory.cast::<Self>();
        if this.is_null() || size < size_of::<Self>() || !this.is_aligned() {
            return Err(Error::NodeMemory.into());
        }
        // SAFETY: it is large enough, aligned, and ours unless a callback has called us.
        unsafe {
            let state = &raw mut (*this).state;
            if state.read_volatile() == Self::IN_USE {
                return Err(Error::InUse.into());
            }
            state.write(Self::IN_USE);
            let made = make().map(|value| (&raw mut (*this).value).cast::<T>().write(value));
            state.write(if made.is_ok() { MAGIC } else { 0 });
            made
        }
    }

    /// Runs `act` with exclusive access to the value.
    ///
    /// # Safety
    /// `this` must be null, or aligned memory of this size that no other thread uses.
    pub(crate) unsafe fn enter<U>(
        this: *mut Self,
        act: impl FnOnce(&mut T) -> Result<U, Error>,
    ) -> Result<U, Error> {
        if this.is_null() {
            return Err(Error::Argument);
        }
        // SAFETY: guaranteed by the caller. The pointers are to different fields.
        let (state, value) = unsafe { (&raw mut (*this).state, &raw mut (*this).value) };
        // SAFETY: any bit pattern is a valid number.
        match unsafe { state.read() } {
            idle if idle == MAGIC => {}
            busy if busy == Self::IN_USE => return Err(Error::InUse),
            _ => return Err(Error::NotStarted),
        }
        // SAFETY: the value is initialised, and a re-entrant callback finds it in use.
        unsafe {
            state.write(Self::IN_USE);
            let acted = act((*value).assume_init_mut());
            state.write(MAGIC);
            acted
        }
    }
}
