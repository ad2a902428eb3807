//! Writes the rows of a view to the member's own disk, without filling it.

use super::engine::Engine;
use super::space::Space;
use super::{Database, Result, rows};
use crate::guards::fault::caught;

/// Why an export has failed, and whether a lack of space was the cause.
pub struct Unexported {
    pub why: String,
    pub is_full: bool,
}

/// Passes the rows to `store`, which returns whether it had space. Gives up once the engine's disk
/// has less than `reserve` bytes left, or is short of space.
pub fn write_rows<D: Database>(
    view: D::View,
    engine: &Engine<D>,
    reserve: u64,
    store: &mut dyn FnMut(&[u8]) -> bool,
) -> std::result::Result<(), Unexported> {
    let (mut meter, mut is_full) = (Meter::default(), false);
    let mut write = |bytes: &[u8]| -> Result<()> {
        if engine.is_cancelled() {
            return Err("the member is ending".into());
        }
        is_full = is_full
            || engine.exporting.except(|| !meter.has_room(engine, bytes, reserve) || !store(bytes));
        if is_full { Err("the disk has no space for the export".into()) } else { Ok(()) }
    };
    let exported = engine
        .exporting
        .during(|| caught(|| engine.on_exported(rows::export::<D>(view, &mut write))));
    exported
        .map_err(|why| format!("`export` has panicked: {why}"))
        .and_then(|exported| exported.map_err(|why| why.to_string()))
        .map_err(|why| Unexported { why, is_full })
}

/// Checks the free space once for each megabyte that is written.
#[derive(Default)]
pub struct Meter {
    unchecked: usize,
}

impl Meter {
    /// Whether these bytes leave the database the space for its next transactions.
    pub fn has_room<D: Database>(
        &mut self,
        engine: &Engine<D>,
        bytes: &[u8],
        reserve: u64,
    ) -> bool {
        self.unchecked += bytes.len();
        if self.unchecked < CHECKED_BYTES {
            return true;
        }
        self.unchecked = 0;
        let left = engine.free().map(|free| free.saturating_sub(bytes.len() as u64));
        left.is_none_or(|left| left >= reserve && engine.space_with(left) < Space::Short)
    }
}

const CHECKED_BYTES: usize = 1 << 20;
