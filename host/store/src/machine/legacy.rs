//! What only older data needs: the limits and the snapshot format of level 1, and values that were
//! uploaded in pieces.
//!
//! A store stays at level 1 until it uses a later command, and writes this format meanwhile. The
//! current client uploads nothing, but logs and snapshots may hold uploads, and a client of 0.1.3
//! may send them.

use std::{collections::BTreeMap, sync::Arc};

use coracle::{BadSnapshot, Full, Moment, Sink, Source};
use coracle_machines::{
    Affine, LIMIT_BYTES, MAX_KEY_BYTES as FIRST_KEY_BYTES, MAX_VALUE_BYTES as FIRST_VALUE_BYTES,
    Refusal,
    store::{Capacity, MAX_UPLOADS, MAX_VALUE_BYTES, UPLOAD_SPAN},
};

use super::{
    limits::{self, Limits},
    records::{End, Records},
    snapshot::{Frozen, Header, Restored, check, number, read_record, take},
};

/// The limits at level 1.
pub(super) const LEVEL_1: Limits = Limits { key: FIRST_KEY_BYTES, value: FIRST_VALUE_BYTES };

/// The capacity until a leader proposes another at level 2.
pub(super) const LEVEL_1_CAPACITY: Capacity = Capacity { keys: 1 << 16, bytes: (64 << 20) / 8 * 7 };

impl Frozen {
    pub(super) fn write_level_1<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[1])?;
        self.function.snapshot(sink)?;
        sink.write(&number::<u32>(self.records.len())?.to_le_bytes())?;
        for (key, record) in self.records.iter() {
            sink.write(&number::<u8>(key.len())?.to_le_bytes())?;
            sink.write(&number::<u16>(record.value.len())?.to_le_bytes())?;
            sink.write(key)?;
            sink.write(&record.value)?;
        }
        Ok(())
    }
}

/// Reads the keys of a snapshot of level 1.
pub(super) fn read_level_1<K: Source>(
    source: &mut K,
    function: Affine<LIMIT_BYTES>,
) -> Result<Restored, BadSnapshot> {
    let mut records = Records::default();
    let count = u64::from(u32::from_le_bytes(take(source)?));
    for _ in 0..count {
        let [key] = take(source)?;
        let value = u16::from_le_bytes(take(source)?);
        let (key_bytes, value_bytes) = (usize::from(key), usize::from(value));
        let header =
            Header { key_bytes, value_bytes, version: 0, end: End::Never, created: 0, count: 1 };
        read_record(source, &mut records, header, &LEVEL_1)?;
        let Capacity { keys, bytes } = LEVEL_1_CAPACITY;
        if records.map().len() as u64 > keys || records.bytes() > bytes {
            return Err(BadSnapshot);
        }
    }
    Ok(Restored {
        function,
        origin: 0,
        capacity: LEVEL_1_CAPACITY,
        has_level_3: false,
        tracking: None,
        records,
        uploads: Uploads::default(),
    })
}

/// Unfinished or unused uploads, by id.
#[derive(Clone, Debug, Default)]
pub(super) struct Uploads(BTreeMap<u64, Upload>);

/// The pieces received so far, concatenated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Upload {
    /// The time of the last piece.
    pub(super) time: u64,
    /// The entry of the last piece.
    pub(super) index: u64,
    pub(super) bytes: Arc<Vec<u8>>,
}

impl Uploads {
    pub(super) const fn all(&self) -> &BTreeMap<u64, Upload> {
        &self.0
    }

    pub(super) fn put(&mut self, number: u64, upload: Upload) {
        self.0.insert(number, upload);
    }

    pub(super) fn take(&mut self, number: u64) -> Option<Upload> {
        self.0.remove(&number)
    }

    /// Appends a piece.
    pub(super) fn add(
        &mut self,
        number: u64,
        offset: u32,
        piece: &[u8],
        moment: Moment,
    ) -> Result<(), Refusal> {
        let (time, index) = (moment.time.0, moment.index.0);
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        if offset.saturating_add(piece.len()) > MAX_VALUE_BYTES {
            return Err(Refusal::ValueTooLong);
        }
        if offset == 0 {
            self.0.remove(&number);
            self.make_room();
            let bytes = Arc::new(piece.to_vec());
            self.0.insert(number, Upload { time, index, bytes });
            return Ok(());
        }
        let upload = self.0.get_mut(&number).filter(|upload| upload.bytes.len() == offset);
        let upload = upload.ok_or(Refusal::MissingPieces)?;
        Arc::make_mut(&mut upload.bytes).extend_from_slice(piece);
        (upload.time, upload.index) = (time, index);
        Ok(())
    }

    /// Drops uploads that have been idle for too long.
    pub(super) fn advance(&mut self, time: u64) {
        if !self.0.is_empty() {
            self.0.retain(|_, upload| time.saturating_sub(upload.time) < UPLOAD_SPAN);
        }
    }

    pub(super) fn write<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&number::<u8>(self.all().len())?.to_le_bytes())?;
        for (upload, Upload { time, index, bytes }) in self.all() {
            for number in [upload, time, index] {
                sink.write(&number.to_le_bytes())?;
            }
            sink.write(&number::<u32>(bytes.len())?.to_le_bytes())?;
            sink.write(bytes)?;
        }
        Ok(())
    }

    pub(super) fn read<K: Source>(source: &mut K) -> Result<Self, BadSnapshot> {
        let [count] = take(source)?;
        check(usize::from(count) <= MAX_UPLOADS)?;
        let mut uploads = Self::default();
        let mut last = None;
        for _ in 0..count {
            let [upload, time, index] = [(); 3].map(|()| take(source).map(u64::from_le_bytes));
            let (upload, time, index) = (upload?, time?, index?);
            let length = usize::try_from(u32::from_le_bytes(take(source)?)).unwrap_or(usize::MAX);
            check(last < Some(upload) && length <= limits::LEVEL_2.value)?;
            last = Some(upload);
            let mut bytes = vec![0; length];
            source.read(&mut bytes)?;
            uploads.put(upload, Upload { time, index, bytes: bytes.into() });
        }
        Ok(uploads)
    }

    fn make_room(&mut self) {
        if self.0.len() < MAX_UPLOADS {
            return;
        }
        let oldest = self.0.iter().min_by_key(|(_, upload)| upload.index);
        if let Some(oldest) = oldest.map(|(number, _)| *number) {
            self.0.remove(&oldest);
        }
    }
}
