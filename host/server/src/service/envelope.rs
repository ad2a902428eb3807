//! A service's entries in the log, and the replies to them.

use std::thread::ThreadId;

use coracle::NodeId;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::build::Build;
use super::encoding::Encoded;
use super::ledger::{Subject, Verdict};
use super::{Service, encoding, warnings};
use crate::failure::{Failure, Reason};
use crate::guards::probe::append;
use crate::handle::pending::Pending;
use crate::handle::request::{Done, Ending};
use crate::handle::submitted;
pub use crate::reply::Reply;

/// A command of a [`Replica`](super::Replica).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Envelope<'a> {
    #[serde(deserialize_with = "magic")]
    magic: [u8; 2],
    #[serde(borrow)]
    pub(crate) content: Content<'a>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Content<'a> {
    /// One of the service's commands, and its shape as the sender saw it.
    Command {
        shape: [u8; 8],
        #[serde(borrow, with = "serde_bytes")]
        bytes: &'a [u8],
    },
    /// A member runs this build of this service.
    Started { name: &'a str, member: NodeId, build: Build },
    /// Commands of this shape are refused from here on, or no longer.
    ShapeVerdict {
        shape: u64,
        #[serde(borrow)]
        refusal: Option<&'a str>,
    },
    /// Like `ShapeVerdict`, for the commands whose bytes have this hash.
    CommandVerdict {
        id: u64,
        #[serde(borrow)]
        refusal: Option<&'a str>,
    },
}

impl<'a> Envelope<'a> {
    pub(crate) const fn new(content: Content<'a>) -> Self {
        Self { magic: MAGIC, content }
    }

    pub(crate) fn of(verdict: &'a Verdict) -> Self {
        let refusal = verdict.refusal.as_deref();
        Self::new(match verdict.subject {
            Subject::Shape(shape) => Content::ShapeVerdict { shape, refusal },
            Subject::Command(id) => Content::CommandVerdict { id, refusal },
        })
    }
}

/// Encodes a command in its envelope.
pub fn wrap<S: Service>(command: &S::Command) -> Result<Vec<u8>, Failure> {
    let stamp = Build::of::<S>().stamp();
    let (encoded, _) = encoding::encode(command, encoding::COMMAND, stamp).map_err(|why| {
        let why = format!("the command cannot be sent, because {why}");
        Failure::Refused(Reason::Unencodable.because(why))
    })?;
    Ok(enclose(S::NAME, &encoded))
}

fn enclose(service: &str, Encoded { bytes, shape, changed }: &Encoded) -> Vec<u8> {
    warnings::of_changes(service, changed);
    let envelope = Envelope::new(Content::Command { shape: shape.to_le_bytes(), bytes });
    append(Vec::with_capacity(bytes.len() + ENVELOPE_BYTES), &envelope)
}

/// Creates the outcome of a command, and the function that delivers it on the `owner` thread.
pub fn pending<S: Service>(owner: Option<ThreadId>) -> (Pending<S::Response>, Done) {
    let (promise, pending) = Pending::on(owner, Failure::Unknown);
    (pending, Box::new(|ending| promise.keep(reply(ending).and_then(Reply::response::<S>))))
}

/// The part of that function that is compiled once.
pub fn reply(ending: Ending<'_>) -> Result<Reply, Failure> {
    submitted::response(ending, Some(1))
}

impl Reply {
    pub(crate) fn of(response: &impl Serialize) -> Self {
        encoding::encode_response(response).map_or_else(Self::Unencodable, Self::Applied)
    }

    pub(crate) fn response<S: Service>(self) -> Result<S::Response, Failure> {
        let lost = |verb, why| {
            let why = format!("the command took effect, but its response cannot be {verb}: {why}");
            Failure::Unknown(Reason::BadResponse.because(why))
        };
        match self {
            Self::Applied(bytes) => {
                encoding::decode_response(&bytes).map_err(|why| lost("decoded", why))
            }
            Self::Unencodable(why) => Err(lost("encoded", why)),
            Self::Refused(why) => Err(Failure::Refused(Reason::NotUnderstood.because(why))),
        }
    }
}

fn magic<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 2], D::Error> {
    let magic = <[u8; 2]>::deserialize(deserializer)?;
    (magic == MAGIC).then_some(magic).ok_or_else(|| D::Error::custom("not a service's entry"))
}

/// Variant 16,383 of an enum, so that other state machines cannot decode a service's log.
const MAGIC: [u8; 2] = [0xff, 0x7f];
/// The most that an envelope adds to a command.
const ENVELOPE_BYTES: usize = 16;
