//! Hashes that identify states.

use std::hash::{BuildHasherDefault, Hasher};

/// Mixes a word well: the finaliser of splitmix64.
pub const fn mix(word: u64) -> u64 {
    let mut mixed = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Hashes a sequence of words.
pub fn mix_all(words: impl IntoIterator<Item = u64>) -> u64 {
    words.into_iter().fold(0, |hash, word| mix(hash.rotate_left(23) ^ word))
}

/// Hashes bytes.
pub fn mix_bytes(bytes: &[u8]) -> u64 {
    let words = bytes.chunks(8).map(|chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    });
    mix_all(words.chain([bytes.len() as u64]))
}

/// Computes two independent hashes.
pub fn mix_twice(words: impl IntoIterator<Item = u64>) -> (u64, u64) {
    let (mut one, mut other) = (0_u64, 0_u64);
    for (place, word) in words.into_iter().enumerate() {
        // Words are mixed separately, so that the processor can work on several at once.
        let mixed = mix(word ^ (place as u64 + 1).wrapping_mul(0xd6e8_feb8_6659_fd93));
        one = one.wrapping_add(mixed);
        other = other.wrapping_add(mixed.rotate_left(32).wrapping_mul(0xff51_afd7_ed55_8ccd) >> 1);
        other ^= mixed.rotate_left(17);
    }
    (mix(one), mix(other))
}

/// A fast hasher for keys that are small numbers or already hashes.
#[derive(Default)]
pub struct Quick(u64);

impl Hasher for Quick {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.write_u64(mix_bytes(bytes));
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(u64::from(word));
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = mix(self.0.rotate_left(23) ^ word);
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }
}

/// A map that uses `Quick`.
pub type Map<K, V> = std::collections::HashMap<K, V, BuildHasherDefault<Quick>>;
