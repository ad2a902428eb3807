//! Describes messages as text, for a member's log and for monitoring tools.
//!
//! No text contains a user's keys or values.

use coracle::internal::message::{
    Answer, AppendOutcome, AppendReply, Chunk, ChunkOutcome, ChunkReply, Message, Reply, Request,
    Signal, Standing, VoteReply, VoteRequest, Want,
};
use coracle::internal::wire;
use coracle::{Admin, EntryId, Term};
use coracle_disk::internal::walk;
use serde::{Deserialize, Serialize};

use crate::datagram::STEP;

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// Entries from a leader.
    Append,
    /// An append without entries.
    #[serde(rename(serialize = "append"))]
    Heartbeat,
    /// The reply to an append or a heartbeat.
    AppendReply,
    /// A request for a vote.
    Vote,
    /// A vote, or its refusal.
    VoteReply,
    /// A request for a pre-vote.
    PreVote,
    /// A pre-vote, or its refusal.
    PreVoteReply,
    /// A follower's request for the index that it must apply before it answers a read.
    Read,
    /// The reply with that index.
    ReadReply,
    /// A chunk of a snapshot.
    Snapshot,
    /// How much of a snapshot has arrived.
    SnapshotReply,
    /// A leader's order to start an election at once.
    TimeoutNow,
    /// A request or reply between nodes that are not in one cluster yet.
    Hello,
    /// A client's request.
    Client,
    /// The reply to a client.
    Reply,
    /// A rare message between members, or bytes that are no message.
    Other,
}

impl Kind {
    /// The kind of this message.
    #[must_use]
    pub const fn of(message: &Message<'_>) -> Self {
        match message {
            Message::Append(append) if append.run.is_empty() => Self::Heartbeat,
            Message::Append(_) => Self::Append,
            Message::AppendReply(_) => Self::AppendReply,
            Message::Vote(_) => Self::Vote,
            Message::VoteReply(_) => Self::VoteReply,
            Message::PreVote(_) => Self::PreVote,
            Message::PreVoteReply(_) => Self::PreVoteReply,
            Message::ReadRequest(_) => Self::Read,
            Message::ReadReply(_) => Self::ReadReply,
            Message::Chunk(_) => Self::Snapshot,
            Message::ChunkReply(_) => Self::SnapshotReply,
            Message::TimeoutNow(_) => Self::TimeoutNow,
            Message::Hello(_)
            | Message::HelloReply(_)
            | Message::Boot(_)
            | Message::BootReply(_) => Self::Hello,
            Message::Signal(_)
            | Message::Ask(_)
            | Message::Lend(_)
            | Message::Promise(_)
            | Message::Reminder(_) => Self::Other,
            Message::Request(_) => Self::Client,
            Message::Reply(_) => Self::Reply,
        }
    }

    /// Its name, in `snake_case`. A heartbeat is an `append`, as in figure 2.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Append | Self::Heartbeat => "append",
            Self::AppendReply => "append_reply",
            Self::Vote => "vote",
            Self::VoteReply => "vote_reply",
            Self::PreVote => "pre_vote",
            Self::PreVoteReply => "pre_vote_reply",
            Self::Read => "read",
            Self::ReadReply => "read_reply",
            Self::Snapshot => "snapshot",
            Self::SnapshotReply => "snapshot_reply",
            Self::TimeoutNow => "timeout_now",
            Self::Hello => "hello",
            Self::Client => "client",
            Self::Reply => "reply",
            Self::Other => "other",
        }
    }

    /// Whether it belongs to an election. These messages are rare, and explain the others.
    #[must_use]
    pub const fn elects(self) -> bool {
        matches!(
            self,
            Self::Vote | Self::VoteReply | Self::PreVote | Self::PreVoteReply | Self::TimeoutNow
        )
    }
}

/// The term in a message: the sender's, or the one in which it seeks election. Messages of clients
/// and of nodes outside a cluster have none.
#[must_use]
pub const fn term(message: &Message<'_>) -> Option<Term> {
    Some(match message {
        Message::PreVote(request) | Message::Vote(request) => request.term,
        Message::PreVoteReply(reply) | Message::VoteReply(reply) => reply.term,
        Message::Append(append) => append.term,
        Message::AppendReply(reply) => reply.term,
        Message::ReadRequest(request) => request.term,
        Message::ReadReply(reply) => reply.term,
        Message::Chunk(chunk) => chunk.term,
        Message::ChunkReply(reply) => reply.term,
        Message::TimeoutNow(order) => order.term,
        Message::Ask(ask) => ask.term,
        Message::Lend(lend) => lend.term,
        Message::Promise(promise) => promise.term,
        Message::Hello(_)
        | Message::HelloReply(_)
        | Message::Boot(_)
        | Message::BootReply(_)
        | Message::Signal(_)
        | Message::Reminder(_)
        | Message::Request(_)
        | Message::Reply(_) => return None,
    })
}

/// Describes a message in one short line.
#[must_use]
pub fn text(message: &Message<'_>) -> String {
    match message {
        Message::Append(append) => {
            let (term, commit) = (append.term, append.commit);
            let prev = entry(append.prev);
            match walk(append.run, append.prev.index.next()).flatten().count() {
                0 => format!("heartbeat of term {term}, after {prev}, commit {commit}"),
                1 => format!("append of term {term}, 1 entry after {prev}, commit {commit}"),
                count => {
                    format!("append of term {term}, {count} entries after {prev}, commit {commit}")
                }
            }
        }
        Message::AppendReply(reply) => append_reply(reply),
        Message::Vote(request) => vote_request("vote", request),
        Message::VoteReply(reply) => vote_reply("vote", reply),
        Message::PreVote(request) => vote_request("pre-vote", request),
        Message::PreVoteReply(reply) => vote_reply("pre-vote", reply),
        Message::ReadRequest(request) => format!("read request of term {}", request.term),
        Message::ReadReply(reply) => {
            format!("read reply of term {}, index {}", reply.term, reply.index)
        }
        Message::Chunk(chunk) => piece(chunk),
        Message::ChunkReply(reply) => piece_reply(reply),
        Message::TimeoutNow(order) => {
            format!("order from the leader of term {} to start an election at once", order.term)
        }
        Message::Signal(Signal::CommitRequest) => "asks to hear of commits at once".to_owned(),
        Message::Signal(_) => "tells which commands it knows".to_owned(),
        Message::Ask(_) => "asks for entries that it lacks to be elected".to_owned(),
        Message::Lend(_) => "lends entries to a candidate".to_owned(),
        Message::Promise(promise) if promise.is_grant => "promises not to vote for now".to_owned(),
        Message::Promise(_) => "asks for a promise not to vote for now".to_owned(),
        Message::Reminder(index) => format!("reminds of the acknowledged entry {index}"),
        Message::Hello(_) => "hello".to_owned(),
        Message::HelloReply(reply) => format!("hello reply, {}", standing(&reply.standing)),
        Message::Boot(members) => format!("proposal of a new cluster of {}", members.count()),
        Message::BootReply(reply) if reply.accepted => "new cluster accepted".to_owned(),
        Message::BootReply(_) => "new cluster refused".to_owned(),
        Message::Request(request) => want(request),
        Message::Reply(reply) => answer(reply),
    }
}

fn entry(id: EntryId) -> String {
    format!("entry {} (term {})", id.index, id.term)
}

fn append_reply(reply: &AppendReply) -> String {
    let term = reply.term;
    match reply.outcome {
        AppendOutcome::Matched(index) => {
            format!("append reply of term {term}, log matches up to {index}")
        }
        AppendOutcome::Committed { matched, committed } => format!(
            "append reply of term {term}, log matches up to {matched}, committed up to {committed}"
        ),
        AppendOutcome::Mismatch(id) => format!(
            "append refused in term {term}, since the logs agree up to {} at most",
            entry(id)
        ),
        AppendOutcome::Stale => {
            format!("append refused, since the term is {term} already")
        }
    }
}

fn vote_request(what: &str, request: &VoteRequest) -> String {
    let why = if request.is_transfer { ", at the leader's request" } else { "" };
    let (term, last) = (request.term, entry(request.last));
    format!("{what} request for term {term}, log ends with {last}{why}")
}

fn vote_reply(what: &str, reply: &VoteReply) -> String {
    let VoteReply { term, asked, granted } = *reply;
    if granted {
        format!("{what} granted for term {asked}")
    } else if term > asked {
        format!("{what} refused for term {asked}, since the term is {term} already")
    } else {
        format!("{what} refused for term {asked}")
    }
}

fn piece(chunk: &Chunk<'_>) -> String {
    format!(
        "snapshot of term {}, up to {}, piece {} with {} of {} bytes",
        chunk.term,
        entry(chunk.name.last),
        chunk.number,
        chunk.bytes.len(),
        chunk.name.length
    )
}

fn piece_reply(reply: &ChunkReply) -> String {
    let ChunkReply { term, last, outcome, .. } = reply;
    match outcome {
        ChunkOutcome::Taken { upto, taken } => {
            let count = u64::from(*upto) + u64::from(taken.count_ones());
            format!(
                "snapshot reply of term {term}, has {count} pieces of the snapshot up to {last}"
            )
        }
        ChunkOutcome::TooLarge => {
            format!("snapshot reply of term {term}, has no room for the snapshot up to {last}")
        }
    }
}

fn standing(standing: &Standing) -> String {
    match standing {
        Standing::Blank => "in no cluster yet".to_owned(),
        Standing::FirstStart => "in no cluster yet, in its first start".to_owned(),
        Standing::OtherIds => "started with another list of nodes".to_owned(),
        Standing::In { hopeless: true, .. } => "in a cluster that lost its majority".to_owned(),
        Standing::In { leader: Some(leader), .. } => format!("in a cluster, led by node {leader}"),
        Standing::In { leader: None, .. } => "in a cluster, without a leader".to_owned(),
    }
}

fn want(request: &Request<'_>) -> String {
    match &request.want {
        Want::Status if wire::concerns_session(request) => {
            "client checks or closes its session".to_owned()
        }
        Want::Open if request.padding.first() == Some(&STEP) => {
            "client sends several commands, or a part of one".to_owned()
        }
        Want::Open => "client opens a session".to_owned(),
        Want::Command { sequence, command, .. } => {
            format!("client's command number {sequence}, {}", bytes(command))
        }
        Want::Query { query } => format!("client's query of {}", bytes(query)),
        Want::Status | Want::Peers { .. } => "client asks for the status".to_owned(),
        Want::Admin(Admin::Change(_)) => "operator changes the members".to_owned(),
        Want::Admin(Admin::Transfer(Some(id))) => format!("operator wants node {id} to lead"),
        Want::Admin(Admin::Transfer(None)) => "operator wants another node to lead".to_owned(),
        Want::Admin(Admin::Members) => "operator asks for the members".to_owned(),
        Want::Admin(Admin::Upgrade) => "operator switches to wide sessions".to_owned(),
        Want::Admin(Admin::FoundAlone(_)) => {
            "operator starts a new cluster from one survivor".to_owned()
        }
    }
}

fn bytes(content: &[u8]) -> String {
    match content.len() {
        1 => "1 byte".to_owned(),
        length => format!("{length} bytes"),
    }
}

fn answer(reply: &Reply<'_>) -> String {
    match &reply.answer {
        Answer::Opened(_) | Answer::OpenedWide(_) => "reply, session is open".to_owned(),
        Answer::Applied { entry: id, .. } => format!("reply, committed as {}", entry(*id)),
        Answer::Answered { index, .. } => format!("reply, read at index {index}"),
        Answer::Status(_) | Answer::Peers { .. } => "reply, status".to_owned(),
        Answer::NotLeader(Some(leader)) => format!("reply, node {leader} leads"),
        Answer::NotLeader(None) => "reply, no leader is known".to_owned(),
        Answer::Busy => "reply, busy, nothing happened".to_owned(),
        Answer::Unknown => "reply, outcome is unknown".to_owned(),
        Answer::SessionExpired => "reply, session has ended".to_owned(),
        Answer::Refused(_) => "reply, refused, nothing happened".to_owned(),
        Answer::Admin(_) => "reply to an operator".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use coracle::internal::message::Append;
    use coracle::{Index, NodeId};

    use super::*;

    const fn id(index: u64, term: u64) -> EntryId {
        EntryId { term: Term(term), index: Index(index) }
    }

    fn append(run: &[u8]) -> Message<'_> {
        let (term, prev, commit) = (Term(3), id(19, 2), Index(18));
        Message::Append(Append { term, prev, commit, replicated_on_all: Index(4), run })
    }

    #[test]
    fn a_heartbeat_is_told_from_entries() {
        // Two entries of term 3: a leader's first one, and a command of one byte.
        let run = [2, 0, 3, 0, 4, 0, 3, 2, 0, 7];
        let told = [&run[..0], &run[..4], &run[..]].map(|run| {
            let message = append(run);
            (Kind::of(&message), text(&message))
        });
        let told = told.each_ref().map(|(kind, text)| (*kind, &**text));
        assert_eq!(
            told,
            [
                (Kind::Heartbeat, "heartbeat of term 3, after entry 19 (term 2), commit 18"),
                (Kind::Append, "append of term 3, 1 entry after entry 19 (term 2), commit 18"),
                (Kind::Append, "append of term 3, 2 entries after entry 19 (term 2), commit 18"),
            ]
        );
    }

    #[test]
    fn a_vote_request_says_where_the_candidates_log_ends() {
        let request = VoteRequest { term: Term(3), last: id(4, 2), is_transfer: false };
        let expected = "vote request for term 3, log ends with entry 4 (term 2)";
        assert_eq!(text(&Message::Vote(request)), expected);
    }

    #[test]
    fn an_answer_says_why_it_is_no() {
        let vote = |term, granted| {
            text(&Message::VoteReply(VoteReply { term: Term(term), asked: Term(4), granted }))
        };
        assert_eq!(vote(4, true), "vote granted for term 4");
        assert_eq!(vote(4, false), "vote refused for term 4");
        assert_eq!(vote(6, false), "vote refused for term 4, since the term is 6 already");
        let reply =
            |outcome| text(&Message::AppendReply(AppendReply { term: Term(5), echo: 1, outcome }));
        assert!(reply(AppendOutcome::Stale).contains("the term is 5 already"));
        assert!(reply(AppendOutcome::Mismatch(id(7, 2))).contains(" entry 7 (term 2) "));
    }

    #[test]
    fn a_users_value_is_in_no_text() {
        let command = b"s3cret";
        let want = Want::Command { session: coracle::SessionId(1), sequence: 2, command };
        let request = Message::Request(Request { want, padding: &[] });
        let answer = Answer::Applied { entry: id(7, 2), response: command };
        let reply = Message::Reply(Reply { echo: 1, from: NodeId(1), answer });
        assert_eq!(text(&request), "client's command number 2, 6 bytes");
        assert_eq!(text(&reply), "reply, committed as entry 7 (term 2)");
        assert_eq!((term(&request), term(&append(&[]))), (None, Some(Term(3))));
    }
}
