//! The operations on locks, through the local member or a session.

use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::LOCK_PREFIX;
use coracle_store::lock::{Claim, Line, LocalDriver, LockOptions, LockStatus, Place};
use coracle_store::{Client, StoreError, Until};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{Clients, RequestError, member};

/// A place in a lock's queue.
pub enum Waiter {
    Local(Box<LocalDriver>),
    /// It takes two threads and two sockets.
    Session(Place, Epoch),
}

impl Clients {
    /// All locks, or one, without raising the cluster's level.
    pub async fn lines(&self, name: Option<&str>) -> Result<Vec<Line>, RequestError> {
        if let Some(member) = self.reader() {
            return member::read(member.client().lines(name)).await;
        }
        let name = name.map(str::to_owned);
        self.with(move |client| lines(client, name.as_deref())).await
    }

    pub async fn stand_in_line(
        &self,
        name: &str,
        wish: LockOptions,
    ) -> Result<Waiter, RequestError> {
        if let Some(member) = self.reader()
            && let Some(driver) = member::read(member.client().lock_driver(name, &wish)).await?
        {
            return Ok(Waiter::Local(Box::new(driver)));
        }
        let name = name.to_owned();
        self.with(move |client| {
            // A pooled client may remember an earlier epoch.
            client.lines(Some(&name))?;
            let epoch = client.epoch().ok_or(StoreError::FormedAnew)?;
            Ok(Waiter::Session(client.stand_in_line(&name, &wish)?, epoch))
        })
        .await
    }

    /// Renews a lock, and returns how long it remains held.
    pub async fn renew_claim(
        &self,
        name: &str,
        claim: Claim,
    ) -> Result<Option<Duration>, RequestError> {
        if let Some(member) = self.reader() {
            return member::read(member.client().renew_claim(name, claim)).await;
        }
        let name = name.to_owned();
        Ok(self.with(move |client| client.renew_claim(&name, claim)).await?.map(Until::left))
    }

    /// Releases a lock, even while other changes fail: it needs no second copy.
    pub async fn release_claim(&self, name: &str, claim: Claim) -> Result<bool, RequestError> {
        if let Some(member) = self.reader() {
            return member::command(member.client().release_claim(name, claim)).await;
        }
        let name = name.to_owned();
        self.change(move |client| client.release_claim(&name, claim)).await
    }
}

impl Waiter {
    pub fn stand(&self) -> LockStatus {
        match self {
            Self::Local(driver) => driver.stand(),
            Self::Session(place, _) => place.stand(),
        }
    }

    /// Sends a request, or waits until the status may have changed. It can be cancelled.
    pub async fn advance(&mut self) {
        let Self::Local(driver) = self else { return sleep(POLL_INTERVAL).await };
        if let Some(delay) = driver.step().await.filter(|delay| !delay.is_zero()) {
            let _elapsed = timeout(delay, driver.woken()).await;
        }
    }

    /// Leaves the renewals of a held lock to the owner of the claim.
    pub fn detach(&self) -> Option<Claim> {
        match self {
            Self::Local(driver) => driver.claim(),
            Self::Session(place, epoch) => place.detach(*epoch),
        }
    }

    /// Gives up the place, unless it was detached.
    pub async fn end(self, is_detached: bool) {
        match self {
            Self::Local(_) if is_detached => {}
            Self::Local(mut driver) => {
                driver.leave();
                while let Some(delay) = driver.step().await {
                    if !delay.is_zero() {
                        sleep(delay).await;
                    }
                }
            }
            // This waits for the cluster. If it panics, the place expires.
            Self::Session(place, _) => _ = spawn_blocking(move || drop(place)).await,
        }
    }
}

/// All locks, or one. Unlike [`Client::lines`] this never raises the cluster's level, so monitoring
/// may call it.
pub fn lines(client: &mut Client, name: Option<&str>) -> Result<Vec<Line>, StoreError> {
    if client.has_prefix(LOCK_PREFIX)? { client.lines(name) } else { Ok(Vec::new()) }
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
