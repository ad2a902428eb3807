//! Queries that wait at a member until there is something to tell.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{BadSnapshot, Full, Key, Sink, Source, StateMachine, TableLimits};
use coracle_server::address::server;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::loopback;
use coracle_server::{Handle, Keyring, Questions, Server, Session};
use coracle_udp::Stopwatch;
use coracle_udp::members::STEADY;
use coracle_udp::waiting::{PATIENCE, arrivals};
use serde::{Deserialize, Serialize};

use super::{client, member, ports};

/// Counts.
#[derive(Default)]
struct Counter(u64);

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
}

#[derive(Clone, Serialize, Deserialize)]
enum Query {
    Now,
    /// It is worth telling once it is above this.
    Above(u64),
}

impl StateMachine for Counter {
    type Command<'a> = Command;
    type Response = u64;
    type Query = Query;
    type Answer<'a> = u64;

    fn apply(&mut self, Command::Add(number): Command) -> u64 {
        self.0 += number;
        self.0
    }

    fn query(&self, _: &Query) -> u64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// The waiting queries and their conditions. Reports their count while there is a listener.
struct Above(BTreeSet<(u64, u64)>, Sender<usize>);

impl Questions<Counter> for Above {
    fn keep(&mut self, machine: &Counter, query: &Query, number: u64) -> bool {
        match query {
            Query::Above(least) if machine.0 <= *least => self.0.insert((*least, number)),
            Query::Above(_) | Query::Now => return false,
        };
        let _told = self.1.send(self.0.len());
        true
    }

    fn forget(&mut self, number: u64) {
        self.0.retain(|(_, kept)| *kept != number);
        let _told = self.1.send(self.0.len());
    }

    fn look(&mut self, machine: &Counter, ready: &mut Vec<u64>) {
        ready.extend(self.0.range(..(machine.0, 0)).map(|(_, number)| number));
    }
}

/// The member at this place, and how many queries wait there, each time that this changes.
fn waiting(ports: &[u16], place: usize) -> (Server<Counter>, Receiver<usize>) {
    let (tell, told) = channel();
    (member(Counter::default(), ports, place).waiting(Above(BTreeSet::new(), tell)), told)
}

fn trio(ports: [u16; 3]) -> Vec<(Handle<Counter>, Receiver<usize>)> {
    let start = |place| {
        let (server, told) = waiting(&ports, place);
        (server.election(STEADY).start().unwrap(), told)
    };
    let members: Vec<_> = (0..3).map(start).collect();
    members[0].0.command(&Command::Add(1)).unwrap();
    // Each of them knows a leader then.
    members.iter().for_each(|(member, _)| assert!(member.query::<u64>(&Query::Now).is_ok()));
    members
}

fn ask(session: &mut Session, query: &Query) -> u64 {
    session.query(query, |answer| postcard::from_bytes(answer).ok()).unwrap()
}

#[test]
fn a_query_waits_at_any_member_until_there_is_something_to_tell() {
    let ports = ports();
    for (place, (member, told)) in trio(ports).iter().enumerate() {
        let before = member.query::<u64>(&Query::Now).unwrap();
        let mut session = client(ports[place]);
        // One request is enough.
        session.pace(Duration::from_secs(60), Duration::from_secs(60));
        let since = Stopwatch::start();
        let asked = thread::spawn(move || {
            assert_eq!(ask(&mut session, &Query::Now), before, "this one does not wait");
            ask(&mut session, &Query::Above(before + 1))
        });
        assert_eq!(told.recv_timeout(PATIENCE), Ok(1));
        member.command(&Command::Add(1)).unwrap();
        assert_eq!(told.try_recv().ok(), None, "that is not enough");
        member.command(&Command::Add(1)).unwrap();
        assert_eq!(asked.join().unwrap(), before + 2);
        assert!(since.elapsed() < Duration::from_millis(1900), "it was not its time that ended it");
        assert_eq!(told.recv_timeout(PATIENCE), Ok(0));
    }
}

#[test]
fn a_query_without_news_is_answered_in_the_end_however_often_it_is_sent() {
    let ports = ports();
    let members = trio(ports);
    // It is sent again after 20 to 200 ms.
    let mut session = client(ports[1]);
    let (since, stopwatch) = (Instant::now(), Stopwatch::start());
    assert_eq!(ask(&mut session, &Query::Above(100)), 1);
    assert!(since.elapsed() >= Duration::from_secs(2), "{:?}", since.elapsed());
    assert!(stopwatch.elapsed() < Duration::from_secs(4), "{:?}", stopwatch.elapsed());
    assert_eq!(arrivals(&members[1].1).take(2).collect::<Vec<_>>(), [1, 0], "it was kept once");
}

#[test]
fn many_that_wait_for_the_same_are_all_answered_although_the_node_has_few_places() {
    let (ports, clients) = (ports::<1>(), 100);
    let (server, told) = waiting(&ports, 0);
    let member = server.tables(TableLimits { sessions: 10, pending: 4 }).start().unwrap();
    member.command(&Command::Add(1)).unwrap();
    thread::scope(|scope| {
        for _ in 0..clients {
            scope.spawn(|| {
                let mut session = client(ports[0]);
                session.pace(Duration::from_secs(60), Duration::from_secs(60));
                assert_eq!(ask(&mut session, &Query::Above(1)), 2);
            });
        }
        assert!(arrivals(&told).any(|count| count == clients));
        member.command(&Command::Add(1)).unwrap();
    });
}

#[test]
fn queries_wait_at_sealed_members_too() {
    let ports = ports::<1>();
    let keys = Keyring::new(&[Key::Member([7; 32])]);
    let (server_, told) = waiting(&ports, 0);
    let member = server_.keys(keys.clone()).start().unwrap();
    member.command(&Command::Add(1)).unwrap();
    let mut session = Session::sealed(&[server(loopback(ports[0]))], &keys).unwrap();
    let asked = thread::spawn(move || ask(&mut session, &Query::Above(1)));
    assert_eq!(told.recv_timeout(PATIENCE), Ok(1));
    member.command(&Command::Add(1)).unwrap();
    assert_eq!(asked.join().unwrap(), 2);
}

#[test]
fn what_a_node_does_not_know_is_told_apart_from_failures() {
    let ports = ports::<1>();
    let member = waiting(&ports, 0).0.start().unwrap();
    member.command(&Command::Add(1)).unwrap();
    let mut session = client(ports[0]);
    // After a retransmission, the outcome of a refused command would rightly be unknown.
    session.pace(PATIENCE, PATIENCE);
    let read = |answer: &[u8]| postcard::from_bytes::<u64>(answer).ok();
    assert_eq!(session.ask(&Query::Now, read), Ok(Some(1)));
    assert_eq!(session.ask(&9_u8, read), Ok(None));
    let mut buffer = [0; 9];
    let known = postcard::to_slice(&Command::Add(1), &mut buffer).unwrap();
    assert!(matches!(session.try_change(known), Ok(Some((_, 2_u64)))));
    assert_eq!(session.try_change::<u64>([9]), Ok(None));
    // Those that are not asked to tell it apart fail as ever.
    let refused = "refused: the nodes do not understand the request; nothing happened";
    let failures = [session.query(&9_u8, read).err(), session.change::<u64>([9]).err()];
    assert_eq!(failures.map(|failure| failure.unwrap().to_string()), [refused; 2]);
}

#[test]
fn a_session_is_told_once_that_its_cluster_was_formed_anew() {
    let ports = ports::<1>();
    let begin = || {
        let member = waiting(&ports, 0).0.start().unwrap();
        member.command(&Command::Add(1)).unwrap();
        member
    };
    let (member, mut session) = (begin(), client(ports[0]));
    let add = [0, 1];
    assert_eq!(session.change::<u64>(add).unwrap().1, 2);
    assert_eq!(ask(&mut session, &Query::Now), 2);
    let before = session.query_epoch();
    member.kill();
    member.wait().unwrap();
    let _member = begin();
    let read = |answer: &[u8]| postcard::from_bytes::<u64>(answer).ok();
    let told = session.query(&Query::Now, read).unwrap_err();
    assert!(told.to_string().contains("was formed again"), "{told}");
    assert_eq!(session.query(&Query::Now, read), Ok(1));
    assert_ne!(session.query_epoch(), before);
}
