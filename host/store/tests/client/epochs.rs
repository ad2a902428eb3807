//! Numbers from an earlier epoch, in a cluster that has handed out the same indexes again.

use std::time::Duration;

use coracle_store::internal::lease_index;
use coracle_store::{Change, Client, LeaseId, Life, Refusal, StoreError, Version};

use crate::cluster::Cluster;

const SPAN: Duration = Duration::from_secs(60);

/// Sets the key `a` until it has this version.
pub fn write_up_to(client: &mut Client, version: u64) {
    client.need_versions().unwrap();
    while client.change(&Change::new().set("a", "filler")).unwrap().version() < version {}
    assert_eq!(client.read("a").unwrap().unwrap().version, version);
}

/// Begins a lease in the entry with this index.
pub fn lease_at(client: &mut Client, index: LeaseId) -> LeaseId {
    write_up_to(client, index.0 - 1);
    let lease = client.lease(SPAN).unwrap();
    assert_eq!(lease_index(lease, client.epoch().unwrap()), index);
    lease
}

#[test]
fn a_lease_id_of_an_earlier_epoch_names_no_lease() {
    let mut cluster = Cluster::start();
    let old = lease_at(&mut cluster.client(), LeaseId(20));
    cluster.restart();
    let new = lease_at(&mut cluster.client(), LeaseId(20));
    assert_eq!(cluster.client().renew(old), Ok(None));
    assert_eq!(cluster.client().release(old), Ok(false));
    let set = |lease| cluster.client().change(&Change::new().set_under("b", "1", lease));
    assert_eq!(set(old), Err(StoreError::Refused(Refusal::NoSuchLease)));
    set(new).unwrap();
    assert_eq!(cluster.client().read("b").unwrap().unwrap().life, Life::Lease(new));
    // Programs that send commands themselves use the index.
    assert!(cluster.client().renew(LeaseId(20)).unwrap().is_some());
    assert_eq!(cluster.client().release(new), Ok(true));
}

#[test]
fn a_version_of_an_earlier_epoch_is_refused() {
    let mut cluster = Cluster::start();
    write_up_to(&mut cluster.client(), 20);
    // It has only read, so it has no session that would end with the epoch.
    let mut reader = cluster.client();
    let number = reader.read("a").unwrap().unwrap().version;
    let old = reader.epoch().unwrap();
    cluster.restart();
    write_up_to(&mut cluster.client(), 20);

    let bare = Change::new().if_version("a", number).set("a", "stale");
    assert_eq!(reader.change(&bare), Err(StoreError::FormedAnew));
    let named = |epoch| Change::new().if_version_in("a", number, epoch).set("a", "named");
    for client in [&mut reader, &mut cluster.client()] {
        assert_eq!(client.change(&named(old)), Err(StoreError::OtherEpoch));
        let watch = client.watch_from("a", false, Version { number, epoch: Some(old) });
        assert_eq!(watch.err(), Some(StoreError::OtherEpoch));
    }
    assert_eq!(reader.value("a"), Ok(Some(b"filler".to_vec())));
    let new = reader.epoch().unwrap();
    let both = named(new).if_version_in("a", number, old);
    assert_eq!(reader.change(&both), Err(StoreError::OtherEpoch));
    reader.change(&named(new)).unwrap();
}

#[test]
fn a_retry_token_of_an_earlier_epoch_neither_takes_effect_nor_gets_anothers_answer() {
    use std::sync::atomic::Ordering::SeqCst;
    let mut cluster = Cluster::start();
    let mut client = cluster.client();
    client.need_versions().unwrap();
    client.session().limit(Duration::from_millis(300));
    cluster.is_mute.store(true, SeqCst);
    assert!(client.change(&Change::new().set("once", "1")).unwrap_err().is_unknown());
    let ticket = coracle_server::decode_token(&client.token().unwrap()).unwrap();
    cluster.is_mute.store(false, SeqCst);
    cluster.restart();
    // The first session of this epoch has the same id.
    write_up_to(&mut cluster.client(), 20);
    let resumed = cluster.client().session().resume::<coracle_machines::store::Response>(&ticket);
    let why = resumed.unwrap_err().why();
    assert!(why.contains("formed again"), "{why}");
    assert_eq!(cluster.client().value("once"), Ok(None));
}
