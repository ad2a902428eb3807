//! How long an answer takes, smoothed as RFC 6298 does.

use crate::types::Ticks;

/// The smoothed round trip and its variation, once one was measured.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundTrip {
    /// Eight times the round trip; zero while none was measured.
    smoothed: u64,
    /// Four times its variation.
    variation: u64,
}

impl RoundTrip {
    /// Nothing was measured yet.
    pub(crate) const UNKNOWN: Self = Self { smoothed: 0, variation: 0 };

    /// An answer took this long.
    #[cfg_attr(target_pointer_width = "64", inline)]
    pub(crate) fn measured(&mut self, span: Ticks) {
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

    /// The smoothed round trip, if one was measured.
    pub(crate) fn smoothed(&self) -> Option<Ticks> {
        (self.smoothed != 0).then_some(Ticks(self.smoothed / 8))
    }

    /// `SRTT + 4 RTTVAR`: an answer that takes longer was probably lost. Zero while nothing was measured.
    #[inline]
    pub(crate) fn patience(&self) -> Ticks {
        Ticks((self.smoothed / 8).saturating_add(self.variation))
    }
}
