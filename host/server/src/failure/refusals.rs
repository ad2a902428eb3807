//! Explains why a node refuses an operator's request.

use coracle::{ChangeError, FoundAloneError, NodeId, TransferError};

/// Whether an earlier copy of the request may have caused this refusal.
pub const fn may_follow_success(error: ChangeError) -> bool {
    matches!(error, ChangeError::InProgress | ChangeError::AlreadyMember | ChangeError::NothingToDo)
}

/// Explains a refused change of the members.
pub fn change_error(error: ChangeError) -> String {
    match error {
        ChangeError::NotLeader(leader) => not_leader(leader),
        ChangeError::NotReady => {
            "the leader is not ready for changes: if it has the alarm bad_snapshot, end that first"
                .to_owned()
        }
        ChangeError::InProgress => "another change of the members is in progress".to_owned(),
        ChangeError::AlreadyMember => "the node is a member already".to_owned(),
        ChangeError::UnknownMember => "no member has this id".to_owned(),
        ChangeError::NothingToDo => "the member already has this role".to_owned(),
        ChangeError::LastVoter => "the cluster would have no voter left".to_owned(),
        ChangeError::TooManyMembers { capacity } => {
            format!("the cluster has room for {capacity} members, and is full")
        }
        ChangeError::DatagramTooSmall { least } => {
            format!("the node must take datagrams of at least {least} bytes")
        }
        ChangeError::FixedVoters => "a cluster that stores nothing keeps the voters it was formed \
            with, since a restarted node could not know of others; only learners can be added and \
            removed"
            .to_owned(),
        ChangeError::LogFull => {
            "the leader's log is full, or its entries do not fit the log of the new voter"
                .to_owned()
        }
        ChangeError::Failed => "the leader has failed".to_owned(),
        ChangeError::TooManyWitnesses => {
            "witnesses would be a majority of the voters, and they hold no data: add a server first"
                .to_owned()
        }
        ChangeError::Unconfirmed(id) => format!(
            "node {id} has not confirmed that it supports wide sessions: it is down, is a board, \
             or runs an earlier version"
        ),
        other => format!("{other:?}"),
    }
}

/// Explains why a node refuses to found a cluster alone.
pub fn found_error(error: FoundAloneError) -> String {
    match error {
        FoundAloneError::OtherEpoch(epoch) => format!("the node is in epoch {epoch} now"),
        FoundAloneError::Blank => "the node holds no data".to_owned(),
        FoundAloneError::HasLeader(None) => "the node has just heard a leader".to_owned(),
        FoundAloneError::HasLeader(Some(leader)) => {
            format!(
                "node {leader} leads, or did so a moment ago; a cluster with a leader needs no recovery"
            )
        }
        FoundAloneError::HasQuorum => {
            "a majority of the voters answers; if they elect no leader, see `coracle health`"
                .to_owned()
        }
        FoundAloneError::TooEarly => {
            "the node is still waiting for answers of the other members".to_owned()
        }
        FoundAloneError::Stored => {
            "the node stores its state: stop it, and run `coracle recover` on \
            its data directory"
                .to_owned()
        }
        FoundAloneError::NotAllowed => "the node does not allow it".to_owned(),
        FoundAloneError::NoRoom => "there is no room for a snapshot".to_owned(),
        FoundAloneError::Exhausted => "the terms or indices are used up".to_owned(),
        FoundAloneError::Failed => "the node has failed".to_owned(),
        FoundAloneError::OtherTerm(_) => "others have elected a leader meanwhile".to_owned(),
        other => other.to_string(),
    }
}

/// Explains a refused transfer.
pub fn transfer_error(error: TransferError) -> String {
    match error {
        // Followers redirect instead, so this comes from the leader of a later term.
        TransferError::NotLeader(Some(id)) => {
            format!("leadership has passed to node {id} meanwhile")
        }
        TransferError::NotLeader(None) => not_leader(None),
        TransferError::InProgress => {
            "a transfer or a change of the members is in progress".to_owned()
        }
        TransferError::UnknownMember => "no member has this id".to_owned(),
        TransferError::NotAVoter => "the node is a learner, and cannot lead".to_owned(),
        TransferError::Unreachable => "no such voter is both reachable and up to date".to_owned(),
        TransferError::Failed => "the leader has failed".to_owned(),
        TransferError::Witness => {
            "the node is a witness, which has no data to lead with".to_owned()
        }
        other => format!("{other:?}"),
    }
}

fn not_leader(leader: Option<NodeId>) -> String {
    leader.map_or_else(
        || "no leader is known".to_owned(),
        |leader| format!("the node that was asked does not lead; node {leader} does"),
    )
}
