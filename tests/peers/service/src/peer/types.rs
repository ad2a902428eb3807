//! The types that openraft is built with.

use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, VoteOf};
use serde::{Deserialize, Serialize};

use crate::table::{Put, Table};

openraft::declare_raft_types!(
    /// With one leader in each term, an entry's id is only its term and index.
    pub Types: D = Put, R = (), NodeId = u32, Node = Node, LeaderId = LeaderId<u64, u32>,
);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub address: String,
}

pub type Entry = EntryOf<Types>;
pub type LogId = LogIdOf<Types>;
pub type Snapshot = SnapshotOf<Types, Table>;
pub type SnapshotMeta = SnapshotMetaOf<Types>;
pub type Vote = VoteOf<Types>;
