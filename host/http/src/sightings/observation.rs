//! Describes a datagram that a node has sent or received.

use std::hash::{DefaultHasher, Hasher};
use std::net::SocketAddr;

use coracle::internal::message::{Answer, Message, Want};
use coracle::internal::wire::decode;
use coracle::{Admin, AdminAnswer, EntryId};
pub use coracle_server::internal::words::Kind;
use coracle_server::internal::{FastChecksum, words as common};
use serde::{Deserialize, Serialize};

/// A datagram that a node has sent or received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// Whether it was sent rather than received.
    pub is_sent: bool,
    /// When, by the [clock](super::clock::now_us) of the machine.
    pub at_us: u64,
    /// Its destination or source.
    pub other: SocketAddr,
    /// The hash of its bytes, which is equal at both ends.
    pub hash: u64,
    /// Its kind.
    pub kind: Kind,
    /// Its term, if it has one. For a vote this is the requested term, and a pre-vote has none.
    pub term: Option<u64>,
    /// For a vote reply, whether the vote was granted.
    pub granted: Option<bool>,
    /// Its part in a pre-vote, if it has one.
    pub pre_vote: Option<PreVote>,
    /// A description for people.
    pub text: String,
}

/// A message of a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreVote {
    Request {
        /// The requested term. Each round names a higher one, which no node need ever reach.
        round: u64,
        /// The term and the index of the sender's last entry.
        last: (u64, u64),
    },
    Reply,
}

/// The description of a message, without its route and time.
pub struct Description {
    pub kind: Kind,
    pub term: Option<u64>,
    pub granted: Option<bool>,
    pub pre_vote: Option<PreVote>,
    pub text: String,
}

/// Whether a datagram belongs to an election, by its second byte alone: the low six bits are the kind.
pub fn is_election(datagram: &[u8]) -> bool {
    datagram.get(1).is_some_and(|code| matches!(code & 0x3f, 5..=8 | 17))
}

/// Describes a datagram. Returns `None` for status polls, which observers send all the time.
pub fn describe_datagram(datagram: &[u8]) -> Option<Description> {
    let Ok((_, message)) = decode(datagram, &FastChecksum) else {
        let text = format!("{} bytes that are not understood", datagram.len());
        return Some(Description::new(Kind::Other, text));
    };
    let plain = Description::new(Kind::of(&message), common::text(&message));
    Some(match &message {
        Message::Request(request) if is_about_state(&request.want) => return None,
        Message::Reply(reply) if has_state(&reply.answer) => return None,
        Message::PreVote(request) => {
            let EntryId { term, index } = request.last;
            let pre_vote =
                Some(PreVote::Request { round: request.term.0, last: (term.0, index.0) });
            let text = format!("pre-vote request, log ends with entry {index} (term {term})");
            Description { pre_vote, text, ..plain }
        }
        Message::PreVoteReply(reply) => {
            let text = if reply.granted { "pre-vote granted" } else { "pre-vote refused" };
            let (granted, pre_vote) = (Some(reply.granted), Some(PreVote::Reply));
            Description { granted, pre_vote, text: text.to_owned(), ..plain }
        }
        // These carry the term of a pre-vote too.
        Message::Ask(_) | Message::Lend(_) => plain,
        Message::VoteReply(reply) => {
            Description { term: Some(reply.asked.0), granted: Some(reply.granted), ..plain }
        }
        _ => Description { term: common::term(&message).map(|term| term.0), ..plain },
    })
}

impl Description {
    const fn new(kind: Kind, text: String) -> Self {
        Self { kind, term: None, granted: None, pre_vote: None, text }
    }
}

const fn is_about_state(want: &Want<'_>) -> bool {
    matches!(want, Want::Status | Want::Peers { .. } | Want::Admin(Admin::Members))
}

const fn has_state(answer: &Answer<'_>) -> bool {
    matches!(
        answer,
        Answer::Status(_) | Answer::Peers { .. } | Answer::Admin(AdminAnswer::Members { .. })
    )
}

/// A hash that is equal in every process of this program.
pub fn hash(datagram: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(datagram);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use coracle::internal::message::{Append, TimeoutNow, VoteReply, VoteRequest};
    use coracle::internal::wire::{Header, Introduction, Route, encode};
    use coracle::{ClusterId, EntryId, Epoch, Incarnation, Index, Term};

    use super::*;

    #[test]
    fn what_belongs_to_an_election_is_known_by_its_second_byte() {
        let id = |id| coracle::MemberId { id: coracle::NodeId(id), incarnation: Incarnation(7) };
        let (from, to) = (id(1), id(2));
        let route = Route::Full(Introduction { cluster: ClusterId(1), epoch: Epoch(1), from, to });
        let (term, last) = (Term(4), EntryId { term: Term(3), index: Index(9) });
        let request = VoteRequest { term, last, is_transfer: false };
        let reply = VoteReply { term, asked: term, granted: true };
        let run = [2, 0, 1, 0];
        let (prev, commit, replicated_on_all) = (last, Index(9), Index(0));
        for message in [
            Message::PreVote(request),
            Message::Vote(request),
            Message::PreVoteReply(reply),
            Message::VoteReply(reply),
            Message::TimeoutNow(TimeoutNow { term, insists: false }),
            Message::Append(Append { term, prev, commit, replicated_on_all, run: &run }),
            Message::Append(Append { term, prev, commit, replicated_on_all, run: &[] }),
        ] {
            let mut buffer = [0; 200];
            let header = Header { number: 1, route };
            let length = encode(&header, &message, &FastChecksum, &mut buffer).unwrap();
            let description = describe_datagram(&buffer[..length]).unwrap();
            let has_term = description.pre_vote.is_none();
            assert_eq!(description.term, has_term.then_some(4), "{message:?}");
            assert_eq!(description.text.contains("term 4"), has_term, "{}", description.text);
            assert_eq!(is_election(&buffer[..length]), description.kind.elects(), "{message:?}");
            let name = serde_json::to_value(description.kind).unwrap();
            assert_eq!(name, Kind::of(&message).name());
        }
    }

    #[test]
    fn what_is_not_understood_is_told_as_such() {
        let description = describe_datagram(b"<script>").unwrap();
        assert_eq!(
            (description.kind, description.text.as_str()),
            (Kind::Other, "8 bytes that are not understood")
        );
    }
}
