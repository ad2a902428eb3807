//! The client with members of the version before the store, whose state machine knows nothing of level 2.

use coracle_machines::{Machine, Number, Slot};
use coracle_server::address::{loopback, server};
use coracle_server::{Handle, Server, Session};
use coracle_store::{Change, Client, StoreError};

type Old = Machine<Box<[u8]>, Box<[Slot]>>;

fn member() -> (Handle<Old>, Client) {
    let socket = std::net::UdpSocket::bind(loopback(0)).unwrap();
    let address = socket.local_addr().unwrap();
    drop(socket);
    let (arena, slots) = (vec![0; 1 << 16], vec![Slot::EMPTY; 64]);
    let machine = Old::new(arena.into(), slots.into(), Number::from_i128(0));
    let member = Server::new(machine).id(1).listen(address.to_string()).start().unwrap();
    (member, Client::new(Session::new(&[server(address)]).unwrap()))
}

#[test]
fn old_members_serve_what_they_know_and_the_rest_is_refused_without_effect() {
    let (member, mut client) = member();
    let applied = client.change(&Change::new().set("a", "1")).unwrap();
    assert_eq!(client.value("a"), Ok(Some(b"1".to_vec())));
    assert_eq!(client.value("b"), Ok(None));
    let deleted = client.change(&Change::new().delete("b")).unwrap();
    assert_eq!(deleted.was_set, Some(false));
    assert!(deleted.version() > applied.version());

    let long = vec![b'x'; 5000];
    assert_eq!(
        client.change(&Change::new().if_absent("a").set("b", "2")),
        Err(StoreError::OldMember)
    );
    assert_eq!(client.change(&Change::new().set("b", long)), Err(StoreError::OldMember));
    assert_eq!(client.read("a"), Err(StoreError::OldMember));
    assert_eq!(client.list("", |_| {}), Err(StoreError::OldMember));
    assert_eq!(client.watch("a", false, None).err(), Some(StoreError::OldMember));
    assert_eq!(client.hold(std::time::Duration::from_secs(3)).err(), Some(StoreError::OldMember));
    assert_eq!(client.token(), None);

    assert_eq!(client.value("b"), Ok(None));
    assert_eq!(client.change(&Change::new().delete("a")).unwrap().was_set, Some(true));
    member.stop().unwrap();
}
