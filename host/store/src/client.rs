//! A client of a cluster of stores.

mod change;
pub(crate) mod clock;
mod error;
mod lease;
mod list;
mod usage;
mod value;
pub(crate) mod watch;

use std::fmt;

use coracle::{EntryId, Epoch};
use coracle_machines::Refusal;
use coracle_machines::store::{Answer, Command, Cursor, List, Query, Response};
use coracle_server::{Failure, InEpoch, Session};
use serde::Serialize;

use crate::numbers::has_offset;
use change::{Prepared, Upload};

pub(crate) use change::milliseconds;
pub use change::{Change, Do, Is};
pub use clock::Until;
pub use error::StoreError;
pub(crate) use lease::counted_on;
pub use lease::{Lease, LeaseKeeper};
pub use list::{Content, Item, Listing, Page};
pub use usage::Usage;
pub use value::Found;
pub use watch::{Event, Watch, What};

/// A client of a cluster of stores, which does one operation after the other.
///
/// ```no_run
/// use coracle_server::address::server;
/// use coracle_server::Session;
/// use coracle_store::{Change, Client, StoreError};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let servers = ["10.0.0.1:9000".parse()?, "10.0.0.2:9000".parse()?].map(server);
/// let mut client = Client::new(Session::new(&servers)?);
///
/// client.change(&Change::new().set("colour", "red"))?;
/// let Some(found) = client.read("colour")? else { return Ok(()) };
/// // Only if nobody has changed it since, and both or none.
/// let change = Change::new().if_version("colour", found.version);
/// match client.change(&change.set("colour", "blue").delete("draft")) {
///     Ok(applied) => println!("blue since version {}", applied.version()),
///     Err(StoreError::Unmet { version, .. }) => println!("it has version {version} by now"),
///     Err(error) => return Err(error.into()),
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Levels
///
/// [`value`](Client::value), and a [`change`](Client::change) of one key without conditions, work with members
/// of every version and leave the cluster as it is. All else needs versions, which a cluster has from level 2
/// on: the first such operation brings it there, for good, once all members know that level. Until then it
/// fails with [`StoreError::OldMember`].
///
/// # Epochs
///
/// A cluster that forms again without its data reuses its indexes. Lease ids are unique all the same. A version
/// is taken to be of the epoch in which this client has worked so far: in another one the operation fails with
/// [`StoreError::FormedAnew`], once, and the program must drop the versions that it has kept. To keep a version
/// longer, or to pass it to another client, keep its [`epoch`](Client::epoch) too: see [`Version`](crate::Version).
pub struct Client {
    session: Session,
    /// The epoch that is known to be at level 2.
    has_versions: Option<Epoch>,
    /// Whether the last command is what was asked for, and no step on the way to it.
    is_asked_for: bool,
    /// Is told how many bytes of a long value have been sent or received, and how many there are.
    progress: Progress,
}

type Progress = Box<dyn FnMut(usize, usize) + Send>;

/// A change that has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// Its entry.
    pub entry: EntryId,
    /// Whether the key was there; known only of a change that does nothing but delete one key.
    pub was_set: Option<bool>,
}

impl Applied {
    /// The version of the keys that it has changed.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.entry.index.0
    }
}

impl Client {
    /// A client that asks in this session.
    #[must_use]
    pub fn new(session: Session) -> Self {
        Self { session, has_versions: None, is_asked_for: false, progress: Box::new(|_, _| {}) }
    }

    /// The session, for its time limits, for other commands and queries, and to ask which node has answered.
    pub const fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// The epoch of the last result, to which its versions belong. `None` before the first result.
    #[must_use]
    pub const fn epoch(&self) -> Option<Epoch> {
        self.session.epoch()
    }

    /// Has this function told how many bytes of a long value have been sent or received, and how many there
    /// are.
    pub fn on_progress(&mut self, told: impl FnMut(usize, usize) + Send + 'static) {
        self.progress = Box::new(told);
    }

    /// Has all operations of a change done, in order, if all its conditions hold; else nothing changes.
    ///
    /// A value that does not fit a datagram is handed over in pieces first. They have no effect before the one
    /// command that uses them, and are forgotten a minute after the last one.
    ///
    /// # Errors
    /// [`StoreError::Unmet`] names the condition that did not hold. Only [`StoreError::is_unknown`] leaves open
    /// whether the change has taken effect: then [`retry`](Self::retry) finds out.
    pub fn change(&mut self, change: &Change) -> Result<Applied, StoreError> {
        let named = change.epoch()?;
        let epoch = match named {
            Some(epoch) => Some(epoch),
            None if change.leases().any(has_offset) => Some(self.working_epoch()?),
            None => self.known_epoch().filter(|_| change.has_indexes()),
        };
        let mut attempts = 1;
        loop {
            let prepared = change.prepare(epoch, || self.session.random())?;
            match self.send(&prepared, epoch) {
                Err(StoreError::FormedAnew) if named.is_some_and(|it| Some(it) != self.epoch()) => {
                    return Err(StoreError::OtherEpoch);
                }
                // Other clients have handed over so many values meanwhile that ours was dropped.
                Err(StoreError::Refused(Refusal::MissingPieces)) if attempts < MOST_ATTEMPTS => {
                    attempts += 1;
                }
                result => return result,
            }
        }
    }

    /// Asks again for the change whose outcome is unknown: if it has taken effect, it does not take effect
    /// again, and this gives what the first answer would have been.
    ///
    /// A change with a long value can also be refused with [`Refusal::MissingPieces`], if more than a minute
    /// has passed. Then it has not taken effect and never will: begin anew with [`change`](Self::change).
    ///
    /// # Errors
    /// As [`change`](Self::change).
    pub fn retry(&mut self) -> Result<Applied, StoreError> {
        if !self.is_asked_for {
            return Err(Failure::Refused("there is no change to retry".to_owned()).into());
        }
        applied(self.session.retry()?)
    }

    /// What another process needs to go on with the change whose outcome is unknown, if there is one: its
    /// [`Session::resume`] takes it, decoded. Other than [`Session::token`] this is never a mere piece of a
    /// value.
    #[must_use]
    pub fn token(&self) -> Option<String> {
        self.session.token().filter(|_| self.is_asked_for)
    }

    /// Brings the cluster to level 2, if it is not there yet, so that keys have versions. The operations that
    /// need them do this themselves.
    ///
    /// # Errors
    /// [`StoreError::OldMember`] if not all members know that level.
    pub fn need_versions(&mut self) -> Result<(), StoreError> {
        if self.has_versions.is_some() && self.has_versions == self.epoch() {
            return Ok(());
        }
        if !self.probe()? {
            let nothing = Command::Change { conditions: List::EMPTY, operations: List::EMPTY };
            self.step(&encode(&nothing))?;
        }
        self.has_versions = self.epoch();
        Ok(())
    }

    /// Asks whether the cluster is at level 2. The answer also reveals its epoch.
    fn probe(&mut self) -> Result<bool, StoreError> {
        // No node remembers changes from before the first entry, and says from where on it does.
        let all = Query::Changes { key: &[][..], is_prefix: true, from: Cursor::default() };
        self.ask(&all, |answer| match answer {
            Answer::Forgotten { from } => Some(from > 0),
            Answer::Changes { .. } => Some(true),
            _ => None,
        })
    }

    /// The epoch that the caller's indexes belong to. It changes only with an error that says so.
    fn known_epoch(&self) -> Option<Epoch> {
        self.session.world().or(self.epoch())
    }

    /// The same, but asks the cluster if it is not known yet.
    fn working_epoch(&mut self) -> Result<Epoch, StoreError> {
        if self.known_epoch().is_none() {
            self.probe()?;
        }
        self.known_epoch().ok_or_else(no_epoch)
    }

    /// Hands over the long values of a change, and then has it done.
    fn send(
        &mut self,
        prepared: &Prepared<'_>,
        epoch: Option<Epoch>,
    ) -> Result<Applied, StoreError> {
        let all = prepared.uploads.iter().map(|upload| upload.value.len()).sum();
        let mut done = 0;
        for upload in &prepared.uploads {
            self.hand_over(upload, &mut done, all)?;
        }
        self.is_asked_for = true;
        if !prepared.is_new {
            return applied(self.session.change(&prepared.command)?);
        }
        self.command(&prepared.command, epoch)
    }

    fn hand_over(
        &mut self,
        upload: &Upload<'_>,
        done: &mut usize,
        all: usize,
    ) -> Result<(), StoreError> {
        for piece in upload.pieces() {
            self.step(&encode(&piece))?;
            let Command::Piece { bytes, .. } = piece else { continue };
            *done += bytes.len();
            (self.progress)(*done, all);
        }
        Ok(())
    }

    /// Has a command done that nobody notices unless others follow. So if its outcome is unknown, nothing has
    /// happened.
    fn step(&mut self, command: &[u8]) -> Result<(), StoreError> {
        self.is_asked_for = false;
        let response = self.session.try_change(command).map_err(Failure::unnoticed)?;
        applied(response.ok_or(StoreError::OldMember)?).map(drop)
    }

    /// Commits a command of level 2, and only in `epoch` if there is one.
    fn command(&mut self, command: &[u8], epoch: Option<Epoch>) -> Result<Applied, StoreError> {
        self.is_asked_for = true;
        let Some(epoch) = epoch else {
            return applied(self.session.try_change(command)?.ok_or(StoreError::OldMember)?);
        };
        match self.session.change_in(epoch, command)? {
            InEpoch::Applied(entry, response) => applied((entry, response)),
            InEpoch::NotUnderstood => Err(StoreError::OldMember),
            InEpoch::OtherEpoch => {
                // Moves this client to the present epoch, so that the error comes only once.
                self.probe()?;
                Err(StoreError::FormedAnew)
            }
        }
    }

    fn ask<T>(
        &mut self,
        query: &Query<&[u8]>,
        take: impl Fn(Answer<'_>) -> Option<T>,
    ) -> Result<T, StoreError> {
        ask(&mut self.session, query, take)
    }

    /// Another session with the same servers.
    pub(crate) fn another(&self) -> Result<Session, StoreError> {
        another(&self.session, self.session.servers())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("has_versions", &self.has_versions).finish_non_exhaustive()
    }
}

/// Asks a query of level 2, and takes what is needed from the answer.
pub(crate) fn ask<T>(
    session: &mut Session,
    query: &Query<&[u8]>,
    take: impl Fn(Answer<'_>) -> Option<T>,
) -> Result<T, StoreError> {
    read_bytes(session, query, |bytes| take(postcard::from_bytes(bytes).ok()?))
}

/// The same, but takes the answer's postcard bytes.
pub(crate) fn read_bytes<T>(
    session: &mut Session,
    query: &impl Serialize,
    take: impl Fn(&[u8]) -> Option<T>,
) -> Result<T, StoreError> {
    let world = session.world();
    match session.ask(query, take) {
        Ok(answer) => answer.ok_or(StoreError::OldMember),
        // Otherwise only an answer changes it.
        Err(_) if session.world() != world => Err(StoreError::FormedAnew),
        Err(failure) => Err(failure.into()),
    }
}

fn no_epoch() -> StoreError {
    Failure::Refused("the cluster has not named its epoch".to_owned()).into()
}

/// Another session, with these servers.
fn another(
    session: &Session,
    servers: &[coracle::Server<std::net::SocketAddr>],
) -> Result<Session, StoreError> {
    let failure = |error| Failure::Refused(format!("no socket for another session: {error}"));
    session.with_servers(servers).map_err(failure).map_err(StoreError::from)
}

/// What came of a command.
fn applied((entry, response): (EntryId, Response)) -> Result<Applied, StoreError> {
    match response {
        Response::Deleted(was_set) => Ok(Applied { entry, was_set: Some(was_set) }),
        Response::Refused(refusal) => Err(StoreError::Refused(refusal)),
        Response::Unmet { condition, version } => {
            Err(StoreError::Unmet { condition: condition.into(), version })
        }
        _ => Ok(Applied { entry, was_set: None }),
    }
}

/// The bytes of a command that travel.
pub(crate) fn encode(command: &Command<'_>) -> Vec<u8> {
    // A vector takes whatever is written to it.
    postcard::to_stdvec(command).unwrap_or_default()
}

/// How often a value is handed over before its change is given up.
const MOST_ATTEMPTS: u32 = 3;
