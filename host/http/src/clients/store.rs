//! The store's operations, each through the local member or else through a session.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use coracle::{EntryId, Epoch, StateMachine as _};
use coracle_machines::store::{Answer, Query, Response};
use coracle_server::Failure;
use coracle_store::direct::{self, Stored};
use coracle_store::json::Unmet;
use coracle_store::{Applied, Change, Client, LeaseId, Life, StoreError, Until, integer};

use super::member::{self, LimitedClient};
use super::sessions::Purpose;
use super::{Clients, RequestError};

/// A key's value.
pub struct Value {
    pub bytes: Bytes,
    /// Its version and lifetime, if keys have versions.
    pub details: Option<(u64, Life)>,
}

/// The result of a change that the store has evaluated.
pub enum Outcome {
    Done(Done),
    /// The condition at this position does not hold.
    Unmet(usize, Unmet),
}

/// A change that has taken effect.
pub struct Done {
    pub applied: Applied,
    /// Its epoch, or `None` if keys have no versions yet.
    pub epoch: Option<Epoch>,
}

impl Clients {
    /// Reads a key without raising the cluster's level.
    pub async fn get(&self, key: &[u8]) -> Result<(Option<Value>, Option<Epoch>), RequestError> {
        if let Some(member) = self.reader() {
            let (stored, epoch) = member::read(member.client().get(key)).await?;
            return Ok((stored.map(Value::from), Some(epoch)));
        }
        let key = key.to_vec();
        self.with(move |client| {
            let found = client.read_at(&key, 0)?;
            let value = found.map(|it| Value::new(it.value.into(), it.version, it.life));
            Ok((value, client.epoch()))
        })
        .await
    }

    /// Raises the cluster to level 2 if necessary.
    pub async fn need_versions(&self) -> Result<(), RequestError> {
        match self.writer() {
            Some(member) => {
                self.record(member::read(member.client().need_versions()).await).map(drop)
            }
            None => self.change(Client::need_versions).await,
        }
    }

    /// Commits a change, and enables versions first.
    pub async fn commit(&self, change: &Arc<Change>) -> Result<Outcome, RequestError> {
        if let Some(member) = self.writer() {
            return self.record(commit_locally(member, change).await);
        }
        let change = Arc::clone(change);
        self.change(move |client| commit(client, &change)).await
    }

    pub async fn grant(&self, span: Duration) -> Result<LeaseId, RequestError> {
        match self.writer() {
            Some(member) => self.record(member::command(member.client().lease(span)).await),
            None => self.change(move |client| client.lease(span)).await,
        }
    }

    /// Renews a lease, and returns how long it remains valid.
    pub async fn renew(&self, lease: LeaseId) -> Result<Option<Duration>, RequestError> {
        match self.reader() {
            Some(member) => member::read(member.client().renew(lease)).await,
            None => Ok(self.with(move |client| client.renew(lease)).await?.map(Until::left)),
        }
    }

    /// Revokes a lease, and returns whether it existed.
    pub async fn revoke(&self, lease: LeaseId) -> Result<bool, RequestError> {
        match self.writer() {
            Some(member) => self.record(member::command(member.client().release(lease)).await),
            None => self.change(move |client| client.release(lease)).await,
        }
    }

    /// Reads the integer, in decimal.
    pub async fn integer(&self) -> Result<String, RequestError> {
        let value = if let Some(member) = self.reader() {
            let read = member.client().read(|store| integer::value(&store.query(&Query::Integer)));
            let other = Failure::unknown_answer;
            member::read(read).await?.0.ok_or_else(other).map_err(StoreError::from)?
        } else {
            let take =
                |bytes: &[u8]| integer::value(&postcard::from_bytes::<Answer<'_>>(bytes).ok()?);
            self.with(move |client| Ok(client.session().query(&<Query>::Integer, take)?)).await?
        };
        Ok(value.to_string())
    }

    /// Commits an encoded command.
    pub async fn command(&self, command: Vec<u8>) -> Result<(EntryId, Response), RequestError> {
        let Some(member) = self.writer() else {
            return self.change(move |client| Ok(client.session().change(command)?)).await;
        };
        let done = self.record(member::command(member.client().command(command)).await)?;
        Ok((done.entry, done.response))
    }

    /// Resumes the command of a ticket. `keys` are those of its conditions.
    pub async fn resume(
        &self,
        ticket: Vec<u8>,
        keys: Vec<Vec<u8>>,
    ) -> Result<Result<(EntryId, Response, Option<Epoch>), Unmet>, RequestError> {
        let failed = move |entry, response| match direct::applied(entry, response) {
            Err(StoreError::Unmet { condition, version }) => {
                Some((keys.into_iter().nth(condition).unwrap_or_default(), version))
            }
            _ => None,
        };
        if let Some(member) = self.reader() {
            let done = member::command(member.client().resume(ticket)).await?;
            return Ok(match failed(done.entry, done.response) {
                Some((key, version)) => Err(member.client().unmet(&key, version).await),
                None => Ok((done.entry, done.response, Some(done.epoch))),
            });
        }
        let resumed = self.sessions.run(Purpose::Resume, move |client| {
            let (_, (entry, response)) = client.session().resume(&ticket)?;
            Ok(match failed(entry, response) {
                Some((key, version)) => Err(Unmet::new(None, &key, version, client.session())),
                None => Ok((entry, response, client.epoch())),
            })
        });
        resumed.await
    }
}

async fn commit_locally(
    member: &LimitedClient,
    change: &Arc<Change>,
) -> Result<Outcome, RequestError> {
    let with_versions = Some(member::read(member.client().need_versions()).await?);
    match member.change(change).await {
        Ok((applied, epoch)) => {
            Ok(Outcome::Done(Done { applied, epoch: with_versions.filter(|it| *it == epoch) }))
        }
        Err(RequestError::Store(StoreError::Unmet { condition, version }, _)) => {
            let unmet = member.client().unmet(key_of(change, condition), version).await;
            Ok(Outcome::Unmet(condition, unmet))
        }
        Err(error) => Err(error),
    }
}

fn commit(client: &mut Client, change: &Change) -> Result<Outcome, StoreError> {
    client.need_versions()?;
    match client.change(change) {
        Ok(applied) => Ok(Outcome::Done(Done { applied, epoch: client.epoch() })),
        Err(StoreError::Unmet { condition, version }) => {
            let unmet = Unmet::new(None, key_of(change, condition), version, client.session());
            Ok(Outcome::Unmet(condition, unmet))
        }
        Err(error) => Err(error),
    }
}

fn key_of(change: &Change, condition: usize) -> &[u8] {
    change.conditions.get(condition).map_or(&[], |(key, _)| key)
}

impl Value {
    pub(super) fn new(bytes: Bytes, version: u64, life: Life) -> Self {
        // Versions are zero below level 2.
        Self { bytes, details: (version > 0).then_some((version, life)) }
    }
}

impl From<Stored> for Value {
    fn from(stored: Stored) -> Self {
        Self::new(Bytes::from_owner(stored.value), stored.version, stored.life)
    }
}
