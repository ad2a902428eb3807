//! Sealed nodes against an attacker without a key, who records, replays, delays, modifies and
//! forges datagrams.

mod meddler;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use std::{fs, iter, thread};

use coracle::{Change, NodeId, Part, Server};
use coracle_server::{Keyring, Session};
use coracle_testing::Faults;
use coracle_testing::internal::RelayInternals;
use coracle_testing::internal::tap::Passed;
use coracle_udp::{Client, Failure, Stopwatch};
use num_bigint::BigInt;
use tempfile::TempDir;

use crate::book::{Book, Until};
use crate::flood::key_file;
use crate::kit::relayed::{NODES, Relayed};
use crate::kit::{CORACLE, PATIENCE, STEADY, awaited, eventually};
use meddler::Adversary;

/// Three durable nodes with a key, and their directories.
struct Sealed {
    // The processes are dropped before their files.
    cluster: Relayed,
    folder: TempDir,
}

impl Sealed {
    fn start(seed: u64, faults: Faults) -> Self {
        Self::start_with(seed, faults, &[])
    }

    fn start_with(seed: u64, faults: Faults, timing: &[&str]) -> Self {
        let (folder, key) = key_file();
        let directory = |place: usize| folder.path().join(place.to_string());
        let more = |place| {
            let own = directory(place).to_str().unwrap().to_owned();
            let told = ["--data-dir", &own, "--key-file", &key, "--log", "info"];
            told.iter().chain(timing).map(ToString::to_string).collect()
        };
        let mut cluster = Relayed::start_with(seed, 3, CLIENTS, faults, CORACLE, more);
        cluster.keys = Some(Keyring::open(&key).unwrap());
        Self { cluster, folder }
    }

    /// Kills a node, lets the others continue, and restarts it, without its data if that is lost.
    fn restart(&mut self, place: usize, is_lost: bool, meanwhile: impl FnOnce()) {
        let port = self.cluster.kill_and_hold(place);
        if is_lost {
            fs::remove_dir_all(self.folder.path().join(place.to_string())).unwrap();
        }
        meanwhile();
        drop(port);
        self.cluster.start_again(place);
    }

    /// Waits until a node has the common value, and all members vote.
    fn wait_for(&self, place: usize) {
        let Relayed { addresses, keys, .. } = &self.cluster;
        let servers: Vec<Server<SocketAddr>> =
            addresses.iter().map(|address| Server { address: *address, id: None }).collect();
        let mut session = Session::sealed(&servers, keys.as_ref().unwrap()).unwrap();
        let is_voter = eventually(|| {
            let (Ok(status), Ok(list)) = (session.status(place), session.members()) else {
                return false;
            };
            // It is in the list before it has a vote, while its lost incarnation still has one.
            let own = list.find(status.member);
            let voters = list.members.iter().filter(|member| member.part == Part::Voter);
            list.is_settled()
                && voters.count() == 3
                && own.is_some_and(|own| own.part == Part::Voter)
        });
        assert!(is_voter, "node {place} does not get its vote");
        self.cluster.client_of(place).integer(PATIENCE).unwrap();
    }
}

#[test]
fn an_adversary_without_the_key_changes_no_answer_across_restarts_and_lost_directories() {
    let hold = Duration::from_millis(300);
    let mut sealed = Sealed::start(1, Faults::new().loss(0.02).reorder(0.05, hold));
    let tap = sealed.cluster.relay.tap();
    let book = Book::paced(Duration::from_millis(20));
    let clients = (0..CLIENTS).map(|place| sealed.cluster.client(place)).collect();
    let adversary = Adversary::start(tap.clone(), 1, 2000);
    book.keep_of(clients, Until::Told, || {
        book.wait_for(30);
        for is_lost in [false, true] {
            let leader = sealed.cluster.leader(&NODES);
            for place in [(leader + 1) % 3, leader] {
                sealed.restart(place, is_lost, || book.wait_for(10));
                sealed.wait_for(place);
                book.wait_for(10);
            }
        }
        drop(adversary);
        sealed.cluster.heal();
        book.wait_for(30);
    });
    let counts = sealed.cluster.relay.counts();
    assert!(tap.injected() > 1000 && counts.reordered > 10, "{} {counts:?}", tap.injected());
    book.check(&sealed.cluster, &NODES);
}

#[test]
fn heartbeats_of_a_dead_leader_that_are_repeated_delay_no_election() {
    let mut sealed = Sealed::start(2, Faults::default());
    let tap = sealed.cluster.relay.tap();
    let mut spans = [const { Vec::new() }; 2];
    for round in 0..2 * ELECTIONS {
        let is_repeated = round % 2 == 1;
        let leader = sealed.cluster.leader(&NODES);
        let mut client = sealed.cluster.client(0);
        client.add(&BigInt::from(1), PATIENCE).unwrap();
        NODES.iter().for_each(|place| sealed.wait_for(*place));
        // Messages from its last second: a node that believed one would keep waiting for it.
        let heard = tap.heard();
        let is_its = |passed: &&Passed| passed.way.from == leader && passed.way.to < 3;
        let last: Vec<&Passed> = heard.iter().rev().filter(is_its).take(100).collect();
        assert!(last.len() > 10, "the leader is silent");
        let port = sealed.cluster.kill_and_hold(leader);
        let killed = Stopwatch::start();
        thread::scope(|scope| {
            let elected =
                scope.spawn(|| client.add(&BigInt::from(1), PATIENCE).map(|()| killed.elapsed()));
            for passed in last.iter().rev().cycle() {
                if elected.is_finished() {
                    break;
                }
                if is_repeated {
                    tap.send(passed.way, &passed.datagram);
                }
                thread::sleep(Duration::from_millis(1));
            }
            let span = elected.join().unwrap();
            spans[usize::from(is_repeated)]
                .push(span.expect("a new leader in spite of the old one"));
        });
        drop(port);
        sealed.cluster.start_again(leader);
        sealed.wait_for(leader);
    }
    assert!(tap.injected() > 100, "nothing was repeated");
    println!(
        "until a new leader took a command, without and with heartbeats of the old one: {spans:?}"
    );
    for span in spans.iter().flatten() {
        assert!(*span < MAX_ELECTION, "{spans:?}");
    }
}

#[test]
fn an_operators_wish_that_is_repeated_has_no_effect_and_no_answer() {
    let sealed = Sealed::start_with(3, Faults::default(), STEADY);
    let Sealed { cluster, .. } = &sealed;
    NODES.iter().for_each(|place| sealed.wait_for(*place));
    let tap = cluster.relay.tap();
    let mut operator = cluster.client(0);
    let old = cluster.leader(&NODES);
    let next = (old + 1) % 3;
    let third = NodeId(u32::try_from((old + 2) % 3 + 1).unwrap());
    // Operators' requests are not deduplicated, so after a retransmission only their effect tells.
    let change = |operator: &mut Client, change: Change, part: Part| {
        let outcome = operator.change_members(change, PATIENCE);
        assert!(matches!(outcome, Ok(_) | Err(Failure::Unknown)), "{outcome:?}");
        let parts = NODES.map(|it| if it == old || it == next { Part::Voter } else { part });
        assert!(eventually(|| operator.parts(PATIENCE).is_ok_and(|it| it == parts)));
    };
    let transfer = |operator: &mut Client, to: usize| {
        let outcome = operator.transfer(NodeId(u32::try_from(to + 1).unwrap()), PATIENCE);
        assert!(matches!(outcome, Ok(()) | Err(Failure::Unknown)), "{outcome:?}");
        assert!(eventually(|| cluster.leader(&NODES) == to));
    };
    change(&mut operator, Change::Demote(third), Part::Learner);
    transfer(&mut operator, next);
    let end = tap.end_at(cluster.client_address(0)).unwrap();
    let wishes: Vec<Passed> = tap.heard().into_iter().filter(|it| it.way.from == end).collect();
    assert!(wishes.len() > 3, "{}", wishes.len());
    // Both are undone, and must stay so.
    change(&mut operator, Change::Promote(third), Part::Voter);
    transfer(&mut operator, old);
    // The new leader may not know yet that the last change is committed.
    let version = awaited(|| operator.members_version(PATIENCE).ok()).unwrap();
    // Asking every node also flushes its answers to the operator's retransmissions.
    let term = NODES.map(|place| cluster.status_of(place))[old].term;
    let answers = || tap.heard().iter().filter(|passed| passed.way.to == end).count();
    let before = answers();
    for Passed { way, datagram } in iter::repeat_n(&wishes, 3).flatten() {
        tap.send(*way, datagram);
        thread::sleep(Duration::from_millis(1));
    }
    // A later request is answered, so they have been received.
    let after = NODES.map(|place| cluster.status_of(place));
    let greetings = wishes.iter().filter(|it| is_greeting(&it.datagram)).count();
    let answered = || answers() - before;
    assert!(eventually(|| answered() >= 3 * greetings), "{} answers", answered());
    assert_eq!(answered(), 3 * greetings, "only copied greetings are answered");
    assert_eq!(after[old].term, term);
    assert!(
        after.iter().all(|status| status.leader == Some(NodeId(u32::try_from(old + 1).unwrap())))
    );
    assert_eq!(operator.members_version(PATIENCE), Ok(version));
}

#[test]
fn a_sender_without_the_key_gets_one_challenge_for_each_copied_greeting_and_nothing_else() {
    let sealed = Sealed::start(4, Faults::default());
    let Sealed { cluster, .. } = &sealed;
    let tap = cluster.relay.tap();
    let book = Book::default();
    book.keep(cluster, CLIENTS, Until::Rounds(10), || {});
    let heard = tap.heard();
    for node in NODES {
        let stranger = Stranger::new(cluster.addresses[node]);
        // A node never greets a client, so at least one greeting came from a client.
        let greeting = &heard.iter().find(|it| is_greeting(&it.datagram) && it.way.to == node);
        let greeting = &greeting.expect("a greeting").datagram;
        for Passed { datagram, .. } in heard.iter().filter(|it| !is_greeting(&it.datagram)) {
            stranger.send(datagram);
            let (mut cut, mut changed) = (datagram.clone(), datagram.clone());
            cut.pop();
            changed[datagram.len() / 2] ^= 1;
            stranger.send(&cut);
            stranger.send(&changed);
            stranger.send(&[&greeting[..], datagram].concat());
            stranger.expect_one_challenge(greeting);
        }
        for at in 0..greeting.len() {
            let mut changed = greeting.clone();
            changed[at] ^= 1;
            stranger.send(&changed);
            stranger.send(&greeting[..at]);
        }
        stranger.expect_one_challenge(greeting);
    }
    book.check(cluster, &NODES);
}

/// A socket that no node knows.
struct Stranger(UdpSocket);

impl Stranger {
    fn new(node: SocketAddr) -> Self {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.connect(node).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Self(socket)
    }

    fn send(&self, datagram: &[u8]) {
        self.0.send(datagram).unwrap();
    }

    /// Replays a greeting. Its answer is the first, although the node has received all earlier
    /// datagrams.
    fn expect_one_challenge(&self, greeting: &[u8]) {
        self.send(greeting);
        let mut buffer = [0; 2000];
        let length = self.0.recv(&mut buffer).unwrap();
        assert_eq!((length, buffer[0]), (50, 4), "{:?}", &buffer[..length]);
        // The answer echoes the counter of that greeting only.
        assert_eq!(buffer[28..34], greeting[2..8]);
        self.0.set_nonblocking(true).unwrap();
        assert!(self.0.recv(&mut buffer).is_err(), "a second answer");
        self.0.set_nonblocking(false).unwrap();
    }
}

fn is_greeting(datagram: &[u8]) -> bool {
    datagram.first() == Some(&3)
}

const CLIENTS: usize = 3;
const ELECTIONS: usize = 3;
/// About ten times the usual duration, for busy machines.
const MAX_ELECTION: Duration = Duration::from_secs(5);
