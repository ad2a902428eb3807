//! Limits the long work that runs at a time.

use std::sync::Arc;

use tokio::sync::Semaphore;

pub struct Turns {
    pub scans: Arc<Semaphore>,
    /// By [`Searcher`], so that watches that catch up hold up no range.
    pub searches: [Arc<Semaphore>; 2],
}

#[derive(Clone, Copy)]
pub enum Searcher {
    Range,
    Watch,
}

impl Turns {
    pub fn new() -> Self {
        let turns = |count| Arc::new(Semaphore::new(count));
        Self { scans: turns(2), searches: [turns(1), turns(1)] }
    }
}
