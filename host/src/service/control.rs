//! The socket on which an agent answers the commands of its own machine.

use std::io::{self, Error, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;
use std::{fs, thread};

use coracle_service::Definition;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::site::{self, Site, about};
use crate::system::threads::spawn;

/// A question to an agent, or an order.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub enum Request {
    /// The [`Definition`] that it runs, without the ready check and the start timeout, which older
    /// clients of this socket reject.
    Definition,
    /// Whether the service runs here, under a valid lock.
    IsActive,
    /// Whether the service was in maintenance when the cluster last answered.
    IsInMaintenance,
    /// Read the definition's file again.
    Reload,
}

/// The agent's answer, or its error.
pub type Answer = Result<Value, String>;

/// The definition that the agent runs. `None` if no agent listens.
pub fn definition(site: &Site) -> io::Result<Option<Definition>> {
    ask(site, Request::Definition)
}

/// Sends a request. `None` if no agent listens.
pub fn ask<T: DeserializeOwned>(site: &Site, request: Request) -> io::Result<Option<T>> {
    let path = site.socket();
    let mut stream = match UnixStream::connect(&path) {
        Err(error)
            if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) =>
        {
            return Ok(None);
        }
        stream => stream.map_err(|error| about(&path, &error))?,
    };
    let answer: Result<T, String> =
        send(&mut stream, &request).and_then(|()| receive(&mut stream)).map_err(|why| {
            Error::other(format!("the agent of {} does not answer: {why}", site.service))
        })?;
    answer.map(Some).map_err(Error::other)
}

/// Starts a thread that answers requests. The caller must be the service's only agent.
pub fn serve(site: &Site, answer: impl Fn(Request) -> Answer + Send + 'static) -> io::Result<()> {
    let (path, service) = (site.socket(), site.service.clone());
    site::delete(&path)?;
    let listener = UnixListener::bind(&path).map_err(|error| about(&path, &error))?;
    // A definition may contain secrets.
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    let work = move || {
        for stream in listener.incoming() {
            let served = stream.and_then(|mut stream| {
                let request = receive(&mut stream)?;
                send(&mut stream, &answer(request))
            });
            if let Err(why) = served {
                log::info!("{service}: a request is not answered: {why}");
                thread::sleep(PAUSE_AFTER_ERROR);
            }
        }
    };
    spawn("control", work).map(drop)
}

fn send(stream: &mut UnixStream, value: &impl Serialize) -> io::Result<()> {
    stream.set_write_timeout(Some(ANSWER_LIMIT))?;
    stream.write_all(&serde_json::to_vec(value)?)?;
    stream.shutdown(Shutdown::Write)
}

fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    stream.read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);
