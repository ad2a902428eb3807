//! Runs the HTTP gateway of a node or a local cluster.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use clap::{ArgGroup, Args};
use coracle::Server;
use coracle_http::internal::{Connections, Ending, Lack};
use coracle_http::{Backend, Certificate, Gateway, Settings, Tokens};
use coracle_server::Session;
use coracle_server::address::listen_address;
use coracle_server::internal::address::from_here;
use coracle_server::internal::{Counted, Staleness, Traffic};

use crate::settings::key;
use crate::settings::servers::look_up_one;
use crate::settings::variables::{HTTP_PLAIN, Variables, is_enabled};
use crate::system::platform;

/// The gateway's address and access control.
#[derive(Args, Clone)]
#[command(group(ArgGroup::new(LISTENERS).multiple(true)))]
pub struct HttpArguments {
    /// Serve the store, members, metrics and the live page at this address
    #[arg(long, value_name = "HOST:PORT", group = LISTENERS)]
    http: Option<String>,
    /// Require a bearer token from this file. With a key, the token from `coracle key http` is
    /// required
    #[arg(long, value_name = "FILE", requires = LISTENERS)]
    http_token_file: Option<PathBuf>,
    /// Serve HTTPS with this certificate chain
    #[arg(long, value_name = "FILE", requires_all = [LISTENERS, "http_key"])]
    http_cert: Option<PathBuf>,
    /// Private key for --http-cert
    #[arg(long, value_name = "FILE", requires_all = [LISTENERS, "http_cert"])]
    http_key: Option<PathBuf>,
    /// Serve HTTP and etcd's API without a certificate on any address, so that tokens cross the network
    /// in the clear [default: CORACLE_HTTP_PLAIN]
    #[arg(long)]
    http_plain: bool,
    /// Accept a client certificate from an authority in this file in place of a token; see
    /// `coracle certificates`
    #[arg(long, value_name = "FILE", requires = "http_cert")]
    http_client_ca: Option<PathBuf>,
    /// Accept requests for this host name too, such as a proxy's
    #[arg(long, value_name = "NAME", requires = LISTENERS)]
    http_host: Vec<String>,
}

impl HttpArguments {
    /// Whether `--http` was given.
    pub const fn are_given(&self) -> bool {
        self.http.is_some()
    }

    /// The value of `--http`.
    pub fn address(&self) -> Option<&str> {
        self.http.as_deref()
    }

    /// Reads the opt-in to plain text from the environment.
    ///
    /// # Errors
    /// If its variable is invalid.
    pub fn read_variables(&mut self, variables: Variables<'_>) -> io::Result<()> {
        self.http_plain |= is_enabled(HTTP_PLAIN, variables)?;
        Ok(())
    }

    /// Starts the gateway if `--http` was given. It runs until it is dropped.
    ///
    /// # Errors
    /// If the address cannot be bound, a file is unusable, or the listener lacks tokens or TLS.
    pub fn start(
        &self,
        staleness: Option<Staleness>,
        backend: impl FnOnce() -> Arc<dyn Backend>,
    ) -> io::Result<Option<Gateway>> {
        let Some(address) = &self.http else { return Ok(None) };
        let settings = self.settings("--http", address, staleness)?;
        Ok(Some(register_for_shutdown(Gateway::start(&settings, backend())?)))
    }

    /// The settings of the listener that `flag` asks for.
    ///
    /// # Errors
    /// If the address is unusable, or it is off loopback and lacks tokens or TLS.
    pub fn settings(
        &self,
        flag: &str,
        address: &str,
        staleness: Option<Staleness>,
    ) -> io::Result<Settings> {
        // As with --listen, a bare port means all interfaces.
        let is_port = address.trim_start().starts_with(':');
        let listen = if is_port { listen_address(address) } else { look_up_one(flag, address) };
        let mut settings = Settings::new(listen?);
        settings.allow_readable_secrets = key::allows_readable_secrets();
        settings.tokens = match (&self.http_token_file, key::keys()) {
            (Some(file), _) => Tokens::File(file.clone()),
            (None, Some(keys)) => Tokens::Keys(keys.clone()),
            (None, None) => Tokens::None,
        };
        settings.client_authorities.clone_from(&self.http_client_ca);
        settings.plain = self.http_plain;
        settings.staleness = staleness;
        settings.hosts.clone_from(&self.http_host);
        if let (Some(chain), Some(key)) = (&self.http_cert, &self.http_key) {
            settings.certificate = Some(Certificate { chain: chain.clone(), key: key.clone() });
        }
        settings.shared_connections = Some(Arc::clone(&CONNECTIONS));
        let why = match settings.check_exposure() {
            Ok(()) => return Ok(settings),
            Err(Lack::Token) => format!(
                "other machines could change the cluster through it. Name a file with a token, \
                 --http-token-file FILE, or the cluster's key, --key-file FILE; or listen on this machine only, \
                 as at 127.0.0.1:{}",
                settings.listen.port()
            ),
            Err(Lack::Tls) => format!(
                "without TLS, tokens would cross the network in the clear: add --http-cert and --http-key \
                 from `coracle certificates`, or on a trusted network --http-plain (or {HTTP_PLAIN}=1)"
            ),
        };
        Err(io::Error::other(format!("{flag} {address}: {why}")))
    }
}

/// Makes [`end`] shut this gateway down.
pub fn register_for_shutdown(gateway: Gateway) -> Gateway {
    ENDINGS.lock().unwrap_or_else(PoisonError::into_inner).push(gateway.ending());
    gateway
}

/// Shuts the gateways down gracefully, before their node stops.
pub fn end() {
    ENDINGS.lock().unwrap_or_else(PoisonError::into_inner).iter().for_each(Ending::end);
}

/// Leaves some file descriptors to the node itself.
fn connection_limit(files: usize) -> usize {
    files - (files / 2).min(NODE_FILES)
}

/// Raises the limit on open files as far as needed and allowed, and returns it.
fn open_files() -> usize {
    usize::try_from(platform::raise_open_files(WANTED_OPEN_FILES)).unwrap_or(usize::MAX)
}

/// The node of this process.
pub struct Node {
    /// The UDP address that it started with.
    pub listen: SocketAddr,
    /// Its traffic counters.
    pub traffic: Traffic,
}

impl Node {
    /// Where this machine reaches it now.
    pub fn address(&self) -> SocketAddr {
        self.traffic.rebound().unwrap_or_else(|| from_here(self.listen))
    }
}

impl Backend for Node {
    fn session(&self) -> io::Result<Session> {
        key::session(&[Server { address: self.address(), id: None }])
    }

    fn is_outdated(&self, session: &Session) -> bool {
        session.servers().first().is_some_and(|server| server.address != self.address())
    }

    fn traffic(&self) -> Option<Counted> {
        Some(self.traffic.counted())
    }
}

/// Enough for all connections and the node.
const WANTED_OPEN_FILES: u64 = (MAX_CONNECTIONS + NODE_FILES) as u64;
const MAX_CONNECTIONS: usize = 32_768;
const NODE_FILES: usize = 2048;

/// The group of the options that open a port with these tokens and certificates.
pub const LISTENERS: &str = "listeners";

/// The connections that all listeners of this process share.
static CONNECTIONS: LazyLock<Arc<Connections>> =
    LazyLock::new(|| Connections::new(connection_limit(open_files()).min(MAX_CONNECTIONS)));
static ENDINGS: Mutex<Vec<Ending>> = Mutex::new(Vec::new());
