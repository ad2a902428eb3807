//! Snapshot formats, one per level. That of level 1 is in [`legacy`]. Level 3
//! is level 2 with each lease's limit, or zero, after its span. Format 4 is level 3 after an
//! [`mvcc`](super::mvcc) command: it adds the last compaction and removal before the keys, and each
//! key's creation and count after its header. A lease from such a command ends with the index of its
//! grant. Level 4 has format 4 too, with longer keys and values.
//! Integers are little-endian and of fixed width.

use std::{iter, sync::Arc};

use coracle::{BadSnapshot, Full, Sink, Source, Time};
use coracle_machines::{
    Affine, LIMIT_BYTES,
    store::{Capacity, LeaseId, MAX_LEASE_KEYS, MAX_LEASES, MIN_LEASE, MIN_LOCK_LEASE},
};

use super::{
    legacy::{self, Uploads},
    limits::{self, Limits},
    map::{Bytes, Map},
    mvcc::{Tracking, is_granted},
    records::{End, Record, Records, Terms},
};

/// An immutable copy of the state, which another thread can write.
pub(super) struct Frozen {
    pub(super) function: Affine<LIMIT_BYTES>,
    /// The first entry of level 2; zero at level 1.
    pub(super) origin: u64,
    pub(super) capacity: Capacity,
    pub(super) records: Map<Record>,
    pub(super) has_level_3: bool,
    pub(super) tracking: Option<Tracking>,
    pub(super) leases: Vec<(LeaseId, Terms)>,
    pub(super) uploads: Uploads,
}

/// The state that a snapshot holds.
pub(super) struct Restored {
    pub(super) function: Affine<LIMIT_BYTES>,
    pub(super) origin: u64,
    pub(super) capacity: Capacity,
    pub(super) has_level_3: bool,
    pub(super) tracking: Option<Tracking>,
    pub(super) records: Records,
    pub(super) uploads: Uploads,
}

impl Frozen {
    pub(super) fn write<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        if self.origin == 0 { self.write_level_1(sink) } else { self.write_level_2(sink) }
    }

    fn write_level_2<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        let level = if self.has_level_3 { 3 } else { 2 };
        sink.write(&[if self.tracking.is_some() { 4 } else { level }])?;
        self.function.snapshot(sink)?;
        let Capacity { keys, bytes } = self.capacity;
        for number in [self.origin, keys, bytes, self.records.len() as u64] {
            sink.write(&number.to_le_bytes())?;
        }
        if let Some(Tracking { floor, last_removal }) = self.tracking {
            sink.write([floor, last_removal].map(u64::to_le_bytes).as_flattened())?;
        }
        for (key, record) in self.records.iter() {
            let (life, end) = match record.end {
                End::Never => (0, 0),
                End::At(time) => (1, time),
                End::With(LeaseId(lease)) => (2, lease),
            };
            let version = if record.version == 0 { self.origin } else { record.version };
            let mut head = [0; KEY_HEAD_BYTES];
            head[..2].copy_from_slice(&number::<u16>(key.len())?.to_le_bytes());
            head[2..6].copy_from_slice(&number::<u32>(record.value.len())?.to_le_bytes());
            head[6..14].copy_from_slice(&version.to_le_bytes());
            head[14] = life;
            head[15..].copy_from_slice(&end.to_le_bytes());
            sink.write(&head)?;
            if self.tracking.is_some() {
                let numbers = [record.created.max(self.origin), record.count];
                sink.write(numbers.map(u64::to_le_bytes).as_flattened())?;
            }
            sink.write(key)?;
            sink.write(&record.value)?;
        }
        sink.write(&number::<u32>(self.leases.len())?.to_le_bytes())?;
        for (lease, Terms { span, limit, began }) in &self.leases {
            sink.write(&lease.0.to_le_bytes())?;
            sink.write(&span.to_le_bytes())?;
            if self.has_level_3 {
                sink.write(&limit.map_or(0, |limit| limit.0).to_le_bytes())?;
            }
            if let Some(began) = began {
                sink.write(&began.to_le_bytes())?;
            }
        }
        self.uploads.write(sink)
    }
}

/// Reads a snapshot of any format, and rejects trailing bytes.
pub(super) fn read<K: Source>(source: &mut K) -> Result<Restored, BadSnapshot> {
    let [format] = take(source)?;
    let mut function = Affine::new();
    let restored = match format {
        1 => {
            function.restore(source)?;
            legacy::read_level_1(source, function)?
        }
        2..=4 => {
            function.restore(source)?;
            read_level_2(source, function, format)?
        }
        _ => return Err(BadSnapshot),
    };
    source.read(&mut [0]).map_or(Ok(restored), |()| Err(BadSnapshot))
}

fn read_level_2<K: Source>(
    source: &mut K,
    function: Affine<LIMIT_BYTES>,
    format: u8,
) -> Result<Restored, BadSnapshot> {
    let [origin, keys, bytes, count] = [(); 4].map(|()| take(source).map(u64::from_le_bytes));
    let (origin, capacity) = (origin?, Capacity { keys: keys?, bytes: bytes? });
    check(origin > 0)?;
    let (has_level_3, is_tracking) = (format >= 3, format == 4);
    let tracking = is_tracking.then(|| take_pair(source)).transpose()?;
    let tracking = tracking.map(|(floor, last_removal)| Tracking { floor, last_removal });
    let mut records = Records::default();
    for _ in 0..count? {
        let key_bytes = usize::from(u16::from_le_bytes(take(source)?));
        let value_bytes = usize::try_from(u32::from_le_bytes(take(source)?)).unwrap_or(usize::MAX);
        let version = u64::from_le_bytes(take(source)?);
        let [life] = take(source)?;
        let number = u64::from_le_bytes(take(source)?);
        let end = match (life, number) {
            (0, 0) => End::Never,
            (1, time) => End::At(time),
            (2, lease) => End::With(LeaseId(lease)),
            _ => return Err(BadSnapshot),
        };
        let (created, count) = if is_tracking { take_pair(source)? } else { (version, 1) };
        check(version > 0 && count > 0 && (!is_tracking || (origin..=version).contains(&created)))?;
        let header = Header { key_bytes, value_bytes, version, end, created, count };
        let limits = if is_tracking { &limits::LEVEL_4 } else { &limits::LEVEL_2 };
        read_record(source, &mut records, header, limits)?;
    }
    read_leases(source, &mut records, has_level_3)?;
    let uploads = Uploads::read(source)?;
    Ok(Restored { function, origin, capacity, has_level_3, tracking, records, uploads })
}

/// The fields that precede a key and its value.
#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) version: u64,
    pub(super) end: End,
    pub(super) created: u64,
    pub(super) count: u64,
}

/// Reads a key and its value. The key must sort after all earlier ones.
pub(super) fn read_record<K: Source>(
    source: &mut K,
    records: &mut Records,
    header: Header,
    limits: &Limits,
) -> Result<(), BadSnapshot> {
    let Header { key_bytes: key, value_bytes: value, version, end, created, count } = header;
    check(key <= limits.key && value <= limits.value)?;
    let (key, value) = (read_bytes(source, key)?, read_bytes(source, value)?);
    check(records.map().last().is_none_or(|last| *last < key))?;
    records.set(&key, Record { value, version, end, created, count });
    Ok(())
}

fn read_bytes<K: Source>(source: &mut K, length: usize) -> Result<Bytes, BadSnapshot> {
    let mut bytes: Bytes = iter::repeat_n(0, length).collect();
    source.read(Arc::get_mut(&mut bytes).ok_or(BadSnapshot)?)?;
    Ok(bytes)
}

/// Reads the leases, which must include every one that a key refers to.
fn read_leases<K: Source>(
    source: &mut K,
    records: &mut Records,
    has_level_3: bool,
) -> Result<(), BadSnapshot> {
    let count = usize::try_from(u32::from_le_bytes(take(source)?)).unwrap_or(usize::MAX);
    let reserve = if has_level_3 { legacy::LEVEL_1_CAPACITY.lock_reserve().keys } else { 0 };
    check(count as u64 <= MAX_LEASES as u64 + reserve)?;
    let shortest = if has_level_3 { MIN_LOCK_LEASE } else { MIN_LEASE };
    let mut last = None;
    for _ in 0..count {
        let lease = LeaseId(u64::from_le_bytes(take(source)?));
        let span = u64::from_le_bytes(take(source)?);
        check(last < Some(lease) && span >= shortest)?;
        last = Some(lease);
        let limit = if has_level_3 { u64::from_le_bytes(take(source)?) } else { 0 };
        let limit = (limit > 0).then_some(Time(limit));
        let began = if is_granted(lease) { Some(u64::from_le_bytes(take(source)?)) } else { None };
        records.begin_lease(lease, Terms { span, limit, began });
    }
    // A key with an unlisted lease would have added one.
    check(records.leases().len() == count)?;
    check(records.leases().values().all(|lease| lease.keys.len() <= MAX_LEASE_KEYS))
}

pub(super) fn take<K: Source, const BYTES: usize>(
    source: &mut K,
) -> Result<[u8; BYTES], BadSnapshot> {
    let mut bytes = [0; BYTES];
    source.read(&mut bytes)?;
    Ok(bytes)
}

fn take_pair<K: Source>(source: &mut K) -> Result<(u64, u64), BadSnapshot> {
    Ok((u64::from_le_bytes(take(source)?), u64::from_le_bytes(take(source)?)))
}

pub(super) fn check(holds: bool) -> Result<(), BadSnapshot> {
    if holds { Ok(()) } else { Err(BadSnapshot) }
}

pub(super) fn number<T: TryFrom<usize>>(length: usize) -> Result<T, Full> {
    T::try_from(length).map_err(|_| Full)
}

/// The header of each key: lengths, version and lifetime.
pub(super) const KEY_HEAD_BYTES: usize = 2 + 4 + 8 + 1 + 8;
