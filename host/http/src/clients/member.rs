//! The member in the gateway's own process.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle_server::Handle;
use coracle_store::Store;
use coracle_store::internal::LocalMember;

use crate::batcher::Batcher;

pub struct Member {
    pub batcher: Batcher,
    pub local: LocalMember,
    /// When the member lost its leader, if it has none.
    leaderless_since: Arc<Mutex<Option<Instant>>>,
}

impl Member {
    pub fn new(handle: &Handle<Store>) -> Self {
        let leaderless_since = Arc::new(Mutex::new(Some(Instant::now())));
        let shared = Arc::clone(&leaderless_since);
        handle.watch(move |view| {
            let mut since = shared.lock().unwrap_or_else(PoisonError::into_inner);
            *since = view.leader.is_none().then(|| since.unwrap_or_else(Instant::now));
        });
        let batcher = Batcher::new(handle);
        let local = LocalMember::new(batcher.handle().clone(), cfg!(test));
        Self { batcher, local, leaderless_since }
    }

    /// Whether it has a leader, or an election may be about to provide one.
    pub fn is_connected(&self) -> bool {
        let since = *self.leaderless_since.lock().unwrap_or_else(PoisonError::into_inner);
        since.is_none_or(|since| since.elapsed() < ELECTION_GRACE)
    }
}

/// How long requests keep waiting at a member without a leader.
const ELECTION_GRACE: Duration = Duration::from_secs(1);
