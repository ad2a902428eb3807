//! A log that has outgrown the memory because no snapshot succeeds.

use coracle::{Index, Storage};
use coracle_disk::Files;
use coracle_disk::internal::Load;

use super::{HostStorage, Note, read_note};

pub struct Overflow {
    /// Whether the note exists, and whether it did when the directory was opened.
    is_noted: bool,
    pub needs_replay: bool,
    /// Whether the node may drop entries that no snapshot covers.
    pub is_allowed: bool,
    /// Whether the note could not be written since the last snapshot was submitted.
    has_failed: bool,
    /// Whether a snapshot has succeeded since the note was last needed, or was found.
    is_over: bool,
    /// The entry before the first one on the disk, now and after the pending snapshot.
    stored_base: Index,
    submitted_base: Index,
}

impl Overflow {
    /// Which logs a member that starts from these files loads at once.
    pub fn load(files: &impl Files) -> Load {
        // A replay suits any log, so a note that cannot be read counts.
        if matches!(read_note(files, NOTE), Ok(None)) { Load::UnlessLong } else { Load::Never }
    }

    /// `load` is what [`load`](Self::load) has returned.
    pub fn open(load: Load, base: Index) -> Self {
        let is_noted = load == Load::Never;
        Self {
            is_noted,
            needs_replay: is_noted,
            is_allowed: false,
            has_failed: false,
            is_over: false,
            stored_base: base,
            submitted_base: base,
        }
    }

    pub const fn on_submitted(&mut self, base: Index) {
        (self.submitted_base, self.has_failed) = (base, false);
    }

    pub const fn on_saved(&mut self) {
        (self.stored_base, self.is_over) = (self.submitted_base, true);
    }
}

impl HostStorage {
    /// Begins or ends an overflow of the log whose base in memory is `base`. Returns whether one began.
    pub(crate) fn overflow(&mut self, is_needed: bool, base: Index) -> bool {
        let Self::Disk(timed) = self else { return false };
        let overflow = &mut timed.overflow;
        overflow.is_over &= !is_needed;
        let is_spare =
            overflow.is_over && (overflow.stored_base >= base || timed.disk.keeps_long_log());
        let is_due = if overflow.is_noted { is_spare } else { is_needed };
        if is_due && !overflow.has_failed {
            overflow.has_failed = !timed.notes.write_now(NOTE, is_needed.then_some(TEXT));
            // After a failure the note may be gone.
            overflow.is_noted = is_needed && !overflow.has_failed;
        }
        let is_allowed = is_needed && overflow.is_noted;
        !std::mem::replace(&mut overflow.is_allowed, is_allowed) && is_allowed
    }

    /// Whether the log on the disk may be longer than the memory, until a snapshot succeeds.
    pub(crate) const fn has_overflow(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.overflow.is_noted)
    }

    /// Whether that was so when the directory was opened.
    pub(crate) const fn had_overflow(&self) -> bool {
        matches!(self, Self::Disk(timed) if timed.overflow.needs_replay)
    }

    /// Whether the last snapshot, saved or not, was to replace the log up to this index.
    pub(crate) fn has_tried_to_drop(&self, index: Index) -> bool {
        match self {
            Self::Disk(timed) => timed.overflow.submitted_base >= index,
            Self::Background(background) => background.submitted_base >= index,
            Self::Memory(_) | Self::Witness(_) => false,
        }
    }

    /// Whether a restart would read no entry up to this index.
    pub(crate) fn has_dropped(&self, index: Index) -> bool {
        !matches!(self, Self::Disk(timed) if timed.overflow.stored_base < index)
    }
}

const NOTE: Note =
    Note { name: "overflow", unwritten: "the node refuses commands once its log is full" };
const TEXT: &str = "The log may be longer than the node's memory for it. Keep this file.\n";
