//! Captures a node's datagrams, and the changes of its state.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use coracle::StateMachine;
use coracle_server::HostNode;
use coracle_server::internal::{Describe, Seen, Way};
use serde::{Deserialize, Serialize};

use super::clock::now_us;
use super::observation::{Description, Observation, describe_datagram, hash, is_election};
use super::portrait::Portrait;

/// Captures the datagrams of a node while it is open. It never blocks the node: what does not fit
/// its queue is only counted.
///
/// While it is closed, a datagram costs two branches. It keeps only the last votes, to explain an
/// election to those who connect later.
#[derive(Clone, Debug, Default)]
pub struct Tap(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    is_open: AtomicBool,
    queue: Mutex<Option<SyncSender<Item>>>,
    unsent: AtomicU32,
    unreceived: AtomicU32,
    votes: Mutex<VecDeque<Captured>>,
    portrayed: Mutex<Portrayed>,
}

/// The last state that was reported, and the reports in its window.
#[derive(Debug, Default)]
struct Portrayed {
    last: Option<Portrait>,
    count: u32,
}

#[derive(Debug)]
enum Item {
    Datagram(Captured),
    State(Box<Portrait>),
}

/// A round of a node's event loop.
pub struct Round<'a> {
    tap: &'a Inner,
    /// `None` while the tap is closed.
    began_us: Option<u64>,
}

/// A batch of datagrams that a node has sent and received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// When the capture started.
    pub(crate) since_us: u64,
    pub(crate) sights: Vec<Observation>,
    /// The number of sent datagrams that were omitted.
    pub(crate) unsent: u32,
    /// The number of received datagrams that were omitted.
    pub(crate) unreceived: u32,
    #[serde(default)]
    pub(crate) portraits: Vec<Portrait>,
}

/// A captured datagram.
#[derive(Clone, Debug)]
struct Captured {
    is_sent: bool,
    at_us: u64,
    other: SocketAddr,
    datagram: Box<[u8]>,
}

impl Tap {
    /// Returns the callback for [`Server::observe`](coracle_server::Server::observe).
    pub fn observer(&self) -> impl FnMut(&Seen<'_>) + Send + 'static {
        let inner = Arc::clone(&self.0);
        move |seen| inner.see(seen.way, seen.other, seen.datagram)
    }

    /// Starts capturing. `tell` runs on its own thread, so it may block.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn open(&self, tell: impl FnMut(Report) + Send + 'static) -> io::Result<()> {
        let (queue, captured) = sync_channel(MAX_WAITING);
        let inner = Arc::clone(&self.0);
        thread::Builder::new()
            .name("live".to_owned())
            .spawn(move || inner.read(&captured, tell))?;
        *self.0.queue.lock().unwrap_or_else(PoisonError::into_inner) = Some(queue);
        self.0.portrayed.lock().unwrap_or_else(PoisonError::into_inner).last = None;
        self.0.is_open.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Notes the start of a round. The state at its end gets this time, so that it precedes the
    /// datagrams that it explains.
    #[must_use]
    pub fn begin_round(&self) -> Round<'_> {
        Round { tap: &self.0, began_us: self.0.is_open.load(Ordering::Relaxed).then(now_us) }
    }

    /// Stops capturing.
    pub fn close(&self) {
        self.0.is_open.store(false, Ordering::Relaxed);
        *self.0.queue.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl Round<'_> {
    /// Reports the node's state if it has changed, including the commands in its log. A busy node
    /// skips changes, except those of its term, role or speed.
    pub fn end<M: StateMachine>(self, node: &HostNode<M>, speed: u32, describe: Describe) {
        let Some(at_us) = self.began_us else { return };
        let sketch = Portrait::sketch(node, at_us, speed);
        let mut portrayed = self.tap.portrayed.lock().unwrap_or_else(PoisonError::into_inner);
        let Portrayed { last, count } = &mut *portrayed;
        if let Some(last) = last {
            let (now, before) = (&sketch.outline, &last.outline);
            let is_major =
                (now.term, &now.role, now.speed) != (before.term, &before.role, before.speed);
            if at_us / WINDOW_US != last.at_us / WINDOW_US {
                *count = 0;
            }
            if !is_major && (*count >= MAX_PORTRAITS || !sketch.differs_from(last)) {
                // A restart of the timer is measured against the latest reading.
                if *count < MAX_PORTRAITS {
                    last.timer = sketch.timer;
                }
                return;
            }
        }
        let portrait = sketch.clone().with_log(node, Some(describe));
        if self.tap.offer(Item::State(Box::new(portrait))) {
            (*last, *count) = (Some(sketch), *count + 1);
        }
    }
}

impl Inner {
    /// Queues an item if there is space. Only opening and closing contend for the lock, and the node
    /// does not wait for them.
    fn offer(&self, item: Item) -> bool {
        let queue = self.queue.try_lock();
        queue.is_ok_and(|queue| queue.as_ref().is_some_and(|queue| queue.try_send(item).is_ok()))
    }

    fn see(&self, way: Way, other: SocketAddr, datagram: &[u8]) {
        let is_sent = way == Way::Out;
        let captured = || Captured { is_sent, at_us: now_us(), other, datagram: datagram.into() };
        if is_election(datagram)
            && let Ok(mut votes) = self.votes.try_lock()
        {
            if votes.len() == MAX_VOTES {
                votes.pop_front();
            }
            votes.push_back(captured());
        }
        if !self.is_open.load(Ordering::Relaxed) {
            return;
        }
        if !self.offer(Item::Datagram(captured())) {
            self.miss(is_sent);
        }
    }

    fn miss(&self, is_sent: bool) {
        let count = if is_sent { &self.unsent } else { &self.unreceived };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// Reports captured datagrams until the tap closes.
    fn read(&self, captured: &Receiver<Item>, mut tell: impl FnMut(Report)) {
        let since_us = now_us();
        let mut budget = Budget::default();
        let report = |sights: Vec<Observation>, portraits| Report {
            portraits,
            since_us,
            sights,
            unsent: self.unsent.swap(0, Ordering::Relaxed),
            unreceived: self.unreceived.swap(0, Ordering::Relaxed),
        };
        // The first report also marks the start of the capture.
        let past = self.votes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let past = past.into_iter().filter(|captured| captured.at_us < since_us);
        tell(report(past.filter_map(|captured| observe(&captured)).collect(), Vec::new()));
        while let Ok(first) = captured.recv() {
            thread::sleep(BATCH_DELAY);
            let all = std::iter::once(first).chain(captured.try_iter().take(MAX_WAITING));
            let mut portraits = Vec::new();
            let sights = all.filter_map(|item| {
                let observation = match item {
                    Item::Datagram(captured) => observe(&captured)?,
                    Item::State(portrait) => {
                        portraits.push(*portrait);
                        return None;
                    }
                };
                if !observation.kind.elects() && !budget.allows(observation.hash, observation.at_us)
                {
                    self.miss(observation.is_sent);
                    return None;
                }
                Some(observation)
            });
            let sights = sights.collect();
            tell(report(sights, portraits));
        }
    }
}

fn observe(captured: &Captured) -> Option<Observation> {
    let Captured { is_sent, at_us, other, ref datagram } = *captured;
    let Description { kind, term, granted, pre_vote, text } = describe_datagram(datagram)?;
    let hash = hash(datagram);
    Some(Observation { is_sent, at_us, other, hash, kind, term, granted, pre_vote, text })
}

/// Limits a busy node's reports. Sampling by hash selects the same datagrams at both ends.
#[derive(Default)]
struct Budget {
    window: u64,
    used: u32,
}

impl Budget {
    fn allows(&mut self, hash: u64, at_us: u64) -> bool {
        let window = at_us / WINDOW_US;
        if self.window != window {
            *self = Self { window, used: 0 };
        }
        let is_sampled = hash.is_multiple_of(SAMPLE);
        let is_allowed = self.used < UNSAMPLED || is_sampled && self.used < MAX_SAMPLED;
        self.used += u32::from(is_allowed);
        is_allowed
    }
}

/// The capacity of the queue.
const MAX_WAITING: usize = 1024;
/// The delay that batches datagrams into one report.
const BATCH_DELAY: Duration = Duration::from_millis(5);
const WINDOW_US: u64 = 100_000;
/// In each window, the first `UNSAMPLED` datagrams are reported, and then one in `SAMPLE`.
const UNSAMPLED: u32 = 200;
const MAX_SAMPLED: u32 = 400;
const SAMPLE: u64 = 16;
/// The number of states reported in each window.
const MAX_PORTRAITS: u32 = 12;
/// The number of election datagrams kept.
const MAX_VOTES: usize = 64;

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Instant;

    use super::*;

    /// The second byte marks it as part of an election.
    const VOTE: [u8; 3] = [1, 7, 0];

    fn other() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 1))
    }

    #[test]
    fn a_reader_that_is_held_up_holds_up_no_node() {
        let tap = Tap::default();
        let (goes_on, waits) = channel::<()>();
        let (tell, reports) = channel();
        tap.open(move |report| {
            tell.send(report).unwrap();
            // It is stuck after its first report, until the test lets it go on.
            let _ended = waits.recv();
        })
        .unwrap();
        reports.recv().unwrap();
        let started = Instant::now();
        for _ in 0..100_000 {
            tap.0.see(Way::Out, other(), b"datagram");
        }
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
        drop(goes_on);
        let (mut reported, mut missed) = (0, 0);
        while reported + missed < 100_000 {
            let report = reports.recv_timeout(Duration::from_secs(30)).unwrap();
            reported += report.sights.len();
            missed += usize::try_from(report.unsent).unwrap();
        }
        assert!((1..=2 * MAX_WAITING).contains(&reported), "{reported}");
        tap.close();
        assert!(reports.recv_timeout(Duration::from_secs(30)).is_err(), "its thread ends");
    }

    #[test]
    fn a_closed_one_keeps_the_last_votes_and_nothing_else() {
        let tap = Tap::default();
        for _ in 0..1000 {
            tap.0.see(Way::In, other(), &VOTE);
            tap.0.see(Way::In, other(), b"datagram");
        }
        let (tell, reports) = channel();
        thread::sleep(Duration::from_millis(1));
        tap.open(move |report| tell.send(report).unwrap()).unwrap();
        let first = reports.recv_timeout(Duration::from_secs(30)).unwrap();
        assert_eq!(first.sights.len(), MAX_VOTES);
        assert!(first.sights.iter().all(|observation| observation.at_us < first.since_us));
        assert_eq!((first.unsent, first.unreceived), (0, 0));
    }
}
