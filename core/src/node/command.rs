//! The data of a command entry: a state machine's command, with or without a session, or the
//! opening of a session.

use serde::Serialize;

use crate::encode::{encode_fast, read_whole};
use crate::machine::StateMachine;
use crate::types::{ClientId, SessionId};
use crate::varint;
use crate::wire::writer::Writer;

const PLAIN: u8 = 0;
const OPEN: u8 = 1;
const SESSION: u8 = 2;
#[cfg(feature = "alloc")]
const OPEN_WITH: u8 = 3;

/// The maximum size of the tag, session id and sequence number before a command.
pub(super) const SESSION_BYTES_MAX: usize = 1 + 2 * varint::MAX_BYTES;

/// The content of a command entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// A node's own command, applied without deduplication.
    Plain(&'a [u8]),
    /// Opens a session for a client. The number is the limit on sessions.
    Open(ClientId, u64),
    /// Opens a session of any kind. It has no effect while the cluster has only plain sessions.
    #[cfg(feature = "alloc")]
    OpenWith(Opening),
    /// A session's command, which takes effect once.
    Session {
        /// The session.
        session: SessionId,
        /// The command's number in it.
        sequence: u64,
        /// The encoded command.
        command: &'a [u8],
    },
}

/// The opening of a session, in a cluster that has wide ones.
#[cfg(feature = "alloc")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct Opening {
    /// Who asks for it.
    pub client: ClientId,
    /// The limit on sessions.
    pub most: u64,
    /// What it asks for.
    pub kind: crate::lanes::SessionKind,
    /// Sessions whose clients have ended, or zero. Two per opening catch up with any backlog.
    pub closed: [SessionId; 2],
}

impl<'a> Content<'a> {
    /// Decodes the data of a command entry. `None` if it is malformed.
    #[must_use]
    pub fn read(data: &'a [u8]) -> Option<Self> {
        let (tag, rest) = data.split_first()?;
        match *tag {
            PLAIN => Some(Self::Plain(rest)),
            OPEN => {
                let (client, rest) = rest.split_first_chunk()?;
                let (most, rest) = varint::read_u64(rest)?;
                let is_whole = rest.is_empty() && most > 0;
                is_whole.then_some(Self::Open(ClientId(u64::from_le_bytes(*client)), most))
            }
            #[cfg(feature = "alloc")]
            OPEN_WITH => read_whole(rest).filter(|it: &Opening| it.most > 0).map(Self::OpenWith),
            SESSION => {
                let (session, rest) = varint::read_u64(rest)?;
                let (sequence, command) = varint::read_u64(rest)?;
                Some(Self::Session { session: SessionId(session), sequence, command })
            }
            _ => None,
        }
    }

    /// Writes the data of a command entry and returns its length, or `None` if it does not fit.
    pub(super) fn write(&self, space: &mut [u8]) -> Option<usize> {
        let mut writer = Writer::new(space);
        match self {
            Self::Plain(command) => {
                writer.byte(PLAIN)?;
                writer.put(command)?;
            }
            Self::Open(client, most) => {
                writer.byte(OPEN)?;
                writer.put(&client.0.to_le_bytes())?;
                writer.varint(*most)?;
            }
            #[cfg(feature = "alloc")]
            Self::OpenWith(opening) => writer.postcard(&(OPEN_WITH, opening))?,
            Self::Session { session, sequence, command } => {
                writer.byte(SESSION)?;
                writer.varint(session.0)?;
                writer.varint(*sequence)?;
                writer.put(command)?;
            }
        }
        Some(writer.written())
    }
}

/// Writes a node's own command directly into the log.
pub(super) fn write_plain<T: Serialize>(command: &T, space: &mut [u8]) -> Option<usize> {
    let mut writer = Writer::new(space);
    writer.byte(PLAIN)?;
    writer.with(|rest| encode_fast(command, rest))?;
    Some(writer.written())
}

/// Whether the state machine can decode what [`write_plain`] has written.
pub(super) fn is_decodable<F: StateMachine>(data: &[u8]) -> bool {
    data.get(1..).and_then(read_whole::<F::Command<'_>>).is_some()
}
