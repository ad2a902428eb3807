//! Backups from running members, and clusters restored from them.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use coracle::{Index, Moment, StateMachine, Ticks, Time};
use coracle_machines::Number;
use coracle_machines::store::{
    Answer, BackupReply, BackupStep, Capacity, Command, Query, Response, SmallStore,
};
use coracle_server::internal::ServerInternals;
use coracle_server::internal::address::loopback;
use coracle_server::{Handle, Restore, Server, ThreadMachine};
use coracle_store::internal::{Key, resources};
use coracle_store::lock::{LockOptions, LockStatus};
use coracle_store::{Backup, Change, Client, Life, STANDARD_CAPACITY, Store, StoreError};
use coracle_udp::members::{Trio, lossy};
use coracle_udp::waiting::{PATIENCE, SetOnDrop, until};

use crate::cluster::client;

fn empty() -> Store {
    Store::new(Number::default(), STANDARD_CAPACITY)
}

fn filler(number: usize) -> Vec<u8> {
    number.to_le_bytes().repeat(112)
}

/// A store with this many keys of about 900 bytes.
fn filled(count: usize) -> Store {
    let mut store = empty();
    for number in 0..count {
        let key = format!("key {number}");
        store.apply(Command::Set { key: key.as_bytes(), value: &filler(number) });
    }
    store
}

fn value(store: &Store, key: &str) -> Vec<u8> {
    let query = Query::Get(Key::new(key.as_bytes()).unwrap());
    let Answer::Value(Some(value)) = store.query(&query) else { panic!("{key} is missing") };
    value.to_vec()
}

fn socket() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind(loopback(0)).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

fn alone<M: ThreadMachine>(server: Server<M>) -> (Handle<M>, Client) {
    let (socket, address) = socket();
    let member = server.id(1).listen(address.to_string()).socket(socket).memory().start().unwrap();
    (member, client(&[address]))
}

const KEYS: usize = 1500;

/// Three members on a lossy network, of which the last never leads.
fn lossy_cluster() -> (Arc<Vec<Handle<Store>>>, [SocketAddr; 3]) {
    let trio = Trio::start(|index| {
        let server = Server::new(filled(KEYS)).filter(lossy(index + 1));
        if index == 2 { server.never_lead() } else { server }
    });
    (Arc::new(trio.members.into()), trio.ports.map(loopback))
}

/// Takes a backup from the servers at `places` while a writer counts in the first and the last key,
/// and calls `halfway` once. Returns how often the download started again.
fn backup_under_writes(
    addresses: [SocketAddr; 3],
    places: &[usize],
    halfway: impl FnOnce(&mut Client) + Send + 'static,
) -> usize {
    let (acknowledged, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let positions = Arc::new(Mutex::new(Vec::new()));
    let (backup, before) = thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        scope.spawn(|| {
            let mut writer = client(&addresses);
            for count in (1_u64..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
                let bytes = count.to_be_bytes();
                writer.change(&Change::new().set("a", bytes).set("z", bytes)).unwrap();
                acknowledged.store(count, Ordering::SeqCst);
            }
        });
        until("three writes succeed", || acknowledged.load(Ordering::SeqCst) >= 3);
        let mut reader = client(&places.iter().map(|it| addresses[*it]).collect::<Vec<_>>());
        let (mut halfway, positions) = (Some(halfway), Arc::clone(&positions));
        reader.on_progress(move |done, total| {
            positions.lock().unwrap().push(done);
            if let Some(halfway) = halfway.take_if(|_| done > total / 8) {
                halfway(&mut client(&addresses));
            }
        });
        let before = acknowledged.load(Ordering::SeqCst);
        (reader.backup().unwrap(), before)
    });
    let store = backup.load(empty()).unwrap();
    assert_eq!(value(&store, "a"), value(&store, "z"));
    assert!(value(&store, "a") >= before.to_be_bytes().to_vec());
    assert_eq!(store.len(), KEYS + 2);
    assert!((0..KEYS).all(|number| value(&store, &format!("key {number}")) == filler(number)));
    let positions = positions.lock().unwrap();
    // A restart after the first chunk repeats its position.
    positions.windows(2).filter(|pair| pair[1] <= pair[0]).count()
}

#[test]
fn a_backup_continues_through_loss_writes_and_the_death_of_the_leader() {
    let (members, addresses) = lossy_cluster();
    let shared = Arc::clone(&members);
    let restarts = backup_under_writes(addresses, &[2], move |client| {
        let leader = (0..1000).find_map(|_| client.session().leader()).unwrap();
        let leader = &shared[usize::try_from(leader.0).unwrap() - 1];
        leader.kill();
        leader.wait().unwrap();
    });
    assert_eq!((restarts, members.iter().filter(|it| it.is_running()).count()), (0, 2));
}

#[test]
fn a_backup_starts_again_elsewhere_when_its_node_dies() {
    let (members, addresses) = lossy_cluster();
    let shared = Arc::clone(&members);
    let restarts = backup_under_writes(addresses, &[0, 1], move |_| {
        let source = shared.iter().find(|member| has_export(member)).unwrap();
        source.kill();
        source.wait().unwrap();
    });
    assert_eq!(restarts, 1);
}

/// A member that serves one download has room for only one more.
fn has_export(member: &Handle<Store>) -> bool {
    let probe = |store: &Store| {
        let is_busy = |id| {
            let answer = store.query(&Query::Backup { id, step: BackupStep::Begin });
            answer == Answer::Backup(BackupReply::Busy)
        };
        let is_full = [1, 2].map(is_busy)[1];
        for id in [1, 2] {
            store.query(&Query::Backup { id, step: BackupStep::End });
        }
        is_full
    };
    member.read(probe).unwrap()
}

#[test]
fn a_store_at_its_default_limit_is_backed_up_whole() {
    let capacity = Capacity { keys: 1 << 20, bytes: 64 << 20 };
    let mut store = Store::new(Number::default(), capacity);
    store.advance(Moment { index: Index(1), time: Time(0), level: 2 });
    store.apply(Command::Limit(capacity));
    let large = |number: usize| filler(number).repeat(70);
    let count = (0..).position(|number| {
        let key = format!("key {number}");
        store.apply(Command::Set { key: key.as_bytes(), value: &large(number) }) != Response::Done
    });
    let used = store.used_bytes();
    assert!(used > capacity.bytes - (64 << 10));
    let (_member, mut client) = alone(Server::new(store));
    let copy = client.backup().unwrap().load(empty()).unwrap();
    assert_eq!((Some(copy.len()), copy.used_bytes(), copy.capacity()), (count, used, capacity));
    assert!((0..copy.len()).all(|number| value(&copy, &format!("key {number}")) == large(number)));
}

fn token(client: &mut Client) -> u64 {
    let place =
        client.stand_in_line("lamp", &LockOptions::new().span(Duration::from_secs(3))).unwrap();
    loop {
        if let LockStatus::Held(held) = place.next(PATIENCE).unwrap() {
            place.leave();
            return held.token;
        }
    }
}

#[test]
fn versions_and_tokens_pass_those_that_were_handed_out_after_the_backup() {
    let (old, mut client) = alone(Server::new(empty()));
    token(&mut client);
    let kept = client.change(&Change::new().set("kept", "yes")).unwrap().version();
    client.change(&Change::new().set_for("brief", "x", Duration::from_secs(3600))).unwrap();
    let backup = Backup::from_bytes(client.backup().unwrap().into_bytes()).unwrap();
    let old_token = (0..5).map(|_| token(&mut client)).max().unwrap();
    let lost = client.change(&Change::new().set("lost", "yes")).unwrap().version();
    assert!((kept..lost).contains(&backup.version()));
    old.stop().unwrap();

    let folder = tempfile::tempdir().unwrap();
    Restore::new(folder.path(), 1).run(backup.load(empty()).unwrap(), backup.last()).unwrap();
    let (_new, mut client) = alone(Server::new(empty()).data_dir(folder.path()));
    assert_eq!(client.read("kept").unwrap().unwrap().version, kept);
    assert_eq!(client.read("lost").unwrap(), None);
    assert_ne!(client.epoch(), Some(backup.epoch()));
    let version = client.change(&Change::new().set("new", "yes")).unwrap().version();
    assert!(version >= backup.version() + (1 << 40));
    // Cluster time continues from the backup, ten seconds or more after the old cluster began.
    let Life::Span(left) = client.read("brief").unwrap().unwrap().life else { panic!() };
    assert!((3_500_000..=3_636_001).contains(&left), "{left}");
    assert!(token(&mut client) > old_token);
}

#[test]
fn a_board_says_that_it_has_neither_backups_nor_figures_of_its_memory() {
    type Board = SmallStore<1024, 12, heapless::Vec<u8, 200>>;
    let board = Board::new(Number::ZERO, Capacity { keys: 8, bytes: 512 }, Ticks(1000));
    let (_member, mut client) = alone(Server::new(board));
    assert_eq!(resources(&mut client), Err(StoreError::Unsupported));
    let Err(StoreError::NoBackup(reasons)) = client.backup() else { panic!("it has no memory") };
    assert_eq!(reasons[0].0, client.session().servers()[0].address);
}
