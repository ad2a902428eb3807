//! A node's events in their C representation.

use core::ffi::c_void;
use core::ptr;

use coracle::{Destination, EntryId};

use crate::capacities::ADDRESS_BYTES;
use crate::member::{CommandEnd, CoreEvent};
use crate::memory::{EventData, NodeMemory};
use crate::sized::Shared;
use crate::values::InlineBytes;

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
    /// Converts a core event. Its owned data is kept in the node's memory, where C may read it
    /// until the next call.
    ///
    /// # Safety
    /// `node` must hold a node.
    pub(crate) unsafe fn of(event: &CoreEvent<'_>, node: *mut NodeMemory) -> Self {
        // SAFETY: it is part of the node's memory, and only C refers to it, between calls.
        let event_data = unsafe { &mut (*node).event_data };
        match *event {
            coracle::Event::Send { to, datagram } => event_data.send(to).with(datagram),
            coracle::Event::Applied { entry, response } => {
                event_data.response = response;
                Self::at(Kind::Applied, entry).with(event_data.response.as_bytes())
            }
            coracle::Event::Reads(reads) => {
                let kind = if reads.is_ready { Kind::ReadsReady } else { Kind::ReadsFailed };
                Self { read: reads.upto.0, ..Self::new(kind) }
            }
            coracle::Event::Restored { last } => Self::at(Kind::Restored, last),
            coracle::Event::LeftEpoch { .. } => Self::new(Kind::LeftEpoch),
        }
    }

    /// Converts the outcome of a command.
    ///
    /// # Safety
    /// As for [`of`](Self::of).
    pub(crate) unsafe fn ended(ended: &CommandEnd, node: *mut NodeMemory) -> Self {
        match *ended {
            CommandEnd::Failed(error) => Self { error: error.code(), ..Self::new(Kind::Failed) },
            CommandEnd::Applied { term, index, response } => {
                // SAFETY: as for `of`.
                let event_data = unsafe { &mut (*node).event_data };
                event_data.response = response;
                Self { term, index, ..Self::new(Kind::Done) }.with(event_data.response.as_bytes())
            }
        }
    }

    pub(crate) const fn new(kind: Kind) -> Self {
        Self { kind: kind as u32, ..Self::ZERO }
    }

    const fn at(kind: Kind, entry: EntryId) -> Self {
        Self { term: entry.term.0, index: entry.index.0, ..Self::new(kind) }
    }

    const fn with(self, data: &[u8]) -> Self {
        Self { data: ptr::from_ref(data).cast(), length: data.len(), ..self }
    }

    const fn to(self, address: &[u8]) -> Self {
        Self { address: ptr::from_ref(address).cast(), address_length: address.len(), ..self }
    }
}

impl EventData {
    fn send(&mut self, to: Destination<InlineBytes<ADDRESS_BYTES>>) -> Event {
        match to {
            Destination::Peer(id, address) => {
                self.peer = address;
                Event { peer: id.0, ..Event::new(Kind::SendToPeer) }.to(self.peer.as_bytes())
            }
            Destination::Client(address) => {
                self.client = address;
                Event::new(Kind::SendToClient).to(self.client.as_bytes())
            }
        }
    }
}
