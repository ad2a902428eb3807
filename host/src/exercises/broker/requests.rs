//! Serves chistributed's `get` and `set` requests from a member.

use std::io;
use std::net::UdpSocket;
use std::time::Duration;

use coracle::{StateMachine, Ticks, Timing};
use coracle_machines::store::{Answer, Command, Query, Response};
use coracle_server::internal::ServerInternals;
use coracle_server::internal::address::loopback;
use coracle_server::{Failure, Handle, Server};
use coracle_store::internal::Key;
use coracle_store::{STANDARD_CAPACITY, Store};
use num_bigint::BigInt;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::mpsc::Sender;

use super::founding::{LOG_BYTES, LOG_ENTRIES, found};
use super::relay::{Arrivals, Relay};
use crate::settings::state_machine::machine;
use crate::text::commands::{describe_bytes, refusal};

/// A running member.
pub struct Node {
    member: Handle<Store>,
    arrivals: Arrivals,
    outgoing: Sender<Value>,
    /// Removed when the node is dropped.
    _folder: TempDir,
}

impl Node {
    /// Starts the member. The broker starts each node only once, so its data is temporary.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start(relay: Relay, arrivals: Arrivals, outgoing: Sender<Value>) -> io::Result<Self> {
        let folder = tempfile::Builder::new().prefix("coracle-").tempdir()?;
        found(folder.path(), &relay.roster())?;
        let member = Server::new(machine(&BigInt::ZERO, STANDARD_CAPACITY))
            .roster(relay.roster())
            .socket(UdpSocket::bind(loopback(0))?)
            .filter(relay)
            .data_dir(folder.path())
            .log(LOG_BYTES, LOG_ENTRIES)
            .timing(TIMING)
            .patience(SET_LIMIT)
            .describe(describe_bytes)
            .start()?;
        Ok(Self { member, arrivals, outgoing, _folder: folder })
    }

    /// Waits until the member stops by itself.
    pub async fn ended(&self) {
        while self.member.is_running() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops the member if it is still running.
    ///
    /// # Errors
    /// The error that stopped it earlier, if any.
    pub fn end(self) -> io::Result<()> {
        self.member.kill();
        self.member.wait().map(|_| ())
    }

    /// Sends the broker a message.
    pub async fn reply(&self, message: Value) {
        reply(&self.outgoing, message).await;
    }

    /// Delivers a datagram from another node.
    pub fn deliver(&self, source: &str, data: &str) {
        if self.arrivals.put(source, data) {
            self.member.wake();
        }
    }

    /// Replies with a key's current value, or an error.
    pub fn get(&self, id: Value, key: Value) {
        let (member, outgoing) = (self.member.clone(), self.outgoing.clone());
        tokio::spawn(async move {
            let value = tokio::time::timeout(GET_LIMIT, read(&member, &text(&key))).await;
            let late = || Err("no majority answered in time".to_owned());
            let answer = match value.unwrap_or_else(|_| late()) {
                Ok(value) => json!({ "type": "getResponse", "id": id, "key": key, "value": value }),
                Err(error) => json!({ "type": "getResponse", "id": id, "error": error }),
            };
            reply(&outgoing, answer).await;
        });
    }

    /// Sets a key, and replies once it is committed, or with an error.
    pub fn set(&self, id: Value, key: Value, value: Value) {
        let outgoing = self.outgoing.clone();
        // Submit here, so that changes apply in arrival order.
        let (name, content) = (text(&key), text(&value));
        let command = Command::Set { key: name.as_bytes(), value: content.as_bytes() };
        let applied = self.member.begin_command(&command);
        tokio::spawn(async move {
            let answer = match applied.await {
                Ok(Response::Refused(why)) => Err(refusal(why)),
                Ok(_) => Ok(()),
                Err(failure) => Err(failure.to_string()),
            };
            let answer = match answer {
                Ok(()) => json!({ "type": "setResponse", "id": id, "key": key, "value": value }),
                Err(error) => json!({ "type": "setResponse", "id": id, "error": error }),
            };
            reply(&outgoing, answer).await;
        });
    }
}

async fn reply(outgoing: &Sender<Value>, message: Value) {
    if outgoing.send(message).await.is_err() {
        log::debug!("dropped a reply because the node is shutting down");
    }
}

async fn read(member: &Handle<Store>, key: &str) -> Result<String, String> {
    let query = Query::Get(Key::new(key.as_bytes()).ok_or("the key is too long")?);
    let value = member.begin_read(move |store| match store.query(&query) {
        Answer::Value(value) => value.map(|value| String::from_utf8_lossy(value).into_owned()),
        _ => None,
    });
    value.await.map_err(Failure::why)?.ok_or_else(|| "the key is not set".to_owned())
}

/// Converts a value to text. The broker sends strings, but scripts may send numbers.
fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Suits a broker that takes milliseconds per message, yet replaces an isolated leader in time for
/// the next answer.
const TIMING: Timing = Timing {
    heartbeat: Ticks(500_000),
    election_min: Ticks(1_100_000),
    election_max: Ticks(1_900_000),
    retransmit_min: Ticks(100_000),
};
/// The response time that chistributed's users expect, less some transit time.
const GET_LIMIT: Duration = Duration::from_millis(1700);
const SET_LIMIT: Duration = Duration::from_millis(3700);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
