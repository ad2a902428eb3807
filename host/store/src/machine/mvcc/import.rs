//! Builds a state from the keys of another system, with their revisions.

use std::collections::BTreeMap;
use std::fmt;

use coracle::{Full, Index, Moment, Sink, Time};
use coracle_machines::Affine;
use coracle_machines::store::{Capacity, MAX_LEASE_KEYS, MAX_LEASES};

use super::apply::Tracking;
use super::command::{KeyRange, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_LEASE_ID, MIN_SPAN, granted};
use crate::machine::legacy::Uploads;
use crate::machine::map::Map;
use crate::machine::records::{End, Record, Terms, record_bytes};
use crate::machine::snapshot::Frozen;

/// Collects the keys of one revision, and checks them against the store's limits.
/// [`imported_backup`](crate::internal::imported_backup) takes the result.
#[derive(Debug)]
pub struct Import {
    revision: u64,
    capacity: Capacity,
    used: Capacity,
    records: Map<Record>,
    leases: BTreeMap<i64, Lease>,
    misfits: Vec<Misfit>,
}

/// A key as the other system has it. The fields are those of an [`Item`](super::Item).
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "`Item` documents them")]
pub struct Foreign<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub created: u64,
    pub modified: u64,
    pub count: u64,
    pub lease: i64,
}

/// How long a lease lasts, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lifetime {
    /// The duration that it was granted with.
    pub span: u64,
    /// What is left of that.
    pub left: u64,
}

/// Something that the store cannot hold. `Display` names it, and the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misfit {
    /// A key, shortened for display, and its length.
    LongKey(String, usize),
    /// A key, and the length of its value.
    LongValue(String, usize),
    /// A key that is empty or starts with a zero byte.
    HiddenKey(String),
    /// A key whose revisions contradict each other, or that of the import.
    Revisions(String),
    /// A lease whose id is below [`MIN_LEASE_ID`].
    LeaseId(i64),
    /// A lease, and its number of keys.
    LeaseKeys(i64, usize),
    /// The number of leases.
    Leases(usize),
    /// The number of keys, and the capacity.
    Keys(u64, u64),
    /// The number of bytes, and the capacity.
    Bytes(u64, u64),
}

#[derive(Debug, Default)]
struct Lease {
    keys: usize,
    lifetime: Lifetime,
}

impl Import {
    /// Begins a state as of `revision`, for a store of this capacity.
    #[must_use]
    pub fn new(revision: u64, capacity: Capacity) -> Self {
        Self {
            revision: revision.max(ORIGIN),
            capacity,
            used: Capacity { keys: 0, bytes: 0 },
            records: Map::default(),
            leases: BTreeMap::new(),
            misfits: Vec::new(),
        }
    }

    /// Adds a key that was not added before. Returns whether it is the first of a lease, which
    /// then needs its [lifetime](Self::set_lifetime).
    pub fn add(&mut self, foreign: Foreign<'_>) -> bool {
        let Foreign { key, value, created, modified, count, lease } = foreign;
        self.used.keys += 1;
        self.used.bytes += record_bytes(key.len(), value.len());
        if !KeyRange::ALL.contains(key) {
            self.misfits.push(Misfit::HiddenKey(shown(key)));
        }
        if key.len() > MAX_KEY_BYTES {
            self.misfits.push(Misfit::LongKey(shown(key), key.len()));
        }
        if value.len() > MAX_VALUE_BYTES {
            self.misfits.push(Misfit::LongValue(shown(key), value.len()));
        }
        if count == 0 || modified > self.revision || !(ORIGIN..=modified).contains(&created) {
            self.misfits.push(Misfit::Revisions(shown(key)));
        }
        // Beyond the capacity, keys are only counted, so that they cannot exhaust the memory.
        if self.used.keys <= self.capacity.keys && self.used.bytes <= self.capacity.bytes {
            let end = if lease == 0 { End::Never } else { End::With(granted(lease)) };
            let record = Record { value: value.into(), version: modified, end, created, count };
            self.records.insert(key.into(), record);
        }
        lease != 0 && {
            let lease = self.leases.entry(lease).or_default();
            lease.keys += 1;
            lease.keys == 1
        }
    }

    /// Sets how long the keys of a lease outlive the restore. Without it, they get [`MIN_SPAN`].
    pub fn set_lifetime(&mut self, lease: i64, lifetime: Lifetime) {
        self.leases.entry(lease).or_default().lifetime = lifetime;
    }

    /// The keys and bytes so far, as they count against the capacity.
    #[must_use]
    pub const fn used(&self) -> Capacity {
        self.used
    }

    /// The number of leases so far.
    #[must_use]
    pub fn leases(&self) -> usize {
        self.leases.len()
    }

    /// Everything that does not fit, the totals first.
    pub(crate) fn misfits(&self) -> Vec<Misfit> {
        let (used, capacity, leases) = (self.used, self.capacity, self.leases.len());
        let totals = [
            is_full(used.keys, capacity.keys).then_some(Misfit::Keys(used.keys, capacity.keys)),
            is_full(used.bytes, capacity.bytes)
                .then_some(Misfit::Bytes(used.bytes, capacity.bytes)),
            (leases > MAX_LEASES).then_some(Misfit::Leases(leases)),
        ];
        let of_leases = self.leases.iter().flat_map(|(&id, &Lease { keys, .. })| {
            [
                (id < MIN_LEASE_ID).then_some(Misfit::LeaseId(id)),
                (keys > MAX_LEASE_KEYS).then_some(Misfit::LeaseKeys(id, keys)),
            ]
        });
        totals.into_iter().chain(of_leases).flatten().chain(self.misfits.iter().cloned()).collect()
    }

    /// The moment that the state belongs to.
    pub(crate) const fn moment(&self) -> Moment {
        Moment { index: Index(self.revision), time: Time(0), level: 4 }
    }

    /// Appends the snapshot of a state that has no [misfits](Self::misfits).
    pub(crate) fn write(self, bytes: &mut Vec<u8>) {
        let Self { revision, capacity, records, leases, .. } = self;
        let terms = |Lifetime { span, left }| Terms {
            span: span.max(MIN_SPAN),
            limit: Some(Time(left.max(MIN_SPAN))),
            // A restore continues far beyond this, which makes the lease unrenewable.
            began: Some(revision),
        };
        let frozen = Frozen {
            function: Affine::new(),
            origin: ORIGIN,
            capacity,
            records,
            has_level_3: true,
            tracking: Some(Tracking { floor: revision, last_removal: revision }),
            leases: leases.into_iter().map(|(id, it)| (granted(id), terms(it.lifetime))).collect(),
            uploads: Uploads::default(),
        };
        frozen.write(&mut Appender(bytes)).expect("the format holds whatever fits the store");
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LongKey(key, bytes) => {
                write!(f, "the key {key} has {bytes} bytes, and the limit is {MAX_KEY_BYTES}")
            }
            Self::LongValue(key, bytes) => write!(
                f,
                "the value of {key} has {bytes} bytes, and the limit is {MAX_VALUE_BYTES}"
            ),
            Self::HiddenKey(key) => {
                write!(f, "the key {key} starts with a zero byte, which is reserved")
            }
            Self::Revisions(key) => write!(f, "the key {key} has impossible revisions"),
            Self::LeaseId(id) => {
                write!(f, "the lease {id} has an id below {MIN_LEASE_ID}, which is reserved")
            }
            Self::LeaseKeys(id, keys) => {
                write!(f, "the lease {id:016x} has {keys} keys, and the limit is {MAX_LEASE_KEYS}")
            }
            Self::Leases(count) => {
                write!(f, "{count} leases have keys, and the limit is {MAX_LEASES}")
            }
            Self::Keys(used, most) => {
                write!(f, "{used} keys would fill a store of {most}: raise --store-keys")
            }
            Self::Bytes(used, most) => {
                write!(f, "{used} bytes would fill a store of {most}: raise --store-bytes")
            }
        }
    }
}

/// A store counts as full from 99 % on, and a restore adds a key of its own.
const fn is_full(used: u64, capacity: u64) -> bool {
    used >= capacity - capacity.div_ceil(100)
}

/// Quotes the start of a key.
fn shown(key: &[u8]) -> String {
    let (start, rest) = key.split_at(key.len().min(SHOWN_BYTES));
    format!("\"{}\"{}", start.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}

struct Appender<'a>(&'a mut Vec<u8>);

impl Sink for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// The lowest revision. No key may be older than the store's origin.
const ORIGIN: u64 = 1;
const SHOWN_BYTES: usize = 200;
