//! Deletions in steps, beside writers and with keys that only etcd's API can name.

use std::net::UdpSocket;
use std::ops::Range;
use std::time::Duration;

use coracle_machines::Number;
use coracle_machines::store::Response;
use coracle_server::{Handle, Server};
use coracle_store::internal::mvcc::{Command, KeyRange, Step};
use coracle_store::{Change, Client, STANDARD_CAPACITY, Store, StoreError};

use crate::cluster::client;

#[test]
fn a_deletion_in_steps_ends_as_soon_as_the_rest_fits_one_change() {
    let (_member, [mut client, mut writer]) = start();
    fill(&mut writer, "k/", 0..KEYS);
    let mut steps = 0;
    let applied = client.delete_in_steps("k/", |_| steps += 1).unwrap();
    assert_eq!((applied.deleted, steps), (Some(KEYS as u64), 1));
}

#[test]
fn a_deletion_in_steps_starts_over_for_keys_that_were_set_behind_it() {
    let (_member, [mut client, mut writer]) = start();
    fill(&mut writer, "k/b", 0..KEYS);
    let mut added = 0;
    let refill = |deleted: usize| {
        fill(&mut writer, "k/a", added..deleted.min(KEYS));
        added = deleted;
    };
    assert_eq!(client.delete_in_steps("k/", refill).unwrap().deleted, Some(2 * KEYS as u64));
    assert_eq!(client.page("k/", None, 1).unwrap().items, []);
}

#[test]
fn a_deletion_in_steps_gives_up_beside_a_writer_that_keeps_up() {
    let (_member, [mut client, mut writer]) = start();
    fill(&mut writer, "k/", 0..KEYS);
    let mut added = 0;
    let append = |deleted| {
        assert!(deleted < 3 * KEYS, "it does not end");
        fill(&mut writer, "k/", KEYS + added..KEYS + deleted);
        added = deleted;
    };
    assert_eq!(client.delete_in_steps("k/", append), Err(StoreError::Refilled));
}

#[test]
fn long_keys_are_deleted_unless_too_many_share_their_first_512_bytes() {
    let (_member, [mut client, _]) = start();
    client.session().change::<Response>(&Command::Raise.encode()).unwrap();
    let key = |group: &str, number| format!("k/{}{number:05}", group.repeat(510)).into_bytes();
    let run = |client: &mut Client, steps: Vec<Step<'_>>| {
        client.session().change::<Response>(&Command::Run { tag: 0, steps }.encode()).unwrap();
    };
    let put = |client: &mut Client, group, count: usize| {
        let keys: Vec<_> = (0..count).map(|number| key(group, number)).collect();
        for keys in keys.chunks(1000) {
            let steps = keys.iter().map(|key| Step::Put { key, value: Some(&[]), lease: Some(0) });
            run(client, steps.collect());
        }
    };
    put(&mut client, "a", 100);
    put(&mut client, "b", 32_769);
    let mut deleted = 0;
    let stopped = client.delete_in_steps("k/", |count| deleted = count);
    assert_eq!((stopped, deleted), (Err(StoreError::IndistinctKeys), 100));

    // Each group now fits one change, but the first page has keys of both.
    put(&mut client, "a", 100);
    run(&mut client, vec![Step::Delete(KeyRange::key(&key("b", 0)))]);
    assert_eq!(client.delete_in_steps("k/", |_| {}).unwrap().deleted, Some(32_868));
}

/// Starts a cluster of one member, and two clients.
fn start() -> (Handle<Store>, [Client; 2]) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let server = Server::new(Store::new(Number::ZERO, STANDARD_CAPACITY));
    let member = server.id(1).listen(address.to_string()).socket(socket).memory().start().unwrap();
    let mut clients = [client(&[address]), client(&[address])];
    for client in &mut clients {
        client.session().limit(Duration::from_secs(30));
    }
    (member, clients)
}

fn fill(client: &mut Client, prefix: &str, numbers: Range<usize>) {
    let set = |change: Change, number| change.set(format!("{prefix}{number:06}"), "");
    client.change(&numbers.fold(Change::new(), set)).unwrap();
}

/// A few more than one change can delete.
const KEYS: usize = 33_000;
