//! Distributes the member's new revisions to the watches.
//!
//! The member's loop only clones references into a backlog. A watch that falls behind is dropped
//! here, and catches up from the store's history.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use coracle::Epoch;
use coracle_server::{Handle, HostNode};
use coracle_store::Store;
use coracle_store::internal::WatchIndex;
use coracle_store::internal::mvcc::{KeyRange, Keyspace as _, Revision, Update};
use tokio::sync::{Notify, watch};

/// Starts a member's feed, which exists while there are watch streams.
pub struct Feeds {
    handle: Handle<Store>,
    current: Mutex<Weak<Feed>>,
}

/// The live watches of one epoch.
pub struct Feed {
    pub epoch: Epoch,
    /// The last revision that was dispatched. It closes when the epoch or the member ends.
    pub dispatched: watch::Receiver<u64>,
    /// Never changes, and closes with `dispatched`.
    pub running: watch::Receiver<u64>,
    index: Mutex<Index>,
}

#[derive(Default)]
struct Index {
    revision: u64,
    /// By the prefix that all keys of their range share.
    subscriptions: WatchIndex<Subscription>,
}

pub struct Subscription {
    pub id: i64,
    pub range: KeyRange,
    /// The first revision to deliver.
    pub from: u64,
    pub mailbox: Arc<Mailbox>,
}

/// The deliveries for one stream.
#[derive(Default)]
pub struct Mailbox {
    /// Each with its size, and the total.
    queue: Mutex<(VecDeque<(Delivery, usize)>, usize)>,
    filled: Notify,
}

pub struct Delivery {
    pub to: Arc<Subscription>,
    pub revision: u64,
    /// `None` if the subscription was dropped, and misses this revision and all later ones.
    pub updates: Option<Vec<Arc<Update>>>,
}

/// What the member has applied and the feed has not dispatched.
#[derive(Default)]
struct Backlog {
    revisions: Vec<Revision>,
    bytes: usize,
    through: u64,
    has_gap: bool,
}

impl Feeds {
    pub fn new(handle: Handle<Store>) -> Self {
        Self { handle, current: Mutex::default() }
    }

    /// The feed of this epoch. A new one starts after `revision`.
    pub fn of(&self, epoch: Epoch, revision: u64) -> Arc<Feed> {
        let mut shared = lock(&self.current);
        if let Some(feed) = shared.upgrade().filter(|feed| feed.epoch == epoch && !feed.has_ended())
        {
            return feed;
        }
        let (progress, dispatched) = watch::channel(revision);
        let (is_running, running) = watch::channel(0);
        let index = Mutex::new(Index { revision, ..Index::default() });
        let feed = Arc::new(Feed { epoch, dispatched, running, index });
        *shared = Arc::downgrade(&feed);
        let backlog = Arc::new(Mutex::new(Backlog { through: revision, ..Backlog::default() }));
        let (signal, signals) = watch::channel(());
        let task = dispatch(Arc::downgrade(&feed), Arc::clone(&backlog), signals, progress);
        tokio::spawn(async move {
            task.await;
            drop(is_running);
        });
        self.handle.follow(move |node| {
            position(node).0 == epoch && {
                lock(&backlog).collect(node);
                signal.send(()).is_ok()
            }
        });
        feed
    }
}

impl Backlog {
    fn collect(&mut self, node: &HostNode<Store>) {
        let (from, through) = (self.through + 1, node.machine().version());
        if from > through {
            return;
        }
        self.through = through;
        let archive = node.machine().archive();
        // After a gap each watch searches for itself, outside the member's loop.
        let should_collect = !self.has_gap && self.bytes <= BACKLOG_BYTES && archive.reaches(from);
        match should_collect.then(|| archive.revisions(&KeyRange::ALL, (from, through), usize::MAX))
        {
            Some(Ok((revisions, _))) => {
                let updates = revisions.iter().flat_map(|revision| &revision.updates);
                self.bytes += updates.map(Update::bytes).sum::<usize>();
                self.revisions.extend(revisions);
            }
            _ => self.has_gap = true,
        }
    }
}

async fn dispatch(
    feed: Weak<Feed>,
    backlog: Arc<Mutex<Backlog>>,
    mut signals: watch::Receiver<()>,
    progress: watch::Sender<u64>,
) {
    while signals.changed().await.is_ok()
        && let Some(feed) = feed.upgrade()
    {
        let taken = {
            let mut backlog = lock(&backlog);
            let empty = Backlog { through: backlog.through, ..Backlog::default() };
            std::mem::replace(&mut *backlog, empty)
        };
        let mut index = lock(&feed.index);
        taken.revisions.into_iter().for_each(|revision| index.deliver(revision));
        if taken.has_gap {
            let all: Vec<_> = index.subscriptions.all().cloned().collect();
            let missed = index.revision + 1;
            all.into_iter().for_each(|subscription| index.drop_at(subscription, missed));
        }
        index.revision = taken.through;
        progress.send_replace(taken.through);
    }
}

impl Feed {
    /// Returns the last revision that the subscription will not get.
    pub fn subscribe(&self, subscription: &Arc<Subscription>) -> u64 {
        let mut index = lock(&self.index);
        index.subscriptions.insert(shared_prefix(&subscription.range), true, subscription);
        index.revision
    }

    pub fn unsubscribe(&self, subscription: &Arc<Subscription>) {
        lock(&self.index).remove(subscription);
    }

    pub fn subscriptions(&self) -> usize {
        lock(&self.index).subscriptions.count()
    }

    /// The revision up to which a stream has everything, unless deliveries are waiting.
    pub fn settled(&self, mailbox: &Mailbox) -> Option<u64> {
        let index = lock(&self.index);
        lock(&mailbox.queue).0.is_empty().then_some(index.revision)
    }

    fn has_ended(&self) -> bool {
        self.dispatched.has_changed().is_err()
    }
}

impl Index {
    fn deliver(&mut self, Revision { number, updates, .. }: Revision) {
        let mut matches = BTreeMap::<_, (Arc<Subscription>, Vec<_>)>::new();
        for update in updates.into_iter().map(Arc::new) {
            for to in self.subscriptions.matching(&update.key) {
                if to.from <= number && to.range.contains(&update.key) {
                    let entry = matches
                        .entry(Arc::as_ptr(to).addr())
                        .or_insert_with(|| (to.clone(), Vec::new()));
                    entry.1.push(Arc::clone(&update));
                }
            }
        }
        for (to, updates) in matches.into_values() {
            if lock(&to.mailbox.queue).1 > MAILBOX_BYTES {
                self.drop_at(to, number);
            } else {
                Delivery { to, revision: number, updates: Some(updates) }.enqueue();
            }
        }
        self.revision = number;
    }

    fn drop_at(&mut self, to: Arc<Subscription>, revision: u64) {
        self.remove(&to);
        Delivery { revision: revision.max(to.from), to, updates: None }.enqueue();
    }

    fn remove(&mut self, subscription: &Arc<Subscription>) {
        self.subscriptions.remove(shared_prefix(&subscription.range), subscription);
    }
}

impl Delivery {
    fn enqueue(self) {
        let bytes = self.updates.iter().flatten().map(|update| update.bytes()).sum();
        let mailbox = Arc::clone(&self.to.mailbox);
        let mut queue = lock(&mailbox.queue);
        queue.0.push_back((self, bytes));
        queue.1 += bytes;
        mailbox.filled.notify_one();
    }
}

impl Mailbox {
    pub async fn next(&self) -> Delivery {
        loop {
            if let Some(delivery) = self.take() {
                return delivery;
            }
            self.filled.notified().await;
        }
    }

    pub fn len(&self) -> usize {
        lock(&self.queue).0.len()
    }

    pub fn take(&self) -> Option<Delivery> {
        let mut queue = lock(&self.queue);
        let (delivery, bytes) = queue.0.pop_front()?;
        queue.1 -= bytes;
        Some(delivery)
    }
}

/// The epoch and the revision of a node.
pub fn position(node: &HostNode<Store>) -> (Epoch, u64) {
    (node.raft().hard_state().epoch, node.machine().version())
}

/// A prefix of every key in the range; the longest one for a single key or a prefix.
fn shared_prefix(KeyRange { start, end }: &KeyRange) -> &[u8] {
    let Some(end) = end else { return &[] };
    let common = start.iter().zip(end).take_while(|(a, b)| a == b).count();
    let is_successor = matches!((start.get(common), &end[common..]), (Some(a), [b]) if a.checked_add(1) == Some(*b));
    &start[..common + usize::from(is_successor)]
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The values are shared with the store and among streams, so these limits are rarely real memory.
const BACKLOG_BYTES: usize = 64 << 20;
const MAILBOX_BYTES: usize = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::costs::{put, start};
    use crate::range::key_range;

    #[tokio::test]
    async fn a_full_backlog_takes_no_more_revisions_and_has_a_gap() {
        let api = start();
        let through = put(&api, 1).await;
        let mut backlog = Backlog { through, bytes: BACKLOG_BYTES, ..Backlog::default() };
        // The revision that passes the limit is still taken.
        for has_gap in [false, true, true] {
            let revision = put(&api, 1).await;
            let collect = move |node: &HostNode<Store>| {
                backlog.collect(node);
                backlog
            };
            backlog = api.look(collect).await.unwrap().0;
            assert_eq!((backlog.revisions.len(), backlog.has_gap), (1, has_gap));
            assert_eq!(backlog.through, revision);
        }
    }

    #[test]
    fn every_key_of_a_range_has_its_shared_prefix() {
        let bytes = [0, 1, 2, 255];
        let mut keys: Vec<Vec<u8>> = bytes.iter().map(|it| vec![*it]).collect();
        keys.extend(bytes.iter().flat_map(|a| bytes.map(|b| vec![*a, b])));
        for (start, end) in keys.iter().flat_map(|start| keys.iter().map(move |end| (start, end))) {
            let range = key_range(start, end);
            let mut inside = keys.iter().filter(|key| range.contains(key));
            assert!(inside.all(|key| key.starts_with(shared_prefix(&range))), "{range:?}");
        }
        assert_eq!(shared_prefix(&key_range(b"a/", b"a0")), b"a/");
        assert_eq!(shared_prefix(&key_range(b"key", b"")), b"key");
    }
}
