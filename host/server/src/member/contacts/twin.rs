//! Detects a second process, such as a clone, that uses a member's id from another address.

use coracle::Ticks;

/// A member's campaigns from a second address, while it is heard at its first one.
#[derive(Default)]
pub struct Twin {
    first_seen: Ticks,
    last_seen: Ticks,
    challenge_at: Ticks,
    is_reported: bool,
}

impl Twin {
    /// Records such a campaign. After a pause of twice `silence` it counts as a new incident.
    pub fn note(&mut self, now: Ticks, silence: Ticks) {
        if self.last_seen == Ticks(0) || now.since(self.last_seen) > silence.times(2) {
            *self = Self { first_seen: now, ..Self::default() };
        }
        self.last_seen = now;
    }

    /// Whether to challenge the second address now. Each challenge may cost a leader an entry.
    pub fn take_challenge(&mut self, now: Ticks, silence: Ticks) -> bool {
        let is_due = now >= self.challenge_at;
        if is_due {
            self.challenge_at = now.plus(Ticks(silence.0 / 4));
        }
        is_due
    }

    /// True once, when the first address was still `heard` long after the second appeared. A member that has
    /// moved falls silent at its first address.
    pub fn take_report(&mut self, heard: Ticks, silence: Ticks) -> bool {
        heard >= self.first_seen.plus(silence) && !std::mem::replace(&mut self.is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Ticks = Ticks(100);

    /// Counts the challenges and reports caused by a campaign every 5 ticks.
    fn watch(heard: impl Fn(u64) -> u64) -> (usize, usize) {
        let (mut twin, mut counts) = (Twin::default(), (0, 0));
        for now in (1000..1400).step_by(5) {
            twin.note(Ticks(now), SILENCE);
            counts.0 += usize::from(twin.take_challenge(Ticks(now), SILENCE));
            counts.1 += usize::from(twin.take_report(Ticks(heard(now)), SILENCE));
        }
        counts
    }

    #[test]
    fn two_living_addresses_are_reported_once_and_a_move_is_not() {
        assert_eq!(watch(|now| now), (16, 1));
        assert_eq!(watch(|_| 1010), (16, 0));
    }
}
