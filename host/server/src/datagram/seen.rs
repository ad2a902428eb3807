//! Observation of a member's datagrams, for logging and monitoring.

use std::net::SocketAddr;

use coracle::internal::message::Message;
use coracle::internal::wire::{Header, decode};

use crate::datagram::filter::Way;
use crate::datagram::seal::FastChecksum;

/// A datagram that a member sends or receives, unsealed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Seen<'a> {
    /// Its direction.
    pub way: Way,
    /// Its destination or source.
    pub other: SocketAddr,
    /// Its bytes, which are the same for the sender and the receiver.
    pub datagram: &'a [u8],
}

impl Seen<'_> {
    /// Decodes the message. Returns `None` if it is malformed.
    #[must_use]
    pub fn message(&self) -> Option<(Header, Message<'_>)> {
        decode(self.datagram, &FastChecksum).ok()
    }
}

/// A callback for each datagram that a member sends or receives.
pub type Observer = Box<dyn FnMut(&Seen<'_>) + Send>;
