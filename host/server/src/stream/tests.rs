use coracle::internal::message::{Answer, Message, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::internal::{LANES, lane_client};
use coracle::{ClientId, ClientRequest, EntryId, Epoch, Index, NodeId, SessionId, Term};

use super::*;
use crate::addressing::loopback;
use crate::datagram::seal::FastChecksum;
use crate::platform::CLUSTER;
use crate::transfer::{Echo, Extension, Step};

const GRANT: Grant = Grant { client: ClientId(77), epoch: Epoch(5), session: SessionId(3) };

/// The first command of a lane, which pays for a reply of 140 bytes.
fn item(lane: u16, command: &[u8]) -> Item<'_> {
    let (sequence, after) = (u64::from(LANES + lane), Some((SessionId(u64::MAX), u64::MAX)));
    Item { sequence, number: 9, reply_bytes: 140, after, fragment: None, command }
}

/// Pushes the commands of these lanes, and returns their marks and the bundles.
fn send(stream: &mut Stream, lanes: u16, command_bytes: usize) -> (Vec<Mark>, Vec<Vec<u8>>) {
    let mut bundles = Vec::new();
    let keep = &mut |bundle: &[u8]| bundles.push(bundle.to_vec());
    let push = |lane| stream.push(&item(lane, &vec![7; command_bytes]), 0, Ticks(0), keep);
    let marks = (0..lanes).map(push).collect();
    stream.flush(Ticks(0), keep);
    (marks, bundles)
}

/// The requests in a bundle, if its datagram had this length.
fn unpack(bundle: &[u8], length: usize) -> (Echo, Vec<ClientRequest<'_>>) {
    let Ok((Header { number, route: Route::Client(route) }, Message::Request(request))) =
        wire::decode(bundle, &FastChecksum)
    else {
        panic!("no request");
    };
    let Extension::Step(Step::Bundle { session, count }, items) = Extension::read(&request) else {
        panic!("no bundle");
    };
    let requests =
        Requests::new(&ClientRequest { route, number, request, length }, session, count, items);
    (Echo { route, number, from: NodeId(1) }, requests.map(|(request, _)| request).collect())
}

fn receipt(numbers: &[u64]) -> Receipt {
    let mut receipt = Receipt::NONE;
    numbers.iter().for_each(|number| receipt.add(*number));
    receipt
}

#[test]
fn commands_of_every_size_arrive_as_the_requests_of_their_lanes() {
    for bytes in 0..=1055 {
        let (_, bundles) = send(&mut Stream::new(GRANT), 14, bytes);
        assert!(bytes > 88 || bundles.len() <= 3, "{bytes} bytes");
        let arrived: Vec<_> = bundles.iter().flat_map(|it| unpack(it, it.len()).1).collect();
        assert_eq!(arrived.len(), 14, "{bytes} bytes");
        for (lane, arrived) in (0..).zip(arrived) {
            let client = lane_client(GRANT.client, lane);
            let route = ClientRoute { cluster: CLUSTER, epoch: GRANT.epoch, client };
            let (sequence, command) = (u64::from(LANES + lane), &vec![7; bytes]);
            let want = Want::Command { session: GRANT.session, sequence, command };
            assert_eq!((arrived.route, arrived.number), (route, 9));
            assert_eq!((arrived.request.want, arrived.length), (want, 140));
        }
    }
}

#[test]
fn a_bundle_pays_for_its_receipt_and_for_replies_that_come_one_by_one() {
    let (_, bundles) = send(&mut Stream::new(GRANT), 6, 16);
    let [bundle] = &bundles[..] else { panic!("{} bundles", bundles.len()) };
    assert_eq!(unpack(bundle, bundle.len() / 2).1.len(), 2);

    let (mut streams, at, mut sent) = (Streams::default(), loopback(1).into(), 0);
    let (echo, requests) = unpack(bundle, bundle.len());
    let count = &mut |_, reply: &[u8]| sent += reply.len();
    assert!(streams.on_bundle(at, echo, Ticks(0), count));
    streams.flush(Ticks(0), count);
    for request in requests {
        let entry = EntryId { term: Term(1), index: Index(9) };
        let answer = Answer::Applied { entry, response: &vec![0; request.length - 51] };
        let mut buffer = [0; 1200];
        let to = Echo { route: request.route, number: request.number, ..echo };
        let reply = to.write(answer, &mut buffer).unwrap();
        assert_eq!(reply.len(), request.length);
        assert!(!streams.collect(at, reply, count), "it is not expected");
        streams.expect(request.route.client);
        assert!(streams.collect(at, reply, count));
        streams.flush(Ticks(0), count);
    }
    assert!(sent <= bundle.len(), "{sent} bytes for {}", bundle.len());
}

#[test]
fn a_receipt_covers_the_last_64_bundles() {
    let receipt = receipt(&[2, 70, 7, 68, 70, 6]);
    assert_eq!((0..80).filter(|number| receipt.has(*number)).collect::<Vec<_>>(), [7, 68, 70]);
}

#[test]
fn only_a_lost_bundle_and_the_oldest_unanswered_command_are_repeated() {
    let mut stream = Stream::new(GRANT);
    let (marks, _) = send(&mut stream, 5, 900);
    stream.on_receipt(receipt(&[1, 3, 4, 5]), Ticks(1000));
    let due = |stream: &Stream| -> Vec<_> {
        let ranks = std::iter::once(Rank::Oldest).chain(std::iter::repeat(Rank::Other));
        marks.iter().zip(ranks).map(|(mark, rank)| stream.repeats_at(*mark, rank)).collect()
    };
    let never = Ticks::NEVER;
    assert_eq!(
        (due(&stream), stream.deadline()),
        (vec![RETRY.0, Ticks(0), never, never, never], never)
    );

    assert_eq!(stream.repeats_at(marks[4], Rank::First), RETRY.0);

    // The reply to a later command suggests that those to earlier ones are lost.
    stream.clear_lost();
    stream.on_answered(marks[3], Ticks(2000));
    assert_eq!(due(&stream)[2..], [RETRY.0, RETRY.0, never]);
}

#[test]
fn silence_repeats_one_bundle_at_growing_intervals() {
    let mut stream = Stream::new(GRANT);
    let (marks, _) = send(&mut stream, 4, 1055);
    assert!(!stream.may_send());
    let mut times = Vec::new();
    for mark in marks.iter().rev() {
        times.push(stream.deadline().0 / 1000);
        stream.tell_time(stream.deadline());
        assert_eq!(stream.lost, [mark.bundle]);
        stream.clear_lost();
    }
    assert_eq!(times, [20, 60, 140, 300]);
    assert!(stream.may_send());
}

#[test]
fn commands_pay_for_the_longest_recent_response_that_fits_a_bundle() {
    let mut stream = Stream::new(GRANT);
    let mut answer = |count, bytes| {
        (0..count).for_each(|_| stream.on_response(bytes));
        (stream.reply_bytes(0), stream.expects_long_response())
    };
    assert_eq!(answer(0, 0), (Some(136), false));
    assert_eq!(answer(1, 1064), (Some(1136), false));
    assert_eq!(answer(100, 2), (Some(74), false));
    assert_eq!(answer(1, 1065), (Some(74), true));
    assert_eq!([1136, 1137].map(|bytes| stream.reply_bytes(bytes)), [Some(1136), None]);
}

#[test]
fn only_fragments_of_the_right_length_arrive() {
    let most = u32::try_from(MAX_FRAGMENTED_BYTES).unwrap();
    for (index, total, bytes, arrives) in [
        (63, most, 1088, true),
        (1, 1100, 12, true),
        (0, 1100, 0, true),
        (1, 1100, 13, false),
        (64, most, 1, false),
        (0, most + 1, 1088, false),
    ] {
        let (command, mut bundle) = (vec![7; bytes], Bundle::new(GRANT));
        let (sequence, number, fragment) =
            (u64::MAX, (1 << 48) - 1, Some(Fragment { index, total }));
        bundle.push(&Item { sequence, number, reply_bytes: 1136, fragment, ..item(0, &command) });
        let datagram = bundle.take(1, &mut [0; 1200]).unwrap().to_vec();
        assert_eq!(unpack(&datagram, datagram.len()).1.len(), usize::from(arrives), "{fragment:?}");
    }
}
