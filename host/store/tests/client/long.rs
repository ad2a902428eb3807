//! Long values, large transactions and deletions by prefix, with and without long commands.

use std::time::Duration;

use coracle::internal::message::{Answer, Message, Reply};
use coracle_machines::store::MAX_VALUE_BYTES;
use coracle_server::internal::limits::{COMMAND_BYTES, SHORT_BYTES};
use coracle_store::{
    Applied, Change, Client, EventKind, Refusal, STANDARD_CAPACITY, Store, StoreError,
};
use coracle_udp::waiting::until;

use crate::cluster::{Cluster, Loss};
use crate::next;

const PATIENCE: Duration = Duration::from_secs(30);

fn patient(cluster: &Cluster) -> Client {
    let mut client = cluster.client();
    client.session().limit(PATIENCE);
    client
}

fn pattern(length: usize) -> Vec<u8> {
    (0..=250).cycle().take(length).collect()
}

fn key(number: usize) -> String {
    format!("k/{number:05}")
}

fn sets(count: usize) -> Change {
    (0..count).fold(Change::new(), |change, number| change.set(key(number), [b'v'; 40]))
}

#[test]
fn a_value_of_1_mib_is_set_read_listed_and_watched() {
    let cluster = Cluster::steady();
    let mut client = patient(&cluster);
    let mut watch = client.watch("", true, None).unwrap();
    let value = pattern(MAX_VALUE_BYTES);
    let change = Change::new().set("long", value.clone());
    client.change(&change).unwrap();
    assert!(client.value("long").unwrap() == Some(value.clone()));
    assert!(client.list("", |_| {}).unwrap().items[0].value.whole() == Some(&value[..]));
    assert_eq!(client.page("", None, 5).unwrap().items[0].value.whole(), None);
    let (_, EventKind::Set(content)) = next(&mut watch) else { panic!("it was set") };
    assert!(content.whole() == Some(&value[..]));
    let twice = client.change(&change.if_value("long", value)).unwrap_err();
    assert!(matches!(twice, StoreError::TooLong { limit: COMMAND_BYTES, .. }), "{twice:?}");
}

#[test]
fn a_transaction_is_limited_by_its_size_alone_and_a_watcher_sees_a_prefix_deleted() {
    let cluster = Cluster::steady();
    let mut client = patient(&cluster);
    client.change(&sets(30)).unwrap();
    let conditions = (30..9000).fold(sets(9000), |change, number| change.if_absent(key(number)));
    let version = client.change(&conditions).unwrap().version();
    let late = (0..300).fold(Change::new(), |change, number| change.if_present(key(number)));
    let unmet = StoreError::Unmet { condition: 300, version };
    assert_eq!(client.change(&late.if_absent(key(0))), Err(unmet));
    let listing = client.list("k/", |_| {}).unwrap();
    assert!(
        listing.items.iter().map(|it| it.key.clone()).eq((0..9000).map(|it| key(it).into_bytes()))
    );
    let page = client.page("k/", Some(b"k/00009"), 7000).unwrap();
    assert_eq!((&page.items[..], page.is_last), (&listing.items[10..7010], false));

    let mut watch = client.watch("k/", true, Some(listing.next())).unwrap();
    let deletion = Change::new().delete_prefix("k/").set("k/new", "");
    assert_eq!(client.change(&deletion).unwrap().deleted, Some(9000));
    for number in 0..9000 {
        assert_eq!(next(&mut watch), (key(number), EventKind::Deleted));
    }
    assert_eq!(next(&mut watch), ("k/new".to_owned(), crate::whole("")));
}

fn resume(cluster: &Cluster, token: &str) -> Result<Applied, StoreError> {
    patient(cluster).resume(token)
}

#[test]
fn the_token_of_a_long_change_tells_whether_it_took_effect() {
    let cluster = Cluster::steady();
    let parts: Loss = |it| matches!(it, Message::Request(it) if it.padding.starts_with(&[0x40, 1]));
    let losses: [(&str, usize, Loss); 4] = [
        ("the grant", 10_000, |it| matches!(it, Message::Reply(_))),
        // The last part is never sent, since it does not fit into the congestion window.
        ("the first parts", 100_000, parts),
        ("all parts", 1500, parts),
        ("the result", 10_000, |it| {
            matches!(it, Message::Reply(Reply { answer: Answer::Applied { .. }, .. }))
        }),
    ];
    let outcomes = losses.map(|(name, length, loss)| {
        let mut client = patient(&cluster);
        client.change(&Change::new().set("first", pattern(5000))).unwrap();
        client.session().limit(Duration::from_secs(3));
        *cluster.loses.lock().unwrap() = Some(loss);
        let lost = client.change(&Change::new().set(name, pattern(length))).unwrap_err();
        *cluster.loses.lock().unwrap() = None;
        let resumed = client.token().map(|token| resume(&cluster, &token));
        assert_eq!(lost.is_unknown(), resumed.is_some(), "{name}: {lost}");
        let found = patient(&cluster).read(name).unwrap().map(|found| found.version);
        (resumed.map(|it| it.map(|it| Some(it.version()) == found)), found.is_some())
    });
    let missing = Some(Err(StoreError::Refused(Refusal::MissingPieces)));
    assert_eq!(outcomes, [(None, false), (None, false), (missing, false), (Some(Ok(true)), true)]);
}

#[test]
fn a_member_with_short_answers_serves_long_values_in_pieces() {
    let cluster = Cluster::with_command_bytes([COMMAND_BYTES; 3]);
    let value = pattern(20_000);
    patient(&cluster).change(&Change::new().set("long", value.clone())).unwrap();
    let (cluster, place) = with_short_follower(cluster);
    let mut client = crate::client(&cluster.addresses[place..=place]);
    assert!(client.value("long").unwrap() == Some(value.clone()));
    assert!(client.list("", |_| {}).unwrap().items[0].value.whole() == Some(&value[..]));
    let empty = Store::new(Default::default(), STANDARD_CAPACITY);
    let copy = client.backup().unwrap().load(empty).unwrap();
    assert!(*copy.get(b"long", 0).unwrap().value == *value);
}

/// Restarts a follower with a limit below the long value, and returns its place.
fn with_short_follower(mut cluster: Cluster) -> (Cluster, usize) {
    let place = (cluster.leader() + 1) % 3;
    cluster.kill(place);
    cluster.command_bytes[place] = 4096;
    cluster.members[place] = cluster.member(place);
    (cluster, place)
}

/// The leader cannot tell such a member from a board, which would stop at a long command.
#[test]
fn a_down_member_without_the_mark_for_long_commands_blocks_them_until_it_has_applied_one() {
    let mut cluster = Cluster::durable([COMMAND_BYTES, COMMAND_BYTES, 0]);
    let mut client = patient(&cluster);
    client.need_versions().unwrap();
    cluster.members[2].read(|_| ()).unwrap();
    cluster.kill(2);
    let long = Change::new().set("long", pattern(20_000));
    let refused = client.change(&long).unwrap_err();
    assert!(matches!(refused, StoreError::TooLong { limit: SHORT_BYTES, .. }), "{refused:?}");
    assert!(refused.to_string().contains("while a member is a board or down"), "{refused}");
    assert_eq!((client.token(), client.value("long")), (None, Ok(None)));
    client.change(&Change::new().set("short", "1")).unwrap();

    cluster.command_bytes[2] = COMMAND_BYTES;
    cluster.members[2] = cluster.member(2);
    until("the member has confirmed long commands", || client.change(&long).is_ok());
    cluster.kill(2);
    client.change(&long).unwrap();
}

#[test]
fn a_deletion_in_steps_reports_progress_and_fits_short_commands() {
    let cluster = Cluster::with_command_bytes([COMMAND_BYTES, COMMAND_BYTES, 0]);
    let mut client = patient(&cluster);
    for high in 0..130 {
        for lows in [0..85, 85..170, 170..255] {
            let change = lows.fold(Change::new(), |it, low| it.set([b'k', high, low], ""));
            client.change(&change).unwrap();
        }
    }
    client.change(&Change::new().set("l", "")).unwrap();
    let mut told = Vec::new();
    let applied = client.delete_in_steps("k", |deleted| told.push(deleted)).unwrap();
    assert_eq!((applied.deleted, client.usage().unwrap().keys), (Some(130 * 255), 1));
    assert!(told.len() > 10 && told.is_sorted(), "{told:?}");
}
