//! Snapshot identifiers, and the header that precedes sessions and state (section 7).

use crc::Digest;
use serde::{Deserialize, Serialize};

use crate::configuration::{Configuration, MEMBER_BYTES_MAX, Members, MembersBuffer};
use crate::machine::{BadSnapshot, Full, Sink, Source};
use crate::seal::{CRC, Tables};
use crate::types::{EntryId, Epoch, Index, Term};

/// Identifies a snapshot within its epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SnapshotName {
    /// The last entry that it covers.
    pub last: EntryId,
    /// Its length in bytes.
    pub length: u64,
    /// Its CRC-32 (ISO HDLC).
    pub checksum: u32,
}

impl SnapshotName {
    /// The offset and length of a chunk. The length is zero past the end.
    #[inline(never)]
    pub(crate) fn chunk_extent(&self, chunk_bytes: u16, chunk: u32) -> (u64, usize) {
        let chunk_bytes = u64::from(chunk_bytes);
        let offset = u64::from(chunk).saturating_mul(chunk_bytes);
        let length = self.length.saturating_sub(offset).min(chunk_bytes);
        (offset, usize::try_from(length).unwrap_or(0))
    }
}

/// A snapshot to be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Snapshot<'a> {
    /// The last entry that it covers.
    pub applied: EntryId,
    /// The last entry to drop from the log once this is durable; at most `applied`.
    pub base: EntryId,
    /// The index of its configuration entry; at most `applied`.
    pub configuration: Index,
    /// The members of that configuration.
    pub members: Members<'a>,
}

/// The length and the checksum of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Summary {
    /// Its length in bytes.
    pub length: u64,
    /// Its CRC-32 (ISO HDLC).
    pub checksum: u32,
}

/// A callback that writes a snapshot's bytes into a sink, identically on every call.
pub type Contents<'a> = &'a dyn Fn(&mut dyn Sink) -> Result<(), Full>;

impl Summary {
    /// Writes the contents into a sink, and returns their length and checksum.
    ///
    /// # Errors
    /// `Full` if the sink runs out of space; the snapshot is then incomplete.
    pub fn of(contents: Contents<'_>, sink: &mut dyn Sink) -> Result<Self, Full> {
        let mut meter = Meter { sink, length: 0, digest: CRC.digest() };
        contents(&mut meter)?;
        Ok(Self { length: meter.length, checksum: meter.digest.finalize() })
    }
}

/// A sink adapter that tracks length and checksum.
struct Meter<'k> {
    sink: &'k mut dyn Sink,
    length: u64,
    digest: Digest<'static, u32, Tables>,
}

impl Sink for Meter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.sink.write(bytes)?;
        self.digest.update(bytes);
        self.length = self.length.saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        Ok(())
    }
}

/// A snapshot's header: the protocol's part of the state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Head<const N: usize> {
    /// The epoch that it belongs to.
    pub epoch: Epoch,
    /// The last entry that it covers.
    pub last: EntryId,
    /// The configuration at that entry.
    pub configuration: Configuration<N>,
}

/// The header's format version.
const VERSION: u8 = 1;

impl<const N: usize> Head<N> {
    /// The maximum size of a header, including its members.
    pub(crate) const BYTES_MAX: usize = 1 + 4 * 8 + 2 + N * MEMBER_BYTES_MAX;

    /// Writes the version, epoch, last entry and configuration as fixed-width little-endian fields.
    /// The members are length-prefixed.
    pub(crate) fn write<K: Sink + ?Sized>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[VERSION])?;
        let Self { epoch, last, configuration } = self;
        for word in [epoch.0, last.term.0, last.index.0, configuration.index.0] {
            sink.write(&word.to_le_bytes())?;
        }
        let mut space = MembersBuffer::<N>::new();
        let bytes = space.encode(&configuration.members).ok_or(Full)?;
        sink.write(&u16::try_from(bytes.len()).map_err(|_| Full)?.to_le_bytes())?;
        sink.write(bytes)
    }

    /// Reads a snapshot's header, leaving the source at the sessions.
    ///
    /// # Errors
    /// `BadSnapshot` if the header is malformed or lists more than `N` members.
    pub fn read<K: Source + ?Sized>(source: &mut K) -> Result<Self, BadSnapshot> {
        let mut version = [0];
        source.read(&mut version)?;
        if version != [VERSION] {
            return Err(BadSnapshot);
        }
        let mut words = [0; 4];
        for word in &mut words {
            let mut bytes = [0; 8];
            source.read(&mut bytes)?;
            *word = u64::from_le_bytes(bytes);
        }
        let [epoch, term, index, named_at] = words;
        let last = EntryId { term: Term(term), index: Index(index) };
        let mut length = [0; 2];
        source.read(&mut length)?;
        let length = usize::from(u16::from_le_bytes(length));
        let mut space = MembersBuffer::<N>::new();
        let bytes = space.first(length).ok_or(BadSnapshot)?;
        source.read(bytes)?;
        let members = Members::parse(bytes).ok_or(BadSnapshot)?;
        let configuration = Configuration::of(Index(named_at), members).ok_or(BadSnapshot)?;
        if epoch == 0 || term == 0 || named_at == 0 || named_at > index {
            return Err(BadSnapshot);
        }
        Ok(Self { epoch: Epoch(epoch), last, configuration })
    }
}
