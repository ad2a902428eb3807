//! What searches of the history cost the member's thread and the API's.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_kit::allocations::{Counting, count};
use coracle_machines::Number;
use coracle_server::Server;
use coracle_store::internal::mvcc::{Command, Step};
use coracle_store::{STANDARD_CAPACITY, Store};
use futures_util::{StreamExt as _, stream};
use tokio::runtime::Builder;
use tokio::select;
use tokio::task::spawn_blocking;

use crate::Options;
use crate::member::EtcdApi;
use crate::messages::{RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::quota::Quota;
use crate::share::Share;

#[global_allocator]
static COUNTING: Counting = Counting;

#[tokio::test]
async fn the_member_does_not_search_its_history_for_a_watch() {
    let api = start();
    let first = put(&api, 1).await;
    for _ in 0..5 {
        put(&api, 16_000).await;
    }
    let kept = put(&api, 1).await;
    for _ in 1..500 {
        put(&api, 1).await;
    }

    let (forgotten, allocations) = watch(&api, first).await;
    assert!(forgotten.compact_revision > first, "{forgotten:?}");
    assert!(allocations < 100, "{allocations} for a forgotten revision");
    let (resumed, allocations) = watch(&api, kept).await;
    assert_eq!(resumed.events.len(), 500);
    assert!(allocations < 100, "{allocations} for a resumed watch");
}

#[tokio::test]
async fn the_api_does_not_undo_many_changes_on_its_own_thread() {
    let api = start();
    let revision = put(&api, 1).await.cast_signed();
    put(&api, 16_000).await;
    let (key, range_end) = (vec![0].into(), vec![0].into());
    let range = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
    let before = count();
    let past = api.range(range, &Share::default()).await;
    let allocations = count() - before;
    assert_eq!(past.unwrap().count, 1);
    assert!(allocations < 100, "{allocations}");
}

#[test]
fn an_old_watch_holds_up_neither_requests_nor_other_watches() {
    let runtime = Builder::new_current_thread().enable_time().max_blocking_threads(1).build();
    runtime.unwrap().block_on(async {
        let api = start();
        let old = put(&api, 2000).await;
        // No other thread can search until this one is released.
        let (release, released) = std::sync::mpsc::channel::<()>();
        spawn_blocking(move || released.recv());
        let mut waiting = pin!(watch(&api, old));
        let others = async {
            for _ in 0..20 {
                let recent = put(&api, 1).await;
                assert_eq!(watch(&api, recent).await.0.events.len(), 1);
            }
        };
        select! {
            _ = &mut waiting => panic!("the API's thread has searched"),
            () = others => drop(release),
        }
        // Nobody polls the first watch now, as if its client had stopped reading.
        assert_eq!(watch(&api, old).await.0.events.len(), 2020);
        assert!(waiting.await.0.events.len() >= 2000);
    });
}

pub fn start() -> Arc<EtcdApi> {
    let store = Store::new(Number::ZERO, STANDARD_CAPACITY);
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let member = Server::new(store).id(1).listen(address).socket(socket).memory().start().unwrap();
    Arc::new(EtcdApi::new(member, Options::new(String::new(), Duration::from_secs(1))))
}

/// Sets this many keys in one revision, and returns that.
pub async fn put(api: &EtcdApi, keys: usize) -> u64 {
    let keys: Vec<_> = (0..keys).map(|number| number.to_string().into_bytes()).collect();
    let steps = keys.iter().map(|key| Step::Put { key, value: Some(&[]), lease: Some(0) });
    api.commit(Command::Run { tag: 0, steps: steps.collect() }.encode()).await.unwrap().1.revision
}

/// Watches all keys. Returns the response after the confirmation, and the member's allocations.
async fn watch(api: &Arc<EtcdApi>, from: u64) -> (WatchResponse, u64) {
    let allocations = async || api.look(|_| count()).await.unwrap().0;
    let create = WatchCreateRequest {
        range_end: vec![0].into(),
        start_revision: from.cast_signed(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { create_request: Some(create), ..WatchRequest::default() };
    let before = allocations().await;
    let requests = stream::iter([Ok(request)]).boxed();
    let responses = crate::watch::serve(Arc::clone(api), Quota::new(), Share::default(), requests);
    let response = responses.skip(1).next().await.unwrap().unwrap();
    (response, allocations().await - before)
}
