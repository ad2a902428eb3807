//! Snapshots, in the same formats as the host's store. Level 1 is that of
//! [`Machine`](crate::Machine).

use coracle::{BadSnapshot, Full, Sink, Source, Time};

use super::{SmallStore, keys::Header, leases::Lease, records::Life, wide};
use crate::store::{Capacity, LeaseId, MIN_LEASE, MIN_LOCK_LEASE};

impl<const BYTES: usize, const KEYS: usize, K, const INIT: usize> SmallStore<BYTES, KEYS, K, INIT> {
    pub(super) fn write<S: Sink>(&self, sink: &mut S) -> Result<(), Full> {
        if !self.has_versions() {
            return self.write_plain(sink);
        }
        sink.write(&[if self.has_level_3() { LEVEL_3 } else { LEVEL_2 }])?;
        self.function.snapshot(sink)?;
        write_numbers(sink, [self.origin, self.capacity.keys, self.capacity.bytes])?;
        write_numbers(sink, [wide(self.records.size().keys)])?;
        for (key, record, value) in self.records.iter() {
            let (kind, number) = match record.life {
                Life::Forever => (FOREVER, 0),
                Life::Until(deadline) => (DEADLINE, deadline),
                Life::Lease(lease) => (LEASE, lease),
            };
            sink.write(&u16::try_from(key.len()).map_err(|_| Full)?.to_le_bytes())?;
            sink.write(&u32::try_from(value.len()).map_err(|_| Full)?.to_le_bytes())?;
            write_numbers(sink, [self.version(record)])?;
            sink.write(&[kind])?;
            write_numbers(sink, [number])?;
            sink.write(key)?;
            sink.write(value)?;
        }
        sink.write(&u32::try_from(self.leases.len()).map_err(|_| Full)?.to_le_bytes())?;
        for lease in self.leases.iter() {
            write_numbers(sink, [lease.id.0, lease.span])?;
            if self.has_level_3() {
                write_numbers(sink, [lease.limit.map_or(0, |limit| limit.0)])?;
            }
        }
        sink.write(&[NO_UPLOADS])
    }

    fn write_plain<S: Sink>(&self, sink: &mut S) -> Result<(), Full> {
        sink.write(&[LEVEL_1])?;
        self.function.snapshot(sink)?;
        sink.write(&u32::try_from(self.records.size().keys).map_err(|_| Full)?.to_le_bytes())?;
        for (key, _, value) in self.records.iter() {
            sink.write(&[u8::try_from(key.len()).map_err(|_| Full)?])?;
            sink.write(&u16::try_from(value.len()).map_err(|_| Full)?.to_le_bytes())?;
            sink.write(key)?;
            sink.write(value)?;
        }
        Ok(())
    }

    /// Reads a snapshot into an empty store, and rejects trailing bytes.
    pub(super) fn read_all<S: Source>(&mut self, source: &mut S) -> Result<(), BadSnapshot> {
        let [level] = read(source)?;
        if !matches!(level, LEVEL_1 | LEVEL_2 | LEVEL_3) {
            return Err(BadSnapshot);
        }
        self.function.restore(source)?;
        if level == LEVEL_1 {
            self.read_plain(source)?;
        } else {
            self.read_versions(source, level)?;
        }
        read::<1, _>(source).map_or(Ok(()), |_| Err(BadSnapshot))
    }

    fn read_plain<S: Source>(&mut self, source: &mut S) -> Result<(), BadSnapshot> {
        for _ in 0..u32::from_le_bytes(read(source)?) {
            let [key, low, high] = read(source)?;
            let value = u16::from_le_bytes([low, high]);
            let (key_bytes, value_bytes) = (key.into(), value.into());
            let header = Header { key_bytes, value_bytes, version: 0, life: Life::Forever };
            self.read_record(source, header)?;
        }
        let size = self.records.size();
        let Capacity { keys, bytes } = self.capacity;
        if wide(size.keys) > keys || wide(size.bytes) > bytes { Err(BadSnapshot) } else { Ok(()) }
    }

    fn read_versions<S: Source>(&mut self, source: &mut S, level: u8) -> Result<(), BadSnapshot> {
        self.moment = self.era.moment();
        self.moment.level = level;
        self.changed = self.moment.index.0;
        self.origin = read_number(source)?;
        self.capacity = Capacity { keys: read_number(source)?, bytes: read_number(source)? };
        for _ in 0..read_number(source)? {
            let key_bytes = u16::from_le_bytes(read(source)?).into();
            let value_bytes =
                u32::from_le_bytes(read(source)?).try_into().map_err(|_| BadSnapshot)?;
            let version = read_number(source)?;
            let [kind] = read(source)?;
            let life = match (kind, read_number(source)?) {
                (FOREVER, 0) => Life::Forever,
                (DEADLINE, deadline) => Life::Until(deadline),
                (LEASE, lease) => Life::Lease(lease),
                _ => return Err(BadSnapshot),
            };
            if self.origin == 0 || version < self.origin {
                return Err(BadSnapshot);
            }
            self.read_record(source, Header { key_bytes, value_bytes, version, life })?;
        }
        self.read_leases(source)?;
        let mut lives = self.records.iter().map(|(_, record, _)| record.life);
        let has_its_lease = |life| match life {
            Life::Lease(lease) => self.has_lease(LeaseId(lease)),
            Life::Forever | Life::Until(_) => true,
        };
        if self.origin == 0 || !lives.all(has_its_lease) || read(source)? != [NO_UPLOADS] {
            return Err(BadSnapshot);
        }
        Ok(())
    }

    fn read_record<S: Source>(
        &mut self,
        source: &mut S,
        header: Header,
    ) -> Result<(), BadSnapshot> {
        let (longest_key, longest_value) = self.longest();
        if header.key_bytes > longest_key || header.value_bytes > longest_value {
            return Err(BadSnapshot);
        }
        self.records.read(source, header)
    }

    /// Leases must be sorted by id.
    fn read_leases<S: Source>(&mut self, source: &mut S) -> Result<(), BadSnapshot> {
        for _ in 0..u32::from_le_bytes(read(source)?) {
            let (id, span) = (LeaseId(read_number(source)?), read_number(source)?);
            let is_next = self.leases.iter().last().is_none_or(|last| last.id < id);
            let shortest = if self.has_level_3() { MIN_LOCK_LEASE } else { MIN_LEASE };
            if !is_next || span < shortest {
                return Err(BadSnapshot);
            }
            let limit = if self.has_level_3() { read_number(source)? } else { 0 };
            let limit = (limit > 0).then_some(Time(limit));
            if !self.leases.push(Lease::new(id, span, limit, self.moment.time)) {
                return Err(BadSnapshot);
            }
        }
        Ok(())
    }
}

fn write_numbers<S: Sink, const N: usize>(sink: &mut S, numbers: [u64; N]) -> Result<(), Full> {
    numbers.iter().try_for_each(|number| sink.write(&number.to_le_bytes()))
}

fn read_number<S: Source>(source: &mut S) -> Result<u64, BadSnapshot> {
    read(source).map(u64::from_le_bytes)
}

fn read<const N: usize, S: Source>(source: &mut S) -> Result<[u8; N], BadSnapshot> {
    let mut bytes = [0; N];
    source.read(&mut bytes)?;
    Ok(bytes)
}

/// The first byte of a snapshot.
const LEVEL_1: u8 = 1;
const LEVEL_2: u8 = 2;
const LEVEL_3: u8 = 3;

/// The tags of a key's lifetime.
const FOREVER: u8 = 0;
const DEADLINE: u8 = 1;
const LEASE: u8 = 2;

const NO_UPLOADS: u8 = 0;
