//! The integrity check at the end of each datagram. `WIRE.md` specifies what it covers.

use crc::{CRC_32_ISO_HDLC, Crc, Table};

/// Computes and verifies a datagram's trailer. Both ends of a link must use the same algorithm.
pub trait Seal {
    /// The length of the seal in bytes.
    const BYTES: usize;

    /// The key number for the header. Zero means the plain checksum.
    fn key(&self) -> u8;

    /// Computes the seal of `datagram` (all preceding bytes) into `seal`, which has `BYTES` bytes.
    fn seal(&self, datagram: &[u8], seal: &mut [u8]);

    /// Whether `seal` is valid for `datagram`.
    fn is_genuine(&self, datagram: &[u8], seal: &[u8]) -> bool;
}

/// CRC-32 (ISO HDLC), with a 1 KiB table (16 KiB on 64-bit targets). It detects corruption, but not
/// forgery.
///
/// Any faster implementation of the same CRC-32 is compatible.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Checksum;

/// Slicing-by-16, since checksumming a large snapshot blocks the node.
#[cfg(target_pointer_width = "64")]
pub(crate) type Tables = Table<16>;
#[cfg(not(target_pointer_width = "64"))]
pub(crate) type Tables = Table<1>;

pub(crate) static CRC: Crc<u32, Tables> = Crc::<u32, Tables>::new(&CRC_32_ISO_HDLC);

impl Checksum {
    /// Continues the CRC-32 `sum` over further bytes. That of no bytes is zero.
    #[must_use]
    pub(crate) fn extend(sum: u32, bytes: &[u8]) -> u32 {
        let mut digest = CRC.digest_with_initial((!sum).reverse_bits());
        digest.update(bytes);
        digest.finalize()
    }
}

impl Seal for Checksum {
    const BYTES: usize = 4;

    fn key(&self) -> u8 {
        0
    }

    fn seal(&self, datagram: &[u8], seal: &mut [u8]) {
        let sum = CRC.checksum(datagram).to_le_bytes();
        seal.iter_mut().zip(sum).for_each(|(to, from)| *to = from);
    }

    fn is_genuine(&self, datagram: &[u8], seal: &[u8]) -> bool {
        seal == CRC.checksum(datagram).to_le_bytes()
    }
}
