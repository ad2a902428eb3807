//! The settings and limits of a gateway.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use coracle_machines::store::MAX_VALUE_BYTES;
use coracle_server::Keyring;
use coracle_server::internal::Staleness;

use super::slots::Connections;

/// The address, authentication and limits of a gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The accepted tokens.
    pub tokens: Tokens,
    /// Additional host names to accept, such as a proxy's.
    pub hosts: Vec<String>,
    /// The TLS certificate. If there is one, only HTTPS is served.
    pub certificate: Option<Certificate>,
    /// Allows plain text off loopback, if there is no certificate. Tokens then cross the network in
    /// the clear.
    pub plain: bool,
    /// A file with certificate authorities, which needs `certificate`. A client with a certificate
    /// from one of them needs no token, and all others do. The file is reloaded when it changes.
    pub client_authorities: Option<PathBuf>,
    /// The maximum number of connections.
    pub connections: usize,
    /// Connections to share with other gateways, instead of `connections`.
    pub shared_connections: Option<Arc<Connections>>,
    /// Where to report a token file or a certificate that has changed and cannot be loaded.
    pub staleness: Option<Staleness>,
    /// Accepts a token file or a TLS key that all users may read, as containers mount secrets.
    pub allow_readable_secrets: bool,
}

impl Settings {
    /// Creates settings for this address, without tokens or TLS.
    #[must_use]
    pub const fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            tokens: Tokens::None,
            hosts: Vec::new(),
            certificate: None,
            plain: false,
            client_authorities: None,
            connections: MAX_CONNECTIONS,
            shared_connections: None,
            staleness: None,
            allow_readable_secrets: false,
        }
    }

    /// Whether the address is on loopback.
    pub(super) fn is_loopback(&self) -> bool {
        self.listen.ip().to_canonical().is_loopback()
    }

    /// Refuses a gateway that other machines could use without a credential, or whose credentials
    /// they could read.
    ///
    /// # Errors
    /// What it lacks.
    pub fn check_exposure(&self) -> Result<(), Lack> {
        if self.is_loopback() {
            return Ok(());
        }
        let has_credential =
            !matches!(self.tokens, Tokens::None) || self.client_authorities.is_some();
        has_credential.ok_or(Lack::Token)?;
        (self.certificate.is_some() || self.plain).ok_or(Lack::Tls)
    }
}

/// Why a gateway does not start off loopback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// It has neither tokens nor client authorities.
    Token,
    /// It has neither a certificate nor `plain`.
    Tls,
}

/// The source of the accepted tokens.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Tokens {
    /// No token is required, which is allowed only on loopback.
    None,
    /// One per line of a file, which is reloaded when it changes. `operator` before a token also
    /// allows backups, and `monitor` allows only status, health and metrics.
    File(PathBuf),
    /// The tokens that `coracle key http`, `http-operator` and `http-monitor` print for any of these
    /// keys.
    Keys(Keyring),
}

/// A certificate and its key, in PEM or DER. The files are reloaded when they change.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The certificate, followed by its intermediates.
    pub chain: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The default connection limit.
const MAX_CONNECTIONS: usize = 16_384;
/// The maximum size of the request line and headers.
pub const MAX_HEAD_BYTES: usize = 16 << 10;
/// The maximum size of a request body.
pub const MAX_BODY_BYTES: usize = MAX_VALUE_BYTES;
/// The maximum size of a transaction, whose JSON may have the largest value in hexadecimal.
pub const MAX_TRANSACTION_BYTES: usize = 3 * MAX_VALUE_BYTES;

/// Timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From the last response to the end of the next request's head. It exceeds the usual 60 s of
    /// proxies, which must close first or would send into a closed connection.
    pub head: Duration,
    /// For a whole request body.
    pub body: Duration,
    /// For a long body or response that waits for memory.
    pub queue: Duration,
    /// For a client that reads nothing.
    pub answer: Duration,
    /// For a client that has stopped in a long body or response, while others wait for memory.
    pub stall: Duration,
    /// The interval between checks for changed files.
    pub reload: Duration,
    /// For requests in progress during shutdown.
    pub shutdown: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            head: Duration::from_secs(75),
            body: Duration::from_secs(30),
            queue: Duration::from_secs(10),
            answer: Duration::from_secs(30),
            stall: Duration::from_secs(2),
            reload: Duration::from_secs(1),
            shutdown: Duration::from_secs(1),
        }
    }
}
