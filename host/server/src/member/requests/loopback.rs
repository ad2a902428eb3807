//! The requests of a member's own commands to its own node.

use coracle::internal::Grant;

use super::commands::Outgoing;
use crate::stream::Item;

/// Keeps them in order until the commands have been polled.
#[derive(Default)]
pub struct Loopback {
    /// Each with the length of its bytes, which are a command or else a datagram.
    requests: Vec<(Option<(Grant, Item<'static>)>, usize)>,
    bytes: Vec<u8>,
}

impl Loopback {
    pub fn push(&mut self, request: Outgoing<'_>) {
        let (command, bytes) = match request {
            Outgoing::Datagram(datagram) => (None, datagram),
            Outgoing::Local(grant, item) => {
                let Item { sequence, number, reply_bytes, after, fragment, command } = item;
                let head = Item { sequence, number, reply_bytes, after, fragment, command: &[] };
                (Some((grant, head)), command)
            }
        };
        self.requests.push((command, bytes.len()));
        self.bytes.extend_from_slice(bytes);
    }

    pub fn drain(&mut self, mut deliver: impl FnMut(Outgoing<'_>)) {
        let mut rest = self.bytes.as_slice();
        for (command, length) in self.requests.drain(..) {
            let bytes;
            (bytes, rest) = rest.split_at(length);
            deliver(command.map_or(Outgoing::Datagram(bytes), |(grant, item)| {
                Outgoing::Local(grant, Item { command: bytes, ..item })
            }));
        }
        self.bytes.clear();
    }
}
