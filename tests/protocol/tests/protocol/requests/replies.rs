//! Replies to clients' requests.

use coracle::internal::message::{Answer, Reply, Request, Want};
use coracle::internal::wire::ClientRoute;
use coracle::internal::{NodeInternals, StatusInternals};
use coracle::{
    BadSnapshot, ClientId, ClientRequest, ClusterId, Dropped, Epoch, Full, NodeId, PeerStatus,
    Refusal, Sink, Source, StateMachine, Status,
};

use crate::support::client::decode_reply;
use crate::support::cluster::{ClusterOf, FirstState, HEARTBEAT};

/// Counts the bytes of all commands. Unlike `Sum`, it has commands of any length.
pub struct Machine(usize);

impl StateMachine for Machine {
    type Command<'a> = &'a [u8];
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, command: &[u8]) {
        self.0 += command.len();
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }
}

impl FirstState for Machine {
    fn first_state(_: usize) -> Self {
        Self(0)
    }
}

type Cluster = ClusterOf<Machine, 4>;

/// Sends a request, and returns the reply that arrives within half a heartbeat and the request's
/// length.
fn ask<R>(
    cluster: &mut Cluster,
    place: usize,
    request: Request<'_>,
    take: impl FnOnce(Answer<'_>, usize) -> R,
) -> R {
    cluster.answers.clear();
    let (number, length) = send(cluster, place, request);
    cluster.pass(HEARTBEAT / 2);
    let [answer] = &cluster.answers[..] else { panic!("{} answers", cluster.answers.len()) };
    assert!(answer.len() <= length, "no answer is longer than its request");
    let (_, Reply { echo, from, answer }) = decode_reply(answer);
    assert_eq!((echo, from), (number, cluster.member(place).id));
    take(answer, length)
}

/// Delivers a request to a node, and returns its number and length.
fn send(cluster: &mut Cluster, place: usize, request: Request<'_>) -> (u64, usize) {
    let number = cluster.now;
    (number, cluster.request(place, 5, number, request))
}

#[test]
fn health_is_told_to_clients_that_ask_for_more() {
    let (mut cluster, leader) = Cluster::formed(true);
    cluster.node(leader).name_key(53);
    for (first, told) in [(0, None), (1, Some((true, 53)))] {
        let mut padding = [0; 400];
        padding[0] = first;
        let request = Request { want: Want::Status, padding: &padding };
        ask(&mut cluster, leader, request, |answer, _| {
            let Answer::Status(status) = answer else { panic!("{answer:?}") };
            let status = Status::decode(status).unwrap();
            let has_details = status.version == coracle::Version::CURRENT;
            assert_eq!(has_details.then_some((status.is_durable, status.key)), told);
        });
    }
}

/// Some drivers inspect requests before passing them on.
#[test]
fn a_request_that_was_decoded_before_is_answered_too() {
    let (mut cluster, leader) = Cluster::formed(true);
    let request = Request { want: Want::Query { query: &[] }, padding: &[0; 100] };
    let route = ClientRoute { cluster: ClusterId(7), epoch: Epoch(0), client: ClientId(5) };
    let request = ClientRequest { route, number: 3, length: 150, request };
    let elsewhere = ClientRoute { cluster: ClusterId(8), ..route };
    let elsewhere = ClientRequest { route: elsewhere, ..request };
    let node = cluster.node(leader);
    assert_eq!(node.receive_request(9, &elsewhere), Err(Dropped::Misdirected));
    assert_eq!(node.pending_count(), 0);
    assert_eq!(node.receive_request(9, &request), Ok(()));
    assert_eq!(node.pending_count(), 1, "a majority has to confirm that this node leads");
    cluster.answers.clear();
    cluster.settle();
    cluster.pass(HEARTBEAT / 2);
    assert_eq!((cluster.answers.len(), cluster.node(leader).pending_count()), (1, 0));
}

#[test]
fn the_others_are_told_in_pages_that_fit_the_request() {
    let (mut cluster, leader) = Cluster::formed(true);
    let mut pages = Vec::new();
    for room in 16..400 {
        let request = Request { want: Want::Peers { first: 0 }, padding: &[0; 400][..room] };
        let page = ask(&mut cluster, leader, request, |answer, length| match answer {
            Answer::Peers { first: 0, total: 2, peers } => count(peers),
            Answer::Refused(Refusal::AnswerLongerThanRequest(needed)) => {
                assert!(needed as usize > length, "{needed}, {length}");
                0
            }
            answer => panic!("{room}: {answer:?}"),
        });
        pages.push(page);
    }
    // Entries grow over time, so a page may fit one but not the next.
    assert!((0..=2).all(|count| pages.contains(&count)), "{pages:?}");
    assert!(pages.iter().rev().take(200).all(|count| *count == 2), "{pages:?}");
    let request = Request { want: Want::Peers { first: 1 }, padding: &[0; 400] };
    ask(&mut cluster, leader, request, |answer, _| {
        let Answer::Peers { first: 1, total: 2, peers } = answer else { panic!("{answer:?}") };
        assert_eq!(count(peers), 1);
    });
}

fn count(mut peers: &[u8]) -> usize {
    let mut count = 0;
    while !peers.is_empty() {
        (_, peers) = postcard::take_from_bytes::<PeerStatus>(peers).unwrap();
        count += 1;
    }
    count
}

#[test]
fn a_command_that_is_too_long_hears_from_the_leader_how_long_it_may_be() {
    let (mut cluster, leader) = Cluster::formed(true);
    let session = cluster.open(leader, 5);
    let bytes = [7; 1100];
    let mut sequence = 0;
    let mut say = |cluster: &mut Cluster, place, length: usize| {
        sequence += 1;
        let mut command = [0; 1110];
        let command = postcard::to_slice(&bytes[..length], &mut command).unwrap();
        let want = Want::Command { session, sequence, command };
        let told =
            ask(cluster, place, Request { want, padding: &[0; 40] }, |answer, _| match answer {
                Answer::Applied { .. } => Told::Applied,
                Answer::NotLeader(Some(NodeId(leader))) => Told::NotLeader(leader as usize - 1),
                Answer::Refused(Refusal::TooLarge(limit)) => Told::TooLarge(limit as usize),
                answer => panic!("{length}: {answer:?}"),
            });
        (told, command.len())
    };
    let (Told::TooLarge(limit), _) = say(&mut cluster, leader, 1100) else { panic!("it is taken") };
    let (told, length) = say(&mut cluster, leader, limit - 2);
    assert_eq!((told, length), (Told::Applied, limit));
    assert_eq!(say(&mut cluster, leader, limit - 1).0, Told::TooLarge(limit));
    assert_eq!(say(&mut cluster, (leader + 1) % 3, 1100).0, Told::NotLeader(leader));
}

#[test]
fn a_command_that_a_later_one_has_overtaken_is_not_known_any_more() {
    let (mut cluster, leader) = Cluster::formed(true);
    let session = cluster.open(leader, 5);
    let mut entries = Vec::new();
    for sequence in [2, 2, 1] {
        let want = Want::Command { session, sequence, command: &[1, 7] };
        let request = Request { want, padding: &[0; 40] };
        entries.push(ask(&mut cluster, leader, request, |answer, _| match answer {
            Answer::Applied { entry, .. } => Some(entry),
            Answer::SessionExpired => None,
            answer => panic!("{answer:?}"),
        }));
    }
    assert!(entries[0].is_some() && entries[1] == entries[0] && entries[2].is_none());
    assert_eq!(cluster.node(leader).machine().0, 1, "one of them has taken effect");
}

/// The client has abandoned the first request.
#[test]
fn another_command_is_no_copy_of_the_one_that_waits() {
    let (mut cluster, leader) = Cluster::formed(true);
    let session = cluster.open(leader, 5);
    let last = cluster.node(leader).raft().last().index;
    cluster.is_cut[leader] = true;
    let mut number = 0;
    for (sequence, command) in [(1, &[1, 7][..]), (1, &[1, 7]), (2, &[2, 7, 7]), (2, &[2, 7, 7])] {
        cluster.pass(10);
        let want = Want::Command { session, sequence, command };
        (number, _) = send(&mut cluster, leader, Request { want, padding: &[0; 40] });
    }
    assert_eq!(cluster.node(leader).raft().last().index, last.plus(2));
    cluster.answers.clear();
    cluster.is_cut[leader] = false;
    cluster.until("all is applied", |it| it.running().all(|node| node.machine().0 == 3));
    let (_, reply) = decode_reply(&cluster.answers[0]);
    assert_eq!((reply.echo, cluster.answers.len()), (number, 1), "the last copy is answered");
}

#[derive(Debug, PartialEq)]
enum Told {
    Applied,
    NotLeader(usize),
    TooLarge(usize),
}
