//! The long responses that clients may not have fetched yet.

use crate::types::Ticks;

/// Counts the long responses of this period and of the one before.
#[derive(Debug, Default)]
pub(super) struct Burst {
    began_at: Ticks,
    periods: [Period; 2],
}

#[derive(Clone, Copy, Debug, Default)]
struct Period {
    bytes: usize,
    longest: usize,
}

impl Burst {
    pub(super) fn add(&mut self, bytes: usize, period: Ticks, now: Ticks) {
        self.advance(period, now);
        let [current, _] = &mut self.periods;
        current.bytes = current.bytes.saturating_add(bytes);
        current.longest = current.longest.max(bytes);
    }

    /// Their bytes, and those of as many more as are `coming`.
    pub(super) fn bytes(&mut self, coming: u64, period: Ticks, now: Ticks) -> usize {
        self.advance(period, now);
        let [current, last] = self.periods;
        let coming = usize::try_from(coming).unwrap_or(usize::MAX);
        let expected = current.longest.max(last.longest).saturating_mul(coming);
        current.bytes.saturating_add(last.bytes).saturating_add(expected)
    }

    fn advance(&mut self, period: Ticks, now: Ticks) {
        let (age, [current, _]) = (now.since(self.began_at), self.periods);
        if age >= period {
            let last = if age < period.times(2) { current } else { Period::default() };
            (self.began_at, self.periods) = (now, [Period::default(), last]);
        }
    }
}
