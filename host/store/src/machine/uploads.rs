//! Values that are uploaded in pieces.

use std::{collections::BTreeMap, sync::Arc};

use coracle::Moment;
use coracle_machines::{
    Refusal,
    store::{MAX_UPLOADS, MAX_VALUE_BYTES, UPLOAD_SPAN},
};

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
