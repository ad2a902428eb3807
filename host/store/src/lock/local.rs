//! Connects a contender to a member in the same process.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use coracle::{Epoch, RoleName, StateMachine};
use coracle_machines::store::Query;
use coracle_server::{Failure, Submission};

use super::keys::Marker;
use super::{
    Ask, Claim, Contender, DEFAULT_HOLD, LockOptions, LockStatus, Next, Question, Reply, Trouble,
    now,
};
use crate::encoding::encode;
use crate::{LocalClient, StoreError};

/// Like [`Driver`](super::Driver), but asynchronous and without a socket.
///
/// It belongs to one epoch, and gives up when that ends. Dropping it leaves its place to expire.
#[derive(Debug)]
pub struct LocalDriver {
    client: LocalClient,
    contender: Contender,
    epoch: Epoch,
    /// The version of the place ahead that the member is watching, and what it has found.
    watched: Option<(u64, Arc<Mutex<Ahead>>)>,
}

#[derive(Debug, Default)]
struct Ahead {
    /// Whether it is gone, or `is_led_here` has changed.
    has_news: bool,
    /// Whether the member leads. A follower may miss the notice of a commit, so it needs polls.
    is_led_here: bool,
    waker: Option<Waker>,
}

impl LocalClient {
    /// Prepares to queue for a lock. Returns `None` if that takes a [`Client`](crate::Client): the
    /// first lock of an epoch needs all members' clocks, and a span above [`DEFAULT_HOLD`] its age.
    ///
    /// # Errors
    /// If the name is invalid, or no majority answers in time.
    pub async fn lock_driver(
        &self,
        name: &str,
        wish: &LockOptions,
    ) -> Result<Option<LocalDriver>, StoreError> {
        let failure = |error| Failure::Refused(format!("no random number for the lock: {error}"));
        let contender = wish.contender(name, getrandom::u64().map_err(failure)?)?;
        let (marker, epoch) = self.read(Marker::of).await?;
        let is_open = marker.epoch == epoch && wish.span <= DEFAULT_HOLD;
        Ok(is_open.then(|| LocalDriver { client: self.clone(), contender, epoch, watched: None }))
    }
}

impl LocalDriver {
    /// Sends at most one request and waits for its outcome. Returns the delay before the next call,
    /// or `None` once the place has been given up. Call it earlier if it is [woken](Self::woken).
    ///
    /// If the future is dropped, its request counts as unanswered.
    pub async fn step(&mut self) -> Option<Duration> {
        self.contender.set_watched(self.is_watched());
        match self.contender.next(now()) {
            Next::Ask(question) => {
                let (sent, mut answer) = (now(), Vec::new());
                let outcome = self.ask(question, &mut answer).await;
                if matches!(outcome, Err(Trouble::FormedAnew)) {
                    self.leave();
                }
                self.contender.take(outcome, sent, now());
                Some(Duration::ZERO)
            }
            Next::Wait(delay) => Some(delay),
            Next::Nothing => None,
        }
    }

    /// Completes when the place ahead may be gone, and never if there is none.
    pub async fn woken(&mut self) {
        let Some((key, version)) = self.contender.before() else {
            return std::future::pending().await;
        };
        self.watched.take_if(|(watched, _)| *watched != version);
        let (_, ahead) =
            self.watched.get_or_insert_with(|| (version, watch(&self.client, key.to_vec())));
        poll_fn(|context| {
            let mut ahead = ahead.lock().unwrap_or_else(PoisonError::into_inner);
            ahead.waker = Some(context.waker().clone());
            if std::mem::take(&mut ahead.has_news) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.contender.look();
    }

    /// The current status.
    #[must_use]
    pub fn stand(&self) -> LockStatus {
        self.contender.stand(now())
    }

    /// The claim with which any client can renew the lock, if it is held.
    #[must_use]
    pub fn claim(&self) -> Option<Claim> {
        let (key, _) =
            self.contender.place().filter(|_| matches!(self.stand(), LockStatus::Held(_)))?;
        Claim::of(key, self.epoch)
    }

    /// Starts giving up the place. Keep calling [`step`](Self::step) until it returns `None`.
    pub const fn leave(&mut self) {
        self.contender.leave();
    }

    /// Whether [`woken`](Self::woken) is sure to report the end of the place ahead.
    fn is_watched(&self) -> bool {
        let Some((watched, ahead)) = &self.watched else { return false };
        let ahead = ahead.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = self.contender.before().is_none_or(|(_, version)| version == *watched);
        is_current && ahead.is_led_here && !ahead.has_news
    }

    async fn ask<'a>(
        &self,
        question: Question,
        answer: &'a mut Vec<u8>,
    ) -> Result<Reply<'a>, Trouble> {
        let client = self.client.clone().with_timeout(question.longest);
        let answered = match question.ask {
            Ask::Command(command) => {
                // In another epoch, its lease id could be somebody else's.
                let (bytes, submission) =
                    (command.len(), Submission::new(command).in_epoch(self.epoch));
                return match client.submit(bytes, submission.without_copies()).await {
                    Ok(done) => Ok(Reply::Applied(done.entry.index.0, done.response)),
                    Err(failed) if failed.error == StoreError::FormedAnew => {
                        Err(Trouble::FormedAnew)
                    }
                    Err(_) => Err(Trouble::Unanswered),
                };
            }
            Ask::Query(query @ Query::Renew(_)) => client.ask_leader(encode(&query)).await,
            Ask::Query(query) => client.read(move |store| encode(&store.query(&query))).await,
            // Only asked if the marker no longer names this epoch.
            Ask::Status => return Err(Trouble::FormedAnew),
        };
        let (bytes, epoch) = answered.or(Err(Trouble::Unanswered))?;
        if epoch != self.epoch {
            return Err(Trouble::FormedAnew);
        }
        *answer = bytes;
        Ok(Reply::Answered(epoch, postcard::from_bytes(answer).or(Err(Trouble::Unanswered))?))
    }
}

/// Lets the member check a place after each commit, until it is gone or the result is dropped.
fn watch(client: &LocalClient, key: Vec<u8>) -> Arc<Mutex<Ahead>> {
    let ahead = Arc::<Mutex<Ahead>>::default();
    let shared = Arc::downgrade(&ahead);
    client.member.follow(move |node| {
        let Some(ahead) = shared.upgrade() else { return false };
        let is_there = node.machine().get(&key, 0).is_some();
        let leads = node.raft().role() == RoleName::Leader;
        let mut ahead = ahead.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut ahead.is_led_here, leads) != leads || !is_there {
            ahead.has_news = true;
            ahead.waker.iter().for_each(Waker::wake_by_ref);
        }
        is_there
    });
    ahead
}
