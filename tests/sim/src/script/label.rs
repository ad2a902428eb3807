//! The short labels of arrows in a picture.

use coracle::internal::message::{Answer, Append, AppendOutcome, Message, VoteReply};
use coracle::internal::wire::decode;
use coracle::{Checksum, Index};

use super::text;
use crate::entries::walk;

/// A datagram's kind and its most important fields.
pub fn label(bytes: &[u8]) -> String {
    let (kind, _) = text::datagram(bytes);
    match decode(bytes, &Checksum) {
        Ok((_, message)) => message_label(kind, &message),
        Err(_) => kind.to_owned(),
    }
}

fn message_label(kind: &str, message: &Message<'_>) -> String {
    match message {
        Message::PreVoteReply(reply) => format!("pre-vote {}", granted(reply)),
        Message::VoteReply(reply) => format!("vote {}", granted(reply)),
        Message::Append(append) => append_label(append),
        Message::AppendReply(reply) => match reply.outcome {
            AppendOutcome::Matched(index)
            | AppendOutcome::Committed { matched: index, committed: _ } => {
                format!("matched {index}")
            }
            AppendOutcome::Mismatch(hint) => format!("mismatch, try {}", text::entry(hint)),
            AppendOutcome::Stale => "stale".to_owned(),
        },
        Message::ReadReply(reply) => format!("read at {}", reply.index),
        Message::Chunk(chunk) => format!("snapshot, part {}", chunk.number),
        Message::Reply(reply) => match reply.answer {
            Answer::Applied { entry, .. } => format!("applied {}", text::entry(entry)),
            Answer::Answered { .. }
            | Answer::Opened(_)
            | Answer::OpenedWide(_)
            | Answer::Status(_)
            | Answer::Peers { .. }
            | Answer::Admin(_)
            | Answer::NotLeader(_)
            | Answer::Busy
            | Answer::Unknown
            | Answer::SessionExpired
            | Answer::Refused(_) => kind.to_owned(),
        },
        Message::Hello(_)
        | Message::HelloReply(_)
        | Message::Boot(_)
        | Message::BootReply(_)
        | Message::PreVote(_)
        | Message::Vote(_)
        | Message::ReadRequest(_)
        | Message::ChunkReply(_)
        | Message::TimeoutNow(_)
        | Message::Signal(_)
        | Message::Ask(_)
        | Message::Lend(_)
        | Message::Promise(_)
        | Message::Reminder(_)
        | Message::Request(_) => kind.to_owned(),
    }
}

const fn granted(reply: &VoteReply) -> &'static str {
    if reply.granted { "granted" } else { "refused" }
}

fn append_label(append: &Append<'_>) -> String {
    if append.run.is_empty() && append.commit > Index::ZERO {
        return format!("heartbeat, commit {}", append.commit);
    }
    if append.run.is_empty() {
        return "heartbeat".to_owned();
    }
    let entries = walk(append.run, append.prev.index.next()).flatten().map(|(known, _)| known.id);
    format!("append {}", text::runs(entries))
}
