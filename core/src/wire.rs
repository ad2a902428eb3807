//! Encodes and decodes datagrams: header, body and seal. `WIRE.md` specifies the format.

pub(crate) mod body;
mod header;
mod hint;
mod reader;
mod reply;
mod request;
mod status;
pub(crate) mod writer;

pub(crate) use header::tags;
pub(crate) use hint::PaddingHint;

pub use header::{
    ClientRoute, FULL_HEADER_BYTES, HEADER_BYTES, Header, Introduction, MAX_NUMBER, Route, VERSION,
};

use crate::message::{Message, Reply};
use crate::seal::Seal;
use crate::types::ClientId;
use body::Kind;
use writer::Writer;

/// The reason a datagram could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum DecodeError {
    /// Shorter than the fixed fields.
    TooShort,
    /// An unsupported format version.
    Version,
    /// An unknown kind or form of message.
    Kind,
    /// The tag is not the hash of the address in the header.
    Tag,
    /// The seal is invalid, or uses an unknown key.
    Seal,
    /// The body is not exactly one message of its kind.
    Body,
}

/// Whether the header is that of a reply to a client. Use it to demultiplex a node and a client
/// that share a socket.
#[must_use]
pub fn is_reply(datagram: &[u8]) -> bool {
    Header::read(datagram).is_ok_and(|(_, kind, _)| kind == Kind::Reply)
}

/// Whether the header has the short form, whose tag stands for an epoch and two of its members.
#[must_use]
pub fn is_tagged(datagram: &[u8]) -> bool {
    matches!(datagram, [_, code, ..] if code >> header::FORM_SHIFT == header::FORM_TAGGED)
}

/// Whether the header is that of a client's request.
#[must_use]
pub fn is_request(datagram: &[u8]) -> bool {
    Header::read(datagram).is_ok_and(|(_, kind, _)| kind == Kind::Request)
}

/// Whether this request needs an operator's key. Client requests are allow-listed, and anything
/// else does.
#[cfg(feature = "envelope")]
pub(crate) fn is_request_of_operator(datagram: &[u8]) -> bool {
    match Header::read(datagram) {
        // The first byte is the `Want`. Admin requests are for operators, except for listing the
        // members.
        Ok((_, Kind::Request, body)) => !matches!(body, [0..=4, ..] | [5, 2, ..]),
        Ok(_) | Err(_) => false,
    }
}

/// Whether a request for the status really concerns its client's session, and so is for the leader.
#[must_use]
pub fn concerns_session(request: &crate::message::Request<'_>) -> bool {
    matches!(PaddingHint::read(request.padding), PaddingHint::Check { .. } | PaddingHint::Close(_))
}

/// The client named in the header, or `None` for a datagram between members.
#[must_use]
pub fn client_of(datagram: &[u8]) -> Option<ClientId> {
    match Header::read(datagram).ok()?.0.route {
        Route::Client(route) => Some(route.client),
        Route::Tagged(_) | Route::Full(_) => None,
    }
}

/// Encodes a datagram and returns its length. Returns `None` if the buffer is too small, leaving
/// its contents undefined.
pub fn encode<S: Seal>(
    header: &Header,
    message: &Message<'_>,
    seal: &S,
    buffer: &mut [u8],
) -> Option<usize> {
    encode_with(header, message.kind(), seal, buffer, |writer| body::write(message, writer))
}

/// Like [`encode`], with a body of this kind produced by `write`.
pub(crate) fn encode_with<S: Seal>(
    header: &Header,
    kind: Kind,
    seal: &S,
    buffer: &mut [u8],
    write: impl FnOnce(&mut Writer<'_>) -> Option<()>,
) -> Option<usize> {
    let mut writer = Writer::new(buffer);
    header.write(kind, seal.key(), &mut writer)?;
    write(&mut writer)?;
    let written = writer.written();
    close(buffer, written, seal)
}

/// Appends the seal to the first `written` bytes, and returns the datagram's length.
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
fn close<S: Seal>(buffer: &mut [u8], written: usize, seal: &S) -> Option<usize> {
    let (content, rest) = buffer.split_at_mut_checked(written)?;
    seal.seal(content, rest.get_mut(..S::BYTES)?);
    written.checked_add(S::BYTES)
}

/// Decodes a datagram, checking the header, the seal and the body in that order.
///
/// # Errors
/// `DecodeError` unless the bytes are exactly one canonically encoded datagram.
pub fn decode<'a, S: Seal>(
    datagram: &'a [u8],
    seal: &S,
) -> Result<(Header, Message<'a>), DecodeError> {
    let (header, kind, rest) = Header::read(datagram)?;
    let body = open(datagram, rest, seal)?;
    Ok((header, body::read(kind, body)?))
}

/// Like [`decode`], but only for the replies to sessions, commands and queries.
pub(crate) fn decode_session_reply<'a, S: Seal>(
    datagram: &'a [u8],
    seal: &S,
) -> Result<(Header, Reply<'a>), DecodeError> {
    let (header, Kind::Reply, rest) = Header::read(datagram)? else {
        return Err(DecodeError::Kind);
    };
    let body = open(datagram, rest, seal)?;
    Ok((header, reply::read_session_reply(body).ok_or(DecodeError::Body)?))
}

/// Verifies the seal and strips it from `rest`, the datagram after its header.
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
pub(crate) fn open<'a, S: Seal>(
    datagram: &[u8],
    rest: &'a [u8],
    seal: &S,
) -> Result<&'a [u8], DecodeError> {
    let sealed = datagram.len().checked_sub(S::BYTES).ok_or(DecodeError::TooShort)?;
    let (content, mark) = datagram.split_at_checked(sealed).ok_or(DecodeError::TooShort)?;
    let body = rest.len().checked_sub(S::BYTES).ok_or(DecodeError::TooShort)?;
    if datagram.get(2) != Some(&seal.key()) || !seal.is_genuine(content, mark) {
        return Err(DecodeError::Seal);
    }
    rest.get(..body).ok_or(DecodeError::TooShort)
}

#[cfg(test)]
mod tests;
