//! The table as openraft's state machine.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::{Stream, TryStreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::StoredMembershipOf;

use super::types::{LogId, Snapshot, SnapshotMeta, Types};
use crate::Result;
use crate::table::{Table, Tally};

pub type Raft = openraft::Raft<Types, Machine>;

/// Reads what a member has applied so far.
pub async fn tally(member: &Raft) -> Result<Tally> {
    Ok(member.with_state_machine(|machine| Box::pin(async { machine.table.tally })).await?)
}

/// The state. A clone of it builds a snapshot.
#[derive(Clone, Default)]
pub struct Machine {
    table: Table,
    applied: Option<LogId>,
    membership: StoredMembershipOf<Types>,
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Table;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(put) => self.table.put(put),
                EntryPayload::Membership(members) => {
                    self.membership = StoredMembershipOf::<Types>::new(self.applied, members);
                }
                EntryPayload::Blank => {}
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, table: Table) -> io::Result<()> {
        self.table = table;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Table;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let snapshot = Snapshot { meta, snapshot: self.table.clone() };
        let mut current = self.snapshot.lock().unwrap_or_else(PoisonError::into_inner);
        // A later snapshot may have been installed since this clone was made.
        if current.as_ref().is_none_or(|current| current.meta.last_log_id < self.applied) {
            *current = Some(snapshot.clone());
        }
        Ok(snapshot)
    }
}
