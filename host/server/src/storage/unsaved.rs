//! Notices a snapshot that makes no progress. A node with a full log writes nothing else that could
//! show a hang.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle::Ticks;

use super::clock::Clock;
use crate::datagram::traffic::Traffic;

/// The pending snapshot, and how long the disk took to refuse the previous one.
pub struct Unsaved {
    submitted: Option<Ticks>,
    refused_after: Option<Ticks>,
    /// Whether the state machine has given the latest snapshot up, although the disk had space.
    is_abandoned: Arc<AtomicBool>,
    /// Counts the disk's syncs, of which a snapshot makes several per megabyte.
    traffic: Traffic,
    /// That count, and when it last changed.
    syncs: u64,
    progress: Ticks,
}

impl Unsaved {
    pub fn new(traffic: Traffic) -> Self {
        let (is_abandoned, progress) = (Arc::default(), Ticks(0));
        Self { submitted: None, refused_after: None, is_abandoned, traffic, syncs: 0, progress }
    }

    /// Returns a function with which the snapshot's thread reports that the disk is not at fault.
    pub fn abandoner(&self) -> impl Fn() + Send + Sync + use<> {
        let is_abandoned = Arc::clone(&self.is_abandoned);
        move || is_abandoned.store(true, Ordering::SeqCst)
    }

    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::SeqCst)
    }

    /// Must precede the start of the snapshot's thread.
    pub fn on_begun(&self) {
        self.is_abandoned.store(false, Ordering::SeqCst);
    }

    pub fn on_submitted(&mut self, clock: Clock) {
        self.submitted = Some(clock.now());
    }

    pub fn on_outcome(&mut self, is_refused: bool, clock: Clock) {
        let took = clock.since(self.submitted.take());
        self.refused_after = (is_refused && !self.is_abandoned()).then_some(took);
    }

    pub fn check_progress(&mut self, clock: Clock) {
        if self.submitted.is_some() {
            let syncs = self.traffic.counted().syncs;
            if std::mem::replace(&mut self.syncs, syncs) != syncs {
                self.progress = clock.now();
            }
        }
    }

    /// Whether the last snapshot found no space.
    pub const fn is_refused(&self) -> bool {
        self.refused_after.is_some()
    }

    /// Whether a snapshot is pending, and not overdue.
    #[inline]
    pub fn is_advancing(&self, clock: Clock) -> bool {
        self.submitted.is_some() && self.overdue_for(clock) == Ticks(0)
    }

    /// For how long the snapshot has been overdue.
    pub fn overdue_for(&self, clock: Clock) -> Ticks {
        clock.since(self.submitted.map(|submitted| match self.refused_after {
            // A slow disk is slow to refuse, too.
            Some(usual) => submitted.plus(usual).plus(Ticks(usual.0 / 2)).max(self.progress),
            None => submitted.max(self.progress).plus(ENCODING_TIME),
        }))
    }
}

/// How long a state machine may compute between two syncs of its snapshot.
const ENCODING_TIME: Ticks = Ticks(2_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Clock {
        Clock::Member(Ticks(millis * 1000))
    }

    fn overdue(unsaved: &Unsaved, times: [u64; 2]) -> [u64; 2] {
        times.map(|millis| unsaved.overdue_for(at(millis)).0 / 1000)
    }

    #[test]
    fn a_snapshot_is_overdue_two_seconds_after_its_last_sync() {
        let traffic = Traffic::default();
        let mut unsaved = Unsaved::new(traffic.clone());
        unsaved.on_submitted(at(1000));
        unsaved.check_progress(at(2000));
        assert_eq!(overdue(&unsaved, [3000, 3001]), [0, 1]);
        traffic.synced();
        unsaved.check_progress(at(4000));
        assert_eq!(overdue(&unsaved, [6000, 6001]), [0, 1]);
        unsaved.on_outcome(false, at(7000));
        assert_eq!(overdue(&unsaved, [7000, 60_000]), [0, 0]);
    }

    #[test]
    fn a_retry_may_take_half_as_long_again_as_the_refusal() {
        let mut unsaved = Unsaved::new(Traffic::default());
        unsaved.on_submitted(at(0));
        unsaved.on_outcome(true, at(400));
        unsaved.on_submitted(at(1000));
        assert_eq!(overdue(&unsaved, [1600, 1601]), [0, 1]);
    }
}
