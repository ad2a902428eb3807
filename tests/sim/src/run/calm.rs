//! The calm: the faults stop and the cluster must recover (invariant 12). Also collects a run's
//! final counts.

use std::collections::BTreeSet;
use std::mem;

use coracle::internal::RaftInternals;
use coracle::{Condition, EntryKind, Epoch, Index, RoleName, Term};

use super::{Event, Outcome, Run, outgrow, rollback};
use crate::clock::TRUE_RATE;
use crate::excuses;
use crate::invariants::{Verdict, ensure};
use crate::network::{Filters, Partition};
use crate::peer::Peer;
use crate::plan::Tables;
use crate::queue::Micros;

/// State tracked since the faults stopped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Calm {
    began: Micros,
    term: Term,
    /// The lagging nodes' total progress at the last check, and the number of checks.
    seen: u64,
    looks: u32,
    /// How often clients were given more time, and how far transfers had advanced by then.
    tours: u32,
    transferred: u64,
    /// How often the steady load was prolonged.
    loads: u32,
    /// How far the servers that catch up had come by then.
    caught_up: u64,
    /// How far the overdue recruits lagged by then.
    recruit_lag: Option<u64>,
    /// The chunks that links had dropped when the faults stopped.
    pub(super) chunks_squeezed: u64,
    /// When a node last knew of a leader, and how often the wait for a new one was extended.
    followed_at: Micros,
    waits: u32,
    /// When the node whose disk hangs last led.
    hung_led_at: Option<Micros>,
    /// When a node last heard a member at an address that it has left.
    misled_at: Micros,
    /// Whether the election has had more time after a split vote.
    has_retried: bool,
    /// Whether two nodes have been candidates in one term, while their timers allowed for slow links.
    has_split: bool,
}

impl Run {
    /// Starts the calm: no more partitions, clock errors or crashes.
    pub(super) fn on_calm(&mut self) -> Verdict {
        self.note(|| "the faults stop".to_owned());
        let term = self.highest_term();
        self.led_since = self.queue.now();
        let chunks_squeezed = self.network.counts.chunks_squeezed;
        self.calm =
            Some(Calm { began: self.queue.now(), term, chunks_squeezed, ..Calm::default() });
        self.network.conditions = self.plan.calm;
        self.network.cut(Partition::Whole, None, self.hosts.len());
        self.network.filters = Filters::default();
        self.is_aligned.set(false);
        if let Some(sealed) = &mut self.sealed {
            sealed.adversary.is_active = false;
        }
        let now = self.queue.now();
        for node in 0..self.hosts.len() {
            let host = &mut self.hosts[node];
            host.paused_until = now;
            host.crash_in = None;
            host.stop_in = None;
            host.crash_in_write = None;
            host.clock.set_rate(now, TRUE_RATE);
            let life = host.life;
            if host.hangs_until > now {
                // Its syncs are queued for the planned end of the hang.
                self.queue.put_at(now, Event::Sync { node, life, upto: host.syncing });
            }
            if host.peer.is_none() {
                self.queue.put_at(now, Event::Start { node, life });
            } else {
                self.reset_alarm(node);
            }
            self.hang(node, now);
            let habits = &mut self.disks[node].0.borrow_mut().habits;
            habits.crash_in_write = false;
            habits.failing = 0;
            habits.damaging = 0;
            habits.is_full = false;
            habits.snapshot_room = u64::MAX;
        }
        self.hang_in_calm();
        self.relax_options();
        if self.hung.is_some() || self.plan.has_load {
            self.is_loaded = true;
            self.queue.put_in(self.plan.pace(), Event::Load);
        }
        if self.plan.is_outgrown {
            self.queue.put_in(self.plan.pace(), Event::Outgrow(outgrow::Step::FIRST));
        } else if self.plan.has_rollback && !self.plan.disk.habits.is_memory && !self.is_loaded {
            self.queue.put_in(
                self.plan.pace(),
                Event::Rollback(rollback::Step::Waiting, rollback::LOOKS),
            );
        } else {
            self.await_recovery();
        }
        Ok(())
    }

    /// Schedules the calm's remaining disruptions, and then expects a leader.
    pub(super) fn await_recovery(&mut self) {
        if self.plan.slowness.later.is_some() {
            self.queue.put_in(self.election_time(), Event::Turn);
        } else if self.may_be_besieged() {
            self.queue.put_in(self.plan.pace().times(LEADER_WITHIN), Event::Siege);
            self.queue.put_in(self.plan.pace().times(2 * LEADER_WITHIN), Event::Relief);
        } else {
            self.expect();
        }
    }

    /// Changes the links' round trip, which is the last disruption.
    pub(super) fn on_turn(&mut self) -> Verdict {
        let may_fail = excuses::HALTED_CLUSTER.covers(self.has_gone_beyond) || self.is_divided();
        if !may_fail && self.extends_election(|| Event::Turn) {
            return Ok(());
        }
        ensure(12, may_fail || self.leader().is_some(), || {
            format!("{LEADER_WITHIN} election time-outs after the faults nobody leads")
        })?;
        if let Some(conditions) = self.plan.slowness.later {
            self.note(|| format!("the calm goes on with {conditions:?}"));
            self.counts.add("round trips that changed in the calm", 1);
            self.network.conditions = conditions;
            self.network.narrowness = self.plan.narrowness(&conditions);
        }
        self.expect();
        Ok(())
    }

    /// Schedules the check for a leader; no more disruptions follow.
    pub(super) fn expect(&mut self) {
        self.queue.put_in(self.election_time(), Event::LeaderDue);
    }

    /// The time allowed for electing a leader. Sealed processes must first complete a handshake,
    /// which matters on slow links.
    fn election_time(&self) -> Micros {
        let is_slow = self.plan.slowness.longest > Micros(0);
        let must_meet = excuses::SLOW_LINKS.covers(self.plan.is_sealed && is_slow);
        let times = 1 + u64::from(must_meet);
        self.plan.pace().times(times * LEADER_WITHIN)
    }

    /// Notes a datagram of the fault phases that keeps a moved member's old address in use.
    pub(super) fn note_old_address(&mut self) {
        if let Some(calm) = &mut self.calm {
            calm.misled_at = self.queue.now();
        }
    }

    /// Notes whether this node knows of a leader, or competes with another candidate.
    pub(super) fn note_following(&mut self, node: usize) {
        let (Some(calm), Some(peer)) = (&mut self.calm, &self.hosts[node].peer) else { return };
        if self.hung == Some(node) && peer.raft().role() == RoleName::Leader {
            calm.hung_led_at = Some(self.queue.now());
        }
        if peer.raft().leader().is_some() {
            calm.followed_at = self.queue.now();
        } else if peer.raft().role() == RoleName::Candidate {
            let all = self.hosts.iter().filter_map(|host| Some(host.peer.as_ref()?.raft()));
            let term = peer.raft().hard_state().term;
            let rivals =
                all.filter(|it| it.role() == RoleName::Candidate && it.hard_state().term == term);
            // Just after the faults, round trips were still measured under them.
            let is_slow = self.plan.slowness.longest > Micros(0)
                || self.queue.now().since(calm.began) < self.plan.pace();
            calm.has_split |= is_slow && rivals.count() > 1;
        }
    }

    /// Schedules a check for a leader again if the election is due more time, and returns whether it is.
    fn extends_election(&mut self, check: fn() -> Event) -> bool {
        self.waits_for_next_leader(check())
            || self.retries_split_vote(check())
            || self.waits_for_new_address(check())
            || self.waits_for_patient_candidate(check())
    }

    /// Whether a campaign from the fault phases still waits for a voter whose disk hangs. A candidate
    /// whose own vote was slow allows that voter three broadcast times, each of up to eight timeouts.
    fn waits_for_patient_candidate(&mut self, then: Event) -> bool {
        let Some(calm) = self.calm.filter(|_| self.hung.is_some()) else { return false };
        let slow = self
            .hosts
            .iter()
            .enumerate()
            .filter(|(node, it)| it.has_hung && self.hung != Some(*node));
        let mut slow = slow.filter_map(|(_, host)| Some(host.peer.as_ref()?.raft()));
        let is_waiting = slow.any(|it| it.role() == RoleName::Candidate && it.term() <= calm.term);
        let due = calm.began.plus(self.plan.election().times(3 * 8)).plus(self.election_time());
        let is_early = self.leader().is_none() && self.queue.now() < due;
        let waits = excuses::PATIENT_CANDIDATE.covers(is_waiting && is_early);
        if waits {
            self.queue.put_at(due, then);
        }
        waits
    }

    /// Whether the election gets its full time again, counted from the last datagram that came from a
    /// member's old address. Only those sent before the faults stopped can, so this ends.
    fn waits_for_new_address(&mut self, then: Event) -> bool {
        let Some(calm) = self.calm.filter(|it| it.misled_at > it.began) else { return false };
        let due = calm.misled_at.plus(self.election_time());
        let waits = excuses::OLD_ADDRESS.covers(self.leader().is_none() && self.queue.now() < due);
        if waits {
            self.queue.put_at(due, then);
        }
        waits
    }

    /// Whether a leader was just lost, so that the next election gets extra time. A datagram from
    /// the fault phases may still arrive and depose a leader, or seem to come from one. Delays that
    /// vary by an election timeout can do the same.
    fn waits_for_next_leader(&mut self, then: Event) -> bool {
        let (span, is_led) = (self.plan.pace().times(NEXT_LEADER_WITHIN), self.leader().is_some());
        let Some(calm) = self.calm.as_mut().filter(|_| !is_led) else { return false };
        let is_recent = self.queue.now().since(calm.followed_at) < span;
        let waits = excuses::DEPOSED_LEADER.covers(is_recent && calm.waits < MAX_WAITS);
        if waits {
            calm.waits += 1;
            self.queue.put_in(span, then);
        }
        waits
    }

    /// Postpones the final check if a leader whose disk hangs is just handing over, or if jitter has
    /// deposed the leader. It can where the gap between two replies reaches an election timeout.
    pub(super) fn waits_for_last_leader(&mut self) -> bool {
        let (timing, tick) = (self.plan.timing, self.plan.tick.0);
        let gap = timing.heartbeat.0 * tick + 2 * self.network.conditions.jitter.0;
        let may_have_ended = gap >= timing.election_min.0 * tick || self.has_hung_node_just_led();
        (may_have_ended || self.follows_a_change())
            && self.waits_for_next_leader(Event::AgreementDue)
    }

    /// Whether a candidate's log ends with a change of the members that its last leader appended, so
    /// that this one may just have handed over for that.
    fn follows_a_change(&self) -> bool {
        let mut all =
            self.hosts.iter().filter_map(|host| host.peer.as_ref()).map(|peer| peer.raft());
        all.any(|raft| {
            raft.role() == RoleName::Candidate
                && raft.configuration().index == raft.last().index
                && raft.last().term.next() == raft.term()
        })
    }

    /// Whether the election gets one more try. Yielding makes split votes rare on slow links, but
    /// cannot rule them out, and one costs as many round trips as an election is allowed.
    fn retries_split_vote(&mut self, then: Event) -> bool {
        let is_due = self.leader().is_none();
        let may_retry =
            |it: &&mut Calm| excuses::SPLIT_VOTE.covers(is_due && it.has_split && !it.has_retried);
        let Some(calm) = self.calm.as_mut().filter(may_retry) else { return false };
        calm.has_retried = true;
        self.queue.put_in(self.election_time(), then);
        true
    }

    /// Schedules the end of the workload, now that there is a leader.
    fn expect_silence(&mut self) {
        let next = if self.is_loaded { Event::LoadEnds } else { Event::Silence };
        self.queue.put_in(self.plan.pace().times(SILENCE_AFTER), next);
    }

    /// Ends the steady load. Beside a hung disk, its first commit may have to wait for a member's
    /// snapshot, for a server that catches up over a slow link, or for the handover of a leader that
    /// expects slow writes, since its election was slow. A recruit that gains on the leader over a
    /// slow link also keeps the load going, and must still get its vote under it.
    pub(super) fn on_load_ends(&mut self) -> Verdict {
        let is_stuck = self.hung.is_some() && self.committed() <= self.committed_before;
        let has_slow_links = self.plan.slowness.longest > Micros(0);
        let is_patient = has_slow_links || self.hung.is_some_and(|it| self.hosts[it].has_hung);
        let was_slow = self.plan.has_slow_disks() || is_patient && self.has_hung_node_just_led();
        // A link that reorders may let only one append per round trip take effect.
        let is_catching_up = has_slow_links && self.has_lagging_server_advanced();
        let is_gaining = has_slow_links && self.has_recruit_gained();
        let advances = is_stuck && (self.has_transfer_advanced() || is_catching_up) || is_gaining;
        let may_wait = || {
            excuses::CATCHING_UP.covers(advances)
                || excuses::PATIENT_LEADER.covers(is_stuck && was_slow)
        };
        let most = if is_catching_up || is_gaining { MAX_LOOKS } else { MAX_WAITS };
        if let Some(calm) = self.calm.as_mut().filter(|it| it.loads < most && may_wait()) {
            calm.loads += 1;
            self.expect_silence();
            return Ok(());
        }
        self.is_loaded = false;
        // In a small log the load takes every free slot, so clients have waited until now.
        self.queue.put_in(self.plan.pace().times(REST), Event::Silence);
        self.load_is_borne()
    }

    /// Whether overdue recruits lag by less than at the last call, or were not overdue then.
    fn has_recruit_gained(&mut self) -> bool {
        let lag = self.overdue_lag().filter(|_| !self.may_outrun_snapshots());
        let before = self.calm.as_mut().and_then(|calm| mem::replace(&mut calm.recruit_lag, lag));
        lag.is_some_and(|lag| before.is_none_or(|before| lag < before))
    }

    fn has_hung_node_just_led(&self) -> bool {
        let span = self.plan.pace().times(NEXT_LEADER_WITHIN);
        self.calm.and_then(|it| it.hung_led_at).is_some_and(|it| self.queue.now().since(it) < span)
    }

    /// Whether a server that lacks some of the leader's uncommitted entries has stored more of them
    /// since the last call.
    fn has_lagging_server_advanced(&mut self) -> bool {
        let raft = |node: usize| self.hosts[node].peer.as_ref().map(|peer| peer.raft());
        let Some(leader) = self.leader().and_then(raft) else { return false };
        let uncommitted = leader.commit().next()..leader.last().index;
        let working = (0..self.hosts.len()).filter(|it| self.hung != Some(*it)).filter_map(raft);
        let ends = working.filter(|it| !it.is_witness()).map(|it| it.last().index);
        let total = ends.filter(|it| uncommitted.contains(it)).map(|it| it.0).sum();
        self.calm.as_mut().is_some_and(|calm| mem::replace(&mut calm.caught_up, total) < total)
    }

    /// Silences the clients, unless one may still be served. On slow links a client tries one
    /// server after another, and its command takes several round trips. With seals it needs a
    /// handshake with each server, and its request may overtake its proof. Commands
    /// also wait for a snapshot or a long command that makes progress.
    pub(super) fn on_silence(&mut self) -> Verdict {
        let is_sending = self.has_transfer_advanced();
        let is_slow = self.plan.is_sealed || self.plan.slowness.longest > Micros(0) || is_sending;
        let is_waiting = self.clients.iter().any(crate::clients::Client::is_waiting);
        if let Some(calm) = self.calm.as_mut().filter(|_| is_slow && is_waiting)
            && calm.tours < if is_sending { MAX_LOOKS } else { MAX_TOURS }
            && excuses::TOURING_CLIENT.covers(true)
        {
            calm.tours += 1;
            self.queue.put_in(self.plan.pace().times(TOUR), Event::Silence);
            return Ok(());
        }
        self.is_silent = true;
        self.queue.put_in(self.plan.pace().times(AGREEMENT_AFTER), Event::AgreementDue);
        self.clients_are_served()
    }

    /// Whether any node has accepted a snapshot chunk, or committed entries beside long commands,
    /// since the last call.
    fn has_transfer_advanced(&mut self) -> bool {
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let chunks: u64 = peers.map(|peer| u64::from(peer.raft().counters().chunks_taken)).sum();
        let total = chunks + if self.plan.long_bytes > 0 { self.committed().0 } else { 0 };
        self.calm.as_mut().is_some_and(|calm| mem::replace(&mut calm.transferred, total) < total)
    }

    pub(super) fn on_leader_due(&mut self) -> Verdict {
        self.may_begin = false;
        self.has_transfer_advanced();
        if self.extends_election(|| Event::LeaderDue) {
            return Ok(());
        }
        self.expect_silence();
        self.committed_before = self.committed();
        let leader = self.leader();
        if leader.is_none() && excuses::HALTED_CLUSTER.covers(self.has_gone_beyond) {
            return self.begin_anew();
        }
        if self.is_divided() {
            self.counts.add("first starts that were divided", 1);
            return Ok(());
        }
        ensure(12, leader.is_some(), || {
            format!("{LEADER_WITHIN} election time-outs after the faults nobody leads")
        })
    }

    /// Checks that no client is still waiting, since it would now wait forever.
    fn clients_are_served(&mut self) -> Verdict {
        self.note_states();
        let waiting = self.clients.iter().filter(|client| client.is_waiting()).count();
        self.counts.add("clients that were never answered", waiting as u64);
        let mut upgraded = self.plan.levels.iter().flat_map(|levels| &levels.old);
        let awaits_level =
            !self.records.endings.has_begun && upgraded.any(|(node, _)| self.hung == Some(*node));
        let is_excused = || {
            self.is_divided()
                || self.is_reserve_spent()
                || excuses::AWAITED_LEVEL.covers(awaits_level)
                || excuses::EVICTED_CLIENT.covers(self.plan.tables != Tables::Roomy)
        };
        ensure(12, waiting == 0 || is_excused(), || {
            format!("{waiting} clients wait for an answer although all is well")
        })
    }

    /// Whether some node lags behind its leader but has received entries or snapshot chunks since
    /// the last check. A link that reorders every burst lets only a datagram or two of each take
    /// effect. Also, state machines still request entries after clients stop, and one may have just
    /// committed. And a node that found all member slots taken must wait for other replacements.
    pub(super) fn is_coming_on(&mut self) -> bool {
        let Some(peer) = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref()) else {
            return false;
        };
        let (epoch, last) = (peer.raft().hard_state().epoch, peer.raft().last().index);
        let members = &peer.raft().configuration().members;
        let here = self.hosts.iter().enumerate().filter(|(node, _)| self.hung != Some(*node));
        let ours = here.filter_map(|(_, host)| host.peer.as_ref()).filter(|peer| {
            let raft = peer.raft();
            let is_member = members.iter().any(|member| member.member == raft.member());
            is_member && raft.hard_state().epoch == epoch && !raft.is_witness()
        });
        let was_crowded = peer.raft().status().crowding.times > 0;
        let mut all = self.hosts.iter().filter_map(|host| Some(host.peer.as_ref()?.raft()));
        let is_one_out = all.any(|raft| members.iter().all(|it| it.member != raft.member()));
        let (mut taken, mut is_behind) = (0, was_crowded && is_one_out);
        for peer in ours {
            let raft = peer.raft();
            taken += raft.applied().0 + raft.last().index.0;
            taken += u64::from(raft.counters().chunks_taken);
            is_behind |= raft.applied() < last;
        }
        let Some(calm) = &mut self.calm else { return false };
        let is_coming_on = is_behind && taken > calm.seen && calm.looks < MAX_LOOKS;
        (calm.seen, calm.looks) = (taken, calm.looks + 1);
        excuses::CATCHING_UP.covers(is_coming_on)
    }

    pub(super) fn note_states(&self) {
        for (node, host) in self.hosts.iter().enumerate() {
            let status = host.peer.as_ref().map(|peer| peer.raft().status());
            self.note(|| format!("n{node} ends as {status:?}"));
            for peer in host.peer.iter().flat_map(|peer| peer.raft().peers()) {
                self.note(|| format!("n{node} knows {peer:?}"));
            }
        }
    }

    /// Checks that every member has applied all of its leader's entries.
    pub(super) fn on_agreement_due(&mut self) -> Verdict {
        self.note_states();
        let (lost, carried) =
            (self.network.counts.chunks_squeezed, self.network.counts.chunks_carried);
        ensure(13, lost <= carried + SQUEEZED, || {
            format!("narrow links took {carried} chunks of snapshots and dropped {lost}")
        })?;
        if self.is_divided() {
            return Ok(());
        }
        if self.is_reserve_spent() {
            return Ok(());
        }
        let Some(leader) = self.leader() else {
            return ensure(12, false, || "in the end nobody leads".to_owned());
        };
        let Some(peer) = &self.hosts[leader].peer else { return Ok(()) };
        let raft = peer.raft();
        let (epoch, term, last) = (raft.hard_state().epoch, raft.term(), raft.last().index);
        let members = raft.configuration().members.clone();
        let is_named = |id| members.iter().any(|member| member.member.id == id);
        let ended = (0..self.hosts.len())
            .find(|node| self.hosts[*node].has_ended && is_named(self.plan.ids[*node]));
        ensure(12, ended.is_none(), || {
            format!("n{} has ended itself, and is a member", ended.unwrap_or_default())
        })?;
        let mut strangers = 0;
        let mut strays = 0;
        let mut agreeing = 0;
        let mut stray = None;
        for node in 0..self.hosts.len() {
            let Some(peer) = self.hosts[node].peer.as_ref().filter(|_| self.hung != Some(node))
            else {
                continue;
            };
            let raft = peer.raft();
            if self.is_elsewhere(&**peer, epoch) {
                strays += 1;
                continue;
            }
            if !members.iter().any(|member| member.member == raft.member()) {
                strangers += 1;
                continue;
            }
            let seen = (raft.hard_state().epoch, raft.term(), raft.applied(), raft.last().index);
            let is_at_one = (raft.hard_state().epoch, raft.term()) == (epoch, term);
            if seen == (epoch, term, last, last) || raft.is_witness() && is_at_one {
                agreeing += 1;
            } else {
                stray = Some((node, seen));
            }
        }
        self.counts.add("nodes that are no members in the end", strangers);
        self.counts.add("nodes in a first start of their own in the end", strays);
        let comes_in = self.has_lost() || self.plan.is_first_start;
        let is_out = strangers > 0 && comes_in;
        ensure(12, !is_out || excuses::OPERATED_STRANGER.covers(self.plan.is_operated), || {
            format!("in the end {strangers} nodes that are new or have lost their disks are out")
        })?;
        if !self.plan.late.is_empty() {
            self.counts.add("first starts without some", 1);
        }
        // A member that lost its disk is now another incarnation, which is not a member. One named
        // in two first starts belongs to only one of them.
        let is_here = |member: &&coracle::Member| {
            let hosts = self.hosts.iter().enumerate().filter(|(node, _)| self.hung != Some(*node));
            let peers = hosts.filter_map(|(_, host)| host.peer.as_ref());
            let lives = peers.filter(|peer| !self.is_elsewhere(&***peer, epoch));
            lives.map(|peer| peer.raft().member()).any(|life| life == member.member)
        };
        let expected = members.iter().filter(is_here).count();
        ensure(12, agreeing == expected, || {
            format!(
                "in the end {agreeing} of {expected} nodes agree, and {stray:?} not with {:?}",
                (epoch, term, last)
            )
        })?;
        // Terms restart in a new epoch.
        let before = self.calm.map_or(Term(0), |calm| calm.term);
        let grown = self.highest_term().0.saturating_sub(before.0);
        self.counts.add("terms after the faults", grown);
        ensure(12, grown <= MAX_TERMS, || format!("{grown} terms passed after the faults"))
    }

    /// Whether leaders that died before they committed have used up the log's whole reserve, and the
    /// members are no longer the founders. The leader then has no safe way to commit.
    fn is_reserve_spent(&self) -> bool {
        let Some(peer) = self.leader().and_then(|it| self.hosts[it].peer.as_ref()) else {
            return false;
        };
        let raft = peer.raft();
        let (last, slots) = (raft.last().index.0, raft.status().limits.log_entries);
        let is_command =
            |index| raft.entry(Index(index)).is_none_or(|it| it.kind == EntryKind::Command);
        let is_here =
            |member: &coracle::Member| self.is_alive(member.member, raft.hard_state().epoch);
        let has_founders = raft.configuration().index == Index(1)
            && raft.configuration().members.iter().all(is_here);
        raft.commit() == raft.base().index
            && raft.last().term < raft.term()
            && slots.used == slots.bound
            && !(last + 1 - u64::from(slots.bound) / 4..=last).any(is_command)
            && excuses::SPENT_RESERVE.covers(!has_founders)
    }

    /// Whether any node has restarted without its data.
    pub(super) fn has_lost(&self) -> bool {
        self.counts.times("disks lost") + self.counts.times("restarts with nothing stored") > 0
    }

    /// Handles a cluster that lost too many nodes' data. Some node must report that and keep its
    /// data until the operator discards it. Then a new epoch begins.
    fn begin_anew(&mut self) -> Verdict {
        let mut halted = 0;
        let mut hopeless = 0;
        let mut given_up = 0;
        for node in 0..self.hosts.len() {
            let Some(peer) = &self.hosts[node].peer else { continue };
            let condition = peer.raft().condition();
            halted += u64::from(condition == Condition::Halted);
            // A very late append of a leader that is gone hides that for one election timeout.
            hopeless += u64::from(peer.raft().is_hopeless());
            if condition != Condition::Blank {
                self.note(|| format!("n{node} is {condition}, and given up"));
                given_up += 1;
                self.crash(node, Micros(0));
            }
        }
        self.counts.add("nodes halted in the end", halted);
        // If all nodes have left the dead epoch on their own, they are about to form a new one; the
        // final check covers it.
        self.counts.add("clusters given up by their operator", u64::from(given_up > 0));
        ensure(12, halted + hopeless > 0 || given_up == 0, || {
            "nobody leads, and nobody says why".to_owned()
        })
    }

    /// Whether two first starts split the nodes so that neither has a majority. Nothing was ever
    /// committed then, and operators start over with empty disks.
    fn is_divided(&self) -> bool {
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let epochs = peers.map(|peer| peer.raft().hard_state().epoch);
        let bound: BTreeSet<_> = epochs.filter(|epoch| *epoch != Epoch(0)).collect();
        let is_unborn = |epoch: &Epoch| self.chronicle.committed(*epoch) == Index::ZERO;
        let is_divided = self.plan.is_first_start && bound.len() > 1 && bound.iter().all(is_unborn);
        excuses::DIVIDED_START.covers(is_divided)
    }

    /// Whether a node is bound to the other of two first starts.
    fn is_elsewhere(&self, peer: &dyn Peer, epoch: Epoch) -> bool {
        let other = peer.raft().hard_state().epoch;
        let is_elsewhere = self.plan.is_first_start && other != epoch && other != Epoch(0);
        excuses::DIVIDED_START.covers(is_elsewhere)
    }

    fn highest_term(&self) -> Term {
        let peers = self.hosts.iter().filter_map(|host| host.peer.as_ref());
        let running = peers.map(|peer| peer.raft().term());
        let hard = |disk: &crate::disk::Shared| disk.0.borrow().durable().hard;
        let stored = self.disks.iter().filter_map(hard).map(|hard| hard.term);
        running.chain(stored).max().unwrap_or_default()
    }

    /// Adds a node's counters for this life to the run's.
    pub(super) fn count_node(&mut self, node: usize) {
        let Some(peer) = &self.hosts[node].peer else { return };
        for (name, times) in peer.raft().counters().iter() {
            self.counts.add(name, u64::from(times));
        }
        if self.plan.lease.is_some() {
            let rounds = u64::from(peer.raft().counters().read_rounds);
            self.counts.add("leases that did not cover a read", rounds);
        }
    }

    pub(super) fn outcome(mut self, verdict: Verdict) -> Outcome {
        for node in 0..self.hosts.len() {
            self.count_node(node);
        }
        self.count_world();
        self.count_levels();
        self.count_witnesses();
        #[cfg(feature = "alloc")]
        self.counts.merge(&self.records.teams.counts);
        if let Some(sealed) = &self.sealed {
            self.counts.add("sealed: runs", 1);
            self.counts.add("sealed: operators' wishes done", sealed.wishes.given());
        }
        Outcome {
            verdict,
            hash: self.hash,
            counts: self.counts,
            events: self.events,
            history: self.records.history,
        }
    }

    fn count_world(&mut self) {
        if self.plan.slowness.longest > Micros(0) {
            self.counts.add("runs with slow links", 1);
        }
        let network = self.network.counts;
        let clients = self.records.counts;
        let seen = self.chronicle.sightings;
        let mut torn = 0;
        let mut lost = 0;
        let mut unconfirmed = 0;
        let mut snapshots = 0;
        let mut installed = 0;
        let mut too_large = 0;
        let mut saves_cut_short = 0;
        let mut installs_cut_short = 0;
        let mut writes = 0;
        let mut damaged = 0;
        for disk in &self.disks {
            let counts = disk.0.borrow().counts;
            torn += counts.torn;
            lost += counts.lost;
            unconfirmed += counts.unconfirmed;
            snapshots += counts.snapshots;
            installed += counts.installed;
            too_large += counts.too_large;
            saves_cut_short += counts.saves_cut_short;
            installs_cut_short += counts.installs_cut_short;
            writes += counts.writes;
            damaged += counts.damaged;
        }
        if self.plan.impatience > 0 {
            self.counts.add("polls broken off", self.broken_off);
        }
        let named = [
            ("datagrams", network.sent),
            ("datagrams lost", network.lost),
            ("datagrams lost to partitions", network.blocked),
            ("datagrams doubled", network.doubled),
            ("datagrams replayed very late", network.replayed),
            ("datagrams damaged", network.damaged),
            ("datagrams much delayed", network.slow),
            ("datagrams too many for their links", network.squeezed),
            ("chunks too many for their links", network.chunks_squeezed),
            ("chunks taken by narrow links", network.chunks_carried),
            ("disk: writes", writes),
            ("disk: torn writes", torn),
            ("disk: lost writes", lost),
            ("disk: entries without their hard state", unconfirmed),
            ("disk: pieces of snapshots damaged", damaged),
            ("disk: snapshots", snapshots),
            ("disk: snapshots installed", installed),
            ("disk: snapshots too large", too_large),
            ("disk: snapshots under way at a crash", saves_cut_short),
            ("disk: installs under way at a crash", installs_cut_short),
            ("clients: operations", clients.begun),
            ("clients: commands applied", clients.applied),
            ("clients: queries answered", clients.answered),
            ("clients: operations given up", clients.given_up),
            ("clients: commands retried", clients.retried),
            ("clients: sessions expired", clients.expired),
            ("clients: told of another world", clients.worlds_ended),
            ("clients: commands too large", clients.too_large),
            ("clients: operations refused", clients.refused),
            ("entries committed", seen.committed),
            ("entries of earlier terms committed", seen.committed_of_earlier_terms),
            ("entries taken back", seen.truncated),
            ("logs replaced by a snapshot", seen.installed),
            ("lemmas: rivals with other voters", seen.rivals),
            ("leaders", seen.leaders),
            ("elections without a winner", self.chronicle.split_votes()),
            ("leaders seen after a later one", seen.late_leaders),
        ];
        for (name, times) in named {
            self.counts.add(name, times);
        }
    }
}

/// In election timeouts, or in round trips if those are longer.
const LEADER_WITHIN: u64 = 10;
const NEXT_LEADER_WITHIN: u64 = 4;
const MAX_WAITS: u32 = 3;
/// Counted from when there is a leader.
const SILENCE_AFTER: u64 = 8;
/// The extra time after a steady load.
const REST: u64 = 3;
/// The last command may wait for space in a full log, be lost, and be resent two heartbeats later.
/// Followers then learn of its commit from the next heartbeat.
const AGREEMENT_AFTER: u64 = 3;
/// How often clients may try all servers in turn, and how long one round takes.
const MAX_TOURS: u32 = 10;
const TOUR: u64 = 10;
/// How often the check may be repeated while lagging nodes make progress. The interval allows for a
/// datagram to be lost and resent.
const MAX_LOOKS: u32 = 100;
pub(super) const BETWEEN_LOOKS: u64 = 6;
/// Chunks that may be dropped before a leader learns its links' capacity.
const SQUEEZED: u64 = 256;
const MAX_TERMS: u64 = 10;
