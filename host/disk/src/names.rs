//! The names of a directory's files.

/// The name of a segment's file.
pub(crate) fn segment_name(number: u64) -> String {
    format!("{SEGMENT_PREFIX}{number:08}")
}

/// Parses a segment's number from its file name.
pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let number = name.strip_prefix(SEGMENT_PREFIX)?.parse().ok()?;
    (segment_name(number) == name).then_some(number)
}

/// Whether a directory that has this entry still counts as empty.
///
/// That holds for hidden files, and for what file systems and file managers create unasked.
#[must_use]
pub fn is_ignored(name: &str) -> bool {
    name.starts_with('.')
        || name == "lost+found"
        || ["desktop.ini", "Thumbs.db"].iter().any(|other| name.eq_ignore_ascii_case(other))
}

pub(crate) const STATE: &str = "state";
pub(crate) const STATE_NEW: &str = "state.new";
pub(crate) const END: &str = "end";
pub(crate) const SPARE: &str = "spare";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const SNAPSHOT_NEW: &str = "snapshot.new";
pub(crate) const STAGED: &str = "staged";
/// The file that is locked while the directory is in use.
pub(crate) const LOCK: &str = "lock";
const SEGMENT_PREFIX: &str = "log-";

/// The folder of a replicated database. It is set aside together with the log.
pub const DATABASE: &str = "coracle-database";
