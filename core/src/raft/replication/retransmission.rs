//! Heartbeats (section 5.2), and the retransmission of appends that were not acknowledged.
//!
//! The paper retries an RPC until it is answered. Here each follower has a timer, set from its
//! measured round trip as in TCP. When it expires, the unacknowledged entries are resent if they fit
//! one datagram. Otherwise a heartbeat asks where the follower's log ends.

use rand_core::Rng;

use super::progress::Probe;
use super::timer::TimeoutBounds;
use crate::log::Memory;
use crate::peer_set::PeerSet;
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::status::count;
use crate::types::Ticks;

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Queues due heartbeats and retransmissions.
    pub(in crate::raft) fn on_replication_timer(&mut self) {
        let now = self.now;
        let heartbeat = self.options.timing.heartbeat;
        let bounds = self.timeout_bounds();
        let Role::Leader(leader) = &mut self.role else { return };
        let is_heartbeat = now >= leader.heartbeat_at;
        let previous_heartbeat = leader.heartbeat_at.since(heartbeat);
        if is_heartbeat {
            leader.chunks_left = self.options.snapshot_chunks;
            leader.heartbeat_at = now.plus(heartbeat);
            count(&mut self.counters.heartbeats);
            if let Some(slowest) = leader.slowest_round_trip() {
                self.latency.on_heartbeat(slowest);
            }
        }
        let is_round = leader.read_round.is_some();
        let peers = leader.progress.iter_mut().zip(&self.links).enumerate();
        let followers = self.followers;
        let mut narrowed = PeerSet::EMPTY;
        for (peer, (progress, link)) in peers.filter(|(peer, _)| followers.contains(*peer)) {
            if is_heartbeat {
                progress.is_heartbeat_due = true;
                progress.bursts.on_heartbeat(progress.heard_at >= previous_heartbeat);
                progress.write_delay.on_heartbeat();
                if matches!(progress.catch_up, CatchUp::Log) {
                    progress.timer.shorten(now, progress.timeout_bounds(now, bounds));
                }
                self.pending_sends.insert(peer);
                let full = link.sizes.datagram.min(self.options.datagram);
                if progress.path.on_heartbeat(full, progress.catch_up.loss_tolerance()) {
                    narrowed.insert(peer);
                }
            }
            if now < progress.timer.at() {
                continue;
            }

            // This follower's retransmission timer has expired.
            progress.timer.stop();
            progress.timer.back_off();
            self.pending_sends.insert(peer);
            if !link.sizes.is_witness() && progress.should_ask(&self.log, link.sizes.datagram) {
                progress.ask_for_tail(link.number.saturating_add(1));
                continue;
            }
            if let CatchUp::Snapshot(chunks) = &mut progress.catch_up {
                count(&mut self.counters.retransmissions);
                chunks.on_timeout(link.number);
                self.pending_chunks.insert(peer);
            } else {
                progress.path.on_timeout();
            }

            if progress.has_in_flight() {
                count(&mut self.counters.retransmissions);
                progress.suspect_loss(link.number);
                progress.retransmit();
            } else if progress.probe == Probe::Sent {
                progress.probe = Probe::Ready;
            }
            progress.is_heartbeat_due |=
                is_round || !progress.has_in_flight() || progress.path.is_suspected();
        }
        while let Some(peer) = narrowed.first() {
            narrowed.remove(peer);
            self.send_smaller(peer);
        }
        // The extensions do their periodic work with each heartbeat.
        if is_heartbeat {
            self.ask_for_promises();
            self.drop_removed_followers();
            self.repeat_timeout_now();
            self.mark_unavailable_servers();
            self.advance_configuration();
            self.check_storage_health();
        }
    }

    /// The bounds of the retransmission timeout for appends and chunks.
    pub(in crate::raft) fn timeout_bounds(&self) -> TimeoutBounds {
        TimeoutBounds::new(&self.options.timing, self.latency.round_trip())
    }
}

/// Until when datagrams repeat the previous run, after a loss at `now`.
pub(super) fn lossy_until(now: Ticks, heartbeat: Ticks, round_trip: Ticks) -> Ticks {
    now.plus(heartbeat.times(LOSSY_HEARTBEATS).max(round_trip.times(LOSSY_ROUND_TRIPS)))
}

/// After a loss, each datagram repeats the previous run for this many heartbeats or round
/// trips, whichever is longer.
const LOSSY_HEARTBEATS: u64 = 20;
const LOSSY_ROUND_TRIPS: u64 = 4;
