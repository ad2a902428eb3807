//! The snapshots in a node's storage: the stored one, and the staged one.

use coracle::{
    BadSnapshot, Checksum, Full, Head, Piece, Seal, Sink, SnapshotName, Source, Summary,
};

use super::MEMBERS;

/// The maximum size of a snapshot.
pub const SNAPSHOT_BYTES: usize = 420;

/// Two areas, one for each snapshot.
#[derive(Clone, Debug)]
pub struct Snapshots {
    /// The bytes of the stored snapshot.
    pub kept: heapless::Vec<u8, SNAPSHOT_BYTES>,
    /// The bytes of the staged snapshot.
    pub staged: [u8; SNAPSHOT_BYTES],
    /// The number of padding bytes after the state.
    pub padding: usize,
    /// Whether there is room for either.
    pub has_room: bool,
    /// The last snapshot installed.
    pub installed: Option<SnapshotName>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self {
            kept: heapless::Vec::new(),
            staged: [0; SNAPSHOT_BYTES],
            padding: 0,
            has_room: true,
            installed: None,
        }
    }
}

impl Snapshots {
    /// Stores a snapshot with the header that `head` writes, and a state of these two numbers.
    pub fn save(
        &mut self,
        head: impl FnOnce(&mut dyn Sink) -> Result<(), Full>,
        state: [u64; 2],
    ) -> Option<Summary> {
        if !self.has_room {
            return None;
        }
        self.kept.clear();
        head(&mut self.kept).ok()?;
        write_state(&mut self.kept, state, self.padding).ok()?;
        Some(summary(&self.kept))
    }

    /// Stages a piece. Returns whether it fitted.
    pub fn stage(&mut self, piece: &Piece<'_>) -> bool {
        let Ok(offset) = usize::try_from(piece.offset) else { return false };
        let place =
            self.staged.get_mut(offset..).and_then(|rest| rest.get_mut(..piece.bytes.len()));
        match place {
            Some(place) if self.has_room => place.copy_from_slice(piece.bytes),
            Some(_) | None => return false,
        }
        true
    }

    /// Reads the staged snapshot, and returns whether it is valid and matches its name's checksum.
    pub fn read_staged(
        &self,
        name: SnapshotName,
    ) -> Option<Result<(Head<MEMBERS>, [u64; 2]), BadSnapshot>> {
        let length = usize::try_from(name.length).ok()?;
        let bytes = self.staged.get(..length)?;
        (summary(bytes).checksum == name.checksum).then(|| read(bytes))
    }

    /// Whether the staged snapshot starts with a valid header.
    pub fn has_head(&self) -> bool {
        Head::<MEMBERS>::read(&mut &self.staged[..]).is_ok()
    }

    /// Replaces the stored snapshot with the staged one.
    pub fn install(&mut self, name: SnapshotName) {
        let length = usize::try_from(name.length).expect("a small snapshot");
        self.kept.clear();
        self.kept.extend_from_slice(&self.staged[..length]).expect("the areas are of one size");
        self.installed = Some(name);
    }
}

/// Writes a state of two numbers and this many extra bytes.
pub fn write_state(sink: &mut dyn Sink, state: [u64; 2], padding: usize) -> Result<(), Full> {
    for word in state {
        sink.write(&word.to_le_bytes())?;
    }
    (0..padding).try_for_each(|place| sink.write(&[place.to_le_bytes()[0]]))
}

/// The length and checksum of a snapshot.
#[must_use]
pub fn summary(bytes: &[u8]) -> Summary {
    // A datagram's seal is the same checksum.
    let mut sum = [0; 4];
    Checksum.seal(bytes, &mut sum);
    let length = u64::try_from(bytes.len()).expect("a small snapshot");
    Summary { length, checksum: u32::from_le_bytes(sum) }
}

fn read(bytes: &[u8]) -> Result<(Head<MEMBERS>, [u64; 2]), BadSnapshot> {
    let mut source = bytes;
    let head = Head::read(&mut source)?;
    let mut state = [0; 2];
    for word in &mut state {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        *word = u64::from_le_bytes(bytes);
    }
    Ok((head, state))
}
