//! What a witness's directory holds.

use std::fmt;
use std::path::Path;

use coracle_disk::internal::{Ballot, ReadOnly};
use serde::Serialize;

use super::{Candidate, explain};

/// The contents of a witness's directory, in display order.
#[derive(Serialize)]
pub struct WitnessReport {
    directory: String,
    witness: bool,
    id: u32,
    incarnation: String,
    cluster: String,
    epoch: Option<String>,
    term: u64,
    vote: Option<Candidate>,
    /// Whether a copy must be written again.
    state_repaired: bool,
    /// The last entry that a leader has shown it; zeros if the servers have always formed a
    /// majority.
    seen: Seen,
}

#[derive(Serialize)]
struct Seen {
    index: u64,
    term: u64,
}

/// Reads the directory without changing it. Returns `None` if it is not a witness's.
///
/// # Errors
/// Why no witness could start from it.
pub fn look(path: &Path) -> Result<Option<WitnessReport>, String> {
    let files = ReadOnly::look(path).map_err(|error| explain(&error))?;
    let ballot = Ballot::read(&files).map_err(|error| explain(&error))?;
    let Some(ballot) = ballot else { return Ok(None) };
    let Ballot { identity, hard, seen, is_repaired, .. } = ballot;
    Ok(Some(WitnessReport {
        directory: path.display().to_string(),
        witness: true,
        id: identity.id.0,
        incarnation: hard.incarnation.to_string(),
        cluster: format!("{:016x}", identity.cluster.0),
        epoch: (hard.epoch.0 != 0).then(|| hard.epoch.to_string()),
        term: hard.term.0,
        vote: hard.vote.map(Candidate::from),
        state_repaired: is_repaired,
        seen: Seen { index: seen.index.0, term: seen.term.0 },
    }))
}

impl fmt::Display for WitnessReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { directory, id, incarnation, cluster, term, seen, .. } = self;
        writeln!(f, "directory     {directory}")?;
        writeln!(
            f,
            "node          {id}, incarnation {incarnation}, a witness: it votes, and holds no data"
        )?;
        writeln!(f, "cluster       {cluster}")?;
        writeln!(f, "epoch         {}", self.epoch.as_deref().unwrap_or("none yet"))?;
        writeln!(f, "term          {term}")?;
        super::write_vote(self.vote.as_ref(), f)?;
        super::write_copies(self.state_repaired, f)?;
        match seen {
            Seen { index: 0, .. } => {
                write!(f, "seen          no entry: its word was not needed yet")
            }
            Seen { index, term } => write!(f, "seen          index {index} of term {term}"),
        }
    }
}
