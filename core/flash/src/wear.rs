//! How worn the flash is, and how long it will last.

/// The wear of a member's or a witness's pages.
///
/// It is derived from the stored data, so it starts from zero after the pages are erased, and it
/// assumes that the range always had its present size. Erases that a power loss or an abandoned
/// snapshot transfer made useless are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Wear {
    /// The logs or pages that are used in turn.
    places: u32,
    /// How often one was begun: ever, and before the flash was opened.
    turns: u64,
    earlier_turns: u64,
    failures: u32,
}

impl Wear {
    pub(crate) const fn new(places: u32, earlier_turns: u64, turns: u64) -> Self {
        Self { places, turns, earlier_turns, failures: 0 }
    }

    pub(crate) const fn with_failures(self, failures: u32) -> Self {
        Self { failures, ..self }
    }

    /// How often a member has skipped a worn log or area since the flash was opened. No data was
    /// lost, but the chip is near the end of its life: warn if this is not zero.
    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// How often the most worn page was erased.
    #[must_use]
    pub fn erases(&self) -> u64 {
        self.turns.div_ceil(self.places.max(1).into())
    }

    /// The time until the pages reach `rated_erases`, at the average rate since the flash was
    /// opened `uptime` ago. The result has the unit of `uptime`.
    ///
    /// Returns `None` while nothing but the start has caused an erase.
    #[must_use]
    pub fn life(&self, rated_erases: u32, uptime: u64) -> Option<u64> {
        let recent = self.turns.saturating_sub(self.earlier_turns).saturating_sub(1);
        let left = (u64::from(rated_erases) * u64::from(self.places)).saturating_sub(self.turns);
        match left.checked_mul(uptime) {
            Some(product) => product.checked_div(recent),
            None => Some(uptime.checked_div(recent)?.saturating_mul(left)),
        }
    }
}
