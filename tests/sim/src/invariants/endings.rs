//! Invariants 19 and 20: cluster time, expiry and level 2 commands.

use std::collections::{BTreeMap, BTreeSet};

use coracle::{Index, MemberId, Moment, NodeId};

use super::{Verdict, ensure};
use crate::machine::{Change, OperationId};
use crate::queue::Micros;

/// A record of cluster time and expiring values.
#[derive(Clone, Debug, Default)]
pub struct Endings {
    /// The time at each entry.
    moments: BTreeMap<Index, Moment>,
    /// When each operation was first requested.
    asked: BTreeMap<OperationId, Micros>,
    /// Expiring values, by the entry that wrote them.
    claims: BTreeMap<Index, Claim>,
    /// Members that have announced level 2.
    knowing: BTreeSet<MemberId>,
    /// Whether a command of level 2 was ever in a log.
    pub has_begun: bool,
    /// The actual current leader.
    pub leader: Option<NodeId>,
    /// Expiry statistics.
    pub counts: EndingCounts,
}

/// Statistics of expiring values and conditional writes.
#[derive(Clone, Copy, Debug, Default)]
pub struct EndingCounts {
    /// Values written with a time to live.
    pub timed: u64,
    /// Values written that need renewals.
    pub kept: u64,
    /// Values that expired.
    pub ended: u64,
    /// Conditional writes that succeeded.
    pub met: u64,
    /// Conditional writes that failed.
    pub unmet: u64,
    /// Renewals granted.
    pub renewed: u64,
    /// Renewals refused.
    pub lost: u64,
}

/// An expiring value.
#[derive(Clone, Copy, Debug)]
struct Claim {
    span: Micros,
    /// The earliest time at which it may expire.
    until: Micros,
    /// The last time at which it may have been renewed.
    prolonged: Micros,
    ended: Option<Micros>,
}

impl Endings {
    /// Records when an operation was requested.
    pub fn ask(&mut self, operation: OperationId, now: Micros) {
        self.asked.insert(operation, now);
    }

    /// Checks that the cluster time at an entry is the same on all machines, and never decreases.
    ///
    /// # Errors
    /// Invariant 19.
    pub fn tell(&mut self, node: usize, moment: Moment) -> Verdict {
        let first = *self.moments.entry(moment.index).or_insert(moment);
        ensure(19, first == moment, || {
            format!("n{node} is at {moment:?}, and others at {first:?}")
        })?;
        let before = self.moments.range(..moment.index).next_back().map(|(_, before)| *before);
        let after = self.moments.range(moment.index.next()..).next().map(|(_, after)| *after);
        let is_sorted = |earlier: Moment, later: Moment| {
            earlier.time <= later.time && earlier.level <= later.level
        };
        let holds = before.is_none_or(|before| is_sorted(before, moment))
            && after.is_none_or(|after| is_sorted(moment, after));
        ensure(19, holds, || format!("n{node} is at {moment:?}, between {before:?} and {after:?}"))
    }

    /// Records that a machine applied an operation.
    pub fn apply(
        &mut self,
        operation: OperationId,
        change: Change,
        at: (Index, Micros),
        unit: Micros,
    ) {
        let (written, now) = at;
        let asked = self.asked.get(&operation).copied().unwrap_or(now);
        let (span, percent) = match change {
            // Allow for clocks that run one percent fast.
            Change::WriteFor { span, .. } => (unit.times(span), 99),
            Change::WriteKept { span, .. } => (unit.times(span), KEPT_PERCENT),
            Change::Write(_) | Change::Increment | Change::WriteIf { .. } | Change::End { .. } => {
                return;
            }
        };
        self.claims.entry(written).or_insert_with(|| {
            let is_kept = matches!(change, Change::WriteKept { .. });
            self.counts.kept += u64::from(is_kept);
            self.counts.timed += u64::from(!is_kept);
            let until = asked.plus(part(span, percent));
            Claim { span, until, prolonged: now, ended: None }
        });
    }

    /// Records that a value expired on a machine. Returns whether that machine was the first.
    ///
    /// # Errors
    /// Invariant 19: it expired too early.
    pub fn end(&mut self, written: Index, now: Micros) -> Result<bool, super::Violation> {
        let Some(claim) = self.claims.get_mut(&written) else {
            ensure(19, false, || format!("what entry {written} has written never was to end"))?;
            return Ok(false);
        };
        if claim.ended.is_some() {
            return Ok(false);
        }
        claim.ended = Some(now);
        self.counts.ended += 1;
        let claim = *claim;
        ensure(19, now >= claim.until, || {
            format!(
                "what entry {written} has written ends {} too early: {claim:?}",
                claim.until.since(now)
            )
        })?;
        Ok(true)
    }

    /// Counts the outcome of a conditional write.
    pub fn decide(&mut self, has_happened: bool) {
        let count = if has_happened { &mut self.counts.met } else { &mut self.counts.unmet };
        *count += 1;
    }

    /// Records that a renewal requested at `asked` was granted.
    ///
    /// # Errors
    /// Invariant 19: the value has already expired.
    pub fn promise(&mut self, written: Index, asked: Micros) -> Verdict {
        self.counts.renewed += 1;
        let Some(claim) = self.claims.get_mut(&written) else {
            return ensure(19, false, || {
                format!("entry {written} has written nothing that is kept")
            });
        };
        let until = asked.plus(part(claim.span, KEPT_PERCENT));
        claim.until = claim.until.max(until);
        let ended = claim.ended;
        ensure(19, ended.is_none_or(|ended| ended >= until), || {
            format!(
                "a client that asked at {asked} was told that what entry {written} has written is kept, and it \
                 has ended at {ended:?}"
            )
        })
    }

    /// Records that a renewal reached a node. It may prolong any live value.
    pub fn prolong(&mut self, now: Micros) {
        let living = self.claims.values_mut().filter(|claim| claim.ended.is_none());
        living.for_each(|claim| claim.prolonged = now);
    }

    /// Whether a live value should have expired, given no faults since `calm` and no election
    /// longer than `election`.
    #[must_use]
    pub fn is_overdue(&self, written: Index, now: Micros, calm: Micros, election: Micros) -> bool {
        self.claims.get(&written).is_some_and(|claim| {
            let begin = claim.prolonged.max(calm);
            begin.plus(part(claim.span, 102)).plus(election.times(2)) < now
        })
    }

    /// Records that a member announced level 2.
    pub fn know(&mut self, member: MemberId) {
        self.knowing.insert(member);
    }

    /// Whether a member has ever announced level 2.
    #[must_use]
    pub fn knows(&self, member: MemberId) -> bool {
        self.knowing.contains(&member)
    }
}

const fn part(span: Micros, percent: u64) -> Micros {
    Micros(span.0 * percent / 100)
}

/// The percentage of a value's lifetime that a client relies on, counted from its request.
const KEPT_PERCENT: u64 = 98;

#[cfg(test)]
mod tests {
    use coracle::Time;

    use super::*;

    const KEPT: Change = Change::WriteKept { value: 1, span: 100 };

    fn written(change: Change) -> Endings {
        let mut endings = Endings::default();
        endings.ask(OperationId(1), Micros(10));
        endings.apply(OperationId(1), change, (Index(5), Micros(20)), Micros(1));
        endings
    }

    #[test]
    fn a_number_that_ends_before_its_span_has_passed_is_too_early() {
        let timed = Change::WriteFor { value: 1, span: 100 };
        assert!(written(timed).end(Index(5), Micros(108)).is_err());
        assert_eq!(written(timed).end(Index(5), Micros(109)), Ok(true));
        assert!(written(KEPT).end(Index(5), Micros(107)).is_err());
        assert_eq!(written(KEPT).end(Index(5), Micros(108)), Ok(true));
    }

    #[test]
    fn what_a_client_was_told_counts_before_the_end_and_after_it() {
        let mut endings = written(KEPT);
        assert_eq!(endings.promise(Index(5), Micros(50)), Ok(()));
        assert!(endings.end(Index(5), Micros(147)).is_err());
        let mut endings = written(KEPT);
        assert_eq!(endings.end(Index(5), Micros(147)), Ok(true));
        assert!(endings.promise(Index(5), Micros(50)).is_err());
    }

    #[test]
    fn time_that_differs_or_falls_is_seen() {
        let moment = |index, time| Moment { index: Index(index), time: Time(time), level: 2 };
        let mut endings = Endings::default();
        assert_eq!(endings.tell(0, moment(4, 40)), Ok(()));
        assert_eq!(endings.tell(1, moment(4, 40)), Ok(()));
        assert!(endings.tell(1, moment(4, 41)).is_err(), "another time at the same entry");
        assert!(endings.tell(0, moment(5, 39)).is_err(), "it falls");
    }
}
