//! What the data of earlier releases lacks.
//!
//! It is held to the same rule as current data, as far as it shows what was written.

/// Starts a snapshot without the ledger's refused commands. Releases up to 0.1.3 wrote it whenever
/// there were none, and the state had no marks.
pub const FIRST_FORMAT: &[u8; 8] = b"service\x01";

/// How far the notes after a value go.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// A command or a state of 0.1.0.
    Nothing,
    /// A database's row of 0.1.3, which has no notes either.
    BareRow,
    /// 0.1.1 notes the fingerprint and the names.
    Names,
    /// 0.1.2 and 0.1.3 add the stamp, and ignore what follows it.
    Stamp,
    Hints,
}

impl Extent {
    pub fn has_names(self) -> bool {
        self >= Self::Names
    }

    pub fn has_hints(self) -> bool {
        self == Self::Hints
    }

    /// Whether a 128-bit integer takes 16 bytes only if it does not fit 64 bits.
    pub const fn shortens_integers(self) -> bool {
        !matches!(self, Self::Nothing | Self::Names)
    }
}
