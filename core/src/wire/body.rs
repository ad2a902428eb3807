//! Message bodies, all in postcard format. Those that a member reads are decoded by hand, which
//! takes a fraction of the derived code's flash and instructions.

use super::DecodeError;
use super::reader::Reader;
use super::request::read_request;
use super::writer::Writer;
use crate::configuration::Members;
use crate::encode::derived;
use crate::message::{
    Append, AppendOutcome, AppendReply, Ask, BootReply, Chunk, ChunkOutcome, ChunkReply, Hello,
    HelloReply, Lend, Message, Promise, ReadReply, ReadRequest, Signal, Standing, TimeoutNow,
    VoteReply, VoteRequest,
};
use crate::sizes::Sizes;
use crate::snapshot::SnapshotName;
use crate::types::{EntryId, Epoch, Index, Term, Ticks};

macro_rules! kinds {
    ($($name:ident = $code:literal,)*) => {
        /// The message type of a body.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind { $($name),* }

        impl Kind {
            pub(crate) const fn code(self) -> u8 {
                match self { $(Self::$name => $code),* }
            }

            pub(crate) const fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    _ => None,
                }
            }
        }

        impl Message<'_> {
            pub(crate) const fn kind(&self) -> Kind {
                match self { $(Message::$name(_) => Kind::$name),* }
            }
        }
    };
}

kinds! {
    Hello = 1,
    HelloReply = 2,
    Boot = 3,
    BootReply = 4,
    PreVote = 5,
    PreVoteReply = 6,
    Vote = 7,
    VoteReply = 8,
    Append = 9,
    AppendReply = 10,
    ReadRequest = 11,
    ReadReply = 12,
    Request = 13,
    Reply = 14,
    Chunk = 15,
    ChunkReply = 16,
    TimeoutNow = 17,
    Signal = 18,
    Ask = 19,
    Lend = 20,
    Promise = 21,
    Reminder = 22,
}

pub(crate) fn write(message: &Message<'_>, writer: &mut Writer<'_>) -> Option<()> {
    match message {
        Message::Request(request) => writer.postcard(request),
        Message::Reply(reply) => writer.postcard(reply),
        _ => write_to_peer(message, writer),
    }
}

/// Like [`write`], but only for messages between members, so that it links no client's code.
pub(crate) fn write_to_peer(message: &Message<'_>, writer: &mut Writer<'_>) -> Option<()> {
    match message {
        Message::Hello(hello) => {
            writer.fixed(hello.nonce.0)?;
            writer.fixed(hello.ids.0)?;
            write_sizes(hello.sizes, writer)?;
            writer.put(&hello.padding)
        }
        Message::HelloReply(reply) => write_hello_reply(reply, writer),
        Message::Boot(members) => writer.put(members.bytes()),
        Message::BootReply(reply) => {
            writer.fixed(reply.epoch.0)?;
            writer.byte(u8::from(reply.accepted))
        }
        Message::PreVote(request) | Message::Vote(request) => {
            writer.varint(request.term.0)?;
            write_entry_id(request.last, writer)?;
            writer.byte(u8::from(request.is_transfer))
        }
        Message::PreVoteReply(reply) | Message::VoteReply(reply) => write_vote_reply(reply, writer),
        Message::Append(append) => write_append(append, writer),
        Message::AppendReply(reply) => write_append_reply(reply, writer),
        Message::ReadRequest(request) => {
            writer.varint(request.term.0)?;
            writer.fixed(request.nonce.0)
        }
        Message::ReadReply(reply) => {
            writer.varint(reply.term.0)?;
            writer.varint(reply.echo)?;
            writer.fixed(reply.nonce.0)?;
            writer.varint(reply.index.0)
        }
        Message::Chunk(chunk) => {
            write_chunk_head(chunk, writer)?;
            writer.put(chunk.bytes)
        }
        Message::ChunkReply(reply) => {
            writer.varint(reply.term.0)?;
            writer.varint(reply.echo)?;
            writer.varint(reply.last.0)?;
            match reply.outcome {
                ChunkOutcome::Taken { upto, taken } => {
                    writer.byte(0)?;
                    writer.varint(u64::from(upto))?;
                    writer.fixed(taken)
                }
                ChunkOutcome::TooLarge => writer.byte(1),
            }
        }
        Message::TimeoutNow(order) => {
            writer.varint(order.term.0)?;
            if order.insists { writer.byte(1) } else { Some(()) }
        }
        Message::Signal(signal) => write_signal(*signal, writer),
        Message::Ask(ask) => write_ask(ask, writer),
        Message::Lend(lend) => write_lend(lend, writer),
        Message::Promise(promise) => write_promise(promise, writer),
        Message::Reminder(index) => writer.varint(index.0),
        Message::Request(_) | Message::Reply(_) => None,
    }
}

fn write_signal(signal: Signal, writer: &mut Writer<'_>) -> Option<()> {
    let (code, level) = match signal {
        Signal::LevelQuestion(level) => (0, Some(level)),
        Signal::LevelAnswer(level) => (1, Some(level)),
        Signal::LongQuestion => (2, None),
        Signal::LongAnswer => (3, None),
        Signal::CommitRequest => (4, None),
        Signal::WideQuestion => (5, None),
        Signal::WideAnswer => (6, None),
    };
    writer.byte(code)?;
    level.map_or(Some(()), |level| writer.byte(level))
}

fn write_hello_reply(reply: &HelloReply, writer: &mut Writer<'_>) -> Option<()> {
    writer.fixed(reply.nonce.0)?;
    match reply.standing {
        Standing::Blank => writer.byte(0)?,
        Standing::In { epoch, hopeless, leader } => {
            writer.byte(1)?;
            writer.fixed(epoch.0)?;
            writer.byte(u8::from(hopeless))?;
            writer.byte(u8::from(leader.is_some()))?;
            if let Some(leader) = leader {
                writer.varint(u64::from(leader.0))?;
            }
        }
        Standing::OtherIds => writer.byte(2)?,
        Standing::FirstStart => writer.byte(3)?,
    }
    write_sizes(reply.sizes, writer)?;
    let address = reply.address.as_bytes();
    writer.varint(u64::try_from(address.len()).ok()?)?;
    writer.put(address)
}

fn write_sizes(sizes: Sizes, writer: &mut Writer<'_>) -> Option<()> {
    let (bytes, slots) = sizes.log.code();
    writer.varint(u64::from(sizes.datagram))?;
    writer.varint(u64::from(bytes))?;
    writer.byte(slots)
}

pub(crate) fn write_vote_reply(reply: &VoteReply, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(reply.term.0)?;
    writer.varint(reply.asked.0)?;
    writer.byte(u8::from(reply.granted))
}

/// `replicated_on_all` is encoded as its distance below `commit`, which takes one byte in a healthy
/// cluster.
#[cfg_attr(target_pointer_width = "64", inline(always))]
pub(crate) fn write_append(append: &Append<'_>, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(append.term.0)?;
    write_entry_id(append.prev, writer)?;
    writer.varint(append.commit.0)?;
    writer.varint(append.commit.since(append.replicated_on_all))?;
    writer.put(append.run)
}

#[cfg_attr(target_pointer_width = "64", inline(always))]
pub(crate) fn write_append_reply(reply: &AppendReply, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(reply.term.0)?;
    writer.varint(reply.echo)?;
    match reply.outcome {
        AppendOutcome::Matched(index) => {
            writer.byte(0)?;
            writer.varint(index.0)
        }
        AppendOutcome::Mismatch(hint) => {
            writer.byte(1)?;
            write_entry_id(hint, writer)
        }
        AppendOutcome::Stale => writer.byte(2),
        AppendOutcome::Committed { matched, committed } => {
            writer.byte(3)?;
            writer.varint(matched.0)?;
            writer.varint(matched.since(committed))
        }
    }
}

/// Writes a chunk's fields without its data, which follows them.
pub(crate) fn write_chunk_head(chunk: &Chunk<'_>, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(chunk.term.0)?;
    write_entry_id(chunk.name.last, writer)?;
    writer.varint(chunk.name.length)?;
    writer.put(&chunk.name.checksum.to_le_bytes())?;
    writer.varint(u64::from(chunk.chunk_bytes))?;
    writer.varint(u64::from(chunk.number))
}

pub(crate) fn write_ask(ask: &Ask, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(ask.term.0)?;
    write_entry_id(ask.last, writer)?;
    write_entry_id(ask.at, writer)
}

pub(crate) fn write_lend(lend: &Lend<'_>, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(lend.term.0)?;
    write_entry_id(lend.last, writer)?;
    writer.byte(u8::from(lend.prev.is_some()))?;
    match lend.prev {
        None => Some(()),
        Some(prev) => {
            write_entry_id(prev, writer)?;
            writer.put(lend.run)
        }
    }
}

pub(crate) fn write_promise(promise: &Promise, writer: &mut Writer<'_>) -> Option<()> {
    writer.byte(u8::from(promise.is_grant))?;
    writer.varint(promise.term.0)?;
    writer.varint(promise.asked_at.0)?;
    writer.varint(promise.microseconds)
}

#[cfg_attr(target_pointer_width = "64", inline)]
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
fn write_entry_id(id: EntryId, writer: &mut Writer<'_>) -> Option<()> {
    writer.varint(id.term.0)?;
    writer.varint(id.index.0)
}

pub(crate) fn read(kind: Kind, body: &[u8]) -> Result<Message<'_>, DecodeError> {
    match kind {
        Kind::Reply => derived(body).map(Message::Reply).ok_or(DecodeError::Body),
        _ => read_for_member(kind, body),
    }
}

/// Like [`read`], but refuses replies to clients, so that it links no client's code.
pub(crate) fn read_for_member(kind: Kind, body: &[u8]) -> Result<Message<'_>, DecodeError> {
    let message = match kind {
        Kind::Append => read_append(body).map(Message::Append),
        Kind::AppendReply => read_append_reply(body).map(Message::AppendReply),
        Kind::Hello => read_hello(body).map(Message::Hello),
        Kind::HelloReply => read_hello_reply(body).map(Message::HelloReply),
        Kind::Boot => Members::parse(body).map(Message::Boot),
        Kind::BootReply => read_boot_reply(body).map(Message::BootReply),
        Kind::PreVote => read_vote_request(body).map(Message::PreVote),
        Kind::PreVoteReply => read_vote_reply(body).map(Message::PreVoteReply),
        Kind::Vote => read_vote_request(body).map(Message::Vote),
        Kind::VoteReply => read_vote_reply(body).map(Message::VoteReply),
        Kind::ReadRequest => read_read_request(body).map(Message::ReadRequest),
        Kind::ReadReply => read_read_reply(body).map(Message::ReadReply),
        Kind::Chunk => read_chunk(body).map(Message::Chunk),
        Kind::ChunkReply => read_chunk_reply(body).map(Message::ChunkReply),
        Kind::TimeoutNow => read_timeout_now(body).map(Message::TimeoutNow),
        Kind::Request => read_request(body).map(Message::Request),
        Kind::Signal => read_signal(body).map(Message::Signal),
        Kind::Ask => read_ask(body).map(Message::Ask),
        Kind::Lend => read_lend(body).map(Message::Lend),
        Kind::Promise => read_promise(body).map(Message::Promise),
        Kind::Reminder => read_reminder(body).map(Message::Reminder),
        Kind::Reply => None,
    };
    message.ok_or(DecodeError::Body)
}

#[cfg_attr(target_pointer_width = "64", inline(always))]
pub(crate) fn read_append(body: &[u8]) -> Option<Append<'_>> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let prev = reader.entry_id()?;
    let commit = Index(reader.varint()?);
    let replicated_on_all = Index(commit.0.checked_sub(reader.varint()?)?);
    Some(Append { term, prev, commit, replicated_on_all, run: reader.0 })
}

#[cfg_attr(target_pointer_width = "64", inline(always))]
pub(crate) fn read_append_reply(body: &[u8]) -> Option<AppendReply> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let echo = reader.varint()?;
    let outcome = match reader.byte()? {
        0 => AppendOutcome::Matched(Index(reader.varint()?)),
        1 => AppendOutcome::Mismatch(reader.entry_id()?),
        2 => AppendOutcome::Stale,
        3 => {
            let matched = Index(reader.varint()?);
            let committed = Index(matched.0.checked_sub(reader.varint()?)?);
            AppendOutcome::Committed { matched, committed }
        }
        _ => return None,
    };
    reader.end(AppendReply { term, echo, outcome })
}

pub(crate) fn read_hello(body: &[u8]) -> Option<Hello> {
    let mut reader = Reader(body);
    let (nonce, ids, sizes) = (reader.nonce()?, reader.nonce()?, reader.sizes()?);
    let padding = reader.bytes()?;
    reader.end(Hello { nonce, ids, sizes, padding })
}

pub(crate) fn read_hello_reply(body: &[u8]) -> Option<HelloReply> {
    let mut reader = Reader(body);
    let nonce = reader.nonce()?;
    let standing = match reader.byte()? {
        0 => Standing::Blank,
        1 => Standing::In {
            epoch: Epoch(reader.fixed()?),
            hopeless: reader.flag()?,
            leader: reader.optional_id()?,
        },
        2 => Standing::OtherIds,
        3 => Standing::FirstStart,
        _ => return None,
    };
    let (sizes, address) = (reader.sizes()?, reader.address()?);
    reader.end(HelloReply { nonce, standing, sizes, address })
}

fn read_boot_reply(body: &[u8]) -> Option<BootReply> {
    let mut reader = Reader(body);
    let (epoch, accepted) = (Epoch(reader.fixed()?), reader.flag()?);
    reader.end(BootReply { epoch, accepted })
}

const fn read_signal(body: &[u8]) -> Option<Signal> {
    Some(match *body {
        [0, level] => Signal::LevelQuestion(level),
        [1, level] => Signal::LevelAnswer(level),
        [2] => Signal::LongQuestion,
        [3] => Signal::LongAnswer,
        [4] => Signal::CommitRequest,
        [5] => Signal::WideQuestion,
        [6] => Signal::WideAnswer,
        _ => return None,
    })
}

pub(crate) fn read_ask(body: &[u8]) -> Option<Ask> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let last = reader.entry_id()?;
    let at = reader.entry_id()?;
    reader.end(Ask { term, last, at })
}

fn read_lend(body: &[u8]) -> Option<Lend<'_>> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let last = reader.entry_id()?;
    if reader.flag()? {
        let prev = Some(reader.entry_id()?);
        return Some(Lend { term, last, prev, run: reader.0 });
    }
    reader.end(Lend { term, last, prev: None, run: &[] })
}

pub(crate) fn read_promise(body: &[u8]) -> Option<Promise> {
    let mut reader = Reader(body);
    let is_grant = reader.flag()?;
    let term = Term(reader.varint()?);
    let asked_at = Ticks(reader.varint()?);
    let microseconds = reader.varint()?;
    reader.end(Promise { is_grant, term, asked_at, microseconds })
}

fn read_reminder(body: &[u8]) -> Option<Index> {
    let mut reader = Reader(body);
    let index = Index(reader.varint()?);
    reader.end(index)
}

pub(crate) fn read_vote_request(body: &[u8]) -> Option<VoteRequest> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let last = reader.entry_id()?;
    let is_transfer = reader.flag()?;
    reader.end(VoteRequest { term, last, is_transfer })
}

fn read_timeout_now(body: &[u8]) -> Option<TimeoutNow> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let insists = reader.0 == [1];
    (insists || reader.0.is_empty()).then_some(TimeoutNow { term, insists })
}

fn read_vote_reply(body: &[u8]) -> Option<VoteReply> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let asked = Term(reader.varint()?);
    let granted = reader.flag()?;
    reader.end(VoteReply { term, asked, granted })
}

fn read_read_request(body: &[u8]) -> Option<ReadRequest> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let nonce = reader.nonce()?;
    reader.end(ReadRequest { term, nonce })
}

fn read_read_reply(body: &[u8]) -> Option<ReadReply> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let echo = reader.varint()?;
    let nonce = reader.nonce()?;
    let index = Index(reader.varint()?);
    reader.end(ReadReply { term, echo, nonce, index })
}

/// A chunk's length must match its position in the snapshot exactly.
fn read_chunk(body: &[u8]) -> Option<Chunk<'_>> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let last = reader.entry_id()?;
    let length = reader.varint()?;
    let checksum = u32::from_le_bytes(reader.bytes::<4>()?);
    let name = SnapshotName { last, length, checksum };
    let chunk_bytes = u16::try_from(reader.varint()?).ok()?;
    let number = u32::try_from(reader.varint()?).ok()?;
    let bytes = reader.0;
    let (_, expected) = name.chunk_extent(chunk_bytes, number);
    let is_valid = expected > 0 && bytes.len() == expected && last.index.0 > 0;
    is_valid.then_some(Chunk { term, name, chunk_bytes, number, bytes })
}

fn read_chunk_reply(body: &[u8]) -> Option<ChunkReply> {
    let mut reader = Reader(body);
    let term = Term(reader.varint()?);
    let echo = reader.varint()?;
    let last = Index(reader.varint()?);
    let outcome = match reader.byte()? {
        0 => {
            let upto = u32::try_from(reader.varint()?).ok()?;
            let taken = reader.fixed()?;
            ChunkOutcome::Taken { upto, taken }
        }
        1 => ChunkOutcome::TooLarge,
        _ => return None,
    };
    reader.end(ChunkReply { term, echo, last, outcome })
}
