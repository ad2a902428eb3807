//! Runs with cluster time: checks the machines' events against the simulator's clock, and upgrades
//! programs one by one.

use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::decode;
use coracle::{Checksum, Entry, Index, RoleName};

use super::Run;
use crate::clock::FINE;
use crate::excuses;
use crate::invariants::{Verdict, ensure};
use crate::machine::{Note, RENEWAL};
use crate::queue::Micros;

/// The fastest tolerated clock rate, in 6400ths.
const QUICKEST: u64 = 6464;

impl Run {
    /// Processes a machine's new events. Returns how many entries it requested.
    pub(super) fn take_notes(
        &mut self,
        node: usize,
    ) -> Result<usize, crate::invariants::Violation> {
        if self.plan.levels.is_none() {
            return Ok(0);
        }
        if self.hosts[node].diary.borrow().is_empty() {
            return Ok(0);
        }
        let now = self.queue.now();
        let notes = std::mem::take(&mut *self.hosts[node].diary.borrow_mut());
        let mut errands = 0;
        for note in notes {
            match note {
                Note::Time(moment) => self.records.endings.tell(node, moment)?,
                Note::Ended { key, written } => {
                    if self.records.endings.end(written, now)? {
                        self.note(|| format!("what entry {written} has written to {key} ends"));
                        self.records.history.end(key);
                    }
                }
                Note::Errand => errands += 1,
            }
        }
        self.counts.add("levels: entries that machines have asked for", errands as u64);
        Ok(errands)
    }

    /// Checks a node's cluster time, and its proposals as leader.
    pub(super) fn look_at_levels(&mut self, node: usize) -> Verdict {
        if self.plan.levels.is_none() {
            return Ok(());
        }
        self.take_notes(node)?;
        self.look_at_incarnation(node);
        let host = &self.hosts[node];
        let Some(peer) = &host.peer else { return Ok(()) };
        let moment = peer.machine().moment();
        if let Some(moment) = moment.filter(|_| moment != host.moment) {
            self.records.endings.tell(node, moment)?;
        }
        self.hosts[node].moment = moment;
        let host = &self.hosts[node];
        let Some(peer) = &host.peer else { return Ok(()) };
        let raft = peer.raft();
        let last = raft.last();
        if raft.role() != RoleName::Leader || last.term != raft.term() || host.looked_at == last {
            return Ok(());
        }
        let is_same = host.looked_at.term == last.term;
        let mut index =
            if is_same { host.looked_at.index.next() } else { raft.base().index.next() };
        let mut has_new = false;
        while index <= last.index {
            let entry = raft.entry(index);
            has_new |= entry.is_some_and(|it| it.id.term == last.term && command_level(&it) > 1);
            index = index.next();
        }
        let members = &raft.configuration().members;
        // A witness applies nothing, so its level does not matter.
        let servers = members.iter().filter(|member| !member.is_witness() && has_new);
        for member in servers.map(|member| member.member) {
            // Once the cluster has reached the level, members are no longer asked.
            let has_said = moment.is_some() || self.records.endings.knows(member);
            let known = self.place_of(member.id).map_or(0, |place| self.hosts[place].known);
            let is_it = member == raft.member() || !member.has_incarnation();
            ensure(20, is_it || has_said && known > 1, || {
                format!(
                    "n{node} proposes a command of level 2, and {member:?} has not said that it knows it"
                )
            })?;
        }
        self.records.endings.has_begun |= has_new;
        self.hosts[node].looked_at = last;
        Ok(())
    }

    /// A new incarnation carries its program's level. A single founder is never seen blank.
    pub(super) fn look_at_incarnation(&mut self, node: usize) {
        let host = &self.hosts[node];
        let is_blank = host.peer.as_ref().is_some_and(|it| it.raft().role() == RoleName::Blank);
        if is_blank || host.life == 1 {
            self.say_level(node);
        }
    }

    /// Records that a node announced its level.
    pub(super) fn say_level(&mut self, node: usize) {
        let host = &self.hosts[node];
        if let Some(peer) = host.peer.as_ref().filter(|_| host.known > 1) {
            self.records.endings.know(peer.raft().member());
        }
    }

    /// Whether a node's program is too old to understand this datagram.
    pub(super) fn is_beyond(&self, node: usize, datagram: &[u8]) -> bool {
        let is_mute = self.plan.levels.as_ref().is_some_and(|levels| levels.is_mute);
        let is_later = |message| {
            matches!(
                message,
                Message::Signal(_)
                    | Message::Ask(_)
                    | Message::Lend(_)
                    | Message::Promise(_)
                    | Message::Reminder(_)
            )
        };
        is_mute
            && self.hosts[node].known == 1
            && decode(datagram, &Checksum).is_ok_and(|(_, it)| is_later(it))
    }

    /// Whether a node's program is too old to join the cluster at its current level.
    pub(super) fn is_outdated(&self, node: usize) -> bool {
        let is_old = self.records.endings.has_begun && self.hosts[node].known == 1;
        excuses::REMOVED_OLD_PROGRAM.covers(is_old)
    }

    /// Whether a node has the old program and was removed. It may then receive an entry that it
    /// cannot apply.
    pub(super) fn is_removed_and_old(&self, node: usize) -> bool {
        let leader = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref());
        let id = self.plan.ids[node];
        let is_named = leader.is_some_and(|leader| {
            leader.raft().configuration().members.iter().any(|member| member.member.id == id)
        });
        excuses::REMOVED_OLD_PROGRAM.covers(self.hosts[node].known == 1 && !is_named)
    }

    /// A node's last index, if this datagram is a renewal.
    pub(super) fn last_before_renewal(&mut self, node: usize, datagram: &[u8]) -> Option<Index> {
        self.plan.levels.as_ref()?;
        let (_, message) = decode(datagram, &Checksum).ok()?;
        let Message::Request(Request { want: Want::Query { query: [key] }, .. }) = message else {
            return None;
        };
        if key & RENEWAL == 0 {
            return None;
        }
        self.records.endings.prolong(self.queue.now());
        Some(self.hosts[node].peer.as_ref()?.raft().last().index)
    }

    /// Checks that a renewal wrote no entry. The leader may still append entries for other values
    /// that it finds expired.
    pub(super) fn wrote_nothing(&mut self, node: usize, before: Index) -> Verdict {
        let errands = self.take_notes(node)?;
        let Some(peer) = &self.hosts[node].peer else { return Ok(()) };
        let last = peer.raft().last().index;
        ensure(19, last.0 <= before.0 + errands as u64, || {
            format!("a renewal has written entries {} to {last} on n{node}", before.next())
        })
    }

    /// Upgrades a node's program.
    pub(super) fn on_upgrade(&mut self, node: usize) -> Verdict {
        self.note(|| format!("n{node} is upgraded"));
        self.counts.add("levels: programs upgraded", 1);
        self.hosts[node].known = 2;
        self.crash(node, Micros(0));
        Ok(())
    }

    /// Sets a clock's rate, in 64ths. In runs with cluster time, no clock is more than one percent
    /// fast.
    pub(super) fn set_rate(&mut self, node: usize, rate: u64) {
        let most = if self.plan.levels.is_some() { QUICKEST } else { u64::MAX };
        let now = self.queue.now();
        self.hosts[node].clock.set_fine_rate(
            now,
            if excuses::LEASE_CLOCKS.covers(rate * FINE > most) { most } else { rate * FINE },
        );
    }

    /// Checks that values due to expire after the faults stopped have expired.
    pub(super) fn nothing_is_overdue(&mut self) -> Verdict {
        let Some(peer) = self.leader().and_then(|leader| self.hosts[leader].peer.as_ref()) else {
            return Ok(());
        };
        let (now, calm) = (self.queue.now(), self.led_since);
        let endings = &self.records.endings;
        let pace = self.plan.pace();
        let overdue = peer.machine().finite().find(|it| endings.is_overdue(*it, now, calm, pace));
        ensure(12, overdue.is_none(), || {
            format!("what entry {overdue:?} has written should have ended by now")
        })
    }

    pub(super) fn count_levels(&mut self) {
        if self.plan.levels.is_none() {
            return;
        }
        let counts = self.records.endings.counts;
        let has_begun = self.records.endings.has_begun;
        for (name, times) in [
            ("levels: runs", 1),
            ("levels: entries that machines have asked for", 0),
            ("levels: runs that reached level 2", u64::from(has_begun)),
            ("levels: numbers written for a span", counts.timed),
            ("levels: numbers written to be kept", counts.kept),
            ("levels: numbers written under a condition", counts.met),
            ("levels: numbers not written under a condition", counts.unmet),
            ("levels: numbers that have ended", counts.ended),
            ("levels: renewals answered", counts.renewed),
            ("levels: renewals of what had ended", counts.lost),
        ] {
            self.counts.add(name, times);
        }
    }
}

/// The level of the command that begins in this entry, or zero.
fn command_level(entry: &Entry<'_>) -> u8 {
    match (entry.level, entry.data) {
        // In a first part, the level follows the total length, which is a varint.
        #[cfg(feature = "alloc")]
        (coracle::internal::LONG_LEVEL, [0, 0, rest @ ..]) => {
            rest.iter().skip_while(|byte| **byte >= 0x80).nth(1).copied().unwrap_or(0)
        }
        #[cfg(feature = "alloc")]
        (coracle::internal::LONG_LEVEL, _) => 0,
        (level, _) => level,
    }
}
