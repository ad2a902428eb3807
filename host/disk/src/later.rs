//! Deferred snapshot encoding.

use std::fmt;
use std::sync::Arc;

use coracle::{Full, Sink};

/// Writes the rest of a snapshot on another thread, while the state machine keeps running.
///
/// A state machine that can freeze its state cheaply passes this to [`Sink::defer`] in
/// [`StateMachine::snapshot`](coracle::StateMachine::snapshot), and is done if that returns true.
/// The closure owns the frozen state, and must write the same bytes on every call.
#[derive(Clone)]
pub struct Later(pub Write);

type Write = Arc<dyn Fn(&mut dyn Sink) -> Result<(), Full> + Send + Sync>;

impl Later {
    /// Wraps a closure that writes the rest of the snapshot.
    pub fn new(write: impl Fn(&mut dyn Sink) -> Result<(), Full> + Send + Sync + 'static) -> Self {
        Self(Arc::new(write))
    }

    /// Runs the closure now.
    ///
    /// # Errors
    /// `Full` if the sink runs out of space.
    pub fn write_to(&self, sink: &mut dyn Sink) -> Result<(), Full> {
        (self.0)(sink)
    }
}

impl fmt::Debug for Later {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Later").finish_non_exhaustive()
    }
}
