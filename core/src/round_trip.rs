//! Round-trip time estimation, following RFC 6298.

use crate::types::Ticks;

/// A smoothed round-trip time and its variation.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrip {
    /// Eight times the round trip, or zero before the first sample.
    smoothed: u64,
    /// Four times its variation.
    variation: u64,
}

impl RoundTrip {
    /// The state before the first sample.
    pub const UNKNOWN: Self = Self { smoothed: 0, variation: 0 };

    /// Adds a sample.
    pub fn add_sample(&mut self, span: Ticks) {
        let sample = span.0.max(1);
        if self.smoothed == 0 {
            self.smoothed = sample.saturating_mul(8);
            self.variation = sample.saturating_mul(2);
            return;
        }
        let error = sample.abs_diff(self.smoothed / 8);
        self.variation = (self.variation - self.variation / 4).saturating_add(error);
        self.smoothed = (self.smoothed - self.smoothed / 8).saturating_add(sample);
    }

    /// Halves the estimate if a sample is far below it. The delays that have raised it are then
    /// probably over, and the smoothing alone would need dozens of samples to forget them.
    pub(crate) fn recover(&mut self, sample: Ticks) {
        if sample.0 < self.smoothed / 64 {
            self.smoothed /= 2;
            self.variation /= 2;
        }
    }

    /// The smoothed round trip, if there has been a sample.
    #[must_use]
    pub fn smoothed(&self) -> Option<Ticks> {
        (self.smoothed != 0).then_some(Ticks(self.smoothed / 8))
    }

    /// `SRTT + 4 RTTVAR`, after which an answer is probably lost. Zero before the first sample.
    #[must_use]
    pub fn timeout(&self) -> Ticks {
        Ticks((self.smoothed / 8).saturating_add(self.variation))
    }
}
