//! The messages that nodes and clients exchange. [`wire`](crate::wire) encodes them.

use serde::{Deserialize, Serialize};

use crate::admin::{Change, ChangeError, FoundAloneError, TransferError};
use crate::configuration::{Address, Members};
use crate::sizes::Sizes;
use crate::snapshot::SnapshotName;
use crate::types::{EntryId, Epoch, Index, NodeId, Nonce, SessionId, Term, Ticks};
use crate::varint;

/// The content of a datagram. It borrows from the datagram or from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<'a> {
    /// Asks a node for its incarnation and standing.
    Hello(Hello),
    /// The reply to a hello.
    HelloReply(HelloReply),
    /// The coordinator's proposal for the members of a new epoch. Accepting it promises nothing.
    /// Members absent from a first start have incarnation zero.
    Boot(Members<'a>),
    /// The reply to a boot.
    BootReply(BootReply),
    /// Asks whether the receiver would grant a vote in this term (thesis 9.6).
    PreVote(VoteRequest),
    /// The reply to a pre-vote, which changes no state at the voter.
    PreVoteReply(VoteReply),
    /// `RequestVote` (figure 2).
    Vote(VoteRequest),
    /// The result of `RequestVote`.
    VoteReply(VoteReply),
    /// `AppendEntries` (figure 2); without entries it is a heartbeat.
    Append(Append<'a>),
    /// The result of `AppendEntries`.
    AppendReply(AppendReply),
    /// A follower's request for a read index (thesis 6.4).
    ReadRequest(ReadRequest),
    /// The read index, sent once a quorum has confirmed the leader.
    ReadReply(ReadReply),
    /// `InstallSnapshot` (section 7): a piece of a snapshot.
    Chunk(Chunk<'a>),
    /// The result of `InstallSnapshot`.
    ChunkReply(ChunkReply),
    /// The leader's order to a voter to campaign immediately (thesis 3.10).
    TimeoutNow(TimeoutNow),
    /// What one member's program tells another's. The protocol does not act on it.
    Signal(Signal),
    /// A candidate's request for the entries that it lacks.
    Ask(Ask),
    /// The reply to an ask.
    Lend(Lend<'a>),
    /// A leader's request for a promise not to vote, or a voter's grant (thesis 6.4.1).
    Promise(Promise),
    /// A committed index that the receiver has acknowledged. It exposes a stale copy of a member.
    Reminder(Index),
    /// A client's request.
    Request(Request<'a>),
    /// The reply to a client.
    Reply(Reply<'a>),
}

/// An operator's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Admin {
    /// Changes the members. Only the leader accepts it, and replies once the change is complete.
    Change(Change),
    /// Transfers leadership to this node, or to the most up-to-date voter.
    Transfer(Option<NodeId>),
    /// Asks for the receiver's current configuration. Any node replies immediately.
    Members,
    /// Tells the receiver to abandon this epoch, and start a new cluster alone from its data.
    FoundAlone(Epoch),
    /// Switches the cluster to wide sessions, after which no earlier version can be a member. Only
    /// the leader accepts it, and answers as for a change.
    Upgrade,
}

/// The answer to an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum AdminAnswer<'a> {
    /// The change is complete. The index of the configuration entry is its version.
    Changed(Index),
    /// The members have not changed.
    NotChanged(ChangeError),
    /// Leadership is being transferred to this node.
    Transferring(NodeId),
    /// Leadership has not been transferred.
    NotTransferred(TransferError),
    /// The current configuration.
    Members {
        /// The index of the configuration entry; zero if there is none.
        version: Index,
        /// Whether that entry is committed.
        is_committed: bool,
        /// The [encoded members](Members); empty if there is no configuration.
        #[serde(borrow, with = "crate::bytes")]
        members: &'a [u8],
    },
    /// The node has started a new cluster alone.
    Founded {
        /// Its epoch.
        epoch: Epoch,
        /// Its first configuration entry, which follows the whole old log.
        last: EntryId,
    },
    /// The node has not started a new cluster.
    NotFounded(FoundAloneError),
}

impl Message<'_> {
    /// The sender's term, or the term that it requests; `None` for messages that never raise the
    /// receiver's term.
    pub(crate) const fn term(&self) -> Option<Term> {
        Some(match self {
            Self::PreVote(request) | Self::Vote(request) => request.term,
            Self::PreVoteReply(reply) | Self::VoteReply(reply) => reply.term,
            Self::Append(append) => append.term,
            Self::AppendReply(reply) => reply.term,
            Self::ReadRequest(request) => request.term,
            Self::ReadReply(reply) => reply.term,
            Self::Chunk(chunk) => chunk.term,
            Self::ChunkReply(reply) => reply.term,
            Self::TimeoutNow(order) => order.term,
            Self::Hello(_)
            | Self::HelloReply(_)
            | Self::Boot(_)
            | Self::BootReply(_)
            | Self::Signal(_)
            | Self::Ask(_)
            | Self::Lend(_)
            | Self::Promise(_)
            | Self::Reminder(_)
            | Self::Request(_)
            | Self::Reply(_) => return None,
        })
    }
}

/// A request for a node's standing. Only a reply with the current nonce counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Hello {
    /// Echoed in the reply.
    pub nonce: Nonce,
    /// A hash of the sender's initial id list.
    pub ids: Nonce,
    /// The sender's datagram and log sizes.
    pub sizes: Sizes,
    /// Zeros that make the request as long as its reply, to prevent traffic amplification.
    pub padding: [u8; HELLO_PADDING],
}

/// The length of a hello's padding, in bytes.
pub const HELLO_PADDING: usize = 28;

/// The reply to a [`Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HelloReply {
    /// The nonce of the hello.
    pub nonce: Nonce,
    /// The sender's standing.
    pub standing: Standing,
    /// The sender's datagram and log sizes.
    pub sizes: Sizes,
    /// The sender's address, if configured.
    pub address: Address,
}

/// Whether a node is in an epoch, and in which.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Standing {
    /// It has joined no epoch and holds no data.
    Blank,
    /// It has joined an epoch.
    In {
        /// The epoch.
        epoch: Epoch,
        /// Whether it knows of too few live members for a quorum.
        hopeless: bool,
        /// Its leader, if known.
        leader: Option<NodeId>,
    },
    /// It was started with a different id list, so the two nodes are not one cluster.
    OtherIds,
    /// It is blank and configured for the cluster's first start, so a majority of such nodes may
    /// form the cluster.
    FirstStart,
}

impl Standing {
    /// Its epoch, which is zero if it is blank; `None` if it did not report one.
    pub(crate) const fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Blank | Self::FirstStart => Some(Epoch(0)),
            Self::In { epoch, .. } => Some(*epoch),
            Self::OtherIds => None,
        }
    }
}

/// The reply to a boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct BootReply {
    /// The epoch that the proposed members would form.
    pub epoch: Epoch,
    /// Whether the sender accepts: it is still blank, and the proposal lists it.
    pub accepted: bool,
}

/// The arguments of `RequestVote` (figure 2) that are not in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct VoteRequest {
    /// The term that the candidate wants to lead.
    pub term: Term,
    /// The candidate's last entry.
    pub last: EntryId,
    /// Whether the leader told the candidate to campaign. If so, even voters that hear the leader
    /// may grant the vote (thesis 4.2.3).
    pub is_transfer: bool,
}

/// The result of a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct VoteReply {
    /// The voter's term.
    pub term: Term,
    /// The requested term. A grant counts only for that term.
    pub asked: Term,
    /// Whether the vote is granted.
    pub granted: bool,
}

/// The arguments of `AppendEntries` (figure 2) that are not in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Append<'a> {
    /// The leader's term.
    pub term: Term,
    /// The entry before the first one sent.
    pub prev: EntryId,
    /// The leader's commit index.
    pub commit: Index,
    /// Every member holds the log up to here; never above `commit`.
    pub replicated_on_all: Index,
    /// Consecutive encoded entries. They are validated only when the log appends them.
    pub run: &'a [u8],
}

/// The result of an append. It is self-contained, so delayed duplicates are harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AppendReply {
    /// The follower's term.
    pub term: Term,
    /// The datagram number of the append.
    pub echo: u64,
    /// The outcome.
    pub outcome: AppendOutcome,
}

/// The outcome of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum AppendOutcome {
    /// The follower's log durably matches the leader's up to here.
    Matched(Index),
    /// Like `Matched`, but the follower knows a higher commit index than the leader has reported.
    Committed {
        /// The logs durably match up to here.
        matched: Index,
        /// The follower's commit index, capped at `matched`.
        committed: Index,
    },
    /// The follower lacks the entry before the first one sent. The logs may match at this entry or
    /// earlier (section 5.3).
    Mismatch(EntryId),
    /// The append's term is older than the follower's, so it was ignored.
    Stale,
}

/// The arguments of `InstallSnapshot` (section 7) that are not in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Chunk<'a> {
    /// The leader's term, which distinguishes transfers of one snapshot by different leaders.
    pub term: Term,
    /// The snapshot that it belongs to.
    pub name: SnapshotName,
    /// The size of every chunk except the last.
    pub chunk_bytes: u16,
    /// The number of the chunk, from zero.
    pub number: u32,
    /// The data, whose length must match the chunk's position exactly.
    pub bytes: &'a [u8],
}

impl Chunk<'_> {
    /// The maximum size of a chunk without its data.
    pub(crate) const FIELDS_MAX: usize = 4 * varint::MAX_BYTES + 4 + 3 + 5;
}

/// The result of a chunk. It is self-contained, so delayed duplicates are harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ChunkReply {
    /// The follower's term.
    pub term: Term,
    /// The datagram number of the newest chunk received.
    pub echo: u64,
    /// The snapshot's last entry, which identifies it.
    pub last: Index,
    /// The outcome.
    pub outcome: ChunkOutcome,
}

/// A leader's order to campaign. A stale copy is recognised by its datagram number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TimeoutNow {
    /// The leader's term.
    pub term: Term,
    /// Whether the voter must campaign although it has declined, since the leader cannot go on.
    pub insists: bool,
}

/// How much of a snapshot a follower has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ChunkOutcome {
    /// The follower has staged some chunks.
    Taken {
        /// The first missing chunk.
        upto: u32,
        /// A bitmap of the chunks received. The lowest bit represents `upto`, so it is zero.
        taken: u64,
    },
    /// The snapshot or its member list exceeds the follower's capacity, and was discarded.
    TooLarge,
}

/// A follower's request for a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ReadRequest {
    /// The follower's term.
    pub term: Term,
    /// Drawn when the follower's process started, so that replies to an earlier process are
    /// ignored.
    pub nonce: Nonce,
}

/// The reply to a [`ReadRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ReadReply {
    /// The leader's term.
    pub term: Term,
    /// The datagram number of the request.
    pub echo: u64,
    /// The nonce of the request.
    pub nonce: Nonce,
    /// The read index. The read is linearizable once this entry is applied.
    pub index: Index,
}

/// What a member's program supports, or asks another's for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Signal {
    /// Asks for the highest command level that the receiver supports, and tells the sender's.
    LevelQuestion(u8),
    /// The highest command level that the sender supports.
    LevelAnswer(u8),
    /// Asks whether the receiver applies long commands.
    LongQuestion,
    /// The sender applies long commands.
    LongAnswer,
    /// Asks the leader to announce commits without waiting for its next append.
    CommitRequest,
    /// Asks whether the receiver applies wide sessions.
    WideQuestion,
    /// The sender applies wide sessions.
    WideAnswer,
}

/// A candidate's request for entries, to a voter that has refused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ask {
    /// The term that it is campaigning for.
    pub term: Term,
    /// Its last entry.
    pub last: EntryId,
    /// It needs the entries after this one.
    pub at: EntryId,
}

/// The reply to an [`Ask`]. To a pre-candidate it is a grant, which may name a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lend<'a> {
    /// The term of the request.
    pub term: Term,
    /// The last entry of the request.
    pub last: EntryId,
    /// The entry before `run`, or `None` if nothing is lent. With an empty `run`, a hint where the
    /// logs may match.
    pub prev: Option<EntryId>,
    /// The entries, as in an append.
    pub run: &'a [u8],
}

impl Lend<'_> {
    /// A grant that names a committed entry.
    pub(crate) fn with_committed(term: Term, committed: EntryId) -> Self {
        Self { term, last: EntryId::default(), prev: Some(committed), run: &[] }
    }

    /// The entry that such a grant names. A loan to an empty log has the same `last`, but begins
    /// after index 0.
    pub(crate) fn committed(&self) -> Option<EntryId> {
        self.prev.filter(|_| self.last == EntryId::default())
    }
}

/// A leader's request for a promise, or a voter's grant, which echoes the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Promise {
    /// Whether this is the grant.
    pub is_grant: bool,
    /// The leader's term.
    pub term: Term,
    /// The leader's clock when it asked.
    pub asked_at: Ticks,
    /// How long the promise must last; zero if the leader does not know the length of its ticks.
    pub microseconds: u64,
}

impl Promise {
    /// The grant, if a voter whose promises last `microseconds` can meet the request.
    pub(crate) fn grant(self, microseconds: u64) -> Option<Self> {
        (microseconds >= self.microseconds).then_some(Self { is_grant: true, ..self })
    }
}

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Request<'a> {
    /// What the client asks for.
    #[serde(borrow)]
    pub want: Want<'a>,
    /// Zeros that make the request as long as the longest reply that the client expects. A reply is
    /// never longer than its request, to prevent traffic amplification. In a status request, a
    /// leading 1 asks for all of the [`Status`](crate::Status).
    #[serde(with = "crate::bytes")]
    pub padding: &'a [u8],
}

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Want<'a> {
    /// A new session (thesis 6.3).
    Open,
    /// A command, which takes effect once even if it is sent several times.
    Command {
        /// The session it belongs to.
        session: SessionId,
        /// The command's number within the session, counting from 1.
        sequence: u64,
        /// The postcard bytes of the state machine's command.
        #[serde(with = "crate::bytes")]
        command: &'a [u8],
    },
    /// A linearizable read.
    Query {
        /// The postcard bytes of the state machine's query.
        #[serde(with = "crate::bytes")]
        query: &'a [u8],
    },
    /// The node's status, which any node returns immediately.
    Status,
    /// The status of the node's peers by ascending id, as many as fit a reply of the request's
    /// length.
    Peers {
        /// The number of peers to skip.
        first: u8,
    },
    /// An operator's request.
    Admin(Admin),
}

/// The reply to a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Reply<'a> {
    /// The datagram number of the request.
    pub echo: u64,
    /// The node that answers.
    pub from: NodeId,
    /// The answer.
    #[serde(borrow)]
    pub answer: Answer<'a>,
}

/// A node's answer to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Answer<'a> {
    /// The session is open.
    Opened(SessionId),
    /// The command is committed and applied.
    Applied {
        /// The entry that holds the command. If it was sent several times, the one that took
        /// effect.
        entry: EntryId,
        /// The postcard bytes of the state machine's response.
        #[serde(with = "crate::bytes")]
        response: &'a [u8],
    },
    /// The query is answered.
    Answered {
        /// The last entry applied when the query ran.
        index: Index,
        /// The postcard bytes of the state machine's answer.
        #[serde(with = "crate::bytes")]
        answer: &'a [u8],
    },
    /// The postcard bytes of the node's [`Status`](crate::Status). It stays encoded because it is
    /// larger than all other messages together.
    Status(#[serde(with = "crate::bytes")] &'a [u8]),
    /// This node is not the leader; contains the leader's id, if known. Nothing happened.
    NotLeader(Option<NodeId>),
    /// The node cannot accept another request now. Nothing happened; retry later.
    Busy,
    /// The command's outcome is unknown. Resend it in the same session.
    Unknown,
    /// The session has ended, or has forgotten the command. Its outcome is unknown.
    SessionExpired,
    /// The request can never be served. Nothing happened.
    Refused(Refusal),
    /// One page of the node's peers.
    Peers {
        /// The number of peers skipped.
        first: u8,
        /// The total number of peers.
        total: u8,
        /// The bytes of a [`PeerPage`](crate::PeerPage).
        #[serde(with = "crate::bytes")]
        peers: &'a [u8],
    },
    /// The answer to an operator's request.
    Admin(#[serde(borrow)] AdminAnswer<'a>),
    /// The session is open, and has lanes.
    OpenedWide(SessionId),
}

/// Why a request is permanently refused. Nothing happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refusal {
    /// The state machine cannot decode the command or query.
    Malformed,
    /// The command exceeds this many bytes, the most that an entry can hold.
    TooLarge(u32),
    /// The reply would be longer than the request. Pad the request to this many bytes.
    AnswerLongerThanRequest(u32),
}
