//! The store's blocking client.

mod backup;
pub(crate) mod clock;
mod delete;
mod fallback;
mod lease;
mod list;
mod progress;
mod usage;
mod value;
mod watch;

use std::fmt;

use coracle::{EntryId, Epoch};
use coracle_machines::store::{Answer, Cursor, Query, Response};
use coracle_server::{Failure, InEpoch, Session};
use serde::Serialize;

use crate::encoding::encode;
use crate::numbers::has_offset;
use crate::{Applied, Change, Content, StoreError, direct};
use fallback::Fallback;
use progress::Progress;

pub use clock::Until;
pub use lease::{LeaseGuard, LeaseKeeper};
pub use list::{Listing, Page};
pub use usage::{Resources, Usage};
pub use watch::Watch;

/// A blocking client of the store, which runs one operation at a time.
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
/// [`value`](Client::value), and an unconditional [`change`](Client::change) of one key, leave the
/// cluster's level alone. Everything else needs level 2, and the first such operation raises the
/// cluster to it. A deletion by prefix needs level 3, and so does a change with more than 64
/// conditions or operations. An operation fails with [`StoreError::Unsupported`] unless all members
/// are known to support its level.
///
/// # Epochs
///
/// A cluster that forms again without its data reuses its indexes. Lease ids stay unique. A version
/// is assumed to belong to the epoch in which this client has worked so far. After a change of
/// epoch, one operation fails with [`StoreError::FormedAnew`], and the program must then discard
/// its versions. To store a version, or pass it to another client, keep its
/// [`epoch`](Client::epoch) too; see [`Version`](crate::Version).
pub struct Client {
    session: Session,
    /// The epoch that is known to be at level 2.
    has_versions: Option<Epoch>,
    /// Whether the last command was the caller's own, rather than a preparatory one.
    is_callers_command: bool,
    /// Called with the bytes of a long value transferred so far, and its total.
    progress: Progress,
    /// Whether long answers were refused lately.
    short_answers: Fallback,
}

impl Client {
    /// Creates a client that uses this session.
    #[must_use]
    pub fn new(session: Session) -> Self {
        Self {
            session,
            has_versions: None,
            is_callers_command: false,
            progress: Progress::default(),
            short_answers: Fallback::default(),
        }
    }

    /// The underlying session, for timeouts, other commands and queries, and the last node to
    /// answer.
    pub const fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// The epoch of the last result, to which its versions belong. `None` before the first result.
    #[must_use]
    pub const fn epoch(&self) -> Option<Epoch> {
        self.session.epoch()
    }

    /// Sets a callback that gets the bytes of a long value transferred so far, and its total.
    pub fn on_progress(&mut self, told: impl FnMut(usize, usize) + Send + 'static) {
        self.progress = Progress::new(told);
        let progress = self.progress.clone();
        self.session.on_progress(move |done, all| progress.tell(done, all));
    }

    /// Applies all operations of a change in order if all its conditions hold, and otherwise none.
    ///
    /// # Errors
    /// [`StoreError::Unmet`] names the failed condition. Only with [`StoreError::is_unknown`] may
    /// the change have taken effect; call [`retry`](Self::retry) to find out.
    pub fn change(&mut self, change: &Change) -> Result<Applied, StoreError> {
        let named = direct::named_epoch(change)?;
        if named.is_none() && change.leases().any(has_offset) {
            self.working_epoch()?;
        }
        let epoch = direct::bound_epoch(change, self.known_epoch())?;
        match self.send(change, epoch) {
            Err(StoreError::FormedAnew) if named.is_some_and(|it| Some(it) != self.epoch()) => {
                Err(StoreError::OtherEpoch)
            }
            result => result,
        }
    }

    /// Resends the change whose outcome is unknown. If it has already taken effect, this returns
    /// the original result without applying it again.
    ///
    /// # Errors
    /// As for [`change`](Self::change).
    pub fn retry(&mut self) -> Result<Applied, StoreError> {
        if !self.is_callers_command {
            return Err(Failure::Refused("there is no change to retry".to_owned()).into());
        }
        applied(self.session.retry()?)
    }

    /// A token with which another process can retry the change whose outcome is unknown, if there
    /// is one. Decode it and pass it to [`Session::resume`].
    ///
    /// The token of a change
    /// that exceeds a datagram holds a [substitute](direct::substitute): it yields the change's
    /// result, or else ensures that the change never takes effect.
    #[must_use]
    pub fn token(&self) -> Option<String> {
        self.session.token_with(&direct::substitute()).filter(|_| self.is_callers_command)
    }

    /// Raises the cluster to level 2 if necessary, so that keys have versions. Operations that need
    /// versions call this themselves.
    ///
    /// # Errors
    /// [`StoreError::Unsupported`] unless all members support that level.
    pub fn need_versions(&mut self) -> Result<(), StoreError> {
        if self.has_versions.is_some() && self.has_versions == self.epoch() {
            return Ok(());
        }
        if !self.probe()? {
            self.run_preparatory(&direct::encode_raise())?;
        }
        self.has_versions = self.epoch();
        Ok(())
    }

    /// Asks whether the cluster is at level 2. The answer also reveals its epoch.
    fn probe(&mut self) -> Result<bool, StoreError> {
        // No history reaches back to version zero, so the answer says where it starts.
        let all = Query::Changes { key: &[][..], is_prefix: true, from: Cursor::default() };
        self.ask(&all, |answer| match answer {
            Answer::Forgotten { from } => Some(from > 0),
            Answer::Changes { .. } => Some(true),
            _ => None,
        })
    }

    /// The epoch that the caller's indexes belong to. It changes only with an error that says so.
    fn known_epoch(&self) -> Option<Epoch> {
        self.session.query_epoch().or(self.epoch())
    }

    /// Like `known_epoch`, but asks the cluster if necessary.
    fn working_epoch(&mut self) -> Result<Epoch, StoreError> {
        if self.known_epoch().is_none() {
            self.probe()?;
        }
        self.known_epoch().ok_or_else(no_epoch)
    }

    fn send(&mut self, change: &Change, epoch: Option<Epoch>) -> Result<Applied, StoreError> {
        let command = direct::encode_change(change, epoch)?;
        self.command(&command, epoch).map_err(|error| match self.session.refused_length() {
            Some(limit) => StoreError::too_long(change, command.len(), limit),
            None => error,
        })
    }

    /// Runs a preparatory command. It has no visible effect, so an unknown outcome counts as a
    /// refusal.
    fn run_preparatory(&mut self, command: &[u8]) -> Result<(), StoreError> {
        self.is_callers_command = false;
        let response = self.session.try_change(command).map_err(Failure::unnoticed)?;
        applied(response.ok_or(StoreError::Unsupported)?).map(drop)
    }

    /// Commits a command, and only in `epoch` if one is given.
    fn command(&mut self, command: &[u8], epoch: Option<Epoch>) -> Result<Applied, StoreError> {
        self.is_callers_command = true;
        let Some(epoch) = epoch else {
            return applied(self.session.try_change(command)?.ok_or(StoreError::Unsupported)?);
        };
        match self.session.change_in(epoch, command)? {
            InEpoch::Applied(entry, response) => applied((entry, response)),
            InEpoch::NotUnderstood => Err(StoreError::Unsupported),
            InEpoch::OtherEpoch => {
                // Moves this client to the current epoch, so that the error is reported only once.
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

    /// Opens another session with the same servers.
    pub(crate) fn another(&self) -> Result<Session, StoreError> {
        another(&self.session, self.session.servers())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("has_versions", &self.has_versions).finish_non_exhaustive()
    }
}

/// Sends a query of level 2, and extracts a result from the answer.
pub(crate) fn ask<T>(
    session: &mut Session,
    query: &Query<&[u8]>,
    take: impl Fn(Answer<'_>) -> Option<T>,
) -> Result<T, StoreError> {
    read_bytes(session, query, |bytes| take(postcard::from_bytes(bytes).ok()?))
}

/// Like `ask`, but passes the encoded answer.
pub(crate) fn read_bytes<T>(
    session: &mut Session,
    query: &impl Serialize,
    take: impl Fn(&[u8]) -> Option<T>,
) -> Result<T, StoreError> {
    let world = session.query_epoch();
    match session.ask(query, take) {
        Ok(answer) => answer.ok_or(StoreError::Unsupported),
        // A failed query changes the epoch only if the old one has ended.
        Err(_) if session.query_epoch() != world => Err(StoreError::FormedAnew),
        Err(failure) => Err(failure.into()),
    }
}

fn no_epoch() -> StoreError {
    Failure::Refused("the cluster did not report its epoch".to_owned()).into()
}

/// Opens another session with these servers.
pub(crate) fn another(
    session: &Session,
    servers: &[coracle::Server<std::net::SocketAddr>],
) -> Result<Session, StoreError> {
    let failure = |error| Failure::Refused(format!("cannot open another socket: {error}"));
    session.with_servers(servers).map_err(failure).map_err(StoreError::from)
}

fn applied((entry, response): (EntryId, Response)) -> Result<Applied, StoreError> {
    direct::applied(entry, response)
}
