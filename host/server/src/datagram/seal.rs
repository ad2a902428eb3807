//! The core's datagram checksum, computed with hardware instructions.

use coracle::Seal;

/// The same four bytes as [`coracle::Checksum`], about three times as fast.
#[derive(Clone, Copy, Debug, Default)]
pub struct FastChecksum;

impl Seal for FastChecksum {
    const BYTES: usize = 4;

    fn key(&self) -> u8 {
        0
    }

    fn seal(&self, datagram: &[u8], seal: &mut [u8]) {
        let sum = crc32fast::hash(datagram).to_le_bytes();
        seal.iter_mut().zip(sum).for_each(|(to, from)| *to = from);
    }

    fn is_genuine(&self, datagram: &[u8], seal: &[u8]) -> bool {
        seal == crc32fast::hash(datagram).to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use coracle::Checksum;

    use super::*;

    #[test]
    fn it_is_the_checksum_of_the_core() {
        assert_eq!(FastChecksum.key(), Checksum.key());
        assert_eq!(FastChecksum::BYTES, Checksum::BYTES);
        let bytes: Vec<u8> = (0..1500u32).map(|at| at.wrapping_mul(197).to_le_bytes()[1]).collect();
        for length in 0..bytes.len() {
            let datagram = &bytes[..length];
            let (mut fast, mut core) = ([0; 4], [1; 4]);
            FastChecksum.seal(datagram, &mut fast);
            Checksum.seal(datagram, &mut core);
            assert_eq!(fast, core, "{length} bytes");
            assert!(FastChecksum.is_genuine(datagram, &core));
            assert!(Checksum.is_genuine(datagram, &fast));
            core[length % 4] ^= 0x10;
            assert!(!FastChecksum.is_genuine(datagram, &core));
        }
    }
}
