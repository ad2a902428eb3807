//! The thread that distributes a member's changes to its watches.
//!
//! The member's loop only signals this thread and clones references to changes. It never takes a
//! watch's lock, so neither slow nor numerous watches can delay it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;
use std::time::{Duration, Instant};

use coracle::Epoch;
use coracle_machines::store::Cursor;
use coracle_server::internal::HandleInternals;
use coracle_server::{Failure, Handle, Pending};

use super::backlog::{Backlog, Entry};
use super::inbox::{Fetched, Inbox};
use super::{LocalMember, lock};
use crate::error::os_failure;
use crate::machine::Changes;
use crate::watch_index::WatchIndex;
use crate::{Store, StoreError};

/// The watches of one epoch. Its thread exits soon after it is dropped.
#[derive(Debug)]
pub(super) struct Feed {
    epoch: Epoch,
    /// All changes before this version have been dispatched.
    next_version: AtomicU64,
    /// Locked only by the member's thread.
    backlog: Arc<Mutex<Backlog>>,
    /// `None` once the feed has failed.
    index: Mutex<Option<Index>>,
    /// The watches that wait for changes from the history.
    fetching: Mutex<VecDeque<Weak<Subscription>>>,
    signal: SyncSender<()>,
    /// The member and the signals, if there is no thread to take them.
    simulated: Option<(Handle<Store>, Mutex<Receiver<()>>)>,
}

/// The new changes, and the history that watches have asked for; `None` if the epoch has ended.
type Polled = Option<(Backlog, Vec<(Result<Changes, u64>, Arc<Subscription>)>)>;

/// The part of a watch that the feed shares.
#[derive(Debug)]
pub(super) struct Subscription {
    key: Arc<[u8]>,
    is_prefix: bool,
    inbox: Mutex<Inbox>,
}

type Index = WatchIndex<Subscription>;

impl Subscription {
    pub(super) const fn new(key: Arc<[u8]>, is_prefix: bool, inbox: Inbox) -> Self {
        Self { key, is_prefix, inbox: Mutex::new(inbox) }
    }

    pub(super) fn inbox(&self) -> MutexGuard<'_, Inbox> {
        lock(&self.inbox)
    }
}

impl Feed {
    /// Starts a feed at `version`, which must not be beyond the member's next one.
    pub(super) fn start(
        local: &LocalMember,
        epoch: Epoch,
        version: u64,
        first: &Arc<Subscription>,
    ) -> Result<Arc<Self>, StoreError> {
        let (member, (signal, signals)) = (local.handle.clone(), sync_channel(1));
        let (simulated, signals) = match local.is_simulated {
            true => (Some((member.clone(), Mutex::new(signals))), None),
            false => (None, Some(signals)),
        };
        let mut index = Index::default();
        index.insert(&first.key, first.is_prefix, first);
        let backlog = Arc::new(Mutex::new(Backlog::new(version)));
        let feed = Arc::new(Self {
            epoch,
            backlog: Arc::clone(&backlog),
            next_version: AtomicU64::new(version),
            index: Mutex::new(Some(index)),
            fetching: Mutex::default(),
            signal: signal.clone(),
            simulated,
        });
        member.follow(move |node| {
            lock(&backlog).collect(node.machine());
            signal.try_send(()) != Err(TrySendError::Disconnected(()))
        });
        let (weak, Some(signals)) = (Arc::downgrade(&feed), signals) else { return Ok(feed) };
        thread::Builder::new()
            .name("watches".to_owned())
            .spawn(move || run(&weak, &member, &signals))
            .map_err(|error| os_failure("a thread for watches", error))?;
        Ok(feed)
    }

    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(super) fn next_version(&self) -> u64 {
        self.next_version.load(Ordering::Acquire)
    }

    /// Adds a watch. Returns false if the feed has failed.
    pub(super) fn subscribe(&self, subscription: &Arc<Subscription>) -> bool {
        let Subscription { key, is_prefix, .. } = &**subscription;
        lock(&self.index)
            .as_mut()
            .map(|index| index.insert(key, *is_prefix, subscription))
            .is_some()
    }

    pub(super) fn unsubscribe(&self, subscription: &Arc<Subscription>) {
        if let Some(index) = &mut *lock(&self.index) {
            index.remove(&subscription.key, subscription);
        }
    }

    /// Schedules a read of the history for a watch.
    pub(super) fn fetch_for(&self, subscription: &Arc<Subscription>) {
        lock(&self.fetching).push_back(Arc::downgrade(subscription));
        self.wake();
    }

    fn wake(&self) {
        // If this fails, a signal is already waiting, or the thread has ended all watches.
        let _sent = self.signal.try_send(());
    }

    /// Does the thread's work in a simulation.
    pub(super) fn advance_without_thread(self: &Arc<Self>) {
        if let Some((member, signals)) = &self.simulated
            && lock(signals).try_recv().is_ok()
        {
            let feed = Arc::clone(self);
            self.look(member).then(move |polled| {
                if let Err(error) = feed.distribute(polled) {
                    feed.fail(&error);
                }
            });
        }
    }

    /// Reads the new changes and some watches' history from one state of the store, so that a
    /// watch that catches up joins the live changes without a gap.
    fn look(&self, member: &Handle<Store>) -> Pending<Polled> {
        let (epoch, backlog, batch) = (self.epoch, Arc::clone(&self.backlog), self.take_fetches());
        member.begin_look(move |node| {
            let store = node.machine();
            let fetch = |(watch, cursor): (Arc<Subscription>, Cursor)| {
                let (key, is_prefix) = (&watch.key, watch.is_prefix);
                (store.some_changes_since(key, is_prefix, cursor, FETCHED_CHANGES), watch)
            };
            (node.raft().hard_state().epoch == epoch).then(|| {
                (lock(&backlog).take(store), batch.into_iter().map(fetch).collect::<Vec<_>>())
            })
        })
    }

    fn distribute(&self, polled: Result<Polled, Failure>) -> Result<(), StoreError> {
        let (live, fetched) = polled?.ok_or(StoreError::FormedAnew)?;
        live.entries.iter().for_each(|entry| self.dispatch(entry));
        if let Some(missed) = live.missed {
            // Each watch finds out whether that affects it.
            let index = lock(&self.index);
            index.iter().flat_map(Index::all).for_each(|watch| watch.inbox().fall_back(missed));
        }
        self.next_version.store(live.next, Ordering::Release);
        for (changes, watch) in fetched {
            match changes {
                Ok(Changes { next, has_more, changes, .. }) => {
                    let events = changes.into_iter().map(|it| Entry::from(it).event()).collect();
                    watch.inbox().finish_fetch(Fetched { events, next, has_more });
                }
                Err(from) => watch.inbox().end(&StoreError::Forgotten { from }),
            }
        }
        Ok(())
    }

    fn take_fetches(&self) -> Vec<(Arc<Subscription>, Cursor)> {
        let mut fetching = lock(&self.fetching);
        let count = fetching.len().min(FETCHES_PER_ROUND);
        let batch: Vec<_> = fetching.drain(..count).filter_map(|watch| watch.upgrade()).collect();
        if !fetching.is_empty() {
            self.wake();
        }
        drop(fetching);
        let with_cursor = |watch: Arc<Subscription>| {
            let cursor = watch.inbox().cursor()?;
            Some((watch, cursor))
        };
        batch.into_iter().filter_map(with_cursor).collect()
    }

    fn dispatch(&self, entry: &Entry) {
        let (index, mut shared) = (lock(&self.index), None);
        for watch in index.iter().flat_map(|index| index.matching(entry.key())) {
            watch.inbox().push(shared.get_or_insert_with(|| entry.event()));
        }
    }

    fn fail(&self, error: &StoreError) {
        let index = lock(&self.index).take();
        index.iter().flat_map(Index::all).for_each(|watch| watch.inbox().end(error));
    }
}

fn run(feed: &Weak<Feed>, member: &Handle<Store>, signals: &Receiver<()>) {
    let mut checked = Instant::now();
    let confirmed = Arc::new(Mutex::new(checked));
    loop {
        // A timeout is as good as a signal: it only leads to another poll.
        let _signal = signals.recv_timeout(CHECK_INTERVAL.saturating_sub(checked.elapsed()));
        let Some(feed) = feed.upgrade() else { return };
        if let Err(error) = feed.distribute(feed.look(member).wait()) {
            return feed.fail(&error);
        }
        // Silence on a member that is cut off would look like "no changes".
        if lock(&confirmed).elapsed() >= MAX_SILENCE {
            return feed.fail(
                &Failure::Refused(
                    coracle_server::Reason::Timeout.because("the cluster does not answer"),
                )
                .into(),
            );
        }
        if checked.elapsed() >= CHECK_INTERVAL {
            checked = Instant::now();
            let confirmed = Arc::clone(&confirmed);
            member.begin_read_node_within(MAX_SILENCE, |_| ()).then(move |outcome| {
                if outcome.is_ok() {
                    *lock(&confirmed) = Instant::now();
                }
            });
        }
    }
}

/// These two bound the work that lagging watches add to one round of the member's loop.
const FETCHES_PER_ROUND: usize = 16;
const FETCHED_CHANGES: usize = 16;
/// The interval between checks that the member still reaches a majority.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const MAX_SILENCE: Duration = Duration::from_secs(12);
