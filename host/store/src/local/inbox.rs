//! The bounded queue of one watch, and its switch between live changes and the history.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use coracle_machines::store::Cursor;

use crate::{Event, EventKind, StoreError};

/// The changes that a watch has yet to return.
#[derive(Debug)]
pub(super) struct Inbox {
    queue: VecDeque<Arc<Event>>,
    bytes: usize,
    source: Source,
    waker: Option<Waker>,
}

/// Where the changes after the queued ones come from.
#[derive(Debug)]
enum Source {
    /// The feed pushes them. `seen` changes of `version` have been queued, and all earlier ones.
    Live {
        version: u64,
        seen: usize,
    },
    /// They must be read from the history, without the first `seen` matches.
    History {
        cursor: Cursor,
        seen: usize,
        is_fetching: bool,
    },
    Ended(StoreError),
}

/// Changes that were read from the history.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) events: Vec<Arc<Event>>,
    pub(super) next: Cursor,
    pub(super) has_more: bool,
}

impl Inbox {
    /// Creates an inbox for the changes from this version on.
    pub(super) const fn new(version: u64) -> Self {
        Self { queue: VecDeque::new(), bytes: 0, source: history(version, 0), waker: None }
    }

    pub(super) fn poll_next(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Result<Arc<Event>, StoreError>> {
        if let Some(event) = self.queue.pop_front() {
            self.bytes -= size(&event);
            return Poll::Ready(Ok(event));
        }
        if let Source::Ended(error) = &self.source {
            return Poll::Ready(Err(error.clone()));
        }
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Queues a live change, or switches to the history if the queue is full.
    pub(super) fn push(&mut self, event: &Arc<Event>) {
        let Source::Live { version, seen } = self.source else { return };
        if event.version < version {
            return;
        }
        let seen = if event.version == version { seen } else { 0 };
        if self.bytes >= MAX_QUEUED_BYTES {
            self.source = history(event.version, seen);
        } else {
            self.source = Source::Live { version: event.version, seen: seen + 1 };
            self.enqueue(Arc::clone(event));
        }
        self.wake();
    }

    /// Switches to the history, because the feed has missed the changes from this version on.
    pub(super) fn fall_back(&mut self, missed: u64) {
        if let Source::Live { version, .. } = self.source {
            self.source = history(version.max(missed), 0);
            self.wake();
        }
    }

    /// Returns true, once, if the next changes must be fetched.
    pub(super) const fn begin_fetch(&mut self) -> bool {
        match &mut self.source {
            Source::History { is_fetching, .. } => !std::mem::replace(is_fetching, true),
            Source::Live { .. } | Source::Ended(_) => false,
        }
    }

    /// Where to fetch from, unless the watch has ended.
    pub(super) const fn cursor(&self) -> Option<Cursor> {
        match self.source {
            Source::History { cursor, .. } => Some(cursor),
            Source::Live { .. } | Source::Ended(_) => None,
        }
    }

    /// Queues fetched changes, and switches to live ones once the history is exhausted.
    pub(super) fn finish_fetch(&mut self, Fetched { events, next, has_more }: Fetched) {
        let Source::History { seen, .. } = self.source else { return };
        self.source = if has_more {
            let seen = seen.saturating_sub(events.len());
            Source::History { cursor: next, seen, is_fetching: false }
        } else {
            Source::Live { version: next.version, seen: 0 }
        };
        events.into_iter().skip(seen).for_each(|event| self.enqueue(event));
        self.wake();
    }

    /// Ends the watch after its queued changes. The first error counts.
    pub(super) fn end(&mut self, error: &StoreError) {
        if !matches!(self.source, Source::Ended(_)) {
            self.source = Source::Ended(error.clone());
            self.wake();
        }
    }

    /// If it is live and empty, a version before which it has returned all changes.
    pub(super) fn idle_since(&self) -> Option<u64> {
        match self.source {
            Source::Live { version, .. } if self.queue.is_empty() => Some(version),
            Source::Live { .. } | Source::History { .. } | Source::Ended(_) => None,
        }
    }

    fn enqueue(&mut self, event: Arc<Event>) {
        self.bytes += size(&event);
        self.queue.push_back(event);
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

const fn history(version: u64, seen: usize) -> Source {
    Source::History { cursor: Cursor { version, skip: 0 }, seen, is_fetching: false }
}

fn size(event: &Event) -> usize {
    let value = if let EventKind::Set(content) = &event.what { content.whole() } else { None };
    size_of::<Event>() + event.key.len() + value.map_or(0, <[u8]>::len)
}

const MAX_QUEUED_BYTES: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Content;

    /// Up to five changes from a history in which every change matches.
    fn fetch(history: &[Arc<Event>], cursor: Cursor) -> Fetched {
        let start = |version| history.partition_point(|event| event.version < version);
        let first = start(cursor.version) + cursor.skip as usize;
        let events: Vec<_> = history[first..].iter().take(5).cloned().collect();
        let end = first + events.len();
        let next = history.get(end).map(|event| Cursor {
            version: event.version,
            skip: u32::try_from(end - start(event.version)).unwrap(),
        });
        let present = Cursor { version: history.last().map_or(1, |it| it.version + 1), skip: 0 };
        Fetched { events, next: next.unwrap_or(present), has_more: next.is_some() }
    }

    /// Takes a change or fetches some, and returns false if there is nothing to do.
    fn take(inbox: &mut Inbox, history: &[Arc<Event>], taken: &mut Vec<Arc<Event>>) -> bool {
        match inbox.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(event) => taken.push(event.unwrap()),
            Poll::Pending if inbox.begin_fetch() => {
                inbox.finish_fetch(fetch(history, inbox.cursor().unwrap()));
            }
            Poll::Pending => return false,
        }
        true
    }

    proptest! {
        #![proptest_config(crate::seeded(200))]

        #[test]
        fn each_change_arrives_once_and_in_order_however_slow_the_reader(
            steps in prop::collection::vec((1..40_usize, 0..60_usize, prop::bool::weighted(0.1)), 1..20),
        ) {
            let (mut inbox, mut history, mut taken) = (Inbox::new(1), Vec::new(), Vec::new());
            for (version, (changes, reads, is_missed)) in (1..).zip(steps) {
                if is_missed {
                    inbox.fall_back(version);
                }
                for number in 0..changes {
                    let what = EventKind::Set(Content::Whole(vec![0; 1000]));
                    let event = Arc::new(Event::new(version, number.to_string().into(), what));
                    if !is_missed {
                        inbox.push(&event);
                    }
                    history.push(event);
                    prop_assert!(inbox.bytes < MAX_QUEUED_BYTES + 2000);
                }
                for _ in 0..reads {
                    take(&mut inbox, &history, &mut taken);
                }
            }
            while take(&mut inbox, &history, &mut taken) {}
            prop_assert!(taken == history);
        }
    }
}
