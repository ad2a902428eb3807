//! What a leader knows of each follower (figure 2, "volatile state on leaders").

#[cfg(feature = "alloc")]
use super::backlog::Backlog;
use super::bursts::Bursts;
use super::path_mtu::PathMtu;
use super::timer::{RetransmissionTimer, TimeoutBounds};
use super::write_delay::WriteDelay;
use crate::congestion::{Arrived, Congestion, WindowBounds};
use crate::log::{Log, Memory};
use crate::options::Timing;
use crate::raft::reads::read_index::Asked;
use crate::raft::snapshots::compaction::Wait;
use crate::raft::snapshots::send::CatchUp;
use crate::raft::storage::rollback::Suspicion;
use crate::types::{Index, Ticks};

/// Replication progress of one follower.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// `matchIndex`: its log durably matches ours up to here. Never decreases.
    pub(crate) matched: Index,
    /// `nextIndex`: the next entry to send. Always above `matched`.
    pub(crate) next: Index,
    /// The first entry that it is not believed to hold, from which sending resumes after a timeout.
    /// Above `matched`, and not above `next`.
    pub(crate) oldest_in_flight: Index,
    /// The start of the last run sent, which the next datagram may repeat.
    pub(crate) repeat_from: Index,
    /// Limits sending to one datagram at a time, until the match point is known or after a timeout.
    pub(crate) probe: Probe,
    /// Rejections of datagrams up to this number have already been handled by a resend.
    pub(crate) resent_after: u64,
    /// Where that resend started, until something is acknowledged. A second consecutive rejection
    /// waits for the timer, because the follower's log may be full.
    pub(crate) resent_from: Index,
    /// Whether a heartbeat is due.
    pub(crate) is_heartbeat_due: bool,
    /// Whether its last snapshot transfer was cut short, so that our next snapshot should wait for
    /// it.
    pub(crate) needs_wait: bool,
    /// Whether a transfer of leadership to it has failed, so that the others are tried first.
    pub(crate) has_failed_to_succeed: bool,
    pub(crate) timer: RetransmissionTimer,
    /// Limits the entries and chunks that are in the network. Other messages bypass it.
    pub(crate) congestion: Congestion,
    /// Until then every datagram repeats the previous run, because a loss was seen.
    pub(crate) lossy_until: Ticks,
    /// The last datagram before a timeout whose cause is not known yet; otherwise zero. A reply to
    /// it shows that the follower had only paused.
    pub(crate) timed_out_number: u64,
    pub(crate) write_delay: WriteDelay,
    /// When it was last heard in this term.
    pub(crate) heard_at: Ticks,
    pub(crate) bursts: Bursts,
    /// When it last accepted entries.
    pub(crate) progressed_at: Ticks,
    /// When its promise not to elect another node expires, on our clock and allowing for drift.
    pub(crate) promised_until: Ticks,
    /// A reply to this datagram or a later one confirms the read round.
    pub(crate) round_number: u64,
    /// Evidence that its storage was rolled back; all zero if there is none.
    pub(crate) suspicion: Suspicion,
    /// Whether it needs a snapshot.
    pub(crate) catch_up: CatchUp,
    /// Present while it catches up from entries that the memory had dropped.
    #[cfg(feature = "alloc")]
    pub(crate) backlog: Option<Backlog>,
    /// Whether our next snapshot waits for it.
    pub(crate) wait: Wait,
    /// Its read requests for the current round and for the next.
    pub(crate) read_in_round: Option<Asked>,
    pub(crate) read_waiting: Option<Asked>,
    /// The datagram size that its path carries.
    pub(crate) path: PathMtu,
}

/// Whether entries are pipelined or sent one datagram at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// Pipelined, up to the window.
    No,
    /// The same after a timeout. Heartbeats ask for the last entry sent, until there is progress.
    Tail,
    /// One datagram may be sent.
    Ready,
    /// The probe was sent. A reply or a timeout allows the next.
    Sent,
}

impl Progress {
    /// The initial progress, which starts sending at `next`.
    pub(crate) const fn new(next: Index, now: Ticks) -> Self {
        Self {
            matched: Index::ZERO,
            next,
            oldest_in_flight: next,
            repeat_from: next,
            probe: Probe::Ready,
            resent_after: 0,
            resent_from: Index::ZERO,
            is_heartbeat_due: false,
            needs_wait: false,
            has_failed_to_succeed: false,
            timer: RetransmissionTimer::new(),
            congestion: Congestion::NEW,
            lossy_until: Ticks(0),
            timed_out_number: 0,
            write_delay: WriteDelay::NONE,
            heard_at: now,
            bursts: Bursts::NONE,
            progressed_at: now,
            promised_until: Ticks(0),
            round_number: 0,
            suspicion: Suspicion { index: Index::ZERO, number: 0 },
            catch_up: CatchUp::Log,
            #[cfg(feature = "alloc")]
            backlog: None,
            wait: Wait::NONE,
            read_in_round: None,
            read_waiting: None,
            path: PathMtu::new(),
        }
    }

    /// Records a timeout. Datagrams up to `number` may have been lost.
    pub(crate) const fn suspect_loss(&mut self, number: u64) {
        if self.timed_out_number == 0 {
            self.timed_out_number = number;
        }
        self.write_delay.on_retransmission(number.saturating_add(1));
    }

    /// Handles an acknowledgement after a retransmission, which may show that its writes are slow.
    pub(crate) fn adapt_to_writes(&mut self, echo: u64, matched: Index, timing: &Timing) {
        if matched <= self.matched {
            return self.write_delay.on_repeated_reply(echo);
        }
        let timeout = self.timer.timeout(TimeoutBounds::new(timing, Ticks(0)));
        self.write_delay.on_progress(echo, matched.next() == self.next, timeout, timing.heartbeat);
    }

    /// Handles a reply to datagram `echo`, and returns whether it shows that a timeout was caused
    /// by loss. A follower that has received the original answers that before any retransmission.
    pub(crate) const fn confirms_loss(&mut self, echo: u64) -> bool {
        if self.timed_out_number == 0 || echo < self.timed_out_number {
            return false;
        }
        core::mem::replace(&mut self.timed_out_number, 0) != echo
    }

    /// Tells congestion control what a reply to datagram `echo` proves. A rejection proves only that
    /// one, and an acceptance all since the last resend.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn on_arrival(
        &mut self,
        echo: u64,
        is_rejected: bool,
        path: WindowBounds,
        now: Ticks,
    ) {
        let arrived = match is_rejected {
            true => Arrived::Bytes(path.datagram.into()),
            false => Arrived::After(self.resent_after.min(echo.saturating_sub(1))),
        };
        self.congestion.on_reply(echo, arrived, path, now);
    }

    /// The current bounds of its retransmission timeout.
    #[inline]
    pub(crate) fn timeout_bounds(&self, now: Ticks, bounds: TimeoutBounds) -> TimeoutBounds {
        let floor = if now < self.lossy_until { bounds.floor } else { bounds.lossless_floor };
        TimeoutBounds { floor: floor.max(self.write_delay.allowance), ..bounds }
    }

    /// Whether any entries are unacknowledged.
    pub(crate) fn has_in_flight(&self) -> bool {
        self.oldest_in_flight < self.next
    }

    #[cfg_attr(not(feature = "alloc"), expect(clippy::unused_self, reason = "it never has one"))]
    pub(crate) const fn has_backlog(&self) -> bool {
        #[cfg(feature = "alloc")]
        return self.backlog.is_some();
        #[cfg(not(feature = "alloc"))]
        false
    }

    /// The entry that a heartbeat checks for. While the last entry sent is in doubt, it is that one,
    /// so that the reply reveals a loss.
    #[inline]
    pub(crate) fn heartbeat_prev(&self) -> Index {
        let is_asked = self.is_tail_in_doubt() && self.catch_up.is_by_appends();
        if is_asked { self.matched.max(self.next.previous()) } else { self.matched }
    }

    /// Whether a large datagram's fate is unknown, or several have timed out.
    pub(crate) fn is_tail_in_doubt(&self) -> bool {
        self.path.unconfirmed != 0 || self.probe == Probe::Tail
    }

    /// The size of the entries that it was sent and has not stored, whether they are in the network
    /// or wait for its disk.
    pub(crate) fn unacknowledged_bytes<M: Memory>(&self, log: &Log<M>) -> usize {
        #[cfg(feature = "alloc")]
        if let Some(backlog) = &self.backlog {
            return backlog.unacknowledged_bytes;
        }
        log.bytes_between(self.oldest_in_flight.previous(), self.next.previous())
    }

    /// Handles an acknowledgement, and returns whether it raised `matched`.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn acknowledge(&mut self, matched: Index) -> bool {
        if matched <= self.matched {
            // If the follower had no space for a probe, the timer resends it.
            if !self.has_in_flight() {
                self.probe = Probe::No;
            }
            return false;
        }
        self.probe = Probe::No;
        self.resent_from = Index::ZERO;
        self.matched = matched;
        self.oldest_in_flight = self.oldest_in_flight.max(matched.next());
        self.next = self.next.max(matched.next());
        true
    }

    /// Whether a timeout should ask for the last entry before any is resent. Several datagrams of
    /// entries may only be waiting for the follower's disk. A heartbeat must be able to name it.
    pub(crate) fn should_ask<M: Memory>(&self, log: &Log<M>, datagram: u16) -> bool {
        let is_known = self.next > log.base().index;
        #[cfg(feature = "alloc")]
        let is_known =
            is_known || self.backlog.is_some_and(|it| it.last_sent.index.next() == self.next);
        matches!(self.probe, Probe::No | Probe::Tail)
            && is_known
            && self.unacknowledged_bytes(log) > datagram.into()
    }

    /// Handles such a timeout. The heartbeat will be datagram `number`.
    pub(crate) const fn ask_for_tail(&mut self, number: u64) {
        self.probe = Probe::Tail;
        self.is_heartbeat_due = true;
        self.write_delay.on_retransmission(number);
    }

    /// Handles a timeout: resends from `oldest_in_flight`, one datagram at a time until a reply
    /// arrives. A rejection may still be in flight if round trips vary, and remains valid.
    pub(crate) fn retransmit(&mut self) {
        self.rewind(self.oldest_in_flight, Probe::Ready, self.resent_after);
    }

    /// Resends from `from`, which must be above `matched`.
    #[inline(never)]
    pub(crate) fn rewind(&mut self, from: Index, probe: Probe, number: u64) {
        self.next = from;
        self.oldest_in_flight = from;
        self.repeat_from = from;
        self.resent_from = from;
        self.probe = probe;
        self.resent_after = number;
        #[cfg(feature = "alloc")]
        if let Some(backlog) = &mut self.backlog {
            backlog.on_rewind();
        }
    }
}
