//! Events in their C representation.

use core::ffi::{c_int, c_void};
use core::ptr;

use coracle::{EntryId, NodeId};

use crate::errors::{Error, ExtendedError};
use crate::sized::{self, Shared, write_struct};

/// The kind of an event. Programs must ignore unknown kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Kind {
    /// Send a datagram to a member.
    SendToPeer = 1,
    /// Send a datagram to a client.
    SendToClient = 2,
    /// A command has taken effect.
    Applied = 3,
    /// Reads are ready.
    ReadsReady = 4,
    /// Reads have failed.
    ReadsFailed = 5,
    /// A leader's snapshot has replaced the state.
    Restored = 6,
    /// The node has left a dead epoch and is blank.
    LeftEpoch = 7,
    /// The role, leader, term or condition has changed.
    Changed = 8,
    /// This member's command has taken effect.
    Done = 9,
    /// This member's command failed, or its outcome is unknown.
    Failed = 10,
}

/// `coracle_event`. The header documents the fields.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct Event {
    pub kind: u32,
    pub peer: u32,
    pub address: *const c_void,
    pub address_length: usize,
    pub data: *const c_void,
    pub length: usize,
    pub term: u64,
    pub index: u64,
    pub read: u64,
    pub error: i32,
    pub reserved: u32,
}

// SAFETY: numbers and pointers may all be zero.
unsafe impl Shared for Event {
    const FIRST_SIZE: usize = size_of::<Self>();
}

impl Event {
    /// The kind `CORACLE_WARNING`. [`Kind`] is exhaustive, so it cannot take it.
    pub const WARNING: u32 = 11;

    /// Tells the program to send to a member, or else to the address.
    pub(crate) const fn send(peer: Option<NodeId>, address: &[u8], datagram: &[u8]) -> Self {
        let event = match peer {
            Some(id) => Self { peer: id.0, ..Self::new(Kind::SendToPeer) },
            None => Self::new(Kind::SendToClient),
        };
        event.to(address).with(datagram)
    }

    pub(crate) const fn new(kind: Kind) -> Self {
        Self { kind: kind as u32, ..Self::ZERO }
    }

    pub(crate) const fn warning(error: ExtendedError) -> Self {
        Self { kind: Self::WARNING, error: error.code(), ..Self::ZERO }
    }

    pub(crate) const fn at(kind: Kind, entry: EntryId) -> Self {
        Self { term: entry.term.0, index: entry.index.0, ..Self::new(kind) }
    }

    pub(crate) const fn with(self, data: &[u8]) -> Self {
        Self { data: ptr::from_ref(data).cast(), length: data.len(), ..self }
    }

    const fn to(self, address: &[u8]) -> Self {
        Self { address: ptr::from_ref(address).cast(), address_length: address.len(), ..self }
    }
}

/// Writes the event that `next` makes in the buffer and returns 1, or returns 0 or an error code.
///
/// # Safety
/// `buffer` and `event` must be null, or valid for their sizes.
pub(crate) unsafe fn poll_into(
    buffer: *mut c_void,
    size: usize,
    event: *mut Event,
    event_size: usize,
    next: impl FnOnce(&mut [u8]) -> Result<Option<Event>, Error>,
) -> c_int {
    let poll = || {
        if event.is_null() || event_size < Event::FIRST_SIZE {
            return Err(Error::Argument);
        }
        // SAFETY: as for this function.
        let Some(polled) = next(unsafe { sized::space(buffer, size) }?)? else { return Ok(false) };
        // SAFETY: as for this function.
        unsafe { write_struct(&polled, event, event_size) }.map(|()| true)
    };
    poll().map_or_else(Error::code, c_int::from)
}
