//! Takes the digest of a service's state, with what another build needs to compare it.

use super::build::Build;
use super::trials::convert;
use super::{Service, fingerprint};
use crate::guards::fault::caught;
use crate::guards::hash::{hash_bytes, mix};
use crate::guards::probe::{Digest, Restored};

#[derive(Clone, Copy)]
pub struct Digester {
    /// The digest of the initial state, which tells most overrides of [`Service::digest`] apart. It
    /// is `None` if the override panics there.
    initial: Option<u64>,
}

impl Digester {
    pub fn new<S: Service>(initial: &S) -> Self {
        Self { initial: caught(|| initial.digest()).ok() }
    }

    /// `is_in_doubt` adds the digest after a restart. `None` if the state cannot be encoded or read
    /// back.
    pub fn take<S: Service>(self, state: &S, is_in_doubt: bool) -> Option<Digest> {
        let (value, mut is_overridden) = (state.digest(), false);
        let method = |default| {
            is_overridden = value != default;
            // A conversion may change the scalars at its place.
            let converted = S::CONVERTED_FIELDS.iter().map(|place| hash_bytes(place.as_bytes()));
            converted.chain(is_overridden.then(|| self.initial.unwrap_or_default())).reduce(mix)
        };
        let (shape, outline) = fingerprint::outline(state, method).ok()?;
        let content = is_overridden.then(|| fingerprint::unordered(state)).transpose().ok()?;
        let restored = match is_in_doubt {
            true => Restored::Taken(convert::<S>(state).ok()?.digest()),
            false => Restored::NotTaken,
        };
        Some(Digest {
            value,
            build: Build::of::<S>().0,
            shape,
            outline: Some(outline),
            restored: Some(restored),
            content: content.map(|fingerprint| fingerprint.digest),
        })
    }
}
