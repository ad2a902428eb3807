//! Detects whether a quantity keeps growing during a long run.

/// Evenly spaced samples of a quantity that may fluctuate but must not grow.
#[derive(Clone, Debug, Default)]
pub struct Growth {
    samples: Vec<u64>,
}

impl Growth {
    /// Adds a sample.
    pub fn push(&mut self, sample: u64) {
        self.samples.push(sample);
    }

    /// The median of each quarter of the time.
    ///
    /// # Panics
    /// If there are fewer than four samples.
    #[must_use]
    pub fn medians(&self) -> [u64; 4] {
        let count = self.samples.len();
        [0, 1, 2, 3].map(|quarter| {
            let mut part = self.samples[count * quarter / 4..count * (quarter + 1) / 4].to_vec();
            part.sort_unstable();
            part[part.len() / 2]
        })
    }

    /// Whether it still grows after the first quarter: the median of each further one is above that of the one
    /// before, and the last is above the second by more than a twentieth and more than `slack`.
    ///
    /// Medians ignore spikes, and random fluctuation seldom rises twice in a row.
    #[must_use]
    pub fn goes_on(&self, slack: u64) -> bool {
        let [_, second, third, last] = self.medians();
        second < third && third < last && last - second > slack.max(second / 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn goes_on(sample: impl Fn(u64) -> u64) -> bool {
        let mut growth = Growth::default();
        (0..400).for_each(|at| growth.push(sample(at)));
        growth.goes_on(100)
    }

    #[test]
    fn a_small_leak_is_seen_through_ups_and_downs() {
        assert!(goes_on(|at| 5000 + 2 * at));
        assert!(goes_on(|at| 5000 + 2 * at + at * 7919 % 1000));
        assert!(goes_on(|at| if at % 50 < 10 { 1000 } else { 5000 + 2 * at }));
    }

    #[test]
    fn what_fills_in_the_first_quarter_or_saws_or_jumps_once_does_not_go_on_growing() {
        assert!(!goes_on(|at| 5000 + 50 * at.min(99)));
        assert!(!goes_on(|at| 5000 + 100 * (at % 37)));
        assert!(!goes_on(|at| if at < 250 { 5000 } else { 6000 }));
        assert!(!goes_on(|at| if at == 399 { 1 << 40 } else { 5000 }));
        assert!(!goes_on(|at| 50_000 - at));
    }
}
