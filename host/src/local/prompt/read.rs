//! The prompt's reads, from the cluster or from one node.

use coracle::NodeId;
use coracle_machines::store::{Answer, Query};
use coracle_server::Session;
use coracle_server::internal::SessionInternals;

use crate::client::item_line;
use crate::local::cluster::refused;
use crate::text::commands::{decode, printable, value};

/// What to show.
#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    /// The integer.
    Integer,
    /// A key's value.
    Value {
        /// The key, without its quotes.
        key: String,
        /// The query that reads it.
        query: Query,
    },
    /// The keys that begin with this prefix.
    List(String),
}

/// A read that has failed.
struct ReadError {
    message: String,
    has_timed_out: bool,
}

impl Read {
    /// Reads from any of the session's nodes.
    pub fn run(&self, session: &mut Session) -> Result<String, String> {
        self.ask(session).map_err(|error| error.message)
    }

    /// Reads through a session that has only this node. A session explains a timeout by the state
    /// of the whole cluster, which may be fine, so this asks the node instead.
    pub fn run_on(&self, id: NodeId, session: &mut Session) -> Result<String, String> {
        let cannot = |why: &str| refused(format_args!("node {id} cannot answer: {why}"));
        let leader = |session: &mut Session| {
            let status = session.status(0).map_err(|failure| cannot(&failure.why()))?;
            if status.is_witness {
                return Err(cannot("it is a witness, and has no data"));
            }
            status.leader.ok_or_else(|| cannot("it knows no leader, so its data may be stale"))
        };
        leader(session)?;
        match self.ask(session) {
            Ok(answer) => {
                let separator = if answer.contains('\n') { '\n' } else { ' ' };
                Ok(format!("answered by node {id}:{separator}{answer}"))
            }
            Err(ReadError { message, has_timed_out: false }) => Err(message),
            Err(ReadError { has_timed_out: true, .. }) => Err(match leader(session)? {
                leader if leader == id => cannot("no majority confirms that it still leads"),
                leader => cannot(&format!("node {leader} does not confirm that it is up to date")),
            }),
        }
    }

    fn ask(&self, session: &mut Session) -> Result<String, ReadError> {
        let answer = match self {
            Self::Integer => session
                .query(&<Query>::Integer, |answer| Some(value(&decode(answer)?)?.to_string())),
            Self::Value { key, query } => {
                session.query(query, |answer| format_value(key, &decode(answer)?))
            }
            Self::List(prefix) => return list(session, prefix),
        };
        answer.map_err(|failure| ReadError::new(&failure, session))
    }
}

impl ReadError {
    fn new(error: &impl ToString, session: &Session) -> Self {
        Self { message: error.to_string(), has_timed_out: session.cause().is_some() }
    }
}

fn list(session: &Session, prefix: &str) -> Result<String, ReadError> {
    // It inherits the time limits, which suit the pace.
    let session = session
        .with_servers(session.servers())
        .map_err(|error| ReadError { message: super::no_socket(error), has_timed_out: false })?;
    let mut client = coracle_store::Client::new(session);
    let listing = client.outline(prefix, |_| ());
    let listing = listing.map_err(|error| ReadError::new(&error, client.session()))?;
    let lines: Vec<String> = listing.items.iter().map(item_line).collect();
    Ok(if lines.is_empty() { "no keys".to_owned() } else { lines.join("\n") })
}

fn format_value(key: &str, answer: &Answer<'_>) -> Option<String> {
    match answer {
        Answer::Value(Some(value)) => {
            Some(format!("{} = {}", printable(key.as_bytes()), printable(value)))
        }
        Answer::Value(None) => Some(format!("{} is not set", printable(key.as_bytes()))),
        _ => None,
    }
}
