//! Clients that keep a value alive for a while.

use coracle::{Index, NodeId, Outcome};

use super::{Client, NEVER, Records, number};
use crate::invariants::Verdict;
use crate::machine::{Change, RENEWAL};
use crate::plan::ClientPlan;
use crate::queue::Micros;

/// A value that a client keeps alive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kept {
    key: u8,
    span: Micros,
    /// Renewals remaining.
    times: u64,
    /// When the pending renewal was sent, if any.
    pub(super) asked: Option<Micros>,
}

impl Client {
    /// Starts renewing the value just written, if it needs renewals.
    pub(super) fn keep(&mut self, key: u8, change: Change, plan: &ClientPlan) {
        if let (Change::WriteKept { span, .. }, Some(spans)) = (change, plan.spans) {
            let times = self.chance.below(15);
            self.kept = Some(Kept { key, span: spans.unit.times(span), times, asked: None });
        }
    }

    /// Requests a renewal if any remain. Returns whether it did.
    pub(super) fn renew(&mut self, now: Micros) -> bool {
        let Some(kept) = self.kept.as_mut().filter(|kept| kept.times > 0) else { return false };
        kept.times -= 1;
        if self.core.query(&[RENEWAL | kept.key]).is_err() {
            return false;
        }
        kept.asked = Some(now);
        self.decides_at = NEVER;
        true
    }

    /// Handles the answer to a renewal. Returns the delay until the next one, if any.
    pub(super) fn end_renewal(
        &mut self,
        from: NodeId,
        outcome: &Outcome<'_>,
        records: &mut Records,
    ) -> Result<Option<Micros>, crate::invariants::Violation> {
        let Some(mut kept) = self.kept.take() else { return Ok(None) };
        let (Outcome::Answered { answer, .. }, Some(asked)) = (outcome, kept.asked.take()) else {
            return Ok(None);
        };
        let written = Index(number(answer)?);
        if written == Index::ZERO {
            records.endings.counts.lost += 1;
            return Ok(None);
        }
        // Another client may have written the value since; then that one was renewed.
        let verdict: Verdict = records.endings.promise(written, asked);
        verdict?;
        // A client answered by a deposed leader stops renewing: the promise must hold anyway.
        self.kept = (records.endings.leader == Some(from)).then_some(kept);
        Ok(Some(Micros(kept.span.0 / 5)))
    }
}
