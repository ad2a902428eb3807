//! What only coracle's own packages need. It may change in any release.

mod forward;

use rand_core::Rng;

pub use crate::__forward as forward;
#[cfg(feature = "alloc")]
pub use crate::client::{Grant, Lane};
pub use crate::configuration::encode_configuration;
pub use crate::congestion::{Arrived, Congestion, WindowBounds};
pub use crate::encode::encoded_length;
#[cfg(feature = "alloc")]
pub use crate::lanes::{LANES, SessionKind, lane_client, lane_of};
#[cfg(feature = "alloc")]
pub use crate::machine::offload::{Offload, Restorer, SnapshotKind};
pub use crate::node::CommandContent;
#[cfg(feature = "alloc")]
pub use crate::node::{LONG_LEVEL, LongReadiness, MIN_SESSIONS, Opening, session_switch};
pub use crate::raft::{Membership, NarrowPath};
pub use crate::round_trip::RoundTrip;
pub use crate::types::Nonce;
use crate::*;

/// The messages that nodes and clients exchange.
pub mod message {
    pub use crate::message::*;
}

/// Their encoding as datagrams.
pub mod wire {
    pub use crate::wire::*;
}

forward! {
    /// What a server and the simulators need from a [`Node`].
    pub trait NodeInternals[P: Platform];
    impl[P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize]
        NodeInternals<P> for Node<P, MEMBERS, SESSIONS, PENDING> {
        #[cfg(feature = "alloc")]
        fn allow_wide_sessions(self: &mut Self);
        #[cfg(feature = "alloc")]
        fn approve_recruit(self: &mut Self, recruit: Option<MemberId>);
        #[cfg(feature = "alloc")]
        fn await_commits(self: &mut Self);
        fn can_decode(machine: &P::Machine, entry: &Entry<'_>) -> bool;
        fn challenge(self: &mut Self, id: NodeId, buffer: &mut [u8]) -> Option<usize>;
        #[cfg(feature = "alloc")]
        fn compact_now(self: &mut Self) -> bool;
        fn confirm_members(self: &mut Self, members: &[Member], address: &Address, waits: bool) -> Membership;
        fn fit(self: &mut Self, small: SmallMembers) -> bool;
        fn found_alone_with(self: &mut Self, scatters: bool) -> Result<EntryId, FoundAloneError>;
        fn transfer_urgently(self: &mut Self, to: Option<NodeId>) -> Result<NodeId, TransferError>;
        #[cfg(feature = "alloc")]
        fn has_backlog(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn has_deferred(self: &Self, client: ClientId) -> bool;
        #[cfg(feature = "alloc")]
        fn has_proposed(self: &Self, session: SessionId, sequence: u64) -> bool;
        #[cfg(feature = "alloc")]
        fn has_session(self: &Self, session: SessionId) -> bool;
        fn has_unstored_commit(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn has_wide_sessions(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn is_state_away(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn keep_responses(self: &mut Self);
        fn limit_snapshot_delay(self: &mut Self, longest: Ticks);
        #[cfg(feature = "alloc")]
        fn long_readiness(self: &mut Self) -> LongReadiness;
        #[cfg(feature = "alloc")]
        fn machine_mut(self: &mut Self) -> &mut P::Machine;
        fn nominate(self: &mut Self, to: NodeId) -> Result<(), TransferError>;
        #[cfg(feature = "alloc")]
        fn note_machine_lag(self: &mut Self);
        #[cfg(feature = "alloc")]
        fn parts_proposed(self: &Self) -> u64;
        #[cfg(feature = "alloc")]
        fn pause_applying(self: &mut Self, is_paused: bool);
        fn pending_count(self: &Self) -> usize;
        #[cfg(feature = "alloc")]
        fn propose_parts(self: &mut Self) -> bool;
        #[cfg(feature = "alloc")]
        fn repeat_command(self: &mut Self, from: P::Address, request: &ClientRequest<'_>) -> bool;
        fn repeat_transfer(self: &mut Self);
        fn replay_loaded(self: &mut Self) -> Result<(), RecoverError>;
        fn report_date(self: &mut Self, seconds: u64);
        #[cfg(feature = "alloc")]
        fn report_machine(self: &mut Self, diverged_from: Option<NodeId>, has_bad_snapshot: bool);
        #[cfg(feature = "alloc")]
        fn report_outsiders(self: &mut Self, outsiders: Outsiders);
        fn report_snapshot_progress(self: &mut Self);
        fn report_stale(self: &mut Self, stale: StaleCredentials);
        fn report_witness(self: &mut Self, witness: MemberId, seen: EntryId);
        #[cfg(feature = "alloc")]
        fn resume_snapshot(self: &mut Self, is_due: bool);
        fn session_count(self: &Self) -> usize;
        #[cfg(feature = "alloc")]
        fn session_limit(self: &Self) -> Option<usize>;
        #[cfg(feature = "alloc")]
        fn short_command_limit(self: &Self) -> usize;
        fn store_commit(self: &mut Self);
        fn withhold_promises(self: &mut Self);
        #[cfg(feature = "alloc")]
        fn write_rejection(self: &mut Self, buffer: &mut [u8]) -> Option<usize>;
    }
}

forward! {
    /// What they need from a [`Raft`].
    pub trait RaftInternals[const N: usize];
    impl[M: Memory, R: Rng, S: Seal, const N: usize] RaftInternals<N> for Raft<M, R, S, N> {
        fn applied_configuration(self: &Self) -> Configuration<N>;
        fn broadcast_time(self: &Self) -> Ticks;
        fn burst_allowance(self: &Self) -> Ticks;
        fn challenge(self: &mut Self, id: NodeId, buffer: &mut [u8]) -> Option<usize>;
        fn election_timer(self: &Self) -> Option<(Ticks, Ticks)>;
        fn fingerprint(self: &Self) -> u64;
        fn forgetful(self: &Self) -> impl Iterator<Item = MemberId> + '_;
        fn has_enough_to_drop(self: &Self) -> bool;
        fn has_failed_to_succeed(self: &Self, id: NodeId) -> bool;
        fn is_changing(self: &Self) -> bool;
        fn is_expected(self: &Self) -> bool;
        fn is_far_behind(self: &Self) -> bool;
        fn is_first_start(self: &Self) -> bool;
        fn is_hopeless(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn is_installing(self: &Self) -> bool;
        fn is_receiving_snapshot(self: &Self) -> bool;
        fn is_restoring(self: &Self) -> bool;
        fn is_sending_snapshot(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn is_snapshot_needed_by_follower(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn is_transfer_advancing(self: &Self) -> bool;
        fn is_unlisted(self: &Self) -> bool;
        fn is_write_next(self: &Self) -> bool;
        fn kept_snapshot(self: &Self) -> Option<SnapshotName>;
        fn lacks_storage(self: &Self) -> bool;
        fn may_found_alone(self: &Self, epoch: Epoch) -> Result<(), FoundAloneError>;
        fn narrow_paths(self: &Self) -> impl Iterator<Item = NarrowPath> + '_;
        fn round_trip_time(self: &Self) -> Ticks;
        fn set_room(self: &mut Self, bytes: usize);
        fn situation(self: &Self) -> Situation;
        fn storage_latency(self: &Self) -> Ticks;
    }
}

forward! {
    /// What they need from a [`Client`].
    pub trait ClientInternals[A];
    impl[A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize]
        ClientInternals<A> for Client<A, S, R, SERVERS, BYTES> {
        fn admin_in_term(self: &mut Self, server: Option<usize>, admin: Admin, term: Term) -> Result<(), StartError>;
        #[cfg(feature = "alloc")]
        fn close(self: &mut Self, buffer: &mut [u8]) -> Option<(A, usize)>;
        #[cfg(feature = "alloc")]
        fn count_sent(self: &mut Self, copies: u64);
        #[cfg(feature = "alloc")]
        fn enter_lane(self: &mut Self, grant: Grant, lane: Lane);
        #[cfg(feature = "alloc")]
        fn expect_short_response(self: &mut Self);
        #[cfg(feature = "alloc")]
        fn grant(self: &Self) -> Option<Grant>;
        #[cfg(feature = "alloc")]
        fn is_finished(self: &Self) -> bool;
        #[cfg(feature = "alloc")]
        fn last_number(self: &Self) -> u64;
        #[cfg(feature = "alloc")]
        fn open(self: &mut Self, kind: SessionKind) -> Result<(), StartError>;
        fn command_id(self: &Self) -> Option<(SessionId, u64)>;
        fn command_with(self: &mut Self, write: impl FnOnce(&mut [u8]) -> Option<usize>) -> Result<(), StartError>;
        fn open_without_copies(self: &mut Self);
        fn query_with(self: &mut Self, write: impl FnOnce(&mut [u8]) -> Option<usize>) -> Result<(), StartError>;
        fn session_epoch(self: &Self) -> Option<Epoch>;
    }
}

forward! {
    /// The wire form of a [`Status`].
    pub trait StatusInternals[];
    impl[] StatusInternals for Status {
        fn decode(bytes: &[u8]) -> Option<Self>;
        fn payload(self: &Self, with_details: bool) -> impl serde::Serialize;
    }
}

forward! {
    /// Lets `coracle-flash` do without a table of its own.
    pub trait ChecksumInternals[];
    impl[] ChecksumInternals for Checksum {
        fn extend(sum: u32, bytes: &[u8]) -> u32;
    }
}
