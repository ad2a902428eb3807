//! A node's steps: ticks, datagrams and polls. Every invariant is checked after each.

use coracle::internal::message::{Answer, Message, Reply};
use coracle::internal::wire::{Introduction, Route, decode, encode};
use coracle::{
    Checksum, Condition, Destination, EntryId, EntryKind, Index, MemberId, NodeError, NodeId, Part,
    RoleName, Seal, Term, Ticks, Violation as Broken,
};

use super::{Event, Run};
use crate::describe::describe;
use crate::disk::{DiskError, News, Shared};
use crate::entries::Known;
use crate::excuses;
use crate::history::Wish;
use crate::invariants::{Scene, Sent, Verdict, Violation, ensure};
use crate::machine::ERRAND;
use crate::network::Address;
use crate::peer::{MEMBERS, NodeEvent, Peer, known, view};
use crate::queue::Micros;

/// The `Scene` of a running node.
pub(crate) struct Stage<'a> {
    pub(crate) peer: &'a dyn Peer,
    pub(crate) disks: &'a [Shared],
    /// The node id for each disk.
    pub(crate) ids: &'a [NodeId],
}

impl Stage<'_> {
    fn disk_of(&self, member: MemberId) -> Option<&Shared> {
        self.disks.get(self.ids.iter().position(|id| *id == member.id)?)
    }
}

impl Scene for Stage<'_> {
    fn entry(&self, index: Index) -> Option<Known> {
        known(self.peer, index)
    }

    fn is_command(&self, index: Index) -> bool {
        let entry = self.peer.raft().entry(index);
        // A new cluster switches to wide sessions by itself, and no client can have seen that.
        #[cfg(feature = "alloc")]
        let entry = entry.filter(|entry| coracle::internal::session_switch(entry) != Some(true));
        entry.is_some_and(|entry| entry.kind == EntryKind::Command)
    }

    fn halves(&self) -> Vec<Vec<MemberId>> {
        halves(self.peer.raft().configuration())
    }

    fn configured_at(&self) -> Index {
        self.peer.raft().configuration().index
    }

    fn has_halves(&self, halves: &[Vec<MemberId>]) -> bool {
        let configuration = self.peer.raft().configuration();
        match halves {
            [voters] if !configuration.is_joint() => {
                let members = configuration.members.iter();
                let new = members.filter(|member| member.part.is_in_new_half());
                new.map(|member| &member.member).eq(voters)
            }
            _ => self.halves() == halves,
        }
    }

    fn is_durable(&self, member: MemberId, entry: Known) -> bool {
        let epoch = self.peer.raft().hard_state().epoch;
        let disk = self.disk_of(member);
        disk.is_some_and(|disk| disk.0.borrow().has_held(member, epoch, entry))
    }

    fn stored(&self, member: MemberId, index: Index) -> Option<Known> {
        self.disk_of(member)?.0.borrow().durable().entry(index)
    }

    fn durable_last(&self, member: MemberId) -> Option<EntryId> {
        let epoch = self.peer.raft().hard_state().epoch;
        let disk = self.disk_of(member)?.0.borrow();
        let hard = disk.durable().hard.unwrap_or_default();
        let is_it = hard.incarnation == member.incarnation && hard.epoch == epoch;
        is_it.then(|| disk.durable().last())
    }

    fn seen(&self, member: MemberId) -> Option<EntryId> {
        let epoch = self.peer.raft().hard_state().epoch;
        let disk = self.disk_of(member)?.0.borrow();
        disk.habits.is_witness.then(|| disk.has_seen(member, epoch).unwrap_or_default())
    }

    fn digest(&self) -> u64 {
        self.peer.machine().digest()
    }

    fn is_term_durable(&self, member: MemberId, term: Term) -> bool {
        let Some(disk) = self.disk_of(member) else { return false };
        let hard = disk.0.borrow().durable().hard.unwrap_or_default();
        hard.incarnation == member.incarnation && hard.term >= term
    }
}

/// The voters of a configuration: two lists if it is joint.
pub(super) fn halves(configuration: &coracle::Configuration<MEMBERS>) -> Vec<Vec<MemberId>> {
    let half = |is_in: fn(Part) -> bool| {
        let voters = configuration.members.iter().filter(|member| is_in(member.part));
        voters.map(|member| member.member).collect()
    };
    let (new, old) = (half(Part::is_in_new_half), half(Part::is_in_old_half));
    if configuration.is_joint() { vec![new, old] } else { vec![new] }
}

/// A node's state after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Going {
    On,
    /// It has nothing more to do.
    Idle,
    /// It has crashed.
    Down,
}

/// Leaves the seal out of a datagram.
struct Unsealed;

impl Seal for Unsealed {
    const BYTES: usize = 0;

    fn key(&self) -> u8 {
        Checksum.key()
    }

    fn seal(&self, _datagram: &[u8], _seal: &mut [u8]) {}

    fn is_genuine(&self, _datagram: &[u8], seal: &[u8]) -> bool {
        seal.is_empty()
    }
}

impl Run {
    /// Invariant 17: a leader that no quorum answers steps down within twice the minimum election
    /// timeout, which frees the nodes that still hear it. On slow links, or after late answers, it
    /// may wait for answers in flight, and after answers in bursts for the next burst.
    pub(super) fn is_heard(&mut self, node: usize) -> Verdict {
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let (host, raft) = (&self.hosts[node], peer.raft());
        if raft.role() != RoleName::Leader {
            return Ok(());
        }
        let round_trips = 3 * self.plan.slowness.longest.0 / self.plan.tick.0;
        let shown = host.broadcast.min(host.timing.election_max.times(8));
        let pauses = host.burst_allowance.min(host.timing.election_max.times(8));
        let longest = 2 * (host.timing.election_min.0 + shown.0) + pauses.0 + round_trips;
        // New voters get the same time to answer.
        let is_new = host.ticks - host.counts_since.1 <= longest;
        let (term, configuration) = (raft.term(), raft.configuration());
        // A silence grows by no more than the time that passes.
        let is_known = (host.heard.0, host.heard.1) == (term, configuration.index);
        if is_new || is_known && host.ticks - host.heard.2 <= longest {
            return Ok(());
        }
        let peers: Vec<_> = raft.peers().collect();
        let silence = |member: &MemberId| {
            let peer = peers.iter().find(|peer| peer.member == *member);
            let silence = peer.and_then(|peer| Some(peer.progress?.silent_for.0));
            if *member == raft.member() { 0 } else { silence.unwrap_or(u64::MAX) }
        };
        let mut since = 0;
        for half in halves(configuration) {
            let mut silences: Vec<u64> = half.iter().map(silence).collect();
            silences.sort_unstable();
            let quorum = silences.get(half.len() / 2).copied().unwrap_or(u64::MAX);
            ensure(17, quorum <= longest, || {
                let heard = silences.iter().filter(|silence| **silence <= longest).count();
                format!("n{node} still leads, and was heard by {heard} in the last {longest} ticks")
            })?;
            since = quorum.max(since);
        }
        let heard = (term, configuration.index, host.ticks.saturating_sub(since));
        self.hosts[node].heard = heard;
        Ok(())
    }

    /// Counts one step towards a scheduled crash.
    pub(super) fn take_step(&mut self, node: usize) -> Going {
        match self.hosts[node].is_last_step() {
            Some(down) => {
                self.counts.add("crashes between two steps", 1);
                self.crash(node, down);
                Going::Down
            }
            None => Going::On,
        }
    }

    pub(super) fn receive(&mut self, node: usize, from: Address, datagram: &[u8]) -> Verdict {
        self.note(|| format!("n{node} takes {}", describe(datagram)));
        if self.is_beyond(node, datagram) {
            return Ok(());
        }
        #[cfg(feature = "alloc")]
        self.fit_boards(node);
        let before = self.last_before_renewal(node, datagram);
        // The node counts dropped datagrams itself.
        if self.hosts[node].peer.as_mut().is_some_and(|peer| peer.receive(from, datagram).is_ok()) {
            self.note_loyalty(node, from, datagram);
        }
        if let Some(before) = before {
            self.wrote_nothing(node, before)?;
        }
        self.observe(node)
    }

    /// Polls a node until it is idle, or until an impatient host turns to a new datagram. Returns
    /// `On` if the process was suspended meanwhile.
    pub(super) fn poll_all(&mut self, node: usize) -> Result<Going, Violation> {
        let bound = self.most_polls(node);
        for _ in 0..bound {
            match self.poll(node)? {
                Going::On => {}
                Going::Idle => return Ok(Going::Idle),
                Going::Down => return Ok(Going::Down),
            }
            if self.take_step(node) == Going::Down {
                return Ok(Going::Down);
            }
            if self.plan.impatience > 0 && self.chance.permille(self.plan.impatience) {
                self.broken_off += 1;
                let later = self.queue.now().plus(Micros(self.chance.below(200)));
                self.wake(node, later);
                return Ok(Going::Idle);
            }
            if self.is_stopped(node) {
                return Ok(Going::On);
            }
        }
        ensure(13, false, || format!("node {node} was polled {bound} times and wants still more"))?;
        Ok(Going::Idle)
    }

    /// An upper bound on polls: enough to send a full log to each peer, apply it, and answer full
    /// tables.
    fn most_polls(&self, node: usize) -> usize {
        let slots = self.plan.logs[node].slots;
        64 + (slots + 8) * (self.hosts.len() + 1)
    }

    fn poll(&mut self, node: usize) -> Result<Going, Violation> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let result = self.poll_into(node, &mut buffer);
        self.buffer = buffer;
        result
    }

    fn poll_into(&mut self, node: usize, buffer: &mut [u8]) -> Result<Going, Violation> {
        let Some(peer) = &mut self.hosts[node].peer else { return Ok(Going::Down) };
        let polled = peer.poll(buffer);
        // Expiries precede the command that is applied with them.
        self.take_notes(node)?;
        if let Err(NodeError::Storage(error)) = &polled {
            let error = *error;
            return self.on_disk_error(node, error);
        }
        if let Ok(Some(NodeEvent::Applied { entry, response })) = &polled {
            self.on_applied(node, *entry, *response)?;
        }
        self.observe(node)?;
        self.schedule_sync(node);
        let complaint = self.disks[node].0.borrow_mut().take_complaint();
        ensure(14, complaint.is_none(), || {
            format!("n{node}: {}", complaint.clone().unwrap_or_default())
        })?;
        // A rollback here never lets a leader lose a committed entry, or a term be won twice.
        let contradicted =
            self.hosts[node].peer.as_ref().and_then(|peer| peer.raft().contradicted_by());
        ensure(13, contradicted.is_none(), || {
            format!("n{node} has halted because of {contradicted:?}")
        })?;
        #[cfg(feature = "alloc")]
        if self.stops_as_board(node, &polled)? {
            return Ok(Going::Down);
        }
        match polled {
            Ok(None) => Ok(Going::Idle),
            Ok(Some(event)) => {
                self.on_node_event(node, &event)?;
                Ok(Going::On)
            }
            Err(NodeError::Violation(Broken::Level) | NodeError::Snapshot)
                if self.is_removed_and_old(node) =>
            {
                self.counts.add("levels: old programs that stopped after their removal", 1);
                self.on_upgrade(node)?;
                Ok(Going::Down)
            }
            Err(NodeError::Violation(Broken::RolledBack)) if self.restored == Some(node) => {
                self.on_rolled_back(node);
                Ok(Going::Down)
            }
            Err(error) => {
                ensure(13, false, || format!("n{node} has failed: {error:?}"))?;
                Ok(Going::Down)
            }
        }
    }

    fn on_node_event(&mut self, node: usize, event: &NodeEvent<'_>) -> Verdict {
        match event {
            NodeEvent::Send { to, datagram } => {
                let to = match to {
                    Destination::Peer(id, _) => match self.place_of(*id) {
                        Some(place) => Address::Node(place),
                        // This answers a forged vote request from an unknown node.
                        None => {
                            self.counts.add("datagrams to nobody", 1);
                            return Ok(());
                        }
                    },
                    Destination::Client(address) => *address,
                };
                self.check_sent(node, to, datagram)?;
                self.send(Address::Node(node), to, datagram);
                Ok(())
            }
            NodeEvent::Applied { entry, response } => {
                self.on_local_applied(node, *entry, *response)
            }
            NodeEvent::Reads(reads) => self.on_local_reads(node, *reads),
            NodeEvent::LeftEpoch { epoch } => {
                self.note(|| format!("n{node} leaves epoch {epoch}, which is dead"));
                self.counts.add("dead epochs left", 1);
                self.locals.forget(node);
                Ok(())
            }
            NodeEvent::Restored { last } => {
                self.note(|| format!("n{node} goes on from a snapshot up to {last:?}"));
                Ok(())
            }
        }
    }

    /// Checks that a machine applied exactly the command of this entry.
    fn on_applied(&mut self, node: usize, entry: EntryId, response: u64) -> Verdict {
        let mut tape = self.hosts[node].tape.borrow_mut();
        ensure(2, tape.len() == 1 && tape[0].value == response, || {
            format!("n{node} applied {tape:?}, and says {response} of entry {entry:?}")
        })?;
        let Some(taken) = tape.pop().filter(|taken| taken.operation != ERRAND) else {
            return Ok(());
        };
        self.records.history.apply(taken.operation, taken.value);
        if let Some(spans) = self.plan.clients.spans
            && let Wish::Change(change) = self.records.history.operation(taken.operation).wish
        {
            let at = (entry.index, self.queue.now());
            self.records.endings.apply(taken.operation, change, at, spans.unit);
        }
        self.chronicle.take(taken, entry.index)
    }

    /// Checks invariant 15, and the datagram's claims against the durable state.
    fn check_sent(&mut self, node: usize, to: Address, datagram: &[u8]) -> Verdict {
        let decoded = decode(datagram, &Checksum);
        let (header, message) = decoded.map_err(|error| Violation {
            invariant: 15,
            seen: format!("n{node} sends {datagram:02x?}, which is refused as {error:?}"),
        })?;
        if matches!(message, Message::Signal(_)) {
            self.say_level(node);
        }
        // The checksum was already verified, so omit it here.
        let length = encode(&header, &message, &Unsealed, &mut self.again);
        let again = length.and_then(|length| self.again.get(..length));
        let is_same = again == datagram.get(..datagram.len() - Checksum::BYTES);
        ensure(15, is_same, || {
            format!("n{node} sends {message:?}, which is encoded in another way")
        })?;
        self.check_loyalty(node, to, &message)?;
        let limit = self.plan.datagrams[node];
        ensure(15, datagram.len() <= usize::from(limit), || {
            format!("n{node} sends {} bytes, and takes {limit} itself", datagram.len())
        })?;
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let (view, raft) = (view(&**peer), peer.raft());
        // The destination incarnation matters only for votes, and for entries shown to witnesses.
        let is_vote = matches!(&message, Message::VoteReply(reply) if reply.granted);
        let has_witnesses = !self.plan.witnesses.is_empty();
        let is_asked = is_vote || has_witnesses && matches!(message, Message::Append(_));
        let to = match to {
            Address::Node(place) if is_asked => {
                let from = raft.member();
                let (cluster, epoch) = (raft.cluster(), raft.hard_state().epoch);
                let is_meant = |to: &MemberId| match header.route {
                    Route::Tagged(tag) => {
                        tag == Introduction { cluster, epoch, from, to: *to }.tag()
                    }
                    Route::Full(introduction) => introduction.to == *to,
                    Route::Client(_) => false,
                };
                // A node that has left a dead epoch keeps no trace of its earlier incarnation.
                let voted = raft.hard_state().vote.filter(|it| it.id == self.plan.ids[place]);
                self.lives_of(place).chain(voted).find(is_meant)
            }
            Address::Node(_) | Address::Client(_) => None,
        };
        if is_vote && view.is_witness {
            self.counts.add("witnesses: votes granted", 1);
        }
        let disk = self.disks[node].0.borrow();
        let sent = Sent { view: &view, to, message: &message, durable: disk.durable() };
        self.chronicle.sent(node, &sent)?;
        if let Message::Append(append) = &message {
            ensure(8, view.role.0 == RoleName::Leader && append.commit <= view.commit, || {
                format!("n{node} sends {append:?} as {:?}", view.role)
            })?;
            self.shows_what_all_hold(node, to, append.prev)?;
        }
        drop(disk);
        if let Message::Reply(Reply { answer: Answer::Applied { entry, .. }, .. }) = message {
            self.has_copies(node, entry)?;
        }
        Ok(())
    }

    /// Checks a node against all invariants.
    pub(super) fn observe(&mut self, node: usize) -> Verdict {
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let view = view(&**peer);
        let stage = Stage { peer: &**peer, disks: &self.disks, ids: &self.plan.ids };
        let before = self.chronicle.sightings;
        self.chronicle.check_lemmas(node, &view, &stage)?;
        self.chronicle.look(node, &view, &stage)?;
        if self.chronicle.sightings.committed > before.committed {
            self.probe_deposed(node);
        }
        if self.chronicle.sightings.leaders > before.leaders {
            self.hosts[node].broadcast = Ticks(0);
            self.hosts[node].burst_allowance = Ticks(0);
            self.on_new_leader(node);
        }
        self.check_catching_up(node)?;
        self.note_following(node);
        self.check_configurations(node)?;
        self.follow_configuration(node);
        self.watch_for_cues(node, &view);
        self.look_at_levels(node)?;
        #[cfg(feature = "alloc")]
        self.look_at_sessions(node)?;
        // Only a poll may touch the machine, and it reports what it applied.
        ensure(2, self.hosts[node].tape.borrow().is_empty(), || {
            format!("n{node} applied something and does not say what")
        })
    }

    /// Part of invariant 7: once a node has caught up, its state is as new as before any restart.
    fn check_catching_up(&mut self, node: usize) -> Verdict {
        let host = &mut self.hosts[node];
        let Some(raft) = host.peer.as_ref().map(|peer| peer.raft()) else { return Ok(()) };
        let (epoch, applied) = (raft.hard_state().epoch, raft.applied());
        let before = if host.shown.0 == epoch { host.shown.1 } else { Index::ZERO };
        host.shown = (epoch, before.max(applied));
        let is_ready = raft.has_caught_up() || raft.condition() == Condition::Ready;
        ensure(7, applied >= before || !is_ready || raft.is_witness(), || {
            format!("n{node} is ready at entry {applied}, but has once applied {before}")
        })
    }

    /// Schedules a sync of the pending records.
    fn schedule_sync(&mut self, node: usize) {
        let (is_pending, upto) = self.disks[node].0.borrow().pending();
        let host = &mut self.hosts[node];
        if !is_pending || host.syncing == upto {
            return;
        }
        host.syncing = upto;
        let life = host.life;
        let span = self.disk_delay(self.plan.disk.sync);
        self.queue.put_in(span, Event::Sync { node, life, upto });
    }

    /// Draws the time for a sync, or for the news of it.
    fn disk_delay(&mut self, longest: Micros) -> Micros {
        let fast = self.plan.election().0 / 40;
        let is_capped = excuses::FAST_DISKS.covers(self.calm.is_some() && longest.0 > fast);
        Micros(self.chance.below(if is_capped { fast } else { longest.0 } + 1))
    }

    pub(super) fn on_sync(&mut self, node: usize, life: u32, upto: u64) -> Verdict {
        if self.hosts[node].life != life || self.hosts[node].peer.is_none() {
            return Ok(());
        }
        let until = self.hosts[node].hangs_until;
        if until > self.queue.now() {
            self.hosts[node].has_hung |= self.calm.is_none();
            self.queue.put_at(until, Event::Sync { node, life, upto });
            return Ok(());
        }
        self.disks[node].0.borrow_mut().habits.hangs = false;
        let all = self.disks[node].0.borrow_mut().sync(upto);
        self.note(|| format!("the disk of n{node} has done {} things more", all.len()));
        for news in all {
            let span = self.disk_delay(self.plan.disk.news);
            self.queue.put_in(span, Event::News { node, life, news });
        }
        Ok(())
    }

    pub(super) fn on_news(&mut self, node: usize, life: u32, news: News) -> Verdict {
        let now = self.queue.now();
        let host = &mut self.hosts[node];
        if host.life != life {
            return Ok(());
        }
        if host.paused_until > now {
            // The calm ends every pause.
            let calm = Micros(self.plan.phases.iter().map(|phase| phase.length.0).sum::<u64>() + 1);
            let until = if now < calm { host.paused_until.min(calm) } else { host.paused_until };
            self.queue.put_at(until, Event::News { node, life, news });
            return Ok(());
        }
        let Some(peer) = &mut host.peer else { return Ok(()) };
        peer.hear(news);
        self.note(|| format!("n{node} hears of {news:?}"));
        self.observe(node)?;
        self.wake(node, now);
        Ok(())
    }

    fn on_disk_error(&mut self, node: usize, error: DiskError) -> Result<Going, Violation> {
        self.note(|| format!("n{node} meets {error:?}"));
        // A node must stay dead after a disk error.
        let mut again = [0; 2048];
        if let Some(peer) = &mut self.hosts[node].peer {
            let polled = peer.poll(&mut again);
            ensure(6, matches!(polled, Err(NodeError::Dead)), || {
                format!("n{node} goes on after {error:?}")
            })?;
        }
        let down = match error {
            DiskError::Crash => {
                self.counts.add("crashes in a write", 1);
                self.hosts[node].crash_in_write.unwrap_or(Micros(0))
            }
            DiskError::Refused => {
                self.counts.add("nodes ended by their disk", 1);
                Micros(self.plan.election().0 / 4)
            }
        };
        self.crash(node, down);
        Ok(Going::Down)
    }

    /// Sets the next time at which the node is woken.
    pub(super) fn sleep(&mut self, node: usize) {
        let host = &self.hosts[node];
        let Some(peer) = &host.peer else { return };
        let Some(ticks) = peer.next_timeout() else { return };
        let ticks = if self.plan.is_tickless || self.plan.tick.0 == 1 { ticks } else { Ticks(1) };
        let at = host.clock.when(ticks).max(self.queue.now());
        self.wake(node, at);
    }
}
