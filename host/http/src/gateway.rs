//! Starts and stops the HTTP server.

mod access;
mod authorities;
mod bodies;
mod certificate;
mod classes;
mod client_certificate;
mod connection;
mod files;
mod frontend;
mod listener;
mod protocol;
mod refusals;
mod settings;
mod slots;
mod write_timeout;
mod x509;

pub use access::{Grant, monitor_token, operator_token, token};
pub use bodies::Lane;
pub use certificate::{read_chain, read_key};
pub use protocol::{Busy, Lasting, Peer, Protocol};
pub use settings::{Certificate, Lack, Settings, Tokens};
pub use slots::Connections;
pub use write_timeout::Stream;

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use axum::Router;
use coracle_server::internal::Staleness;
use log::info;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::backend::Backend;
use crate::clients::Clients;
use crate::routes::{self, Dispatcher, Failovers};
use access::Access;
use bodies::Bodies;
use frontend::Frontend;
use listener::accept;
use settings::Limits;
use slots::Slots;

/// A running gateway, which stops when it is dropped.
#[derive(Debug)]
pub struct Gateway {
    runtime: Option<Runtime>,
    address: SocketAddr,
    ending: Ending,
    link: String,
}

impl Gateway {
    /// Starts a gateway on its own threads.
    ///
    /// # Errors
    /// If the address cannot be bound, a token or certificate file is unusable, or an address off
    /// loopback lacks tokens, or both a certificate and [`plain`](Settings::plain).
    pub fn start(settings: &Settings, backend: Arc<dyn Backend>) -> io::Result<Self> {
        let (clients, failovers) = (Clients::new(backend), Arc::new(Failovers::default()));
        let routes = routes::all(Arc::clone(&clients), Arc::clone(&failovers));
        let routes = Dispatcher::with_store(routes, Arc::clone(&clients));
        let gateway = Self::serve(settings, Limits::default(), routes)?;
        if let Some(batcher) = clients.batcher() {
            gateway.spawn(batcher.clone().run());
        }
        gateway.spawn(failovers.record(clients));
        Ok(gateway)
    }

    /// Reads the token and certificate files that these settings name, without binding the address.
    ///
    /// # Errors
    /// If one of them is unusable.
    pub fn check(settings: &Settings) -> io::Result<()> {
        Access::new(settings, settings.is_loopback())?;
        certificate::open(settings, HTTP_1).map(drop)
    }

    /// Like `start`, but hands each connection to another protocol.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn with_protocol(settings: &Settings, protocol: Arc<dyn Protocol>) -> io::Result<Self> {
        Self::listen(settings, Limits::default(), Router::new().into(), Some(protocol))
    }

    /// Runs a task on the gateway's thread, until the gateway stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(task);
        }
    }

    /// Like `start`, but serves other routes.
    pub(crate) fn with_routes(settings: &Settings, routes: Router) -> io::Result<Self> {
        Self::serve(settings, Limits::default(), routes.into())
    }

    fn serve(settings: &Settings, limits: Limits, routes: Dispatcher) -> io::Result<Self> {
        Self::listen(settings, limits, routes, None)
    }

    fn listen(
        settings: &Settings,
        limits: Limits,
        routes: Dispatcher,
        protocol: Option<Arc<dyn Protocol>>,
    ) -> io::Result<Self> {
        let (name, alpn) = protocol.as_ref().map_or(("HTTP", HTTP_1), |it| (it.name(), it.alpn()));
        let failed = |error: io::Error| {
            io::Error::new(error.kind(), format!("{}: {error}", settings.listen))
        };
        if let Err(lack) = settings.check_exposure() {
            let why = match lack {
                Lack::Token => "beyond this machine, HTTP needs a token",
                Lack::Tls => {
                    "without TLS, tokens would cross the network in the clear: set `certificate`, or \
                     on a trusted network `plain`"
                }
            };
            return Err(failed(io::Error::new(ErrorKind::PermissionDenied, why)));
        }
        let access = Access::new(settings, settings.is_loopback())?;
        let certificate = certificate::open(settings, alpn)?;
        let listener = TcpListener::bind(settings.listen).map_err(failed)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let link = access.link(&format!("{scheme}://{address}/"));
        let credential = match &settings.client_authorities {
            Some(_) => ", with a client certificate or a token",
            None if access.is_open() => "",
            None => ", with a token",
        };
        info!("{name} at {scheme}://{address}/{credential}");
        let threads = Builder::new_multi_thread()
            .worker_threads(1)
            // The member's answers arrive in the global queue, which a flood of calls would starve.
            .global_queue_interval(1)
            .thread_name("http")
            .enable_io()
            .enable_time()
            .build();
        let runtime = threads?;
        let staleness = settings.staleness.as_ref().map(|it| it.of_listener(address));
        if let Some(files) = access.files() {
            let staleness = staleness.clone();
            runtime.spawn(files::watch(files, limits.reload, staleness, Staleness::set_tokens));
        }
        if let Some(certificate) = &certificate {
            runtime.spawn(certificate.watch(limits.reload, staleness));
        }
        let connections = settings.shared_connections.clone();
        let connections = connections.unwrap_or_else(|| Connections::new(settings.connections));
        let slots = Arc::new(Slots::new(Arc::clone(&connections)));
        let requested = Arc::new(watch::Sender::new(false));
        let ending = Ending { requested, slots, timeout: limits.shutdown };
        let frontend = Arc::new(Frontend {
            admission: protocol.as_ref().map_or_else(|| routes.admission(), |it| it.admission()),
            routes,
            protocol,
            access,
            bodies: Bodies::new(limits),
            connections,
            limits,
            certificate,
            ending: ending.requested.subscribe(),
        });
        runtime.spawn(accept(listener, Arc::clone(&ending.slots), Arc::clone(&frontend)));
        runtime.spawn(async move { frontend.access.watch(limits.reload / 4).await });
        Ok(Self { runtime: Some(runtime), address, ending, link })
    }

    /// The address it listens on.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL of the live page. It includes the token, if there is one, so do not log it.
    #[must_use]
    pub fn link(&self) -> &str {
        &self.link
    }

    /// Returns a handle that shuts the gateway down, for use before its nodes stop.
    #[must_use]
    pub fn ending(&self) -> Ending {
        self.ending.clone()
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.ending.end();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(BLOCKING_GRACE_PERIOD);
        }
    }
}

/// A handle that shuts a gateway down gracefully.
#[derive(Clone, Debug)]
pub struct Ending {
    requested: Arc<watch::Sender<bool>>,
    slots: Arc<Slots>,
    timeout: Duration,
}

impl Ending {
    /// Stops accepting connections, and waits up to a second for requests in progress.
    pub fn end(&self) {
        self.requested.send_replace(true);
        let deadline = Instant::now() + self.timeout;
        while !self.slots.are_all_free() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(2));
        }
    }
}

const HTTP_1: &[&str] = &["http/1.1"];
/// How long shutdown waits for blocking tasks, after the requests in progress.
const BLOCKING_GRACE_PERIOD: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
