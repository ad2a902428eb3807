//! The store's client: its operations over any transport, and their blocking form.

mod backup;
pub(crate) mod clock;
mod delete;
mod fallback;
mod lease;
mod list;
pub mod operations;
mod progress;
mod reader;
mod session;
pub(crate) mod transport;
mod usage;
mod value;
mod watch;

use std::fmt;

use coracle::Epoch;
use coracle_server::internal::SessionInternals;
use coracle_server::{Failure, Session, decode_token};

use crate::{Applied, Change, StoreError, direct};
use fallback::Fallback;
use progress::Progress;
pub(crate) use session::another;
use session::ask;
use transport::{CommandError, Request, Transport, complete};

pub use clock::Until;
pub use lease::{LeaseGuard, LeaseKeeper};
pub use list::{Listing, Page, Span};
pub use reader::{Entries, Entry, Reader};
pub use usage::{Resources, Usage, resources};
pub use watch::Watch;

/// A blocking client of the store, which runs one operation at a time.
///
/// ```no_run
/// use coracle_server::address::server;
/// use coracle_server::{Keyring, Session};
/// use coracle_store::{Change, Client, StoreError};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let servers = ["10.0.0.1:9000".parse()?, "10.0.0.2:9000".parse()?].map(server);
/// let mut client = Client::new(Session::sealed(&servers, &Keyring::open("client.key")?)?);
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
    pub(crate) session: Session,
    /// The epoch that is known to be at level 2.
    versioned: Option<Epoch>,
    /// The token of the caller's last change, while its outcome is unknown.
    token: Option<String>,
    /// Called with the bytes of a long value transferred so far, and its total.
    progress: Progress,
    /// Whether long answers were refused lately.
    short_answers: Fallback,
}

impl Client {
    /// Creates a client that uses this session. Its operations fail on servers that run another
    /// state machine than the store.
    #[must_use]
    pub fn new(mut session: Session) -> Self {
        session.require_store();
        Self {
            session,
            versioned: None,
            token: None,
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
    pub fn on_progress(&mut self, callback: impl FnMut(usize, usize) + Send + 'static) {
        self.progress = Progress::new(callback);
        let progress = self.progress.clone();
        self.session.on_progress(move |done, all| progress.report(done, all));
    }

    /// Applies all operations of a change in order if all its conditions hold, and otherwise none.
    ///
    /// # Errors
    /// [`StoreError::Unmet`] names the failed condition. Only with [`StoreError::is_unknown`] may
    /// the change have taken effect; call [`retry`](Self::retry) to find out.
    pub fn change(&mut self, change: &Change) -> Result<Applied, StoreError> {
        let result = complete(operations::change(self, change));
        Ok(self.keep_token(result)?.0)
    }

    /// Resends the last change, if its outcome is unknown. If it has already taken effect, this
    /// returns the original result without applying it again.
    ///
    /// Call it soon. After reads, it acts as [`resume`](Self::resume) does. After another command,
    /// such as a new lease, the cluster may have dropped the result, and the outcome stays unknown.
    ///
    /// # Errors
    /// As for [`change`](Self::change), and [`StoreError::NothingToRetry`].
    pub fn retry(&mut self) -> Result<Applied, StoreError> {
        let token = self.token.clone().ok_or(StoreError::NothingToRetry)?;
        if self.session.token_with(&direct::substitute()).as_ref() != Some(&token) {
            return self.resume(&token);
        }
        let result = self.session.retry().map_err(StoreError::from);
        self.keep_token(self.outcome(result))?.applied()
    }

    /// Retries the change of a [token](Self::token), which may be from another process. It takes
    /// effect at most once. If its outcome stays unknown, call this again, and not `retry`.
    ///
    /// # Errors
    /// As for [`change`](Self::change), and if the token is incomplete.
    pub fn resume(&mut self, token: &str) -> Result<Applied, StoreError> {
        let ticket = decode_token(token).map_err(Failure::refused)?;
        // On this session's socket, a late reply to a later command could pass for the answer.
        let result = complete(Self::new(self.another()?).submit(Request::Resume(ticket)));
        if self.token.as_deref() != Some(token) {
            return result.map_err(|failed| failed.error)?.applied();
        }
        self.keep_token(result)?.applied()
    }

    /// A token with which another process can retry the change whose outcome is unknown, if there
    /// is one. Pass it to [`resume`](Self::resume).
    ///
    /// If a change exceeds a datagram, its token yields the change's result, or else ensures that
    /// the change never takes effect.
    #[must_use]
    pub fn token(&self) -> Option<String> {
        self.token.clone()
    }

    /// Raises the cluster to level 2 if necessary, so that keys have versions. Operations that need
    /// versions call this themselves.
    ///
    /// # Errors
    /// [`StoreError::Unsupported`] unless all members support that level.
    pub fn need_versions(&mut self) -> Result<(), StoreError> {
        complete(operations::need_versions(self)).map(drop)
    }

    /// Like [`change`](Self::change), for a step of another operation, which `retry` must not repeat.
    pub(crate) fn step(&mut self, change: &Change) -> Result<Applied, StoreError> {
        Ok(complete(operations::change(self, change)).map_err(|failed| failed.error)?.0)
    }

    fn keep_token<T>(&mut self, result: Result<T, CommandError>) -> Result<T, StoreError> {
        self.token = result.as_ref().err().and_then(|failed| failed.token.clone());
        result.map_err(|failed| failed.error)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("epoch", &self.epoch()).finish_non_exhaustive()
    }
}
