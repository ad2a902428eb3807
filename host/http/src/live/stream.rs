//! Each browser's event stream. A slow browser skips events.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Bytes;
use futures_util::Stream;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};

/// An event for browsers.
#[derive(Clone, Debug)]
pub enum Event {
    /// The object of `event: cluster`.
    Cluster(Arc<str>),
    /// The list of `event: portraits`.
    Portraits(Arc<str>),
    /// The list of `event: departures`: at a slow pace, messages that are still in flight.
    Departures(Arc<str>),
    /// The list of `event: messages`.
    Messages {
        list: Arc<str>,
        /// The number of messages so far, including omitted ones.
        total: u64,
        /// How many of them are in the list.
        listed: u64,
    },
    /// The object of `event: story`.
    Story(Arc<str>),
}

/// One browser's stream of encoded events.
pub struct Watcher(mpsc::Receiver<Bytes>);

impl Watcher {
    /// Sends `first`, and then new events, until either side closes.
    pub fn new(first: Vec<Event>, total: u64, mut events: broadcast::Receiver<Event>) -> Self {
        let (sender, stream) = mpsc::channel(BUFFERED_EVENTS);
        tokio::spawn(async move {
            let mut total = total;
            for event in first {
                if sender.send(event.encode(&mut total)).await.is_err() {
                    return;
                }
            }
            loop {
                let event = match events.recv().await {
                    Ok(event) => event,
                    // The browser lags, so it skips ahead.
                    Err(RecvError::Lagged(_)) => continue,
                    Err(RecvError::Closed) => return,
                };
                if sender.send(event.encode(&mut total)).await.is_err() {
                    return;
                }
            }
        });
        Self(stream)
    }
}

impl Stream for Watcher {
    type Item = Result<Bytes, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(Ok))
    }
}

impl Event {
    /// Encodes the event for a browser that has counted `known` messages.
    fn encode(&self, known: &mut u64) -> Bytes {
        let text = match self {
            Self::Cluster(object) => format!("event: cluster\ndata: {object}\n\n"),
            Self::Portraits(list) => format!("event: portraits\ndata: {list}\n\n"),
            Self::Departures(list) => format!("event: departures\ndata: {list}\n\n"),
            Self::Story(object) => format!("event: story\ndata: {object}\n\n"),
            Self::Messages { list, total, listed } => {
                let dropped = total.saturating_sub(*known).saturating_sub(*listed);
                *known = *total;
                format!("event: messages\ndata: {{\"dropped\":{dropped},\"messages\":{list}}}\n\n")
            }
        };
        text.into()
    }
}

/// The number of events buffered per browser.
const BUFFERED_EVENTS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(total: u64, listed: u64) -> Event {
        Event::Messages { list: "[]".into(), total, listed }
    }

    #[test]
    fn each_browser_is_told_how_many_messages_it_has_missed() {
        let mut known = 100;
        let mut dropped = |event: Event| {
            let chunk = event.encode(&mut known);
            let text = str::from_utf8(&chunk).unwrap().to_owned();
            text.split("\"dropped\":").nth(1).unwrap().split(',').next().unwrap().to_owned()
        };
        assert_eq!(dropped(messages(110, 10)), "0");
        assert_eq!(dropped(messages(120, 4)), "6");
        // The event up to 150 was lost with all its messages.
        assert_eq!(dropped(messages(160, 10)), "30");
    }

    #[test]
    fn a_browser_that_reads_nothing_misses_what_it_has_no_room_for() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let events = broadcast::Sender::new(8);
            let mut slow = Watcher::new(Vec::new(), 0, events.subscribe());
            for total in 1..=10_000 {
                events.send(messages(total, 1)).unwrap();
                tokio::task::yield_now().await;
            }
            drop(events);
            let (mut listed, mut dropped) = (0, 0);
            while let Some(chunk) = slow.0.recv().await {
                let text = str::from_utf8(&chunk).unwrap();
                let count = text.split("\"dropped\":").nth(1).unwrap().split(',').next().unwrap();
                (listed, dropped) = (listed + 1, dropped + count.parse::<u64>().unwrap());
            }
            assert!(listed <= 8 + 2 + BUFFERED_EVENTS as u64, "{listed}");
            assert_eq!(listed + dropped, 10_000);
        });
    }
}
