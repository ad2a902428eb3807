//! Where a watch gets its changes: from the local member, or from a session on its own thread.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use coracle::Epoch;
use coracle_store::internal::{LocalWatch, operations};
use coracle_store::{Event, StoreError, Version, Watch};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

use crate::clients::{Clients, RequestError, TIMEOUT};

/// The keys to watch, and the version to start at.
pub struct Target {
    pub key: Vec<u8>,
    pub is_prefix: bool,
    pub from: Option<Version>,
}

/// A running watch.
pub struct Source {
    pub epoch: Epoch,
    /// The version at which it started.
    pub start: u64,
    changes: Changes,
}

enum Changes {
    Local { watch: LocalWatch, _permit: OwnedSemaphorePermit },
    Session(Receiver<Result<Update, StoreError>>),
}

pub enum Update {
    Changed(Arc<Event>),
    /// Nothing has happened for a while. All changes before this version, if any, were returned.
    Quiet(Option<u64>),
}

impl Source {
    /// Starts a watch, which holds the permit for as long as it uses resources.
    pub async fn open(
        clients: &Clients,
        Target { key, is_prefix, from }: Target,
        permit: OwnedSemaphorePermit,
    ) -> Result<Self, RequestError> {
        if let Some(local) = clients.local() {
            operations::need_versions(&mut clients.link().await?).await?;
            let watch = local.watch(TIMEOUT, key, is_prefix, from).await?;
            let (epoch, start) = (watch.epoch(), watch.start());
            return Ok(Self { epoch, start, changes: Changes::Local { watch, _permit: permit } });
        }
        let session = clients.session().await?;
        let opened = session.read(TIMEOUT, move |client| {
            let Some(from) = from else { return Ok((client.watch(key, is_prefix, None)?, None)) };
            let mut watch = client.watch_from(key, is_prefix, from)?;
            // A forgotten version should fail the request rather than the stream.
            match watch.next_within(FIRST_WAIT) {
                Err(StoreError::Failure(_)) => Ok((watch, None)),
                first => Ok((watch, first?)),
            }
        });
        let (watch, first) = opened.await?;
        let start = from.map_or(watch.next_cursor().version, |from| from.number);
        let (epoch, (sender, updates)) = (watch.epoch(), channel(1));
        let spawned = thread::Builder::new()
            .name("watch".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                forward(watch, first, &sender);
                drop(permit);
            });
        spawned.map_err(RequestError::NoClient)?;
        Ok(Self { epoch, start, changes: Changes::Session(updates) })
    }

    /// Waits for a change, for at most [`KEEP_ALIVE_INTERVAL`].
    pub async fn next(&mut self) -> Result<Update, StoreError> {
        match &mut self.changes {
            Changes::Local { watch, .. } => {
                match timeout(KEEP_ALIVE_INTERVAL, watch.next()).await {
                    Ok(event) => event.map(Update::Changed),
                    Err(_) => Ok(Update::Quiet(watch.next_version())),
                }
            }
            Changes::Session(updates) => updates.recv().await.unwrap_or_else(|| {
                Err(coracle_server::Failure::refused("the watch has failed").into())
            }),
        }
    }
}

/// Forwards updates until the watch fails or its client disconnects.
fn forward(mut watch: Watch, first: Option<Event>, sender: &Sender<Result<Update, StoreError>>) {
    let mut next =
        first.map_or_else(|| watch.next_within(KEEP_ALIVE_INTERVAL), |first| Ok(Some(first)));
    loop {
        let cursor = watch.next_cursor();
        let update = next.map(|event| match event {
            Some(event) => Update::Changed(Arc::new(event)),
            None => Update::Quiet((cursor.skip == 0).then_some(cursor.version)),
        });
        let has_failed = update.is_err();
        if sender.blocking_send(update).is_err() || has_failed {
            return;
        }
        next = watch.next_within(KEEP_ALIVE_INTERVAL);
    }
}

const STACK_BYTES: usize = 256 << 10;
const FIRST_WAIT: Duration = Duration::from_millis(200);
/// The interval between keep-alives of an idle stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
