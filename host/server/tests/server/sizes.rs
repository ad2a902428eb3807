//! Long commands, queries and replies, and the order of a handle's commands.

use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_server::internal::limits::{COMMAND_BYTES, TRANSFER_BYTES};
use coracle_server::internal::{ServerInternals, SessionInternals, Way};
use coracle_server::{Failure, Server, decode_token, snapshot};
use coracle_udp::members::{STEADY, Trio, losing, lossy};

/// Records the number of each command, and responds with its text.
#[derive(Default)]
struct Echo(Vec<u32>);

impl StateMachine for Echo {
    type Command<'a> = (u32, &'a str);
    type Response = String;
    type Query = String;
    type Answer<'a> = String;

    fn apply(&mut self, (number, text): (u32, &str)) -> String {
        self.0.push(number);
        text.to_owned()
    }

    fn query(&self, text: &String) -> String {
        text.repeat(2)
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        snapshot::write(&self.0, sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        snapshot::read(source).map(|numbers| self.0 = numbers)
    }
}

fn echo() -> Server<Echo> {
    Server::new(Echo::default()).patience(PATIENCE).heartbeat(Duration::from_millis(100))
}

/// The numbers of the applied commands, on which all members must agree.
fn applied(trio: &Trio<Echo>) -> Vec<u32> {
    let all = trio.members.each_ref().map(|it| it.read(|echo| echo.0.clone()).unwrap());
    assert!(all[0] == all[1] && all[1] == all[2]);
    all[0].clone()
}

fn text(bytes: usize, seed: usize) -> String {
    let mut text = format!("{seed} and ").repeat(bytes / 6 + 1);
    text.truncate(bytes);
    text
}

fn command(number: u32, text: &str) -> Vec<u8> {
    postcard::to_vec(&(number, text)).unwrap()
}

#[test]
fn every_size_around_a_datagram_works_through_any_single_member() {
    let trio = Trio::start(|_| echo().election(STEADY));
    let sizes = (1040..1070).chain(1110..1170).chain([560, 565, 570, 2236, 2237, 2238, 100_000]);
    for place in 0..3 {
        let mut session = trio.session(&[place]);
        for text in sizes.clone().map(|bytes| text(bytes, place)) {
            assert!(session.change::<String>(command(0, &text)).unwrap().1 == text);
            let answer = session.query(&text, |bytes| postcard::from_bytes::<String>(bytes).ok());
            assert!(answer.unwrap() == text.repeat(2));
            assert!(trio.members[place].command(&(0, &text)).unwrap() == text);
        }
    }
    assert_eq!(applied(&trio).len(), 6 * sizes.count());
}

#[test]
fn more_long_commands_than_the_memory_holds_wait_for_their_turn() {
    // Each election would restart all uploads.
    let trio = Trio::start(|_| echo().election(STEADY));
    let clients = u32::try_from(TRANSFER_BYTES >> 20).unwrap() + 8;
    thread::scope(|scope| {
        for client in 0..clients {
            let mut session = trio.session(&[0, 1, 2]);
            session.limit(PATIENCE);
            scope.spawn(move || {
                let text = text(1 << 20, client as usize);
                assert!(session.change::<String>(command(client, &text)).unwrap().1 == text);
            });
        }
    });
    let mut applied = applied(&trio);
    applied.sort_unstable();
    assert_eq!(applied, Vec::from_iter(0..clients));
}

#[test]
fn a_handles_commands_are_applied_in_call_order_through_loss_and_a_change_of_leader() {
    let trio = Trio::start(|place| echo().filter(lossy(place)));
    for (round, member) in (0..).zip(&trio.members) {
        let numbers = round * 200..(round + 1) * 200;
        let texts =
            numbers.map(|number| (number, text(if number % 16 == 5 { 9000 } else { 9 }, 0)));
        let all: Vec<_> =
            texts.map(|(n, text)| (member.begin_command(&(n, &text)), text)).collect();
        for (at, (pending, text)) in all.into_iter().enumerate() {
            assert!(pending.wait().unwrap() == text);
            if at == 20 {
                let others = trio.members.iter().map(|member| member.view().unwrap());
                let target = others.filter(|view| !view.leads()).map(|view| view.member.id).next();
                // The order must hold whether or not the transfer survives the loss.
                let _moved = trio.session(&[0, 1, 2]).transfer(target);
            }
        }
    }
    assert_eq!(applied(&trio), Vec::from_iter(0..600));
}

#[test]
fn a_request_over_the_limit_is_refused_with_the_limit() {
    let trio = Trio::start(|_| echo().election(STEADY));
    let (mut session, text) = (trio.session(&[0, 1, 2]), text(COMMAND_BYTES, 0));
    let Err(Failure::Refused(why)) = session.change::<String>(command(1, &text)) else { panic!() };
    assert!(why.to_string().contains(&format!("the limit is {COMMAND_BYTES}")), "{why}");
    assert_eq!(session.refused_length(), Some(COMMAND_BYTES));
    assert_eq!(trio.members[0].command(&(1, &text)), Err(Failure::Refused(why)));
    assert!(session.change::<String>(command(2, &text[4..])).unwrap().1 == text[4..]);
    assert_eq!(applied(&trio), [2]);
}

#[test]
fn a_member_without_long_commands_is_named_and_keeps_running() {
    let trio =
        Trio::start(|place| if place == 2 { echo().command_bytes(0).never_lead() } else { echo() });
    let Err(Failure::Refused(why)) = trio.members[0].command(&(1, &text(5000, 0))) else {
        panic!()
    };
    assert!(why.to_string().contains("while node 3 is a board or is down"), "{why}");
    assert_eq!(trio.members[2].command(&(2, "short")).unwrap(), "short");
    assert_eq!(applied(&trio), [2]);
}

#[test]
fn the_token_of_a_long_command_finds_its_response() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    // The first piece of the response never leaves.
    let is_cut = Arc::new(AtomicBool::new(true));
    let trio = Trio::start(|_| {
        let is_cut = Arc::clone(&is_cut);
        echo().filter(losing(move |way, _, datagram| {
            let is_long_reply =
                coracle::internal::wire::is_reply(datagram) && datagram.len() > 1000;
            way == Way::Out && is_long_reply && is_cut.load(Ordering::SeqCst)
        }))
    });
    let (mut session, text) = (trio.session(&[0, 1, 2]), text(5000, 0));
    session.change::<String>(command(0, "opens the session")).unwrap();
    session.limit(Duration::from_millis(300));
    let mut outcome = session.change::<String>(command(1, &text));
    while trio.members[0].read(|echo| echo.0.len()).unwrap() < 2 {
        outcome = session.retry();
    }
    assert!(matches!(outcome, Err(Failure::Unknown(_))));
    assert_eq!(session.token(), None);
    let ticket = decode_token(&session.token_with(&command(9, "substitute")).unwrap()).unwrap();
    is_cut.store(false, Ordering::SeqCst);
    assert!(trio.session(&[0, 1, 2]).resume::<String>(&ticket).unwrap().1.1 == text);
    assert_eq!(applied(&trio), [0, 1]);
}

#[test]
fn a_follower_of_the_state_sees_each_change_until_it_stops() {
    let trio = Trio::start(|_| echo().election(STEADY));
    let (tell, told) = channel();
    trio.members[2].follow(move |node| {
        tell.send(node.machine().0.len()).unwrap();
        node.machine().0.len() < 2
    });
    (0..3).for_each(|number| drop(trio.members[0].command(&(number, "")).unwrap()));
    let seen: Vec<_> = told.iter().collect();
    assert!(seen.is_sorted() && seen[0] == 0 && seen.last() >= Some(&2), "{seen:?}");
}

/// Only a hang takes this long.
const PATIENCE: Duration = Duration::from_secs(60);
