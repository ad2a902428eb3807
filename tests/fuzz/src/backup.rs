//! Reads any bytes as a backup. A store that loads from one must work, and save what it has loaded.

use coracle::{Index, Moment, StateMachine, Time};
use coracle_machines::Number;
use coracle_machines::store::Query;
use coracle_store::internal::direct;
use coracle_store::internal::mvcc::{KeyRange, Keyspace as _};
use coracle_store::{Backup, Change, STANDARD_CAPACITY, Store};

use crate::snapshot;

/// The bytes are tried as a whole file, and as an image with a valid header and checksum.
///
/// # Panics
/// If the loaded store panics, or its snapshot does not restore to the same contents.
pub fn run(bytes: &[u8]) {
    let numbers = [0, 1, 1, 1, bytes.len() as u64].map(u64::to_le_bytes);
    let mut forged = [HEAD, numbers.as_flattened(), bytes].concat();
    forged.extend(crc32fast::hash(&forged).to_le_bytes());
    for file in [bytes, &forged] {
        let Ok(backup) = Backup::read(file) else { continue };
        let Ok(mut store) = backup.load(blank()) else { continue };
        let moment = store.era().expect("a store has levels").moment();
        check(&store, moment);
        // Each key is changed, while its lease or TTL may expire.
        let (keys, _) = store.page(b"", None, 16);
        let changes = keys
            .iter()
            .flat_map(|it| [Change::new().set(&*it.key, "v"), Change::new().delete(&*it.key)]);
        let mut now = moment;
        for (step, change) in (0..).zip(changes.chain([Change::new().delete_prefix("")])) {
            let Ok(command) = direct::encode_change(&change, None) else { continue };
            let Some(index) = now.index.0.checked_add(1).filter(|it| *it < u64::MAX) else { break };
            let time = Time(now.time.0.saturating_add(1 << (2 * step).min(40)));
            now = Moment { index: Index(index), time, level: moment.level.max(3) };
            store.advance(now);
            store.apply(postcard::from_bytes(&command).unwrap());
        }
        check(&store, now);
    }
}

fn check(store: &Store, moment: Moment) {
    let mut copy = blank();
    copy.era_mut().expect("a store has levels").resume(moment);
    copy.restore(&mut &snapshot::take(store).unwrap()[..]).expect("it reads its own snapshot");
    assert_eq!(contents(&copy), contents(store));
}

fn contents(store: &Store) -> impl PartialEq + std::fmt::Debug {
    let view = store.view();
    let items: Vec<_> = view.items(&KeyRange::ALL).collect();
    let keys =
        store.page(b"", None, usize::MAX).0.into_iter().map(|it| (it.key, it.version, it.value));
    let integer = postcard::to_vec(&store.query(&Query::Integer)).unwrap();
    (format!("{items:?}"), keys.collect::<Vec<_>>(), store.granted_leases(), integer)
}

fn blank() -> Store {
    Store::new(Number::ZERO, STANDARD_CAPACITY)
}

/// The magic and the format, as in `docs/design/storage.md`.
const HEAD: &[u8] = b"coracle backup\n\0\x01\0\0\0";
