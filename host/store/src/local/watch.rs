//! Asynchronous watches of the local member.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use coracle::Epoch;
use coracle_machines::Refusal;
use coracle_machines::store::{Cursor, MAX_KEY_BYTES};
use coracle_server::internal::HandleInternals;

use super::feed::{Feed, Subscription};
use super::inbox::Inbox;
use super::{LocalMember, lock};
use crate::{Event, StoreError, Version};

/// The changes to a key or prefix, each once and in order; see [`LocalMember::watch`].
///
/// All watches of a member share one thread, so the member's work does not grow with their number.
/// A watch buffers about 16 KiB. One that falls further behind continues from the member's history,
/// and delays nobody.
#[derive(Debug)]
pub struct LocalWatch {
    feed: Arc<Feed>,
    subscription: Arc<Subscription>,
    start: u64,
}

impl LocalMember {
    /// Watches a key or a prefix, from a version or else from now. The cluster must be at level 2,
    /// and the key must not start with a zero byte.
    ///
    /// # Errors
    /// If no majority answers, if the key is too long, and if the version is
    /// [forgotten](StoreError::Forgotten), [in the future](StoreError::FormedAnew) or
    /// [from another epoch](StoreError::OtherEpoch).
    pub async fn watch(
        &self,
        limit: Duration,
        key: Vec<u8>,
        is_prefix: bool,
        from: Option<Version>,
    ) -> Result<LocalWatch, StoreError> {
        let key: Arc<[u8]> = key.into();
        if key.len() > MAX_KEY_BYTES {
            return Err(StoreError::Refused(Refusal::KeyTooLong));
        }
        let wanted = Arc::clone(&key);
        let read = self.read(limit, move |store, epoch| {
            let now = store.version() + 1;
            let start = Cursor { version: from.map_or(now, |from| from.number), skip: 0 };
            (
                epoch,
                now,
                start.version,
                store.some_changes_since(&wanted, is_prefix, start, 1).err(),
            )
        });
        let (epoch, now, start, forgotten) = read.await?;
        if from.and_then(|from| from.epoch).is_some_and(|named| named != epoch) {
            return Err(StoreError::OtherEpoch);
        }
        if start > now {
            return Err(StoreError::FormedAnew);
        }
        if let Some(from) = forgotten {
            return Err(StoreError::Forgotten { from });
        }
        let subscription = Arc::new(Subscription::new(key, is_prefix, Inbox::new(start)));
        let mut current = lock(&self.feed);
        let feed = match current.upgrade().filter(|feed| feed.epoch() == epoch) {
            Some(feed) if feed.subscribe(&subscription) => feed,
            _ => Feed::start(self, epoch, now, &subscription)?,
        };
        *current = Arc::downgrade(&feed);
        Ok(LocalWatch { feed, subscription, start })
    }

    /// Fetches the value of an event that a watch has given only by its length, or `None` if that has
    /// left the history.
    ///
    /// # Errors
    /// [`StoreError::FormedAnew`] if the epoch has ended, and a failure if the member has stopped.
    pub async fn value_of(
        &self,
        event: &Event,
        epoch: Epoch,
    ) -> Result<Option<Arc<[u8]>>, StoreError> {
        let (key, version, place) = (event.key.clone(), event.version, event.place);
        let pending = self.handle.begin_look(move |node| {
            let is_current = node.raft().hard_state().epoch == epoch;
            is_current.then(|| node.machine().value_of(&key, version, place))
        });
        pending.await?.ok_or(StoreError::FormedAnew)
    }
}

impl LocalWatch {
    /// The epoch of all its changes.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.feed.epoch()
    }

    /// The version at which it started.
    #[must_use]
    pub const fn start(&self) -> u64 {
        self.start
    }

    /// Waits for the next change. Dropping the future loses nothing.
    ///
    /// A value over 1 KiB is given only by its length; fetch it with [`LocalMember::value_of`].
    ///
    /// # Errors
    /// Every error is final. After a [`StoreError::Failure`], which means that the member has not
    /// reached a majority for 12 seconds, another watch can continue where this one ended.
    pub async fn next(&mut self) -> Result<Arc<Event>, StoreError> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Arc<Event>, StoreError>> {
        let mut inbox = self.subscription.inbox();
        let next = inbox.poll_next(context);
        let must_fetch = next.is_pending() && inbox.begin_fetch();
        drop(inbox);
        if must_fetch {
            self.feed.fetch_for(&self.subscription);
        }
        if next.is_pending() {
            self.feed.advance_without_thread();
        }
        next
    }

    /// A version from which another watch would miss nothing, or `None` while changes are waiting
    /// to be returned. It also advances with changes to other keys.
    #[must_use]
    pub fn next_version(&self) -> Option<u64> {
        // In this order: the feed advances only after it has filled the inboxes.
        let dispatched = self.feed.next_version();
        self.subscription.inbox().idle_since().map(|version| version.max(dispatched))
    }
}

impl Drop for LocalWatch {
    fn drop(&mut self) {
        self.feed.unsubscribe(&self.subscription);
    }
}
