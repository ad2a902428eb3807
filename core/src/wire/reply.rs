//! Decodes the replies to sessions, commands and queries, so that a member's own client links no
//! derived decoder. The numbers are the variants' positions in `message.rs`.

use super::reader::Reader;
use crate::message::{Answer, Refusal, Reply};
use crate::types::{Index, SessionId};

/// Returns `None` for a malformed reply, and for one to an operator's request.
pub(crate) fn read_session_reply(body: &[u8]) -> Option<Reply<'_>> {
    let mut reader = Reader(body);
    let (echo, from) = (reader.varint()?, reader.id()?);
    let answer = match reader.byte()? {
        0 => Answer::Opened(SessionId(reader.varint()?)),
        1 => Answer::Applied { entry: reader.entry_id()?, response: reader.slice()? },
        2 => Answer::Answered { index: Index(reader.varint()?), answer: reader.slice()? },
        4 => Answer::NotLeader(reader.optional_id()?),
        5 => Answer::Busy,
        6 => Answer::Unknown,
        7 => Answer::SessionExpired,
        8 => Answer::Refused(read_refusal(&mut reader)?),
        _ => return None,
    };
    reader.end(Reply { echo, from, answer })
}

fn read_refusal(reader: &mut Reader<'_>) -> Option<Refusal> {
    Some(match reader.byte()? {
        0 => Refusal::Malformed,
        1 => Refusal::TooLarge(u32::try_from(reader.varint()?).ok()?),
        2 => Refusal::AnswerLongerThanRequest(u32::try_from(reader.varint()?).ok()?),
        _ => return None,
    })
}
