//! Keeps a node halted across restarts once a leader has contradicted its committed entries.
//!
//! The note has the node's incarnation and that leader's id. A recovery or a new directory changes the
//! incarnation, and so ends the halt.

use std::io;

use coracle::{Incarnation, NodeId, StateMachine, Ticks};
use coracle_disk::{Damage, DiskError, Files};

use crate::platform::HostNode;
use crate::storage::{Note, first_line, read_note};

/// Writes the note.
#[derive(Default)]
pub struct Contradiction {
    /// When to try next; never once it is written.
    write_at: Ticks,
}

impl Contradiction {
    /// Halts a node that has not run yet, if its directory says so.
    ///
    /// # Errors
    /// When the note cannot be read.
    pub fn open<M: StateMachine>(node: &mut HostNode<M>) -> io::Result<Self> {
        let incarnation = node.raft().member().incarnation;
        let Some(notes) = node.storage_mut().notes() else { return Ok(Self::default()) };
        let leader = contradicted_by(notes.files(), incarnation).map_err(io::Error::other)?;
        let Some(leader) = leader else { return Ok(Self::default()) };
        node.stay_contradicted(leader);
        Ok(Self { write_at: Ticks::NEVER })
    }

    /// Writes the note when the node halts, and again until that succeeds.
    pub fn update<M: StateMachine>(&mut self, node: &mut HostNode<M>, now: Ticks) {
        let Some(leader) = node.raft().contradicted_by().filter(|_| now >= self.write_at) else {
            return;
        };
        let text = format!("{}{leader}\n", first_line(node.raft().member().incarnation));
        let is_written =
            node.storage_mut().notes().is_none_or(|it| it.write_now(NOTE, Some(&text)));
        self.write_at = if is_written { Ticks::NEVER } else { now.plus(RETRY_INTERVAL) };
    }
}

/// The leader that has contradicted this incarnation, according to its directory.
///
/// # Errors
/// When the note cannot be read.
pub fn contradicted_by(
    files: &impl Files,
    incarnation: Incarnation,
) -> Result<Option<NodeId>, DiskError> {
    let file = files.path(NOTE.name);
    let text = read_note(files, NOTE).map_err(|error| DiskError::Io {
        file: file.clone(),
        doing: "read",
        error: error.into(),
    })?;
    let Some(leader) = text.as_deref().and_then(|it| it.strip_prefix(&first_line(incarnation)))
    else {
        return Ok(None);
    };
    let damaged =
        |_| DiskError::Damaged(Damage { file, offset: 0, what: "it names no leader".to_owned() });
    leader.trim().parse().map(|id| Some(NodeId(id))).map_err(damaged)
}

const RETRY_INTERVAL: Ticks = Ticks(5_000_000);
const NOTE: Note =
    Note { name: "contradicted", unwritten: "until it is, a restart could lose this node's data" };
