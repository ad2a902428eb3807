//! Wakes the member once for all requests that arrive together.

use std::sync::Arc;
use std::task::Wake;

use coracle_server::Handle;
use coracle_server::internal::HandleInternals;
use coracle_store::Store;
use futures_util::FutureExt as _;
use tokio::sync::Notify;
use tokio::task::yield_now;

/// Delays the member's wake-up until the runtime's other ready tasks have submitted their requests.
///
/// A member that wakes at the first request often preempts the gateway, and spends a sync and a
/// round of datagrams on that request alone.
#[derive(Clone, Debug)]
pub struct Batcher {
    handle: Handle<Store>,
    queued: Arc<Queued>,
}

#[derive(Debug, Default)]
struct Queued(Notify);

impl Batcher {
    /// Creates a batcher for this member.
    #[must_use]
    pub fn new(member: &Handle<Store>) -> Self {
        let queued = Arc::<Queued>::default();
        Self { handle: member.deferring(Arc::clone(&queued).into()), queued }
    }

    /// The handle whose requests are batched.
    #[must_use]
    pub const fn handle(&self) -> &Handle<Store> {
        &self.handle
    }

    /// Wakes the member after each batch. Spawn it on the runtime that uses the handle.
    pub async fn run(self) {
        loop {
            self.queued.0.notified().await;
            // Each yield also polls the sockets. The batch ends when that brings no new request.
            for _ in 0..MAX_YIELDS {
                yield_now().await;
                if self.queued.0.notified().now_or_never().is_none() {
                    break;
                }
            }
            self.handle.wake();
        }
    }
}

impl Wake for Queued {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.notify_one();
    }
}

/// Bounds the delay of a batch's first request under a steady stream.
const MAX_YIELDS: usize = 8;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use coracle_server::internal::Inbox;

    use super::*;

    /// Records how many requests had been submitted when the member was woken.
    #[derive(Default)]
    struct Counts {
        submitted: AtomicU32,
        at_wake: AtomicU32,
    }

    impl Wake for Counts {
        fn wake(self: Arc<Self>) {
            self.at_wake.store(self.submitted.load(Ordering::SeqCst), Ordering::SeqCst);
        }
    }

    #[tokio::test]
    async fn the_member_wakes_after_all_ready_tasks_have_submitted() {
        let counts = Arc::<Counts>::default();
        let inbox = Inbox::new(Arc::clone(&counts).into());
        let batcher = Batcher::new(&inbox.handle());
        for number in 0..20 {
            let (handle, counts) = (batcher.handle().clone(), Arc::clone(&counts));
            tokio::spawn(async move {
                counts.submitted.fetch_add(1, Ordering::SeqCst);
                handle.begin_status().await
            });
            if number == 0 {
                tokio::spawn(batcher.clone().run());
            }
        }
        for _ in 0..MAX_YIELDS {
            yield_now().await;
        }
        assert_eq!(counts.at_wake.load(Ordering::SeqCst), 20);
    }

    #[tokio::test]
    async fn a_steady_stream_of_requests_does_not_keep_the_member_asleep() {
        let counts = Arc::<Counts>::default();
        let inbox = Inbox::new(Arc::clone(&counts).into());
        let batcher = Batcher::new(&inbox.handle());
        tokio::spawn(batcher.clone().run());
        for _ in 0..MAX_YIELDS + 3 {
            counts.submitted.fetch_add(1, Ordering::SeqCst);
            drop(batcher.handle().begin_status());
            yield_now().await;
        }
        let batch = counts.at_wake.load(Ordering::SeqCst) as usize;
        assert!(batch >= MAX_YIELDS, "woken after {batch} requests");
    }
}
