//! The data of the live page: the nodes, and the messages between them.
//!
//! Nothing is observed until a browser connects. A thread then collects the nodes' reports, polls
//! their status, and broadcasts ten times a second. A slow browser misses some events.

mod collector;
mod flights;
mod gallery;
mod polling;
mod state;
mod stories;
mod stream;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{io, thread};

use tokio::sync::broadcast;

use crate::clients::Clients;
use crate::scene::Scene;
use crate::sightings::clock::now_us;
use collector::Collector;
use stories::Stories;
use stream::Event;
pub use stream::Watcher;

/// The event stream that all browsers share.
pub struct Live {
    events: broadcast::Sender<Event>,
    state: Mutex<State>,
    /// Tells this run of the program from others at the same address.
    started_us: u64,
}

/// The state that a new browser needs.
#[derive(Default)]
struct State {
    /// Whether the collector thread is running.
    is_collecting: bool,
    cluster: Option<Arc<str>>,
    portraits: Option<Arc<str>>,
    /// The most recent stories.
    stories: VecDeque<Arc<str>>,
    /// The number of messages so far.
    total: u64,
    past: Carryover,
}

/// The state that one collector thread leaves to the next.
#[derive(Default)]
struct Carryover {
    stories: Stories,
    scene: Scene,
    /// Everything before this time has been reported.
    until_us: u64,
}

impl Live {
    /// Creates a stream without subscribers.
    pub fn new() -> Arc<Self> {
        let (events, state) = (broadcast::Sender::new(MAX_LAG_EVENTS), Mutex::default());
        Arc::new(Self { events, state, started_us: now_us() })
    }

    /// Subscribes a browser, or returns `None` if there are too many.
    ///
    /// # Errors
    /// If the collector thread cannot be started.
    pub fn watch(self: &Arc<Self>, clients: &Arc<Clients>) -> io::Result<Option<Watcher>> {
        let mut state = self.state();
        if self.events.receiver_count() >= MAX_WATCHERS {
            return Ok(None);
        }
        let events = self.events.subscribe();
        if !state.is_collecting {
            let (live, clients) = (Arc::clone(self), Arc::clone(clients));
            let collector = thread::Builder::new().name("live".to_owned());
            collector.spawn(move || Collector::new(live, clients).run())?;
            (state.is_collecting, state.cluster, state.portraits) = (true, None, None);
        }
        let cluster = state.cluster.iter().cloned().map(Event::Cluster);
        let now = cluster.chain(state.portraits.iter().cloned().map(Event::Portraits));
        let first = now.chain(state.stories.iter().cloned().map(Event::Story)).collect();
        Ok(Some(Watcher::new(first, state.total, events)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn broadcast(&self, event: Event) {
        let mut state = self.state();
        match &event {
            Event::Cluster(object) => state.cluster = Some(Arc::clone(object)),
            Event::Portraits(list) => state.portraits = Some(Arc::clone(list)),
            Event::Departures(_) => {}
            Event::Messages { total, .. } => state.total = *total,
            Event::Story(object) => {
                if state.stories.len() == MAX_STORIES {
                    state.stories.pop_front();
                }
                state.stories.push_back(Arc::clone(object));
            }
        }
        // There may be no subscribers.
        let _sent = self.events.send(event);
    }

    fn is_watched(&self) -> bool {
        self.events.receiver_count() > 0
    }

    /// Retires the collector thread, unless a browser has connected again.
    fn end(&self, past: &mut Carryover) -> bool {
        let mut state = self.state();
        if self.is_watched() {
            return false;
        }
        state.is_collecting = false;
        std::mem::swap(&mut state.past, past);
        true
    }
}

/// How many events a slow browser may lag.
const MAX_LAG_EVENTS: usize = 64;
const MAX_STORIES: usize = 32;
const MAX_WATCHERS: usize = 64;
