//! Accepts connections.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use log::{info, warn};
use tokio::net::{TcpListener, TcpStream};
use tokio::select;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::connection::{self, reject_overload};
use super::frontend::Frontend;
use super::slots::Slots;

/// Accepts connections until shutdown.
///
/// # Errors
/// If the listener cannot be registered with the runtime.
pub async fn accept(
    listener: std::net::TcpListener,
    slots: Arc<Slots>,
    frontend: Arc<Frontend>,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let mut is_failing = false;
    let refusals = Arc::new(Semaphore::new(MAX_REFUSALS));
    loop {
        let accepted = select! {
            accepted = listener.accept() => accepted,
            () = frontend.ended() => return Ok(()),
        };
        match accepted {
            Ok((stream, from)) => {
                if std::mem::take(&mut is_failing) {
                    info!("HTTP takes connections again");
                }
                dispatch(stream, from, &slots, &frontend, &refusals);
            }
            Err(error) if is_connection_error(error.kind()) => {}
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    warn!("HTTP cannot accept connections at the moment: {error}");
                }
                // File descriptors may have run out, and the node needs some too.
                slots.evict_idle();
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

fn dispatch(
    stream: TcpStream,
    from: SocketAddr,
    slots: &Arc<Slots>,
    frontend: &Arc<Frontend>,
    refusals: &Arc<Semaphore>,
) {
    // Responses are written whole, and events must not be delayed.
    let _result = stream.set_nodelay(true);
    if let Some(claim) = slots.claim() {
        tokio::spawn(connection::serve(stream, from, claim, Arc::clone(frontend)));
    } else if let Ok(slot) = Arc::clone(refusals).try_acquire_owned()
        && !frontend.is_encrypted()
    {
        tokio::spawn(async move {
            reject_overload(stream).await;
            drop(slot);
        });
    }
}

/// Whether the error concerns only the connection being accepted.
const fn is_connection_error(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::Interrupted
    )
}

/// The delay before accepting again after running out of files or memory.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum number of excess connections being sent an error. Others are just closed.
const MAX_REFUSALS: usize = 64;
