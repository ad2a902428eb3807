//! The date from which the fencing tokens of an epoch start.

use std::time::Duration;

/// The latest of the members' clocks that is within five seconds of their median. All are times since 1970.
///
/// The client's `own` clock only breaks the tie in an even number of members. So it decides alone where no member
/// reports a clock.
#[must_use]
pub fn agreed_date(members: &[Duration], own: Duration) -> Duration {
    let mut all = members.to_vec();
    all.extend(members.len().is_multiple_of(2).then_some(own));
    all.sort_unstable();
    let median = all[all.len() / 2];
    let close = members.iter().copied().filter(|date| date.abs_diff(median) <= TOLERANCE);
    close.max().unwrap_or(median)
}

/// Less than the time for which a new epoch grants no lock, so that a fast clock cannot outrun the next epoch.
const TOLERANCE: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_among_three_has_no_say() {
        let agreed = |members: &[u64], own| {
            let members: Vec<_> = members.iter().copied().map(Duration::from_secs).collect();
            agreed_date(&members, Duration::from_secs(own)).as_secs()
        };
        for wrong in [0, 6400, 13_600, u64::MAX] {
            assert_eq!(agreed(&[10_000, 10_002, 10_001], wrong), 10_002);
            assert_eq!(agreed(&[10_000, wrong, 10_001], wrong), 10_001);
            assert_eq!(agreed(&[10_000, 10_001], wrong), 10_001);
            assert_eq!(agreed(&[10_000, wrong], 10_001), 10_000);
            assert_eq!(agreed(&[10_000], wrong), 10_000);
        }
        assert_eq!(agreed(&[], 7), 7);
    }
}
