//! Explains an outage in which the nodes answer but cannot elect a leader.

use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{NodeId, Status};
use coracle_server::{Failure, Session};

/// Asks the nodes in the background, so that the lock is taken as soon as it can be.
#[derive(Default)]
pub struct Outage {
    inquiry: Option<Receiver<String>>,
    asked: Option<Instant>,
    told: Option<String>,
}

impl Outage {
    /// Returns the cause of the outage, once each time it changes.
    pub fn poll(&mut self, session: &Session) -> Option<String> {
        match self.inquiry.as_ref().map(Receiver::try_recv) {
            Some(Ok(cause)) if self.told.as_ref() != Some(&cause) => {
                self.told = Some(cause);
                return self.told.clone();
            }
            Some(Ok(_) | Err(TryRecvError::Empty)) => {}
            None | Some(Err(TryRecvError::Disconnected)) => {
                if self.asked.is_none_or(|asked| asked.elapsed() >= INTERVAL) {
                    self.asked = Some(Instant::now());
                    let inquiry = inquire(session);
                    self.inquiry = inquiry.inspect_err(|why| log::debug!("{UNKNOWN}: {why}")).ok();
                }
            }
        }
        None
    }
}

fn inquire(session: &Session) -> std::io::Result<Receiver<String>> {
    let mut session = session.with_servers(session.servers())?;
    let (tell, told) = channel();
    thread::Builder::new().name("outage".to_owned()).spawn(move || match cause(&mut session) {
        // The outage may be over.
        Ok(cause) => drop(cause.map(|cause| tell.send(cause))),
        // The silence itself was reported.
        Err(failure) => log::debug!("{UNKNOWN}: {}", failure.why()),
    })?;
    Ok(told)
}

/// Describes the servers that cannot be elected because a witness has seen newer entries.
fn cause(session: &mut Session) -> Result<Option<String>, Failure> {
    session.limit(LIMIT);
    let list = session.members()?;
    let statuses = session.statuses(LIMIT)?;
    let is_witness = |status: &&Status| status.witness.is_some_and(|it| it.is_witness);
    let Some(witness) = statuses.iter().filter(is_witness).max_by_key(|status| status.last) else {
        return Ok(None);
    };
    let (mut stale, mut absent) = (Vec::new(), Vec::new());
    for server in list.members.iter().filter(|it| it.part.is_in_new_half() && !it.is_witness()) {
        match statuses.iter().find(|status| status.member == server.member) {
            Some(status) if status.leader.is_some() || status.last >= witness.last => {
                return Ok(None);
            }
            Some(_) => stale.push(server.member.id),
            None => absent.push(server.member.id),
        }
    }
    Ok((!stale.is_empty() && !absent.is_empty()).then(|| {
        let verb = if stale.len() == 1 { "is" } else { "are" };
        format!(
            "{} {verb} out of date and cannot lead; waiting for {}, which served last. If that \
             is lost for good, see `coracle recover`",
            names(&stale, " and "),
            names(&absent, " or "),
        )
    }))
}

fn names(nodes: &[NodeId], between: &str) -> String {
    nodes.iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(between)
}

const UNKNOWN: &str = "the cause of the outage is unknown";
const INTERVAL: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_secs(1);
