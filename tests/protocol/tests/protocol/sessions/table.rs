//! Which sessions end when the table or the lanes run out, or a client closes its own.

use coracle::internal::message::{Request, Want};
use coracle::internal::wire::ClientRoute;
use coracle::internal::{ClientInternals, Grant, LANES, Lane, NodeInternals, SessionKind};
use coracle::{ClientEvent, ClientId, ClientRequest, SessionId};

use super::setup::{End, SESSIONS, Servers};
use crate::support::cluster::HEARTBEAT;

fn crowd(servers: &mut Servers) {
    for _ in 0..SESSIONS {
        servers.open(SessionKind::Plain);
    }
}

fn open_among(servers: &mut Servers, grants: &[Grant]) -> Vec<bool> {
    grants.iter().map(|grant| servers.has(grant.session)).collect()
}

#[test]
fn clients_evict_a_wide_session_but_not_that_of_a_member() {
    let mut servers = Servers::wide();
    let [pinned, usual] = [Servers::member(1), SessionKind::Wide].map(|it| servers.grant(it));
    crowd(&mut servers);
    assert_eq!(servers.in_lane(usual, Lane::new(0)), End::Expired);
    assert_eq!(servers.in_lane(pinned, Lane::new(0)), End::Applied(1));
}

#[test]
fn a_members_earlier_session_stays_open_but_can_be_evicted() {
    let mut servers = Servers::wide();
    let grants = [1, 2, 1].map(|id| servers.grant(Servers::member(id)));
    assert_eq!(open_among(&mut servers, &grants), [true; 3]);
    crowd(&mut servers);
    assert_eq!(open_among(&mut servers, &grants), [false, true, true]);
}

#[test]
fn pinned_sessions_take_at_most_half_of_the_table() {
    let mut servers = Servers::wide();
    let grants: Vec<_> = (1..=10).map(|id| servers.grant(Servers::member(id))).collect();
    crowd(&mut servers);
    assert_eq!(open_among(&mut servers, &grants), [[false; 2].as_slice(), &[true; 8]].concat());
}

/// Eight sessions can use all of their lanes.
#[test]
fn beyond_the_limit_on_lanes_the_least_recently_used_wide_session_ends() {
    let mut servers = Servers::wide();
    let (_, plain) = servers.open(SessionKind::Plain);
    let mut grants = vec![servers.grant(Servers::member(1))];
    grants.extend((0..8).map(|_| servers.grant(SessionKind::Wide)));
    for grant in &grants[..8] {
        servers.in_lane(*grant, Lane::new(LANES - 1));
    }
    assert_eq!(servers.in_lane(grants[1], Lane::new(0)), End::Applied(9));
    assert_eq!(open_among(&mut servers, &grants), [true; 9]);
    assert_eq!(servers.in_lane(grants[8], Lane::new(0)), End::Applied(10));
    let expected: Vec<_> = (0..9).map(|place| place != 2).collect();
    assert_eq!((open_among(&mut servers, &grants), servers.has(plain)), (expected, true));
    assert_eq!(servers.in_lane(grants[2], Lane::new(LANES - 1)), End::Expired);
}

#[test]
fn members_keep_their_lanes_beyond_the_limit() {
    let mut servers = Servers::wide();
    let mut grants: Vec<_> = (1..=8).map(|id| servers.grant(Servers::member(id))).collect();
    grants.push(servers.grant(SessionKind::Wide));
    for (grant, count) in grants.iter().zip(1..) {
        assert_eq!(servers.in_lane(*grant, Lane::new(LANES - 1)), End::Applied(count));
    }
    assert_eq!(open_among(&mut servers, &grants), [true; 9]);
}

#[test]
fn a_repeated_opening_keeps_the_session_and_its_lanes() {
    let mut servers = Servers::wide();
    let mut client = servers.client();
    client.open(SessionKind::Wide).unwrap();
    let mut buffer = [0; 1200];
    let Some(ClientEvent::Send { datagram, .. }) = client.poll(&mut buffer) else { panic!() };
    servers.finish(&mut client);
    let ticket = servers.ticket(client.grant().unwrap(), Lane::new(0), 0);
    assert_eq!(servers.resume(&ticket), End::Applied(1));
    servers.deliver(datagram);
    servers.nodes.pass(HEARTBEAT);
    assert_eq!(servers.nodes.node(0).session_count(), 1);
    assert_eq!(servers.resume(&ticket), End::Applied(1));
}

#[test]
fn clients_that_close_their_sessions_evict_no_other() {
    let mut servers = Servers::wide();
    let (_, idle) = servers.open(SessionKind::Plain);
    for kind in [SessionKind::Plain, SessionKind::Wide].repeat(SESSIONS) {
        let (mut client, _) = servers.open(kind);
        assert!(servers.close(&mut client));
    }
    assert_eq!((servers.has(idle), servers.nodes.node(0).session_count()), (true, 2));
}

#[test]
fn each_opening_removes_two_closed_sessions_and_a_notice_needs_no_entry() {
    let mut servers = Servers::wide();
    let mut opened = [(); 5].map(|()| servers.open(SessionKind::Wide));
    let last = servers.nodes.node(0).raft().last();
    assert!(opened.iter_mut().all(|(client, _)| servers.close(client)));
    assert_eq!(servers.nodes.node(0).raft().last(), last);
    for left in [3, 1, 0] {
        servers.open(SessionKind::Plain);
        assert_eq!(opened.iter().filter(|(_, session)| servers.has(*session)).count(), left);
    }
}

#[test]
fn a_client_does_not_close_a_session_that_a_ticket_may_need() {
    let mut servers = Servers::wide();
    let (mut client, _) = servers.open(SessionKind::Plain);
    client.command(&[0]).unwrap();
    client.poll(&mut [0; 1200]).unwrap();
    assert!(!servers.close(&mut client));
    let _unknown = client.cancel();
    assert!(!servers.close(&mut client));
    assert_eq!(servers.command(&mut client), End::Applied(1));
    assert!(!servers.close(&mut client));
}

#[test]
fn only_its_own_client_closes_a_session() {
    let mut servers = Servers::wide();
    let (client, SessionId(id)) = servers.open(SessionKind::Wide);
    let padding = &[[7].as_slice(), &id.to_le_bytes()].concat();
    let request = Request { want: Want::Status, padding };
    for (client, stays) in [(ClientId(1), true), (client.id(), false)] {
        let (cluster, node) = (servers.nodes.id, servers.nodes.node(0));
        let route = ClientRoute { cluster, epoch: node.raft().hard_state().epoch, client };
        let request = ClientRequest { route, number: 9, request, length: 100 };
        node.receive_request(9, &request).unwrap();
        servers.open(SessionKind::Plain);
        assert_eq!(servers.has(SessionId(id)), stays);
    }
}
