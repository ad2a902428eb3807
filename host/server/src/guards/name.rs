//! The name of a state machine, and how requests carry it.
//!
//! On the wire, the cluster id of a request to the machine is XORed with a hash of the name. The sender
//! and the receiver both apply it, so only a request with the same name arrives with the usual id.
//! Replies and operators' requests are unchanged, and so is everything between members.

use std::fmt;
use std::sync::Arc;

use coracle::ClusterId;
use coracle::internal::message::{Message, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};

use crate::datagram::seal::FastChecksum;
use crate::guards::hash::hash_bytes;
use crate::guards::probe;

#[derive(Clone, Debug)]
pub struct Name {
    text: Arc<str>,
    mask: u64,
}

impl Name {
    pub fn new(text: &str) -> Self {
        Self { text: text.into(), mask: hash_bytes(text.as_bytes()) | 1 }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Refuses a name that would not fit a reply or a message.
    pub fn check(&self) -> Result<(), String> {
        match self.text.len() {
            1..=NAME_BYTES => Ok(()),
            _ => Err(format!("the name {:?} must have 1 to {NAME_BYTES} bytes", self.text)),
        }
    }

    /// Adds the name to a request for the state machine, or takes it off. `None` for other datagrams.
    pub fn toggle(&self, datagram: &[u8]) -> Option<Vec<u8>> {
        if !wire::is_request(datagram) {
            return None;
        }
        let (Header { number, route: Route::Client(route) }, Message::Request(request)) =
            wire::decode(datagram, &FastChecksum).ok()?
        else {
            return None;
        };
        match request.want {
            Want::Query { query } if probe::is_probe(query) => return None,
            Want::Status | Want::Peers { .. } | Want::Admin(_) => return None,
            Want::Open | Want::Command { .. } | Want::Query { .. } => {}
        }
        let route = ClientRoute { cluster: ClusterId(route.cluster.0 ^ self.mask), ..route };
        let header = Header { number, route: Route::Client(route) };
        let mut toggled = vec![0; datagram.len()];
        wire::encode(&header, &Message::Request(request), &FastChecksum, &mut toggled)?;
        Some(toggled)
    }
}

/// Describes a state machine by its name, for messages.
pub struct MachineName<'a>(pub Option<&'a str>);

impl fmt::Display for MachineName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(name) => write!(f, "the service {name:?}"),
            None => f.write_str("an unnamed state machine (such as coracle's store)"),
        }
    }
}

const NAME_BYTES: usize = 64;
