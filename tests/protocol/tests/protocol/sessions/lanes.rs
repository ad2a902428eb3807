//! Each lane of a wide session deduplicates like a plain session.

use coracle::ClientEvent;
use coracle::internal::{ClientInternals, LANES, Lane, SessionKind};

use super::setup::{Asker, End, Servers};
use crate::support::cluster::{HEARTBEAT, LATENCY};

fn request(client: &mut Asker) -> Vec<u8> {
    match client.poll(&mut [0; 1200]) {
        Some(ClientEvent::Send { datagram, .. }) => datagram.to_vec(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_lanes_of_one_session_are_in_flight_together_and_apply_in_any_order() {
    let mut servers = Servers::wide();
    let grant = servers.grant(SessionKind::Wide);
    let mut clients = [LANES - 1, 7, 0, 1].map(|index| {
        let mut client = servers.client();
        client.enter_lane(grant, Lane::new(index));
        client.command(&[0]).unwrap();
        servers.deliver(&request(&mut client));
        client
    });
    servers.nodes.pass(6 * LATENCY);
    let replies = std::mem::take(&mut servers.nodes.answers);
    for (client, count) in clients.iter_mut().zip(1..) {
        assert_eq!(replies.iter().filter(|reply| client.step(0, reply).is_ok()).count(), 1);
        assert_eq!(servers.finish(client), End::Applied(count));
        assert_eq!(client.counters().sent, 1);
    }
}

#[test]
fn a_ticket_is_answered_again_and_again_until_its_lane_is_reused() {
    let mut servers = Servers::wide();
    let (grant, parked) = (servers.grant(SessionKind::Wide), Lane::new(3));
    let ticket = servers.ticket(grant, parked, 0);
    let mut other = Lane::new(2);
    for round in 0..3 {
        assert_eq!(servers.resume(&ticket), End::Applied(1));
        assert_eq!(servers.in_lane(grant, other), End::Applied(2 + round));
        other = other.next(1);
        servers.hand_over((servers.leader + 1) % 3);
    }
    assert_eq!(servers.in_lane(grant, parked.after_ticket(1)), End::Applied(5));
    assert_eq!((servers.resume(&ticket), servers.count()), (End::Expired, 5));
    assert!(servers.has(grant.session));
}

/// The leader cannot tell from its applied state, so the entries reach the log.
#[test]
fn a_repeated_or_overtaken_command_in_the_log_has_no_effect() {
    let mut servers = Servers::wide();
    let (grant, first) = (servers.grant(SessionKind::Wide), Lane::new(3));
    let [overtaken, later] = [first, first.after_ticket(1)].map(|lane| {
        let mut client = servers.client();
        client.enter_lane(grant, lane);
        client.command(&[0]).unwrap();
        request(&mut client)
    });
    let last = servers.nodes.node(0).raft().last().index;
    [&later, &overtaken, &later].into_iter().for_each(|it| servers.deliver(it));
    servers.nodes.pass(2 * HEARTBEAT);
    assert_eq!(servers.nodes.node(0).raft().applied(), last.plus(3));
    assert!(servers.nodes.running().all(|node| node.machine().0 == 1));
}

#[test]
fn a_snapshot_holds_the_switch_the_lanes_and_the_pins() {
    let mut servers = Servers::wide();
    let pinned = servers.grant(Servers::member(1));
    let [kept, superseded] = [5, 9].map(|index| servers.ticket(pinned, Lane::new(index), 3));
    assert_eq!(servers.resume(&kept), End::Applied(1));
    assert_eq!(servers.in_lane(pinned, Lane::new(9).after_ticket(1)), End::Applied(2));
    servers.nodes.pass(2 * HEARTBEAT);
    let (plain, wide) = (Servers::new(&[false; 3]).snapshot(0), servers.snapshot(0));
    for place in 0..3 {
        assert_eq!(servers.snapshot(place), wide);
        servers.nodes.node(place).restore(&mut &plain[..]).unwrap();
    }
    assert_eq!(servers.switched(), [false; 3]);
    (0..3).for_each(|place| servers.nodes.node(place).restore(&mut &wide[..]).unwrap());
    assert_eq!((servers.switched(), servers.snapshot(1)), (vec![true; 3], wide));
    for _ in 0..20 {
        servers.open(SessionKind::Plain);
    }
    assert_eq!(servers.resume(&kept), End::Applied(1));
    assert_eq!((servers.resume(&superseded), servers.count()), (End::Expired, 2));
}

/// Earlier versions know the formats 1 to 3.
#[test]
fn a_snapshot_has_a_new_format_only_after_the_switch_and_is_refused_if_cut_short() {
    // After the head come the format, the number of sessions and the machine's eight bytes.
    let plain = Servers::new(&[true, true, false]).snapshot(0);
    let format = plain.len() - 10;
    let mut servers = Servers::wide();
    let grant = servers.grant(Servers::member(1));
    servers.in_lane(grant, Lane::new(2));
    let bytes = servers.snapshot(0);
    assert_eq!((plain[format], bytes[format]), (1, 4));
    for length in 0..bytes.len() {
        assert!(super::setup::blank::<16>(0, 3).restore(&mut &bytes[..length]).is_err());
    }
}

/// The budget holds two of these responses.
#[test]
fn a_lane_whose_long_response_was_dropped_never_applies_that_command_again() {
    let mut servers = Servers::wide();
    let grant = servers.grant(SessionKind::Wide);
    let tickets = [0, 1, 2, 3].map(|index| servers.ticket(grant, Lane::new(index), 1050));
    for (ticket, count) in tickets.iter().zip(1..) {
        assert_eq!(servers.resume(ticket), End::Applied(count));
    }
    servers.nodes.pass(2 * HEARTBEAT);
    for place in 0..3 {
        let bytes = servers.snapshot(place);
        assert!(bytes.len() < 3500, "{}", bytes.len());
        servers.nodes.node(place).restore(&mut &bytes[..]).unwrap();
    }
    assert_eq!(servers.resume(&tickets[0]), End::Expired);
    assert_eq!(servers.resume(&tickets[3]), End::Applied(4));
    assert_eq!(servers.in_lane(grant, Lane::new(0).after_ticket(1)), End::Applied(5));
    assert_eq!((servers.resume(&tickets[0]), servers.count()), (End::Expired, 5));
}

#[test]
fn a_forgotten_command_in_the_log_has_no_effect() {
    let mut servers = Servers::wide();
    let grant = servers.grant(SessionKind::Wide);
    let before = servers.snapshot(0);
    let tickets = [0, 1, 2, 3].map(|index| servers.ticket(grant, Lane::new(index), 1050));
    for ticket in &tickets {
        servers.resume(ticket);
    }
    servers.nodes.pass(2 * HEARTBEAT);
    // A leader that has not applied the original proposes the copy.
    servers.nodes.node(0).restore(&mut &before[..]).unwrap();
    servers.resume(&tickets[0]);
    servers.nodes.pass(2 * HEARTBEAT);
    let last = servers.nodes.node(0).raft().last().index;
    let follower = servers.nodes.node(1);
    assert_eq!((follower.raft().applied(), follower.machine().0), (last, 4));
}
