//! Keeps a promise for a lease across a restart with a shorter heartbeat.
//!
//! A voter promises to elect nobody for three of its heartbeats. The next process must wait that
//! long, whatever its own options are. So the directory holds the length of the longest promise that
//! may be open, in microseconds, unless that is the default or less.

use std::io;

use coracle::internal::NodeInternals;
use coracle::{StateMachine, Ticks, Timing};

use crate::platform::HostNode;
use crate::storage::Note;

/// The state of the stored promise.
pub struct Promise {
    /// What the directory should hold once earlier promises have expired.
    own: Ticks,
    /// How long an earlier, longer promise lasts.
    earlier: Option<Ticks>,
    /// When the node began to run.
    since: Option<Ticks>,
}

impl Promise {
    pub const NONE: Self = Self { own: DEFAULT, earlier: None, since: None };

    /// Makes a node that has not run yet keep its earlier promise, and stores a longer one. If that
    /// fails, the node gives none.
    ///
    /// # Errors
    /// When the stored promise cannot be read.
    pub fn keep<M: StateMachine>(node: &mut HostNode<M>, timing: Timing) -> io::Result<Self> {
        let Some(notes) = node.storage_mut().notes() else { return Ok(Self::NONE) };
        let parse = |text: String| text.trim().parse().map(Ticks).map_err(io::Error::other);
        let stored = notes.read(NOTE).and_then(|text| text.map_or(Ok(DEFAULT), parse));
        let stored = stored.map_err(|error| {
            io::Error::other(format!(
                "not started: {} cannot be read ({error}). Remove it once the node has been down for \
                 three of its heartbeats",
                notes.path(NOTE)
            ))
        })?;
        let own = timing.heartbeat.times(HEARTBEATS).max(DEFAULT);
        if own > stored && !notes.write_now(NOTE, text(own).as_deref()) {
            node.withhold_promises();
        }
        node.keep_promise(stored);
        Ok(Self { own, earlier: (stored > own).then_some(stored), since: None })
    }

    /// Stores the shorter promise once the earlier one has expired.
    pub fn update<M: StateMachine>(&mut self, node: &mut HostNode<M>, now: Ticks) {
        if let Some(earlier) = self.earlier
            && now.since(*self.since.get_or_insert(now)) >= earlier
            && let Some(notes) = node.storage_mut().notes()
        {
            notes.write(NOTE, text(self.own));
            self.earlier = None;
        }
    }
}

fn text(promise: Ticks) -> Option<String> {
    (promise > DEFAULT).then(|| format!("{}\n", promise.0))
}

const NOTE: Note = Note {
    name: "promise",
    unwritten: "if the heartbeat was raised, this node supports no read lease until it is restarted",
};
const HEARTBEATS: u64 = 3;
/// The promise with the default heartbeat, which a directory without the file stands for.
const DEFAULT: Ticks = Ticks(150_000);
