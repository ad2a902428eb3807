//! The handwritten codecs must agree with the derived ones, which define the format.

extern crate std;

use std::vec::Vec;

use super::body::{self, Kind};
use super::reply::read_session_reply;
use super::writer::Writer;
use crate::admin::Change;
use crate::configuration::Address;
use crate::encode::derived;
use crate::message::{
    Admin, Answer, Ask, BootReply, HELLO_PADDING, Hello, HelloReply, Lend, Message, Promise,
    Refusal, Reply, Request, Signal, Standing, Want,
};
use crate::sizes::{LogSize, Sizes};
use crate::types::{
    EntryId, Epoch, Incarnation, Index, MemberId, NodeId, Nonce, SessionId, Term, Ticks,
};

#[test]
fn handwritten_bodies_are_those_that_serde_derives() {
    for message in samples() {
        assert_eq!(read_derived(message.kind(), &bytes_of(&message)), Some(message));
    }
}

#[test]
fn the_rare_messages_have_the_bytes_of_the_specification() {
    let (term, last) = (Term(3), EntryId { term: Term(2), index: Index(9) });
    let at = EntryId { term: Term(1), index: Index(4) };
    let promise = Promise { is_grant: true, term, asked_at: Ticks(7), microseconds: 300 };
    let vectors: [(_, _, &[u8]); _] = [
        (Message::Signal(Signal::LevelQuestion(4)), 18, &[0, 4]),
        (Message::Signal(Signal::LevelAnswer(3)), 18, &[1, 3]),
        (Message::Signal(Signal::LongQuestion), 18, &[2]),
        (Message::Signal(Signal::LongAnswer), 18, &[3]),
        (Message::Signal(Signal::CommitRequest), 18, &[4]),
        (Message::Ask(Ask { term, last, at }), 19, &[3, 2, 9, 1, 4]),
        (Message::Lend(Lend { term, last, prev: None, run: &[] }), 20, &[3, 2, 9, 0]),
        (Message::Lend(Lend { term, last, prev: Some(at), run: &[8] }), 20, &[3, 2, 9, 1, 1, 4, 8]),
        (Message::Promise(promise), 21, &[1, 3, 7, 0xac, 2]),
        (Message::Reminder(Index(300)), 22, &[0xac, 2]),
    ];
    for (message, code, bytes) in vectors {
        assert_eq!((message.kind().code(), &*bytes_of(&message)), (code, bytes));
        assert_eq!(body::read(message.kind(), bytes), Ok(message));
        each_mutation(bytes, |body| {
            if let Ok(read) = body::read(message.kind(), body) {
                assert_eq!(bytes_of(&read), body, "{read:?} has a second encoding");
            }
        });
    }
}

#[test]
fn handwritten_decoders_accept_exactly_what_derived_ones_do() {
    for message in samples() {
        let (kind, bytes) = (message.kind(), bytes_of(&message));
        let check = |body: &[u8]| {
            assert_eq!(body::read(kind, body).ok(), read_derived(kind, body), "{kind:?} {body:?}");
        };
        each_mutation(&bytes, check);
    }
}

#[test]
fn replies_to_sessions_are_decoded_exactly_as_the_derived_decoder_does() {
    let entry = EntryId { term: Term(3), index: Index(70_000) };
    let answers = [
        Answer::Opened(SessionId(300)),
        Answer::Applied { entry, response: b"yes" },
        Answer::Answered { index: entry.index, answer: b"no" },
        Answer::NotLeader(None),
        Answer::NotLeader(Some(NodeId(u32::MAX))),
        Answer::Busy,
        Answer::Unknown,
        Answer::SessionExpired,
        Answer::Refused(Refusal::Malformed),
        Answer::Refused(Refusal::TooLarge(u32::MAX)),
        Answer::Refused(Refusal::AnswerLongerThanRequest(200)),
    ];
    // Its callers never ask for a wide session.
    let is_for_session = |reply: &Reply<'_>| {
        !matches!(
            reply.answer,
            Answer::Status(_) | Answer::Peers { .. } | Answer::Admin(_) | Answer::OpenedWide(_)
        )
    };
    for answer in answers {
        let reply = Reply { echo: 500, from: NodeId(2), answer };
        let bytes = bytes_of(&Message::Reply(reply));
        assert_eq!(read_session_reply(&bytes), Some(reply));
        each_mutation(&bytes, |body| {
            assert_eq!(read_session_reply(body), derived(body).filter(is_for_session), "{body:?}");
        });
    }
}

fn each_mutation(bytes: &[u8], check: impl Fn(&[u8])) {
    for at in 0..=bytes.len() {
        let (before, after) = bytes.split_at(at);
        check(before);
        for byte in 0..=u8::MAX {
            let rest = after.get(1..).unwrap_or_default();
            check(&[before, &[byte], after].concat());
            check(&[before, &[byte], rest].concat());
            // An overlong varint, if the byte has its top bit set.
            check(&[before, &[byte, 0], rest].concat());
        }
    }
}

fn bytes_of(message: &Message<'_>) -> Vec<u8> {
    let mut space = [0; 128];
    let mut writer = Writer::new(&mut space);
    body::write(message, &mut writer).unwrap();
    let length = writer.written();
    space[..length].to_vec()
}

fn read_derived(kind: Kind, body: &[u8]) -> Option<Message<'_>> {
    match kind {
        Kind::Hello => derived(body).map(Message::Hello),
        Kind::HelloReply => derived(body).map(Message::HelloReply),
        Kind::BootReply => derived(body).map(Message::BootReply),
        Kind::Request => derived(body).map(Message::Request),
        _ => panic!("{kind:?} has no derived form"),
    }
}

/// Every variant, with the largest numbers, so that a changed byte makes them overflow.
fn samples() -> Vec<Message<'static>> {
    let (id, nonce, epoch) = (NodeId(u32::MAX), Nonce(0x0102_0304_0506_0708), Epoch(9 << 56 | 1));
    let sizes = Sizes { datagram: u16::MAX, log: LogSize::new(1 << 24, 16) };
    let address = Address::new(&[7; Address::MAX_BYTES]).unwrap();
    let member = MemberId { id, incarnation: Incarnation(11) };
    let standings = [
        Standing::Blank,
        Standing::In { epoch, hopeless: true, leader: None },
        Standing::In { epoch, hopeless: false, leader: Some(id) },
        Standing::OtherIds,
        Standing::FirstStart,
    ];
    let wants = [
        Want::Open,
        Want::Command { session: SessionId(u64::MAX), sequence: 300, command: b"abc" },
        Want::Query { query: b"de" },
        Want::Status,
        Want::Peers { first: 200 },
        Want::Admin(Admin::Change(Change::Add { member, sizes, address, is_voter: true })),
        Want::Admin(Admin::Change(Change::Remove(id))),
        Want::Admin(Admin::Change(Change::Promote(id))),
        Want::Admin(Admin::Change(Change::Demote(id))),
        Want::Admin(Admin::Transfer(None)),
        Want::Admin(Admin::Transfer(Some(id))),
        Want::Admin(Admin::Members),
        Want::Admin(Admin::FoundAlone(epoch)),
    ];
    let hello =
        Hello { nonce, ids: Nonce(3), sizes: Sizes::witness(256), padding: [0; HELLO_PADDING] };
    let mut samples =
        std::vec![Message::Hello(hello), Message::BootReply(BootReply { epoch, accepted: true })];
    let reply = |standing| Message::HelloReply(HelloReply { nonce, standing, sizes, address });
    samples.extend(standings.map(reply));
    samples.extend(wants.map(|want| Message::Request(Request { want, padding: &[0; 3] })));
    samples
}
