//! Snapshots for state machines whose state is a serde value. Write a large one with
//! [`write_later`], so that the member keeps running.

use coracle::internal::encoded_length;
use coracle::{BadSnapshot, Full, Sink, Source};
use postcard::BufferFull;
use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use coracle_disk::Later;

/// Writes a value's length and its postcard encoding. The bytes must be equal on all members, so
/// use `BTreeMap` rather than `HashMap`.
///
/// # Errors
/// `Full` if the sink is full.
pub fn write(value: &impl Serialize, sink: &mut impl Sink) -> Result<(), Full> {
    // postcard would ignore a `Display` that fails, and write the start of its text.
    let length = encoded_length(value).ok_or(Full)?;
    sink.write(&(length as u64).to_le_bytes())?;
    let writer = Writer { sink, buffer: [0; BUFFER_BYTES], length: 0 };
    postcard::serialize_with_flavor(value, writer).map_err(|_| Full)
}

/// Like [`write()`], but on another thread if the sink allows it. Nothing may be written after it.
///
/// Pass a copy of the state that is cheap to make, such as an `Arc` or a persistent collection.
///
/// ```
/// # use coracle::{Full, Sink};
/// # use coracle_server::snapshot::{self, Later};
/// # #[derive(Clone, serde::Serialize)] struct State(Vec<u64>);
/// fn snapshot(state: &State, sink: &mut impl Sink) -> Result<(), Full> {
///     snapshot::write_later(state.clone(), sink)
/// }
///
/// // In a `Later` of your own, borrow its sink once more.
/// fn later(state: State) -> Later {
///     Later::new(move |mut sink| snapshot::write(&state, &mut sink))
/// }
/// ```
///
/// # Errors
/// `Full` if the sink is full.
pub fn write_later(
    value: impl Serialize + Send + Sync + 'static,
    sink: &mut impl Sink,
) -> Result<(), Full> {
    let later = Later::new(move |mut sink| write(&value, &mut sink));
    if sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
}

/// Reads a value that [`write()`] wrote.
///
/// # Errors
/// `BadSnapshot` if the bytes do not decode to a `T`.
pub fn read<T: DeserializeOwned>(source: &mut impl Source) -> Result<T, BadSnapshot> {
    match postcard::take_from_bytes(&read_bytes(source)?) {
        Ok((value, [])) => Ok(value),
        Ok(_) | Err(_) => Err(BadSnapshot),
    }
}

/// Reads a length, and that many bytes.
pub(crate) fn read_bytes(source: &mut impl Source) -> Result<Vec<u8>, BadSnapshot> {
    let mut length = [0; 8];
    source.read(&mut length)?;
    let mut left = usize::try_from(u64::from_le_bytes(length)).map_err(|_| BadSnapshot)?;
    let mut bytes = Vec::new();
    // Grow as bytes arrive, so that a corrupt length cannot cause a huge allocation.
    while left > 0 {
        let (start, part) = (bytes.len(), left.min(READ_BYTES));
        bytes.resize(start + part, 0);
        source.read(bytes.get_mut(start..).unwrap_or_default())?;
        left -= part;
    }
    Ok(bytes)
}

/// Buffers small writes to a sink.
struct Writer<'a, K: Sink> {
    sink: &'a mut K,
    buffer: [u8; BUFFER_BYTES],
    length: usize,
}

impl<K: Sink> Writer<'_, K> {
    fn flush(&mut self) -> Result<(), BufferFull> {
        let length = std::mem::take(&mut self.length);
        let written = self.sink.write(self.buffer.get(..length).unwrap_or_default());
        written.map_err(|Full| BufferFull)
    }
}

impl<K: Sink> Flavor for Writer<'_, K> {
    type Output = ();
    type PushError = BufferFull;
    type FinalizeError = BufferFull;

    fn try_push(&mut self, byte: u8) -> Result<(), BufferFull> {
        if self.length == BUFFER_BYTES {
            self.flush()?;
        }
        if let Some(place) = self.buffer.get_mut(self.length) {
            *place = byte;
            self.length += 1;
        }
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), BufferFull> {
        self.flush()?;
        self.sink.write(bytes).map_err(|Full| BufferFull)
    }

    fn finalize(mut self) -> Result<(), BufferFull> {
        self.flush()
    }
}

const BUFFER_BYTES: usize = 512;
const READ_BYTES: usize = 1 << 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    struct Bytes(Vec<u8>, usize);

    impl Sink for Bytes {
        fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
            self.0.extend(bytes);
            if self.0.len() <= self.1 { Ok(()) } else { Err(Full) }
        }
    }

    fn state() -> BTreeMap<String, Vec<u64>> {
        (0..300).map(|key| (format!("key {key}"), vec![key << 40; 80])).collect()
    }

    #[test]
    fn a_state_is_read_as_it_was_written() {
        let mut sink = Bytes(Vec::new(), usize::MAX);
        write(&state(), &mut sink).unwrap();
        write(&7u8, &mut sink).unwrap();
        assert!(sink.0.len() > 2 * READ_BYTES);
        let mut source = &sink.0[..];
        assert_eq!(read::<BTreeMap<_, _>>(&mut source), Ok(state()));
        assert_eq!(read(&mut source), Ok(7u8));
        assert!(source.is_empty());
    }

    #[test]
    fn a_later_write_is_deferred_if_possible_and_gives_the_same_bytes() {
        let [mut plain, mut at_once, mut deferred] =
            [(); 3].map(|()| Bytes(Vec::new(), usize::MAX));
        write(&state(), &mut plain).unwrap();
        write_later(state(), &mut at_once).unwrap();
        let mut draft = crate::guards::verifier::Draft::default();
        write_later(state(), &mut draft).unwrap();
        assert!(draft.bytes.is_empty());
        draft.rest.unwrap().write_to(&mut deferred).unwrap();
        assert!(at_once.0 == plain.0 && deferred.0 == plain.0);
    }

    #[test]
    fn what_is_cut_short_or_another_value_is_refused() {
        let mut sink = Bytes(Vec::new(), usize::MAX);
        write(&state(), &mut sink).unwrap();
        for length in [0, 7, 8, 9, READ_BYTES, sink.0.len() - 1] {
            let read = read::<BTreeMap<String, Vec<u64>>>(&mut &sink.0[..length]);
            assert_eq!(read, Err(BadSnapshot), "{length}");
        }
        assert_eq!(read::<u8>(&mut &sink.0[..]), Err(BadSnapshot));
        assert_eq!(read::<u8>(&mut &[0xff; 64][..]), Err(BadSnapshot));
    }

    #[test]
    fn a_sink_that_is_full_ends_it() {
        for room in [0, 8, 1000, 100_000] {
            assert_eq!(write(&state(), &mut Bytes(Vec::new(), room)), Err(Full), "{room}");
        }
    }
}
