//! A client that was idle checks its session before it sends a command.

use coracle::internal::{ClientInternals, SessionKind};
use coracle::{Fate, Ticks};

use super::setup::{Asker, End, RETRY_MAX, SESSIONS, Servers};

/// A client that has run a command, after which `others` have opened sessions and `idle` has passed.
fn after(servers: &mut Servers, others: usize, idle: Ticks) -> Asker {
    let mut client = servers.client();
    assert_eq!(servers.command(&mut client), End::Applied(1));
    for _ in 0..others {
        servers.open(SessionKind::Plain);
    }
    client.tick(idle);
    client
}

const IDLE: Ticks = RETRY_MAX.plus(Ticks(1));

#[test]
fn an_idle_client_whose_session_has_ended_opens_another_before_its_command() {
    for is_wide in [false, true] {
        let mut servers = Servers::new(&[is_wide; 3]);
        let mut client = after(&mut servers, SESSIONS, IDLE);
        assert_eq!(servers.command(&mut client), End::Applied(2));
    }
}

#[test]
fn the_check_costs_one_request_and_no_entry_and_only_after_a_pause() {
    for (idle, requests) in [(RETRY_MAX, 1), (IDLE, 2)] {
        let mut servers = Servers::wide();
        let mut client = after(&mut servers, 3, idle);
        let (sent, last) = (client.counters().sent, servers.nodes.node(0).raft().last().index);
        assert_eq!(servers.command(&mut client), End::Applied(2));
        assert_eq!(client.counters().sent - sent, requests);
        assert_eq!(servers.nodes.node(0).raft().last().index, last.next());
    }
}

/// An eighth of the table must be free or older.
#[test]
fn an_idle_client_leaves_a_session_that_is_about_to_be_evicted() {
    for (others, is_kept) in [(SESSIONS - 3, true), (SESSIONS - 2, false)] {
        let mut servers = Servers::wide();
        let mut client = after(&mut servers, others, IDLE);
        let id = client.id();
        assert_eq!(servers.command(&mut client), End::Applied(2));
        assert_eq!(client.id() == id, is_kept);
    }
}

#[test]
fn a_command_that_is_cancelled_during_the_check_has_had_no_effect() {
    let mut client = after(&mut Servers::wide(), 0, IDLE);
    client.command(&[0]).unwrap();
    client.poll(&mut [0; 1200]).unwrap();
    assert_eq!(client.cancel(), Fate::NothingHappened);
}

/// In another session it could take effect twice.
#[test]
fn a_command_that_was_sent_never_moves_to_another_session() {
    let mut servers = Servers::wide();
    let mut client = after(&mut servers, SESSIONS, Ticks(0));
    client.command(&[0]).unwrap();
    client.poll(&mut [0; 1200]).unwrap();
    assert_eq!(client.cancel(), Fate::Unknown);
    client.tick(IDLE);
    client.retry().unwrap();
    assert_eq!((servers.finish(&mut client), servers.count()), (End::Expired, 1));
}

#[test]
fn opening_again_keeps_a_wide_session_that_is_open_and_replaces_one_that_has_ended() {
    for (others, is_kept) in [(0, true), (SESSIONS, false)] {
        let mut servers = Servers::wide();
        let (mut client, session) = servers.open(SessionKind::Wide);
        for _ in 0..others {
            servers.open(SessionKind::Plain);
        }
        client.open(SessionKind::Wide).unwrap();
        assert_eq!(servers.finish(&mut client), End::Answered);
        assert_eq!(client.grant().unwrap().session == session, is_kept);
    }
}
