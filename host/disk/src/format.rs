//! The encoding of every record. All numbers are little-endian and of fixed width.

use coracle::{ClusterId, EntryId, Epoch, HardState, Incarnation, Index, MemberId, NodeId, Term};

/// The version of the file format. Files of other versions are left untouched.
pub const VERSION: u32 = 1;
/// The version in a witness's file, which keeps a server from starting on it. Earlier programs
/// refuse it as unknown.
pub(crate) const WITNESS_VERSION: u64 = 2;
/// The version in a segment of a long log. Its layout is the same, but earlier programs could not
/// load that many entries, and refuse it as unknown.
const LONG_SEGMENT_VERSION: u64 = 2;

/// The node that owns a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub id: NodeId,
}

impl Identity {
    /// Creates the identity of node `id` in `cluster`.
    #[must_use]
    pub const fn new(cluster: ClusterId, id: NodeId) -> Self {
        Self { cluster, id }
    }

    /// Describes how this identity differs from another.
    pub(crate) fn contrast(self, other: Self) -> String {
        let Self { cluster, id } = self;
        if cluster == other.cluster {
            format!("node {id}, not node {}", other.id)
        } else if id == other.id {
            format!("the cluster {cluster}, not the cluster {}", other.cluster)
        } else {
            let (other_id, other_cluster) = (other.id, other.cluster);
            format!(
                "node {id} of the cluster {cluster}, not node {other_id} of the cluster \
                 {other_cluster}"
            )
        }
    }
}

/// One copy of the hard state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Incremented by every change.
    pub sequence: u64,
    pub identity: Identity,
    pub hard: HardState,
    /// The number of the newest log segment.
    pub segment: u64,
}

/// The header of a log segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHead {
    pub number: u64,
    /// The file's size in bytes, which never changes.
    pub size: u64,
    /// The sequence number of its first record.
    pub first: u64,
    pub incarnation: Incarnation,
    /// Mixed into every checksum of the segment, so that clients cannot forge a record.
    pub salt: u64,
    /// The entry before its first record.
    pub previous: EntryId,
    /// Whether the log on disk may outgrow the one in memory while this segment is written.
    pub is_long: bool,
}

/// How far the log is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogEnd {
    pub incarnation: Incarnation,
    pub segment: u64,
    /// The sequence number of the next record.
    pub sequence: u64,
}

/// The header of a record of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordHead {
    pub sequence: u64,
    pub length: u32,
    pub checksum: u32,
}

/// The header of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotHead {
    pub identity: Identity,
    pub incarnation: Incarnation,
    pub applied: EntryId,
    pub base: EntryId,
    pub configuration: Index,
    pub length: u64,
    pub checksum: u32,
    /// The first log segment that belongs with it.
    pub segment: u64,
    /// How it became the current snapshot.
    pub origin: Origin,
    pub members: Vec<u8>,
}

/// The origin of a snapshot. Unless it is `Own`, its first segment starts empty and may not exist
/// yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The node saved it, and kept its log.
    Own,
    /// A leader sent it, and it replaced the log.
    Leader,
    /// The node founded a single-node cluster with it, under a new incarnation.
    Founding(Founding),
}

/// The hard state that takes effect as soon as a founding snapshot is renamed into place. A state
/// file of the former incarnation is then rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Founding {
    /// The previous incarnation.
    pub former: Incarnation,
    pub epoch: Epoch,
    pub term: Term,
}

/// One copy of a witness's state. It is encoded like a [`Slot`], with an entry id in place of the
/// commit index and the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WitnessSlot {
    /// Incremented by every change.
    pub sequence: u64,
    pub identity: Identity,
    pub hard: HardState,
    /// The last entry that a leader has shown it.
    pub seen: EntryId,
}

impl WitnessSlot {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Self { sequence, identity, hard, seen } = *self;
        let hard = HardState { commit: Index(seen.term.0), ..hard };
        Slot { sequence, identity, hard, segment: seen.index.0 }.encode_as(WITNESS_VERSION)
    }

    /// Fails with `Some(version)` for another version, and with `None` for damage.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Option<u64>> {
        let Slot { sequence, identity, hard, segment } = Slot::decode_as(WITNESS_VERSION, bytes)?;
        let seen = EntryId { term: Term(hard.commit.0), index: Index(segment) };
        Ok(Self { sequence, identity, hard: HardState { commit: Index::ZERO, ..hard }, seen })
    }
}

impl Slot {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_as(u64::from(VERSION))
    }

    fn encode_as(&self, version: u64) -> Vec<u8> {
        let HardState { incarnation, epoch, term, vote, commit } = self.hard;
        let voted = vote.unwrap_or_default();
        let mut bytes = Vec::with_capacity(SLOT_BYTES);
        bytes.extend(SLOT_MAGIC);
        put_words(&mut bytes, &[version, 0, self.sequence, self.identity.cluster.0]);
        put_words(&mut bytes, &[u64::from(self.identity.id.0), incarnation.0, epoch.0, term.0]);
        let vote = [u64::from(vote.is_some()), u64::from(voted.id.0), voted.incarnation.0];
        put_words(&mut bytes, &vote);
        put_words(&mut bytes, &[commit.0, self.segment]);
        seal(&mut bytes);
        bytes
    }

    /// Fails with `Some(version)` for another version, and with `None` for damage.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Option<u64>> {
        Self::decode_as(u64::from(VERSION), bytes)
    }

    fn decode_as(version: u64, bytes: &[u8]) -> Result<Self, Option<u64>> {
        let bytes = bytes.get(..SLOT_BYTES).ok_or(None)?;
        let mut rest = checked_as(version, bytes, SLOT_MAGIC)?;
        let mut word = || take_word(&mut rest).ok_or(None);
        let (sequence, cluster) = (word()?, ClusterId(word()?));
        let id = node_id(word()?).ok_or(None)?;
        let (incarnation, epoch) = (Incarnation(word()?), Epoch(word()?));
        let term = Term(word()?);
        let (has_voted, voted) = (word()?, node_id(word()?).ok_or(None)?);
        let voted = MemberId { id: voted, incarnation: Incarnation(word()?) };
        let vote = (has_voted == 1).then_some(voted);
        let commit = Index(word()?);
        let hard = HardState { incarnation, epoch, term, vote, commit };
        Ok(Self { sequence, identity: Identity { cluster, id }, hard, segment: word()? })
    }
}

impl SegmentHead {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SEGMENT_HEAD_BYTES);
        bytes.extend(SEGMENT_MAGIC);
        let version = if self.is_long { LONG_SEGMENT_VERSION } else { u64::from(VERSION) };
        put_words(&mut bytes, &[version, 0, self.number, self.size, self.first]);
        put_words(&mut bytes, &[self.incarnation.0, self.salt]);
        put_words(&mut bytes, &[self.previous.term.0, self.previous.index.0]);
        seal(&mut bytes);
        bytes
    }

    /// Fails with `Some(version)` for another version, and with `None` for damage.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Option<u64>> {
        let bytes = bytes.get(..SEGMENT_HEAD_BYTES).ok_or(None)?;
        let long = checked_as(LONG_SEGMENT_VERSION, bytes, SEGMENT_MAGIC);
        let is_long = long.is_ok();
        let mut rest = long.or_else(|_| checked(bytes, SEGMENT_MAGIC))?;
        let mut word = || take_word(&mut rest).ok_or(None);
        let (number, size, first) = (word()?, word()?, word()?);
        let (incarnation, salt) = (Incarnation(word()?), word()?);
        let previous = EntryId { term: Term(word()?), index: Index(word()?) };
        Ok(Self { number, size, first, incarnation, salt, previous, is_long })
    }
}

impl LogEnd {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(LOG_END_BYTES);
        bytes.extend(LOG_END_MAGIC);
        put_words(
            &mut bytes,
            &[u64::from(VERSION), 0, self.incarnation.0, self.segment, self.sequence],
        );
        seal(&mut bytes);
        bytes
    }

    /// Fails with `Some(version)` for another version, and with `None` for damage.
    pub(crate) fn decode(bytes: &[u8; LOG_END_BYTES]) -> Result<Self, Option<u64>> {
        let mut rest = checked(bytes, LOG_END_MAGIC)?;
        let mut word = || take_word(&mut rest).ok_or(None);
        Ok(Self { incarnation: Incarnation(word()?), segment: word()?, sequence: word()? })
    }
}

impl RecordHead {
    pub(crate) fn encode(&self, salt: u64) -> [u8; RECORD_HEAD_BYTES] {
        let mut bytes = [0; RECORD_HEAD_BYTES];
        let (magic, rest) = bytes.split_at_mut(4);
        let (sum, rest) = rest.split_at_mut(4);
        let (sequence, rest) = rest.split_at_mut(8);
        let (length, checksum) = rest.split_at_mut(4);
        magic.copy_from_slice(&RECORD_MAGIC);
        sequence.copy_from_slice(&self.sequence.to_le_bytes());
        length.copy_from_slice(&self.length.to_le_bytes());
        checksum.copy_from_slice(&self.checksum.to_le_bytes());
        sum.copy_from_slice(&salted(salt, &[sequence, length, checksum]).to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], salt: u64) -> Option<Self> {
        let bytes: &[u8; RECORD_HEAD_BYTES] = bytes.first_chunk()?;
        let rest = bytes.strip_prefix(&RECORD_MAGIC)?;
        let (_, rest) = rest.split_first_chunk::<4>()?;
        let (sequence, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let checksum = rest.first_chunk()?;
        let head = Self {
            sequence: u64::from_le_bytes(*sequence),
            length: u32::from_le_bytes(*length),
            checksum: u32::from_le_bytes(*checksum),
        };
        (head.encode(salt) == *bytes).then_some(head)
    }
}

/// Encodes the mark that confirms this record.
pub(crate) fn mark(sequence: u64, salt: u64) -> [u8; MARK_BYTES] {
    let mut bytes = [0; MARK_BYTES];
    let (magic, rest) = bytes.split_at_mut(4);
    let (sum, number) = rest.split_at_mut(4);
    magic.copy_from_slice(&MARK_MAGIC);
    number.copy_from_slice(&sequence.to_le_bytes());
    sum.copy_from_slice(&salted(salt, &[number]).to_le_bytes());
    bytes
}

/// Decodes a mark into the sequence number that it confirms.
pub(crate) fn marked(bytes: &[u8], salt: u64) -> Option<u64> {
    let bytes: &[u8; MARK_BYTES] = bytes.first_chunk()?;
    let (_, number) = bytes.strip_prefix(&MARK_MAGIC)?.split_last_chunk::<8>()?;
    let sequence = u64::from_le_bytes(*number);
    (mark(sequence, salt) == *bytes).then_some(sequence)
}

impl SnapshotHead {
    /// The hard state implied by a founding snapshot, if `before` is the incarnation that it
    /// replaced.
    pub(crate) fn hard_after(&self, before: Incarnation) -> Option<HardState> {
        let Origin::Founding(Founding { former, epoch, term }) = self.origin else { return None };
        let incarnation = self.incarnation;
        let vote = Some(MemberId { id: self.identity.id, incarnation });
        let commit = self.base.index;
        (former == before).then_some(HardState { incarnation, epoch, term, vote, commit })
    }

    /// Encodes it to a fixed size. Returns `None` if the members do not fit.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(SNAPSHOT_HEAD_BYTES);
        bytes.extend(SNAPSHOT_MAGIC);
        put_words(&mut bytes, &[u64::from(VERSION), 0, self.identity.cluster.0]);
        put_words(&mut bytes, &[u64::from(self.identity.id.0), self.incarnation.0]);
        put_words(&mut bytes, &[self.applied.term.0, self.applied.index.0]);
        put_words(&mut bytes, &[self.base.term.0, self.base.index.0, self.configuration.0]);
        put_words(&mut bytes, &[self.length, u64::from(self.checksum), self.segment]);
        let members = u64::try_from(self.members.len()).ok()?;
        let (origin, founding) = match self.origin {
            Origin::Own => (0, None),
            Origin::Leader => (1, None),
            Origin::Founding(founding) => (2, Some(founding)),
        };
        put_words(&mut bytes, &[origin, members]);
        bytes.extend(&self.members);
        if let Some(Founding { former, epoch, term }) = founding {
            put_words(&mut bytes, &[former.0, epoch.0, term.0]);
        }
        if bytes.len() > SNAPSHOT_HEAD_BYTES {
            return None;
        }
        bytes.resize(SNAPSHOT_HEAD_BYTES, 0);
        seal(&mut bytes);
        Some(bytes)
    }

    /// Fails with `Some(version)` for another version, and with `None` for damage.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Option<u64>> {
        let mut rest = checked(bytes.get(..SNAPSHOT_HEAD_BYTES).ok_or(None)?, SNAPSHOT_MAGIC)?;
        let mut word = || take_word(&mut rest).ok_or(None);
        let cluster = ClusterId(word()?);
        let identity = Identity { cluster, id: node_id(word()?).ok_or(None)? };
        let incarnation = Incarnation(word()?);
        let applied = EntryId { term: Term(word()?), index: Index(word()?) };
        let base = EntryId { term: Term(word()?), index: Index(word()?) };
        let (configuration, length) = (Index(word()?), word()?);
        let checksum = u32::try_from(word()?).map_err(|_| None)?;
        let (segment, origin) = (word()?, word()?);
        let members = usize::try_from(word()?).map_err(|_| None)?;
        let (members, mut rest) = rest.split_at_checked(members).ok_or(None)?;
        let members = members.to_vec();
        let mut word = || take_word(&mut rest).ok_or(None);
        let origin = match origin {
            0 => Origin::Own,
            1 => Origin::Leader,
            2 => {
                let (former, epoch) = (Incarnation(word()?), Epoch(word()?));
                Origin::Founding(Founding { former, epoch, term: Term(word()?) })
            }
            _ => return Err(None),
        };
        Ok(Self {
            identity,
            incarnation,
            applied,
            base,
            configuration,
            length,
            checksum,
            segment,
            origin,
            members,
        })
    }
}

/// The salted checksum of these parts of a segment.
pub(crate) fn salted(salt: u64, parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

fn put_words(bytes: &mut Vec<u8>, put_words: &[u64]) {
    put_words.iter().for_each(|word| bytes.extend(word.to_le_bytes()));
}

/// Stores the checksum of all other bytes after the magic and the version.
fn seal(bytes: &mut [u8]) {
    let sum = u64::from(checksum_of(bytes)).to_le_bytes();
    if let Some(field) = bytes.get_mut(CHECKSUM_OFFSET..CHECKSUM_OFFSET + 8) {
        field.copy_from_slice(&sum);
    }
}

fn checksum_of(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes.get(..CHECKSUM_OFFSET).unwrap_or_default());
    hasher.update(bytes.get(CHECKSUM_OFFSET + 8..).unwrap_or_default());
    hasher.finalize()
}

/// Verifies the magic, checksum and version, and returns the bytes after them.
fn checked(bytes: &[u8], magic: [u8; 8]) -> Result<&[u8], Option<u64>> {
    checked_as(u64::from(VERSION), bytes, magic)
}

fn checked_as(expected: u64, bytes: &[u8], magic: [u8; 8]) -> Result<&[u8], Option<u64>> {
    let mut rest = bytes.strip_prefix(&magic).ok_or(None)?;
    let (version, sum) = (take_word(&mut rest).ok_or(None)?, take_word(&mut rest).ok_or(None)?);
    if sum != u64::from(checksum_of(bytes)) {
        return Err(None);
    }
    if version == expected { Ok(rest) } else { Err(Some(version)) }
}

fn take_word(rest: &mut &[u8]) -> Option<u64> {
    let (word, remaining) = rest.split_first_chunk()?;
    *rest = remaining;
    Some(u64::from_le_bytes(*word))
}

fn node_id(word: u64) -> Option<NodeId> {
    u32::try_from(word).ok().map(NodeId)
}

const SLOT_MAGIC: [u8; 8] = *b"corstate";
const SEGMENT_MAGIC: [u8; 8] = *b"corlog\0\0";
const LOG_END_MAGIC: [u8; 8] = *b"corend\0\0";
const SNAPSHOT_MAGIC: [u8; 8] = *b"corsnap\0";
const RECORD_MAGIC: [u8; 4] = *b"run\0";
const MARK_MAGIC: [u8; 4] = *b"ack\0";
/// The checksum's offset, after the magic and the version.
const CHECKSUM_OFFSET: usize = 16;

pub(crate) const SLOT_BYTES: usize = 14 * 8;
pub(crate) const SEGMENT_HEAD_BYTES: usize = 10 * 8;
pub(crate) const LOG_END_BYTES: usize = 6 * 8;
pub(crate) const RECORD_HEAD_BYTES: usize = 24;
/// The header of a run within a record: its first index and its length.
pub(crate) const SECTION_BYTES: usize = 16;
pub(crate) const MARK_BYTES: usize = 16;
pub(crate) const SNAPSHOT_HEAD_BYTES: usize = 4096;
/// The alignment of records and marks. Their first byte is never zero.
pub(crate) const ALIGN: usize = 8;
/// The most bytes that a record with one run needs, besides its entries.
pub(crate) const RECORD_OVERHEAD: u64 =
    (RECORD_HEAD_BYTES + SECTION_BYTES + MARK_BYTES + ALIGN) as u64;
