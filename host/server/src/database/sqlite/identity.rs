//! Keeps builds with different schemas apart.
//!
//! A member that replayed the log on other tables would get other data. So the schema's hash is part of
//! the database's name, which logs, exports, backups and joining members must match.

use std::marker::PhantomData;

use super::Schema;

pub struct Identity<S>(PhantomData<S>);

impl<S: Schema> Identity<S> {
    /// It is never zero, which is the `user_version` of a new file.
    pub const HASH: u32 = fnv(S::SQL.as_bytes()) >> 1 | 1;

    pub const NAME: &'static str = {
        let buffer: &'static [u8] = &Self::BUFFER;
        match str::from_utf8(buffer.split_at(S::NAME.len() + SUFFIX.len()).0) {
            Ok(name) => name,
            Err(_) => unreachable!(),
        }
    };

    const BUFFER: [u8; NAME_BYTES] = build_name(S::NAME.as_bytes(), Self::HASH);
}

const fn build_name(name: &[u8], hash: u32) -> [u8; NAME_BYTES] {
    assert!(matches!(name.len(), 1..=46), "`Schema::NAME` must have 1 to 46 bytes");
    let mut buffer = [0; NAME_BYTES];
    let (start, rest) = buffer.split_at_mut(name.len());
    start.copy_from_slice(name);
    rest.split_at_mut(SUFFIX.len()).0.copy_from_slice(SUFFIX);
    let mut digit = 0;
    while digit < 8 {
        rest[SUFFIX.len() - 2 - digit] = b"0123456789abcdef"[(hash >> (4 * digit) & 15) as usize];
        digit += 1;
    }
    buffer
}

/// FNV-1a, which can run at compile time.
const fn fnv(mut bytes: &[u8]) -> u32 {
    let mut hash = 0x811c_9dc5;
    while let [byte, rest @ ..] = bytes {
        (hash, bytes) = ((hash ^ *byte as u32).wrapping_mul(0x0100_0193), rest);
    }
    hash
}

const SUFFIX: &[u8] = b" (schema 00000000)";
const NAME_BYTES: usize = 64;
