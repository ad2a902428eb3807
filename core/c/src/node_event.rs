//! Converts a node's events.

use coracle::Destination;

use crate::event::{Event, Kind};
use crate::member::{CommandEnd, CoreEvent};
use crate::memory::{EventData, NodeMemory};
use crate::values::Origin;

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
            coracle::Event::Send { to, datagram } => event_data.send(to, datagram),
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
}

impl EventData {
    fn send(&mut self, to: Destination<Origin>, datagram: &[u8]) -> Event {
        match to {
            Destination::Peer(id, address) => {
                self.peer = address;
                Event::send(Some(id), self.peer.as_bytes(), datagram)
            }
            Destination::Client(address) => {
                self.client = address;
                Event::send(None, self.client.as_bytes(), datagram)
            }
        }
    }
}
