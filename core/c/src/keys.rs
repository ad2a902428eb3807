//! Keys in their C representation.

use core::ffi::{CStr, c_char, c_int};

use coracle::{Key, MAX_KEYS};
use heapless::Vec;

use crate::errors::{Error, ExtendedError, code};

/// `coracle_key`. The header documents the fields.
#[derive(Clone, Copy)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct KeyData {
    pub kind: u32,
    pub secret: [u8; 32],
}

/// Parses a line of a key file.
///
/// # Safety
/// `key` must be null or writable, and `line` null or a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_key_parse(key: *mut KeyData, line: *const c_char) -> c_int {
    if key.is_null() || line.is_null() {
        return Error::Argument.code();
    }
    // SAFETY: as for this function.
    let parsed = parse(unsafe { CStr::from_ptr(line) }.to_bytes()).ok_or(ExtendedError::Keys);
    // SAFETY: as for this function.
    code(parsed.map(|parsed| unsafe { key.write(parsed) }))
}

fn parse(line: &[u8]) -> Option<KeyData> {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let kind = match words.next()? {
        b"plain" => PLAIN,
        b"member" => MEMBER,
        b"operator" => OPERATOR,
        b"client" => CLIENT,
        _ => return None,
    };
    let mut secret = [0; 32];
    if kind != PLAIN {
        let digits = words.next().filter(|digits| digits.len() == 64)?;
        let mut digits = digits.iter().map(|digit| char::from(*digit).to_digit(16));
        for byte in &mut secret {
            *byte = u8::try_from(digits.next()?? << 4 | digits.next()??).ok()?;
        }
    }
    words.next().is_none_or(|word| word.starts_with(b"#")).then_some(KeyData { kind, secret })
}

/// Converts an array of keys, or returns `None` if one is invalid or there are too many.
///
/// # Safety
/// `keys` must be null, or valid for `count` keys.
pub(crate) unsafe fn read(
    keys: *const KeyData,
    count: usize,
) -> Option<Vec<Key, { MAX_KEYS + 1 }>> {
    let mut all = Vec::new();
    for at in 0..if keys.is_null() { 0 } else { count } {
        // SAFETY: as for this function.
        let KeyData { kind, secret } = unsafe { keys.add(at).read() };
        let key = match kind {
            PLAIN => Key::Plain,
            MEMBER => Key::Member(secret),
            OPERATOR => Key::Operator(secret),
            CLIENT => Key::Client(secret),
            _ => return None,
        };
        all.push(key).ok()?;
    }
    Some(all)
}

/// Zero is no kind, so that a key that was never set cannot turn encryption off.
const PLAIN: u32 = 1;
const MEMBER: u32 = 2;
const OPERATOR: u32 = 3;
const CLIENT: u32 = 4;
