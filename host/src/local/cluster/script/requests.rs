//! Runs a script's `get` and `set` requests, in sequence or in the background.

use std::collections::VecDeque;
use std::mem::DropGuard;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use coracle::Server;
use coracle_store::{Change, Client, StoreError};

use super::state::Request;
use crate::os::Instant;
use crate::os::sync::{Condvar, Mutex};
use crate::os::thread::{self, JoinHandle};
use crate::settings::key;
use crate::text::commands::printable;
use crate::text::print::print;

/// A script's requests. Each is numbered, and answered with one line on standard output.
#[derive(Default)]
pub struct Requests {
    count: u64,
    in_flight: VecDeque<JoinHandle<()>>,
    /// The completion of each node's last `set`. Later ones wait for it, to keep the script's
    /// order.
    last_sets: Vec<(usize, Gate)>,
}

/// The nodes that a request can reach.
pub enum Reach {
    /// The node asked and, for a `set`, those it can forward to.
    Servers(Vec<Server<SocketAddr>>),
    /// None, for this reason.
    Nothing(String),
}

impl Requests {
    /// Sends a request to the node at this position, and waits for the answer if `waits`.
    pub fn ask(&mut self, position: usize, request: Request, reach: Reach, waits: bool) {
        self.count += 1;
        let number = self.count;
        if self.in_flight.len() >= MAX_CONCURRENT
            && let Some(first) = self.in_flight.pop_front()
        {
            finish(first);
        }
        let previous_set = self.last_sets.iter().find(|(node, _)| *node == position);
        let previous_set = previous_set.map(|(_, gate)| gate.clone());
        let done = Gate::default();
        if matches!(request, Request::Set { .. }) {
            self.last_sets.retain(|(node, _)| *node != position);
            self.last_sets.push((position, done.clone()));
        }
        let sent_at = Instant::now();
        let worker = thread::spawn(move || {
            // The gate opens even after a panic.
            let _opens = DropGuard::new(done, Gate::open);
            let answer = match reach {
                Reach::Servers(servers) => {
                    answer(&request, &servers, sent_at, previous_set.as_ref())
                }
                Reach::Nothing(why) => Err(why),
            };
            // The script loop notices a closed output.
            let _printed = print(&line(number, &request, answer));
            // A `set` that gave up must not let later ones overtake its predecessor.
            if let (Request::Set { .. }, Some(previous_set)) = (&request, previous_set) {
                previous_set.wait(Duration::MAX);
            }
        });
        if waits { finish(worker) } else { self.in_flight.push_back(worker) }
    }

    /// Waits for all answers.
    pub fn finish(&mut self) {
        self.in_flight.drain(..).for_each(finish);
    }
}

/// Runs a request, and returns the key's resulting value.
fn answer(
    request: &Request,
    servers: &[Server<SocketAddr>],
    sent_at: Instant,
    previous_set: Option<&Gate>,
) -> Result<String, String> {
    let (limit, queue_limit) = match request {
        Request::Get { .. } => (GET_LIMIT, GET_QUEUE_LIMIT),
        Request::Set { .. } => (SET_LIMIT, SET_QUEUE_LIMIT),
    };
    if previous_set.is_some_and(|previous_set| !previous_set.wait(queue_limit)) {
        let seconds = queue_limit.as_secs();
        return Err(format!(
            "not sent: an earlier set on this node got no answer within {seconds} s"
        ));
    }
    let mut session = key::session(servers).map_err(|error| error.to_string())?;
    session
        .limit(round_to_tenths(limit.saturating_sub(sent_at.elapsed()).max(limit - queue_limit)));
    let mut client = Client::new(session);
    match request {
        Request::Get { key } => match client.value(key) {
            Ok(Some(value)) => Ok(printable(&value)),
            Ok(None) => Err("the key is not set".to_owned()),
            // A read has no effect, so omit "nothing happened".
            Err(StoreError::Failure(failure)) => Err(failure.why()),
            Err(error) => Err(error.to_string()),
        },
        Request::Set { key, value } => {
            let set = client.change(&Change::new().set(key.as_str(), value.as_str()));
            set.map(|_| printable(value.as_bytes())).map_err(|error| error.to_string())
        }
    }
}

/// Rounds the limit, since error messages show it.
fn round_to_tenths(limit: Duration) -> Duration {
    Duration::from_secs_f64((limit.as_secs_f64() * 10.0).round() / 10.0)
}

/// Formats an answer exactly as chistributed does, since scripts parse it.
fn line(number: u64, request: &Request, answer: Result<String, String>) -> String {
    match (request, answer) {
        (Request::Get { key }, Ok(value)) => {
            format!("GET id={number} OK: {} = {value}", printable(key.as_bytes()))
        }
        (Request::Set { key, .. }, Ok(value)) => {
            format!("SET id={number} OK: {} = {value}", printable(key.as_bytes()))
        }
        (Request::Get { key }, Err(why)) => {
            format!("ERROR: GET id={number} failed (k={}): {why}", printable(key.as_bytes()))
        }
        (Request::Set { key, value }, Err(why)) => {
            let (key, value) = (printable(key.as_bytes()), printable(value.as_bytes()));
            format!("ERROR: SET id={number} failed ({key}={value}): {why}")
        }
    }
}

fn finish(worker: JoinHandle<()>) {
    if worker.join().is_err() {
        log::error!("a request was not answered: its thread panicked");
    }
}

/// A one-shot latch.
#[derive(Clone, Default)]
struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    /// Returns whether the gate opened in time.
    fn wait(&self, limit: Duration) -> bool {
        let (is_open, opened) = &*self.0;
        let is_open = is_open.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = opened.wait_timeout_while(is_open, limit, |is_open| !*is_open);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn open(self) {
        let (is_open, opened) = &*self.0;
        *is_open.lock().unwrap_or_else(PoisonError::into_inner) = true;
        opened.notify_all();
    }
}

/// The response time that chistributed's users expect, less some transit time.
const GET_LIMIT: Duration = Duration::from_millis(2500);
const SET_LIMIT: Duration = Duration::from_millis(4500);
/// The part of that limit spent waiting for the node's earlier writes.
const GET_QUEUE_LIMIT: Duration = Duration::from_secs(2);
const SET_QUEUE_LIMIT: Duration = Duration::from_secs(4);
const MAX_CONCURRENT: usize = 64;
