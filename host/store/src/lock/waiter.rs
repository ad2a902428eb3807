//! A place in line that an asynchronous task keeps until it holds the lock.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use coracle::RoleName;
use coracle_machines::store::Cursor;

use super::exchange::Exchange;
use super::{Claim, LockOptions, LockStatus, Next, Question, Trouble, now};
use crate::client::operations;
use crate::client::transport::Transport;
use crate::error::os_failure;
use crate::local::LocalMember;
use crate::{Client, StoreError};

/// Like [`Driver`](super::Driver), but asynchronous, and each request may take another transport.
///
/// It belongs to one epoch, and gives up when that ends. Dropping it leaves its place to expire.
#[derive(Debug)]
pub struct Waiter {
    exchange: Exchange,
    /// The version of the place ahead that a lookout watches, and what it has found.
    watched: Option<(u64, Arc<Mutex<Ahead>>)>,
}

/// Watches the place ahead of a [`Waiter`], until that is gone or no longer of interest.
#[derive(Debug)]
pub struct Lookout {
    key: Vec<u8>,
    version: u64,
    ahead: Weak<Mutex<Ahead>>,
}

#[derive(Debug, Default)]
struct Ahead {
    /// Whether it is gone, or `is_watched_by_leader` has changed.
    has_news: bool,
    /// Whether the leader watches it. Anyone else may miss its end, so the waiter needs polls.
    is_watched_by_leader: bool,
    waker: Option<Waker>,
}

impl Waiter {
    /// Prepares to queue for a lock.
    ///
    /// # Errors
    /// If the name is invalid, or the cluster does not answer.
    pub async fn new(
        transport: &mut impl Transport,
        name: &str,
        options: &LockOptions,
    ) -> Result<Self, StoreError> {
        let random = getrandom::u64().map_err(|error| os_failure("a random number", error))?;
        let contender = options.contender(name, random)?;
        let (has_versions, mut epoch) = operations::probe(transport).await?;
        if !has_versions {
            epoch = operations::need_versions(transport).await?;
        }
        let exchange = Exchange { contender, epoch: Some(epoch), date_origin: None };
        Ok(Self { exchange, watched: None })
    }

    /// Returns the next action. A request that has not been [answered](Self::ask) counts as lost.
    pub fn next_action(&mut self) -> Next {
        self.exchange.contender.set_watched(self.is_watched());
        self.exchange.contender.next(now())
    }

    /// Sends a request over a transport that has its time limit.
    pub async fn ask(&mut self, transport: &mut impl Transport, question: Question) {
        if self.exchange.ask(transport, question).await == Err(Trouble::FormedAnew) {
            self.leave();
        }
    }

    /// Completes when the place ahead may be gone, and never if there is none. `post` must start
    /// the lookout for a place that has none yet.
    pub async fn woken(&mut self, post: impl FnOnce(Lookout)) {
        let Some((key, version)) = self.exchange.contender.before() else {
            return std::future::pending().await;
        };
        self.watched.take_if(|(watched, _)| *watched != version);
        let (_, ahead) = self.watched.get_or_insert_with(|| {
            let ahead = Arc::default();
            post(Lookout { key: key.to_vec(), version, ahead: Arc::downgrade(&ahead) });
            (version, ahead)
        });
        poll_fn(|context| {
            let mut ahead = lock(ahead);
            ahead.waker = Some(context.waker().clone());
            if std::mem::take(&mut ahead.has_news) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.exchange.contender.look();
    }

    /// The current status.
    #[must_use]
    pub fn stand(&self) -> LockStatus {
        self.exchange.contender.stand(now())
    }

    /// The claim with which any client can renew the lock, if it is held.
    #[must_use]
    pub fn claim(&self) -> Option<Claim> {
        let LockStatus::Held(_) = self.stand() else { return None };
        Claim::of(self.exchange.contender.place()?.0, self.exchange.epoch?)
    }

    /// Starts giving up the place. Follow its actions until there are no more.
    pub const fn leave(&mut self) {
        self.exchange.contender.leave();
    }

    /// Whether [`woken`](Self::woken) is sure to report the end of the place ahead.
    fn is_watched(&self) -> bool {
        let Some((watched, ahead)) = &self.watched else { return false };
        let (ahead, before) = (lock(ahead), self.exchange.contender.before());
        before.is_none_or(|(_, version)| version == *watched)
            && ahead.is_watched_by_leader
            && !ahead.has_news
    }
}

impl Lookout {
    /// Lets a member check the place after each commit.
    pub fn follow(self, member: &LocalMember) {
        member.handle().follow(move |node| {
            let exists = node.machine().get(&self.key, 0).is_some();
            self.report(exists, node.raft().role() == RoleName::Leader)
        });
    }

    /// Watches the place through a session. This blocks.
    ///
    /// # Errors
    /// If the watch fails. The waiter then relies on its polls.
    pub fn watch(self, client: &mut Client) -> Result<(), StoreError> {
        let from = Cursor { version: self.version.saturating_add(1), skip: 0 };
        let mut watch = client.watch(self.key.clone(), false, Some(from))?;
        while self.report(watch.next_within(WATCH_INTERVAL)?.is_none(), false) {}
        Ok(())
    }

    /// Tells the waiter of any change, and returns whether to go on.
    fn report(&self, exists: bool, leads: bool) -> bool {
        let Some(ahead) = self.ahead.upgrade() else { return false };
        let mut ahead = lock(&ahead);
        if std::mem::replace(&mut ahead.is_watched_by_leader, leads) != leads || !exists {
            ahead.has_news = true;
            ahead.waker.iter().for_each(Waker::wake_by_ref);
        }
        exists
    }
}

fn lock(ahead: &Mutex<Ahead>) -> MutexGuard<'_, Ahead> {
    ahead.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How long a session's lookout may outlive its waiter.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
