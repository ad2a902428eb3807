//! What a replica needs from a state that is not in memory. `database` implements it.

use std::path::Path;

use coracle::internal::SnapshotKind;
use coracle::{DatabaseAlarms, EntryId, Incarnation, Index, LogSize, Source, Ticks};
use coracle_disk::Later;

use super::envelope::Reply;
use super::run::Run;
use crate::guards::probe::{Contents, Digest};
use crate::storage::HostStorage;
use crate::worker::Stored;

/// A job's work on the database.
pub type Task = Box<dyn FnOnce(&mut Run<'_>) -> Result<(), String> + Send>;

/// Each error says why the member must stop.
pub trait Backend: Send {
    fn open(&mut self, directory: Option<&Path>, stored: Stored<'_>) -> Result<(), String>;

    /// Reads its part of the stored snapshot, at a start.
    fn restore(&mut self, source: &mut dyn Source) -> Result<(), String>;

    /// The response to a command that it had executed before the start.
    fn stored_response(&mut self, entry: EntryId) -> Result<Option<Reply>, String>;

    /// Ends the start.
    fn resume(&mut self, owner: Incarnation) -> Result<(), String>;

    /// Reads the start of its part of a leader's snapshot.
    fn begin_import(&mut self, source: &mut dyn Source) -> Result<(), String>;

    fn is_importing(&self) -> bool;

    /// The import that is due, now that the snapshot up to `last` is in the storage.
    fn import(
        &mut self,
        owner: Incarnation,
        last: Index,
        storage: &HostStorage,
    ) -> Result<Task, String>;

    /// Whether it wants a transaction even without commands.
    fn wants_transaction(&self) -> bool;

    fn transaction(&mut self, owner: Incarnation, must_sync: bool) -> Task;

    /// Learns that its last task has succeeded, after this time.
    fn on_finished(&mut self, took: Ticks);

    /// The digest of the commands in all finished tasks.
    fn digest(&self) -> Digest;

    /// Learns whether that digest differs from the leader's or, on a leader, that it agrees.
    fn on_compared(&mut self, differs: bool);

    /// Learns of a [`COMPARE`] marker, before any later command.
    fn on_marker(&mut self, index: Index);

    /// The entry after which no command may run until a [maintenance task](Self::maintenance_task)
    /// has.
    fn pauses_at(&self) -> Option<Index>;

    /// A task without commands, if one is due. It learns whether the commands have reached its pause.
    fn maintenance_task(&mut self, is_at_pause: bool) -> Option<Task>;

    /// The hash of its contents at this marker, if it takes one. `common` is what they should be.
    fn contents(&mut self, index: Index, common: Option<u64>) -> Option<Contents>;

    fn tell_time(&mut self, now: Ticks);

    fn alarms(&self) -> DatabaseAlarms;

    /// Whether it would propose this command as leader.
    fn has_space_for(&self, command: &[u8]) -> bool;

    /// Whether no transaction can run until a maintenance task has found space.
    fn is_blocked(&self) -> bool;

    /// Whether a follower has kept asking for exports since the last call.
    fn take_rejected_export(&mut self) -> bool;

    fn is_checkpoint_due(&mut self, position: &Position) -> bool;

    /// See [`StateMachine::prepare_snapshot`](coracle::StateMachine::prepare_snapshot). It can be
    /// ready only if it `is_at_rest`.
    fn prepare_snapshot(&mut self, is_for_follower: bool, is_at_rest: bool)
    -> Option<SnapshotKind>;

    /// Writes its part of a snapshot.
    fn snapshot(&self) -> Later;

    fn on_snapshot(&mut self, stored: Option<Index>);
}

/// The shape in the verdict that asks each member for the hash of its contents.
pub const COMPARE: u64 = u64::from_le_bytes(*b"contents");

/// The inputs of the decision to take a checkpoint.
pub struct Position {
    pub now: Ticks,
    pub applied: Index,
    pub log: LogSize,
    /// Whether the log in memory can drop entries without a checkpoint.
    pub is_log_long: bool,
    /// Whether the stored snapshot is being sent, and whether a follower accepts its chunks.
    pub is_sending: bool,
    pub is_advancing: bool,
    /// The chunks of snapshots that it has sent since its start.
    pub chunks_sent: u32,
    /// The chunks that would give each member the stored snapshot once.
    pub chunks_for_all: u64,
}
