//! What clients are told that wait while leaders change, and operators whose wishes come twice or late.

use coracle::message::{Admin, AdminAnswer, Answer, Message, Request, Want};
use coracle::wire::{self, ClientRoute, Header, Route};
use coracle::{
    Address, BadSnapshot, Change, Checksum, ClientId, ClusterId, Epoch, FoundAloneError, Full,
    Index, LogSize, SessionId, Sink, Sizes, Source, StateMachine, Term, TransferError,
};

use crate::support::cluster::{ClusterOf, FirstState, HEARTBEAT, LATENCY};

/// Remembers the last command.
pub struct Machine(u8);

impl StateMachine for Machine {
    type Command<'a> = u8;
    type Response = u8;
    type Query = ();
    type Answer<'a> = u8;

    fn apply(&mut self, command: u8) -> u8 {
        self.0 = command;
        command
    }

    fn query(&self, (): &()) -> u8 {
        self.0
    }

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

fn formed(has_disk: bool) -> (Cluster, usize) {
    let mut cluster = Cluster::new(1);
    (0..3).for_each(|place| cluster.start(place, has_disk));
    let leader = cluster.leader();
    (cluster, leader)
}

/// Hands a client's request to a node.
fn say(cluster: &mut Cluster, place: usize, (client, number): (u64, u64), want: Want<'_>) {
    say_in(cluster, place, (client, number), want, &[0; 100]);
}

fn say_in(
    cluster: &mut Cluster,
    place: usize,
    (client, number): (u64, u64),
    want: Want<'_>,
    padding: &[u8],
) {
    let epoch = cluster.node(place).raft().hard_state().epoch;
    let route = ClientRoute { cluster: ClusterId(7), epoch, client: ClientId(client) };
    let (mut buffer, header) = ([0; 300], Header { number, route: Route::Client(route) });
    let message = Message::Request(Request { want, padding });
    let length = wire::encode(&header, &message, &Checksum, &mut buffer).unwrap();
    cluster.node(place).receive(9, &buffer[..length]).unwrap();
    cluster.settle();
}

/// Takes what was answered: to which client, to which number, and what, as `name` puts it.
fn told<R>(cluster: &mut Cluster, name: impl Fn(Answer<'_>) -> R) -> Vec<(u64, u64, R)> {
    let answers = std::mem::take(&mut cluster.answers);
    let told = answers.iter().map(|datagram| {
        let (header, message) = wire::decode(datagram, &Checksum).unwrap();
        let (Route::Client(route), Message::Reply(reply)) = (header.route, message) else {
            panic!("no answer")
        };
        (route.client.0, reply.echo, name(reply.answer))
    });
    told.collect()
}

fn open(cluster: &mut Cluster, leader: usize, client: u64) -> SessionId {
    say(cluster, leader, (client, 1), Want::Open);
    cluster.pass(HEARTBEAT / 2);
    let opened = told(cluster, |answer| match answer {
        Answer::Opened(session) => session,
        answer => panic!("{answer:?}"),
    });
    opened[0].2
}

/// Gives a member another address.
fn moved(cluster: &Cluster) -> Change {
    Change::Add {
        member: cluster.member(0),
        sizes: Sizes { datagram: 1200, log: LogSize::new(4096, 128) },
        address: Address::new(&[1]).unwrap(),
        is_voter: true,
    }
}

#[test]
fn a_change_that_is_asked_for_again_is_the_same_one_and_is_answered_once() {
    let (mut cluster, leader) = formed(true);
    cluster.is_cut[leader] = true;
    let change = Admin::Change(moved(&cluster));
    for number in 1..=3 {
        say(&mut cluster, leader, (5, number), Want::Admin(change));
        cluster.pass(LATENCY);
    }
    assert_eq!(cluster.answers.len(), 0, "nobody has confirmed it");
    cluster.is_cut[leader] = false;
    cluster.pass(2 * HEARTBEAT);
    let is_done = |answer: Answer<'_>| matches!(answer, Answer::Admin(AdminAnswer::Changed(_)));
    assert_eq!(told(&mut cluster, is_done), [(5, 3, true)]);
}

#[test]
fn who_waits_for_a_leader_that_steps_down_is_told_that_nothing_is_known() {
    let (mut cluster, leader) = formed(true);
    let session = open(&mut cluster, leader, 6);
    let change = Want::Admin(Admin::Change(moved(&cluster)));
    let command = Want::Command { session, sequence: 1, command: &[7] };
    for (client, want) in [(5, change), (6, command)] {
        let leader = cluster.leader();
        cluster.is_cut[leader] = true;
        say(&mut cluster, leader, (client, 2), want);
        assert_eq!(cluster.answers.len(), 0);
        cluster.pass(20 * HEARTBEAT);
        let is_unknown = |answer: Answer<'_>| matches!(answer, Answer::Unknown);
        assert_eq!(told(&mut cluster, is_unknown), [(client, 2, true)]);
        cluster.is_cut[leader] = false;
        cluster.pass(20 * HEARTBEAT);
        cluster.answers.clear();
    }
}

/// The same client has given the first one up, and asked the next leader for something else.
#[test]
fn a_command_is_not_answered_with_what_came_of_another_one_in_its_place() {
    let (mut cluster, leader) = formed(true);
    let session = open(&mut cluster, leader, 5);
    let last = cluster.node(leader).raft().last().index;
    cluster.is_cut[leader] = true;
    cluster.node(leader).propose(&1).unwrap();
    let want = |sequence, command| Want::Command { session, sequence, command };
    say(&mut cluster, leader, (5, 2), want(1, &[2]));
    assert_eq!(cluster.node(leader).raft().last().index, last.plus(2));
    // Its process stands still, and the others go on.
    let stopped = cluster.nodes[leader].take();
    let next = cluster.leader();
    cluster.pass(HEARTBEAT / 2);
    say(&mut cluster, next, (5, 3), want(2, &[3]));
    cluster.pass(HEARTBEAT / 2);
    let place = |answer: Answer<'_>| match answer {
        Answer::Applied { entry, response } => Some((entry.index, response.to_vec())),
        Answer::Unknown => None,
        answer => panic!("{answer:?}"),
    };
    assert_eq!(told(&mut cluster, place), [(5, 3, Some((last.plus(2), vec![3])))]);
    cluster.nodes[leader] = stopped;
    cluster.is_cut[leader] = false;
    cluster.until("it has heard all", |it| it.running().all(|node| node.machine().0 == 3));
    assert_eq!(told(&mut cluster, place), [(5, 2, None)]);
}

/// Somebody else may have led and changed something in between.
#[test]
fn a_query_is_not_answered_by_what_was_confirmed_before_it_was_asked() {
    let (mut cluster, leader) = formed(true);
    say(&mut cluster, leader, (5, 1), Want::Query { query: &[] });
    cluster.pass(LATENCY + LATENCY / 2);
    say(&mut cluster, leader, (6, 1), Want::Query { query: &[] });
    cluster.pass(LATENCY);
    let is_answered = |answer: Answer<'_>| matches!(answer, Answer::Answered { .. });
    assert_eq!(told(&mut cluster, is_answered), [(5, 1, true)]);
    cluster.pass(HEARTBEAT);
    assert_eq!(told(&mut cluster, is_answered), [(6, 1, true)]);
}

#[test]
fn a_transfer_that_was_asked_for_in_an_earlier_term_moves_nobody() {
    let (mut cluster, leader) = formed(true);
    let Term(term) = cluster.node(leader).raft().hard_state().term;
    let (us, other) = (cluster.member(leader).id, cluster.member((leader + 1) % 3).id);
    let padding = [&[2][..], &(term - 1).to_le_bytes(), &[0; 90]].concat();
    for (to, is_done) in [(None, true), (Some(us), true), (Some(other), false)] {
        let want = Want::Admin(Admin::Transfer(to));
        say_in(&mut cluster, leader, (5, 1), want, &padding);
        let said = told(&mut cluster, |answer| match answer {
            Answer::Admin(AdminAnswer::Transferring(to)) => (to, true),
            Answer::Admin(AdminAnswer::NotTransferred(TransferError::NotLeader(Some(leader)))) => {
                (leader, false)
            }
            answer => panic!("{answer:?}"),
        });
        assert_eq!(said, [(5, 1, (us, is_done))], "{to:?}");
    }
    cluster.pass(10 * HEARTBEAT);
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn a_wish_to_found_a_cluster_is_refused_with_the_reason() {
    for (has_disk, reason) in
        [(true, FoundAloneError::Stored), (false, FoundAloneError::NotAllowed)]
    {
        let (mut cluster, leader) = formed(has_disk);
        assert!(cluster.node(leader).raft().commit() > Index(0));
        let want = Want::Admin(Admin::FoundAlone(Epoch(0)));
        say(&mut cluster, leader, (5, 1), want);
        let said = told(&mut cluster, |answer| match answer {
            Answer::Admin(AdminAnswer::NotFounded(why)) => why,
            answer => panic!("{answer:?}"),
        });
        assert_eq!(said, [(5, 1, reason)]);
    }
}
