//! ChaCha20-Poly1305 (RFC 8439) from ring, whose assembly encrypts and authenticates in one pass.

use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, UnboundKey};

use super::{Mark, Nonce};

/// Encrypts in place and returns the tag. A key and nonce must never be used together twice.
pub fn seal(key: &[u8; 32], nonce: &Nonce, context: &[u8], text: &mut [u8]) -> Option<Mark> {
    let nonce = aead::Nonce::assume_unique_for_key(*nonce);
    let mark = cipher(key)?.seal_in_place_separate_tag(nonce, Aad::from(context), text).ok()?;
    mark.as_ref().try_into().ok()
}

/// Decrypts in place. Returns `None`, and zeroes the text, if the tag is wrong.
pub fn open(
    key: &[u8; 32],
    nonce: &Nonce,
    context: &[u8],
    text: &mut [u8],
    expected: &Mark,
) -> Option<()> {
    let (nonce, context) = (aead::Nonce::assume_unique_for_key(*nonce), Aad::from(context));
    let opened =
        cipher(key)?.open_in_place_separate_tag(nonce, context, (*expected).into(), text, 0..);
    opened.ok().map(|_| ())
}

fn cipher(key: &[u8; 32]) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, key).ok().map(LessSafeKey::new)
}
