//! Explains an outage in which some nodes still answer.

use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

use coracle_server::internal::{CauseInternals, SessionInternals};
use coracle_server::{Cause, Failure, Session};

use crate::system::threads;

/// Asks the nodes in the background, so that the lock is taken as soon as it can be.
#[derive(Default)]
pub struct Outage {
    inquiry: Option<Receiver<Cause>>,
    last_inquiry: Option<Instant>,
    reported: Option<Cause>,
}

impl Outage {
    /// Returns the cause of the outage, once each time it changes.
    pub fn poll(&mut self, session: &Session) -> Option<Cause> {
        match self.inquiry.as_ref().map(Receiver::try_recv) {
            Some(Ok(cause)) if self.reported.as_ref() != Some(&cause) => {
                self.reported = Some(cause);
                return self.reported.clone();
            }
            Some(Ok(_) | Err(TryRecvError::Empty)) => {}
            None | Some(Err(TryRecvError::Disconnected)) => {
                if self.last_inquiry.is_none_or(|last_inquiry| last_inquiry.elapsed() >= INTERVAL) {
                    self.last_inquiry = Some(Instant::now());
                    let inquiry = inquire(session);
                    self.inquiry = inquiry.inspect_err(|why| log::debug!("{UNKNOWN}: {why}")).ok();
                }
            }
        }
        None
    }
}

fn inquire(session: &Session) -> std::io::Result<Receiver<Cause>> {
    let mut session = session.with_servers(session.servers())?;
    let (sender, receiver) = channel();
    threads::spawn("outage", move || match cause(&mut session) {
        // The outage may be over.
        Ok(cause) => drop(cause.map(|cause| sender.send(cause))),
        // The silence itself was reported.
        Err(failure) => log::debug!("{UNKNOWN}: {}", failure.why()),
    })?;
    Ok(receiver)
}

/// Finds the cause in the nodes' statuses.
fn cause(session: &mut Session) -> Result<Option<Cause>, Failure> {
    session.limit(LIMIT);
    let list = session.members()?;
    Ok(Cause::of(&list.members, &session.statuses(LIMIT)?))
}

const UNKNOWN: &str = "the cause of the outage is unknown";
const INTERVAL: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_secs(1);
