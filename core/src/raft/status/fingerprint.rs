//! A hash of all state that determines a node's behaviour. Model checkers use it to compare states:
//! two nodes with the same fingerprint behave alike.

use rand_core::Rng;

use crate::hash::Hash;
use crate::log::Memory;
use crate::raft::Raft;
use crate::raft::invariant::Fault;
use crate::raft::link::Link;
use crate::raft::replication::progress::Progress;
use crate::raft::role::Role;
use crate::raft::snapshots::compaction::Wait;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::types::{MemberId, Ticks};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// A hash of the protocol state, identical on every platform.
    ///
    /// Times are relative to now, and expired deadlines count as now. Counters, round-trip
    /// estimates and the random generator are excluded.
    #[must_use]
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hash = Hash::new(u64::from(self.options.id.0));
        hash.add(self.hard.incarnation.0);
        hash.add(self.hard.epoch.0);
        hash.add(self.hard.term.0);
        hash.add(self.hard.commit.0);
        add_member(&mut hash, self.hard.vote.unwrap_or_default());
        for id in [self.log.base(), self.log.last()] {
            hash.add(id.term.0);
            hash.add(id.index.0);
        }
        for run in self.log.slices(self.log.first()) {
            hash.add_bytes(run);
        }
        for index in [self.commit, self.applied, self.replicated_on_all] {
            hash.add(index.0);
        }
        self.durability.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        self.storage_health.fingerprint_words(self.now).into_iter().for_each(|word| hash.add(word));
        hash.add(u64::from(self.log.was_full()));
        hash.add(self.process_nonce.0);
        hash.add(self.replay_end.0);
        hash.add(self.configuration.index.0);
        hash.add(u64::from(self.pending_sends.bits()));
        hash.add(u64::from(self.pending_replies.bits()));
        hash.add(u64::from(self.pending_chunks.bits()));
        self.add_time(&mut hash, self.refuse_votes_until);
        hash.add(self.pre_vote_term.0);
        self.own_membership.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        hash.add(self.is_contradicted.into());
        add_member(&mut hash, self.term_leader.unwrap_or_default());
        hash.add(self.base_configuration.index.0);
        hash.add(self.snapshot.map_or(0, |name| name.last.index.0));
        let saving = self
            .saving
            .map_or([0; 2], |saving| [saving.applied.index, saving.base].map(|index| index.0));
        saving.into_iter().for_each(|word| hash.add(word));
        let incoming = self.incoming.map_or([0; 8], |incoming| incoming.fingerprint_words());
        incoming.into_iter().for_each(|word| hash.add(word));
        self.links.iter().for_each(|link| self.add_link(&mut hash, link));
        self.reads.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        self.add_time(&mut hash, self.reads.resend_at());
        self.inquiry.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        self.add_role(&mut hash);
        #[cfg(feature = "alloc")]
        self.add_host_reports(&mut hash);
        hash.add(match self.fault {
            Fault::None => 0,
            Fault::Found(_) => 1,
            Fault::Reported(_) => 2,
        });
        hash.value()
    }

    /// Hashes what only a host tells a node. Until it does, the hash equals that on a board.
    #[cfg(feature = "alloc")]
    fn add_host_reports(&self, hash: &mut Hash) {
        let Self { floor, has_checkpoints, is_machine_behind, approval, .. } = *self;
        let flags = [floor.is_some(), has_checkpoints, is_machine_behind, approval.is_some()];
        if flags.contains(&true) {
            flags.into_iter().for_each(|flag| hash.add(flag.into()));
            let floor = floor.unwrap_or_default();
            hash.add(floor.term.0);
            hash.add(floor.index.0);
            add_member(hash, approval.flatten().unwrap_or_default());
        }
    }

    fn add_role(&self, hash: &mut Hash) {
        match &self.role {
            Role::Blank(formation) => {
                hash.add(1);
                formation.fingerprint_words().for_each(|word| hash.add(word));
                self.add_time(hash, formation.resend_at);
                self.add_time(hash, formation.round_ends);
                if self.now < formation.awaited.1 {
                    hash.add(u64::from(formation.awaited.0.0));
                    self.add_time(hash, formation.awaited.1);
                }
                self.add_time(hash, self.forms_at());
            }
            Role::Follower(follower) => {
                hash.add(2);
                add_place(hash, follower.leader);
                hash.add(follower.matched.0);
                hash.add(follower.newest_append);
                hash.add(follower.leader_commit.0);
                hash.add(follower.promise.is_some().into());
                self.add_time(hash, self.election_at(follower));
            }
            Role::PreCandidate(campaign) | Role::Candidate(campaign) => {
                hash.add(if matches!(self.role, Role::Candidate(_)) { 4 } else { 3 });
                hash.add(u64::from(campaign.granted.bits()));
                hash.add(u64::from(campaign.answered.bits()));
                hash.add(campaign.asked.bits().into());
                hash.add(campaign.is_retry.into());
                hash.add(u64::from(campaign.lenders.bits()));
                hash.add(u64::from(campaign.is_transfer));
                campaign
                    .round
                    .fingerprint_words(self.now)
                    .into_iter()
                    .for_each(|word| hash.add(word));
                self.add_time(hash, campaign.resend_at);
                self.add_time(hash, campaign.ends_at(self.election_timeout));
            }
            Role::Leader(leader) => {
                hash.add(5);
                hash.add(leader.term_start.0);
                hash.add(self.succession_time(Ticks(0)).0);
                hash.add(self.snapshot_time().0);
                hash.add(u64::from(leader.unavailable.bits()));
                hash.add(u64::from(leader.chunks_left) | u64::from(leader.chunk_turn) << 16);
                hash.add(u64::from(leader.may_lease));
                hash.add(leader.promise_requests.bits().into());
                if let Some(question) = leader.challenge {
                    question.fingerprint_words().into_iter().for_each(|word| hash.add(word));
                    self.add_time(hash, question.again_at);
                }
                let transfer = leader.transfer;
                add_place(hash, transfer.map(|transfer| transfer.peer));
                self.add_time(hash, transfer.map_or(Ticks::NEVER, |transfer| transfer.ends_at));
                self.add_time(hash, leader.heartbeat_at);
                self.add_time(hash, leader.check_quorum_at);
                hash.add(leader.read_round.is_some().into());
                let round = leader.read_round.unwrap_or_default();
                hash.add(round.confirmed.bits().into());
                hash.add(round.index.0);
                leader.progress.iter().for_each(|progress| self.add_progress(hash, progress));
            }
        }
    }

    fn add_progress(&self, hash: &mut Hash, progress: &Progress) {
        let Progress {
            matched,
            next,
            oldest_in_flight,
            repeat_from,
            probe,
            resent_after,
            resent_from,
            is_heartbeat_due,
            catch_up,
            ..
        } = progress;
        let numbers = [
            *resent_after,
            progress.round_number,
            progress.suspicion.number,
            progress.suspicion.index.0,
        ];
        let indices =
            [matched, next, oldest_in_flight, repeat_from, resent_from].map(|index| index.0);
        for word in indices.into_iter().chain(numbers) {
            hash.add(word);
        }
        hash.add(match probe {
            crate::raft::replication::progress::Probe::No => 0,
            crate::raft::replication::progress::Probe::Ready => 1,
            crate::raft::replication::progress::Probe::Sent => 2,
            crate::raft::replication::progress::Probe::Tail => 3,
        });
        progress.congestion.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        hash.add(u64::from(*is_heartbeat_due));
        match catch_up {
            CatchUp::Log => hash.add(0),
            CatchUp::NeedsSnapshot => hash.add(1),
            CatchUp::Snapshot(chunks) => {
                chunks.fingerprint_words().for_each(|word| hash.add(word));
                let late_from = chunks.progressed_at().plus(self.options.timing.election_min);
                self.add_time(hash, late_from);
            }
        }
        #[cfg(feature = "alloc")]
        if let Some(backlog) = &progress.backlog {
            backlog.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        }
        for asked in [progress.read_in_round, progress.read_waiting] {
            hash.add(asked.map_or(0, |asked| asked.number));
            hash.add(asked.map_or(0, |asked| asked.nonce.0));
        }
        progress.path.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        hash.add(u64::from(progress.needs_wait) | u64::from(progress.has_failed_to_succeed) << 1);
        hash.add(progress.timed_out_number);
        let Wait { until, again_from } = progress.wait;
        for time in
            [progress.timer.at(), progress.lossy_until, progress.promised_until, until, again_from]
        {
            self.add_time(hash, time);
        }
        hash.add(self.now.since(progress.heard_at).0);
        hash.add(self.now.since(progress.progressed_at).0);
    }

    fn add_link(&self, hash: &mut Hash, link: &Link) {
        add_member(hash, MemberId { id: link.id, incarnation: link.incarnation });
        hash.add(link.blank.0);
        link.inquiry_reply.fingerprint_words().into_iter().for_each(|word| hash.add(word));
        hash.add(link.number);
        hash.add(u64::from(link.knows_tag));
        let words =
            link.pending_reply.map_or([0; 6], crate::raft::link::PendingReply::fingerprint_words);
        words.into_iter().for_each(|word| hash.add(word));
    }

    /// Hashes the time remaining until `at`.
    fn add_time(&self, hash: &mut Hash, at: Ticks) {
        hash.add(if at == Ticks::NEVER { u64::MAX } else { at.since(self.now).0 });
    }
}

fn add_member(hash: &mut Hash, member: MemberId) {
    hash.add(u64::from(member.id.0));
    hash.add(member.incarnation.0);
}

fn add_place(hash: &mut Hash, place: Option<usize>) {
    hash.add(place.map_or(0, |place| u64::try_from(place).unwrap_or(u64::MAX).wrapping_add(1)));
}
