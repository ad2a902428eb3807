//! In sealed runs, the adversary replays the last datagrams of a node that is down.

use super::{Event, Run};
use crate::invariants::{Verdict, ensure};
use crate::network::Address;
use crate::queue::Micros;

impl Run {
    /// Sends one admin request and schedules the next.
    pub(super) fn on_wish(&mut self) -> Verdict {
        let target = self.leader().unwrap_or(0);
        let epoch = self.hosts[target].peer.as_ref().map(|peer| peer.raft().hard_state().epoch);
        let Some(sealed) = self.sealed.as_mut().filter(|_| self.calm.is_none()) else {
            return Ok(());
        };
        let from = sealed.wishes.from;
        let wish = sealed.wishes.draw(&self.plan.ids, epoch.unwrap_or_default());
        self.send(from, Address::Node(target), &wish);
        self.queue.put_in(self.plan.election().times(2), Event::Wish);
        Ok(())
    }

    /// Lets the adversary impersonate a node that is down.
    pub(super) fn haunt(&mut self, node: usize) {
        let life = self.hosts[node].life;
        if self.sealed.as_ref().is_some_and(|sealed| sealed.adversary.is_active) {
            self.queue.put_in(Micros(0), Event::Haunt { node, life });
        }
    }

    pub(super) fn on_haunt(&mut self, node: usize, life: u32) -> Verdict {
        let is_over = self.calm.is_some() && self.besieged != Some(node);
        let Some(sealed) = self.sealed.as_mut().filter(|_| !is_over) else { return Ok(()) };
        if self.hosts[node].life != life {
            return Ok(());
        }
        let thrown = sealed.adversary.haunt(Address::Node(node));
        self.throw(thrown);
        let heartbeat = Micros(self.plan.timing.heartbeat.0 * self.plan.tick.0);
        self.queue.put_in(Micros(heartbeat.0 / 2 + 1), Event::Haunt { node, life });
        Ok(())
    }

    /// Whether the leader may be stopped in the calm, which requires that nothing else is missing.
    pub(super) fn may_be_besieged(&self) -> bool {
        let plan = &self.plan;
        let loses = plan.is_operated || plan.is_forgetful || plan.storm.is_some();
        let is_whole = self.counts.times("disks lost") == 0 && self.hung.is_none();
        let is_simple = !plan.is_first_start && !plan.has_load && !plan.heeds_removal;
        let comes = self.sealed.as_ref().is_some_and(|sealed| sealed.adversary.comes_back);
        comes && plan.founders > 2 && !loses && is_whole && is_simple
    }

    /// Stops the leader while the adversary replays its heartbeats.
    pub(super) fn on_siege(&mut self) -> Verdict {
        let leader = self.leader();
        ensure(12, leader.is_some(), || "there is no leader to take away".to_owned())?;
        let Some(leader) = leader.filter(|it| self.can_be_followed(*it)) else { return Ok(()) };
        self.counts.add("dead leaders whose heartbeats go on", 1);
        // Keep it down for now.
        self.hosts[leader].has_ended = true;
        self.fall(leader, Micros(0));
        self.besieged = Some(leader);
        let life = self.hosts[leader].life;
        self.queue.put_in(Micros(0), Event::Haunt { node: leader, life });
        Ok(())
    }

    /// Checks that the others have elected a new leader despite the replayed heartbeats.
    pub(super) fn on_relief(&mut self) -> Verdict {
        ensure(12, self.leader().is_some(), || {
            "nobody leads, as a dead leader's heartbeats are repeated".to_owned()
        })?;
        if let Some(node) = self.besieged.take() {
            let host = &mut self.hosts[node];
            host.has_ended = false;
            let life = host.life;
            self.queue.put_in(Micros(0), Event::Start { node, life });
        }
        self.expect();
        Ok(())
    }
}
