//! Times the retries of a refused snapshot. A node with a full log writes nothing else that could
//! show a hang.

use coracle::Ticks;

use super::clock::Clock;

/// The pending snapshot, and how long the disk took to refuse the previous one.
#[derive(Default)]
pub struct Retry {
    submitted: Option<Ticks>,
    refused_after: Option<Ticks>,
    /// When the disk last completed another write.
    progress: Ticks,
}

impl Retry {
    pub fn on_submitted(&mut self, clock: Clock) {
        self.submitted = Some(clock.now());
    }

    pub fn on_outcome(&mut self, is_refused: bool, clock: Clock) {
        let took = clock.since(self.submitted.take());
        self.refused_after = is_refused.then_some(took);
    }

    pub fn on_durable(&mut self, clock: Clock) {
        self.progress = clock.now();
    }

    /// Whether the last snapshot found no space.
    pub const fn is_refused(&self) -> bool {
        self.refused_after.is_some()
    }

    /// For how long a retry has been overdue. A slow disk is slow to refuse, too.
    pub fn overdue_for(&self, clock: Clock) -> Ticks {
        let Some((submitted, usual)) = self.submitted.zip(self.refused_after) else {
            return Ticks(0);
        };
        let due = submitted.plus(usual).plus(Ticks(usual.0 / 2));
        clock.now().since(due.max(self.progress))
    }
}
