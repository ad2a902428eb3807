//! The bytes of the messages, hints and entries of wide sessions.

use coracle::internal::message::{Answer, Message, Reply, Request, Signal, Want};
use coracle::internal::wire::{self, ClientRoute, HEADER_BYTES, Header, Route};
use coracle::internal::{ClientInternals, LONG_LEVEL, Lane, SessionKind, session_switch};
use coracle::{
    Admin, AdminAnswer, ChangeError, Checksum, ClientEvent, ClientId, ClusterId, Epoch, NodeId,
    Seal, SessionId, Ticks,
};

use super::setup::{Asker, RETRY_MAX, Servers};

#[test]
fn the_bodies_of_the_messages_are_fixed() {
    let reply = |answer| Message::Reply(Reply { echo: 1, from: NodeId(2), answer });
    let unconfirmed = AdminAnswer::NotChanged(ChangeError::Unconfirmed(NodeId(3)));
    let upgrade = Request { want: Want::Admin(Admin::Upgrade), padding: &[] };
    let client = ClientRoute { cluster: ClusterId(7), epoch: Epoch(5), client: ClientId(6) };
    let cases: [(Message<'_>, &[u8]); 5] = [
        (Message::Signal(Signal::WideQuestion), &[5]),
        (Message::Signal(Signal::WideAnswer), &[6]),
        (Message::Request(upgrade), &[5, 4, 0]),
        (reply(Answer::OpenedWide(SessionId(300))), &[1, 2, 11, 0xac, 2]),
        (reply(Answer::Admin(unconfirmed)), &[1, 2, 10, 1, 13, 3]),
    ];
    for (message, body) in cases {
        let (route, start) = match message {
            Message::Signal(_) => (Route::Tagged(client.tag()), HEADER_BYTES),
            _ => (Route::Client(client), HEADER_BYTES + 24),
        };
        let (header, mut buffer) = (Header { number: 1, route }, [0; 100]);
        let length = wire::encode(&header, &message, &Checksum, &mut buffer).unwrap();
        assert_eq!(&buffer[start..length - Checksum::BYTES], body, "{message:?}");
        assert_eq!(wire::decode(&buffer[..length], &Checksum), Ok((header, message)));
    }
}

/// Asserts that a request wants this, and that its padding holds only this hint.
fn assert_hint(datagram: &[u8], want: Want<'_>, tag: u8, value: u64) {
    let Ok((_, Message::Request(request))) = wire::decode(datagram, &Checksum) else { panic!() };
    let mut padding = [[tag].as_slice(), &value.to_le_bytes()].concat();
    padding.resize(request.padding.len().max(9), 0);
    assert_eq!(request, Request { want, padding: &padding });
    assert_eq!(wire::concerns_session(&request), want == Want::Status);
}

fn next(client: &mut Asker) -> Vec<u8> {
    let mut buffer = [0; 1200];
    let Some(ClientEvent::Send { datagram, .. }) = client.poll(&mut buffer) else { panic!() };
    datagram.to_vec()
}

#[test]
fn an_opening_names_its_kind_in_the_padding() {
    let mut servers = Servers::wide();
    let kinds =
        [(SessionKind::Plain, 0), (SessionKind::Wide, 1), (Servers::member(9), 9 << 32 | 2)];
    for (kind, value) in kinds {
        for tag in [0, 3] {
            let mut client = servers.client();
            if tag == 3 {
                client.open_without_copies();
            }
            client.open(kind).unwrap();
            assert_hint(&next(&mut client), Want::Open, tag, value);
        }
    }
}

#[test]
fn checks_and_notices_are_requests_for_the_status() {
    let mut servers = Servers::wide();
    let (mut client, SessionId(id)) = servers.open(SessionKind::Plain);
    servers.command(&mut client);
    client.tick(RETRY_MAX.plus(Ticks(1)));
    client.command(&[0]).unwrap();
    assert_hint(&next(&mut client), Want::Status, 5, id);
    let _nothing = client.cancel();
    client.open(SessionKind::Wide).unwrap();
    assert_hint(&next(&mut client), Want::Status, 6, id);
    let _nothing = client.cancel();
    let mut buffer = [0; 1200];
    let (_, length) = client.close(&mut buffer).unwrap();
    assert_hint(&buffer[..length], Want::Status, 7, id);
}

#[test]
fn a_lane_has_a_client_id_and_sequence_numbers_of_its_own() {
    let mut servers = Servers::wide();
    let (grant, mut client) = (servers.grant(SessionKind::Wide), servers.client());
    for (lane, sequence) in [(Lane::new(5), 4101), (Lane::new(5).next(1), 8197)] {
        client.enter_lane(grant, lane);
        assert_eq!(client.id().0, grant.client.0.wrapping_add(7));
        assert_eq!(client.command_id(), Some((grant.session, sequence)));
    }
}

#[test]
fn the_entries_of_the_switch_and_of_an_opening_are_fixed() {
    let mut servers = Servers::wide();
    let (mut first, closed) = servers.open(SessionKind::Plain);
    servers.close(&mut first);
    let grant = servers.grant(Servers::member(9));
    let raft = servers.nodes.node(0).raft();
    let mut entries = (1..closed.0).filter_map(|index| raft.entry(coracle::Index(index)));
    let switch = entries.find(|entry| session_switch(entry) == Some(true)).unwrap();
    assert_eq!((switch.level, switch.data), (LONG_LEVEL, [2, 0x80, 0x80, 2].as_slice()));
    let opening = raft.entry(raft.last().index).unwrap();
    let rest = [16, 2, 9, u8::try_from(closed.0).unwrap(), 0];
    let data = [[3].as_slice(), &grant.client.0.to_le_bytes(), &rest].concat();
    assert_eq!((opening.level, opening.data), (1, data.as_slice()));
}
