//! Derives a database's alarms on the member's thread, and schedules its checks.

use std::sync::atomic::{AtomicU64, Ordering};

use coracle::{DatabaseAlarms, Ticks};
use log::{error, warn};

use super::space::Space;

/// The result of the worker's last check.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Findings {
    pub space: Space,
    /// Why committed commands wait for space.
    pub blocked: Option<String>,
    pub damage: Option<String>,
}

/// A counter that shows whether another thread advances. It is odd while the program's own code
/// runs.
#[derive(Default)]
pub struct ProgressCounter(AtomicU64);

#[derive(Default)]
pub struct Watch {
    pub findings: Findings,
    now: Ticks,
    checked_at: Ticks,
    /// The progress counters of the import and of the export, each with when it last changed.
    progress_counters: [(u64, Ticks); 2],
}

impl ProgressCounter {
    /// Runs the program's code.
    pub fn during<T>(&self, run: impl FnOnce() -> T) -> T {
        self.0.fetch_add(1, Ordering::Relaxed);
        let outcome = run();
        self.0.fetch_add(1, Ordering::Relaxed);
        outcome
    }

    /// Runs our own code inside [`during`](Self::during).
    pub fn except<T>(&self, run: impl FnOnce() -> T) -> T {
        self.during(run)
    }
}

impl Watch {
    pub fn tell_time(&mut self, now: Ticks, progress_counters: [&ProgressCounter; 2]) {
        self.now = now;
        for (seen, counter) in self.progress_counters.iter_mut().zip(progress_counters) {
            let count = counter.0.load(Ordering::Relaxed);
            if seen.0 != count {
                *seen = (count, now);
            }
        }
    }

    /// Returns whether a check is due, and restarts the interval if so.
    pub fn take_check(&mut self) -> bool {
        let interval = if self.findings.space >= Space::Short { SHORT_INTERVAL } else { INTERVAL };
        let is_due = self.now.since(self.checked_at) >= interval;
        if is_due {
            self.checked_at = self.now;
        }
        is_due
    }

    /// Logs what has changed. `about` starts a sentence about the database.
    pub fn update(&mut self, findings: Findings, about: impl Fn(&str) -> String) {
        let before = std::mem::replace(&mut self.findings, findings);
        let Findings { space, blocked, damage } = &self.findings;
        if *space != before.space {
            let text = match space {
                Space::Plenty => "has enough disk space again",
                Space::Low => "has little disk space left",
                Space::Short => {
                    "has nearly no disk space left, so it accepts only commands that free some"
                }
                Space::Out => "has no disk space left, so it executes no commands",
            };
            warn!("{}", about(text));
        }
        if let Some(why) = blocked.as_ref().filter(|_| before.blocked.is_none()) {
            warn!("{}", about(&format!("waits for disk space: {why}. {ONLY_SPACE}")));
        }
        match damage {
            _ if *damage == before.damage => {}
            Some(why) => error!("{}", about(&format!("raises the alarm bad_database: {why}"))),
            None => warn!("{}", about("clears its alarm bad_database")),
        }
    }

    pub fn alarms(&self) -> DatabaseAlarms {
        let [import_stalled_for, export_stalled_for] =
            self.progress_counters.map(|(count, since)| {
                Some(self.now.since(since)).filter(|span| count % 2 == 1 && *span >= STALL)
            });
        DatabaseAlarms {
            import_stalled_for,
            export_stalled_for,
            is_damaged: self.findings.damage.is_some(),
            is_space_low: self.findings.space >= Space::Low,
            is_space_short: self.findings.space >= Space::Short,
        }
    }
}

const ONLY_SPACE: &str = "Only more space helps, since no later command can pass a committed one: \
    enlarge the disk, or delete other files from it";
const INTERVAL: Ticks = Ticks(5_000_000);
const SHORT_INTERVAL: Ticks = Ticks(1_000_000);
/// No longer than the storage takes to blame its disk for an export that hangs.
const STALL: Ticks = Ticks(3_000_000);
