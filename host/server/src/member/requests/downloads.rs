//! Long replies, kept until their clients have fetched them. Each piece answers a request of the full
//! size, so a member still never sends more than it receives.

use coracle::{ClientId, Ticks};

use super::uploads::SILENCE;
use crate::limits::TRANSFER_BYTES;
use crate::transfer::{TransferReply, part_range};

pub struct Downloads {
    all: Vec<Download>,
    serial: u32,
}

struct Download {
    client: ClientId,
    serial: u32,
    reply: Vec<u8>,
    heard_at: Ticks,
}

impl Downloads {
    /// `serial` must differ between processes, so that no client mixes their replies.
    pub const fn new(serial: u32) -> Self {
        Self { all: Vec::new(), serial }
    }

    pub const fn is_idle(&self) -> bool {
        self.all.is_empty()
    }

    /// Keeps a reply and returns its serial number, or `None` while the memory is in use.
    pub fn add(&mut self, client: ClientId, reply: &[u8], now: Ticks) -> Option<u32> {
        self.expire(now);
        let used: usize = self.all.iter().map(|download| download.reply.len()).sum();
        (used < TRANSFER_BYTES).then(|| {
            self.serial = self.serial.wrapping_add(1);
            let serial = self.serial;
            self.all.push(Download { client, serial, reply: reply.to_vec(), heard_at: now });
            serial
        })
    }

    pub fn piece(
        &mut self,
        client: ClientId,
        (serial, index): (u32, u32),
        now: Ticks,
    ) -> Option<(TransferReply, &[u8])> {
        let download = self.all.iter_mut().find(|it| (it.client, it.serial) == (client, serial))?;
        download.heard_at = now;
        let (total, range) =
            (download.reply.len(), part_range(index as usize, download.reply.len()));
        let report = TransferReply::Piece { serial, index, bytes: u32::try_from(total).ok()? };
        Some((report, &download.reply[range]))
    }

    /// Returns whether the reply was here.
    pub fn release(&mut self, client: ClientId, serial: u32) -> bool {
        let place = self.all.iter().position(|it| (it.client, it.serial) == (client, serial));
        place.map(|place| self.all.swap_remove(place)).is_some()
    }

    pub fn expire(&mut self, now: Ticks) {
        self.all.retain(|download| now.since(download.heard_at) < SILENCE);
    }
}
