//! Prepares the directory of a node that is a voter from its start.
//!
//! Elsewhere a leader admits each late node, because a blank one may have lost its disk. A script
//! may start a node and cut the leader off in the same moment, and still count on that node's
//! vote. The broker starts each node only once, so all can derive the same first entry instead.

use std::io;
use std::path::Path;

use coracle::internal::encode_configuration;
use coracle::{
    HardState, Incarnation, Index, LogSize, Member, MemberId, Members, NodeId, Sizes, Term,
    encode_members,
};
use coracle_disk::{Batch, Directory, Identity, Medium, Options};
use coracle_server::internal::address::encode;
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::internal::{CLUSTER, Roster};

/// Writes the first entry and the hard state into an empty directory.
///
/// # Errors
/// If the directory cannot be written.
pub fn found(path: &Path, roster: &Roster) -> io::Result<()> {
    let mut space = [0; DATAGRAM_BYTES as usize];
    let length = encode_members(&voters(roster), &mut space);
    let members = length.and_then(|length| Members::parse(space.get(..length)?));
    let too_many = || io::Error::other("there are too many nodes");
    let members = members.ok_or_else(too_many)?;
    let hard = HardState {
        incarnation: member(roster.id).incarnation,
        epoch: members.epoch(CLUSTER),
        term: FIRST_TERM,
        ..HardState::default()
    };
    let mut entry = vec![0; DATAGRAM_BYTES.into()];
    let length = encode_configuration(FIRST_TERM, members, &mut entry).ok_or_else(too_many)?;
    entry.truncate(length);

    let salt = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let options = Options::new(DATAGRAM_BYTES, salt);
    let write = || {
        let identity = Identity::new(CLUSTER, roster.id);
        let (mut medium, _) = Medium::open(Directory::take(path)?, identity, options)?;
        medium.write(&Batch { hard: Some(hard), runs: vec![(Index(1), entry)] })?;
        medium.settle()
    };
    write().map_err(io::Error::other)
}

/// All nodes, by ascending id.
fn voters(roster: &Roster) -> Vec<Member> {
    let sizes = Sizes { datagram: DATAGRAM_BYTES, log: LogSize::new(LOG_BYTES, LOG_ENTRIES) };
    let others = roster.others.iter().filter_map(|peer| Some((peer.id, peer.address?)));
    let voter = |(id, at)| Member { address: encode(at), ..Member::voter(member(id), sizes) };
    let mut voters: Vec<Member> = others.chain([(roster.id, roster.listen)]).map(voter).collect();
    voters.sort_unstable_by_key(|voter| voter.member.id);
    voters
}

fn member(id: NodeId) -> MemberId {
    MemberId { id, incarnation: Incarnation(id.0.into()) }
}

/// The size of each node's log, which the first entry states.
pub const LOG_BYTES: usize = 16 << 20;
/// The size of each node's log in entries.
pub const LOG_ENTRIES: usize = 1 << 19;
const FIRST_TERM: Term = Term(1);
