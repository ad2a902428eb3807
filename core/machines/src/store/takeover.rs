//! Bounds the life of an abandoned lease across leader changes, from level 3 on.
//!
//! Renewals are not logged, so a new leader must restart every lease's timer. To keep a series of
//! leaders from doing that forever, each one first logs [`Doubt`](super::Command::Doubt). That gives
//! every lease a limit, which later leaders honour. The next renewal lifts the limit again, through
//! [`Confirm`](super::Command::Confirm). No renewal is answered that would outlast a limit.

use coracle::{Term, Time};

/// The limit that a lease of `span` milliseconds gets from a doubt logged at `now`.
///
/// The extra half span lets renewals be answered while their confirmation is still being logged.
#[must_use]
pub const fn lease_limit(now: Time, span: u64) -> Time {
    now.plus(span).plus(span / 2)
}

/// A leader's progress in logging its doubt, for implementations of the store. It is not
/// replicated.
///
/// In its methods, `logged` is the lease's limit in the replicated state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Takeover {
    term: Term,
    is_pending: bool,
    /// The time in the proposed doubt, until that is applied.
    proposed: Option<Time>,
}

impl Takeover {
    /// The state of a node that has not led yet.
    #[must_use]
    pub const fn new() -> Self {
        Self { term: Term(0), is_pending: false, proposed: None }
    }

    /// Starts leading in `term`. A doubt is needed if any lease has no limit.
    ///
    /// Returns whether this node already led in that term and was only paused. Its unconfirmed
    /// renewals must then be kept: they may have been timed by a stale clock.
    pub fn begin(&mut self, term: Term, needs_doubt: bool) -> bool {
        let is_resumed = term == self.term && term > Term(0);
        *self = Self { term, is_pending: needs_doubt, proposed: None };
        is_resumed
    }

    /// Whether the doubt has yet to be applied.
    #[must_use]
    pub const fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Records that the doubt is proposed at `now`.
    pub const fn propose(&mut self, now: Time) {
        self.proposed = Some(now);
    }

    /// Records that a doubt was applied.
    pub const fn finish(&mut self) {
        (self.is_pending, self.proposed) = (false, None);
    }

    /// Whether a renewal has to be followed by a confirmation.
    #[must_use]
    pub const fn needs_confirmation(&self, logged: Option<Time>) -> bool {
        logged.is_some() || self.is_pending
    }

    /// Whether a renewal can be accepted at `now`. A quarter span is left for answering it.
    #[must_use]
    pub fn accepts(&self, logged: Option<Time>, span: u64, now: Time) -> bool {
        self.covers(logged, span, now.plus(span / 4))
    }

    /// Whether the lease can last its whole span from `now`, under any later leader.
    #[must_use]
    pub fn covers(&self, logged: Option<Time>, span: u64, now: Time) -> bool {
        let limit = logged.or(self.proposed.map(|at| lease_limit(at, span)));
        limit.is_none_or(|limit| now.plus(span) <= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposed_doubt_limits_renewals_before_it_is_applied() {
        let mut takeover = Takeover::new();
        takeover.begin(Term(2), true);
        assert!(takeover.needs_confirmation(None) && takeover.accepts(None, 4000, Time(9000)));
        takeover.propose(Time(10_000));
        let accepts = |now| takeover.accepts(None, 4000, Time(now));
        let covers = |now| takeover.covers(None, 4000, Time(now));
        assert_eq!([accepts(11_000), accepts(11_001)], [true, false]);
        assert_eq!([covers(12_000), covers(12_001)], [true, false]);
        takeover.finish();
        assert!(!takeover.needs_confirmation(None) && takeover.accepts(None, 4000, Time(99_000)));
    }

    #[test]
    fn only_a_second_start_in_the_same_term_is_a_resumption() {
        let mut takeover = Takeover::new();
        let resumed = [0, 2, 2, 3].map(|term| takeover.begin(Term(term), false));
        assert_eq!(resumed, [false, false, true, false]);
    }
}
