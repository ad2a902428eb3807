//! One turn of a host's loop: tick the node, hand it each datagram, and poll it until idle. The
//! process may be suspended between any two steps, and resumes there.

use coracle::internal::RaftInternals;
use coracle::{Index, RoleName};

use super::Run;
use super::step::Going;
use crate::chance::mix;
use crate::dimensions::Telling;
use crate::host::{Host, Next};
use crate::invariants::{Verdict, ensure};
use crate::queue::Micros;

impl Run {
    /// Runs a turn of a node's loop.
    pub(super) fn on_wake(&mut self, node: usize) -> Verdict {
        let now = self.queue.now();
        let host = &mut self.hosts[node];
        if host.run_at != Some(now) {
            return Ok(());
        }
        host.run_at = None;
        if now < host.paused_until {
            let until = host.paused_until;
            self.wake(node, until);
            return Ok(());
        }
        if host.peer.is_none() {
            return Ok(());
        }
        let mut next = std::mem::take(&mut host.next);
        while !matches!(next, Next::Sleep) {
            let Some(then) = self.go_on(node, next)? else { return Ok(()) };
            next = then;
            // Polling has already checked for a stop.
            let is_polling = matches!(next, Next::Poll) && self.hosts[node].paused_until > now;
            if is_polling || self.is_stopped(node) {
                self.hosts[node].next = next;
                self.wake(node, now);
                return Ok(());
            }
        }
        self.sleep(node);
        self.heed_removal(node);
        Ok(())
    }

    /// Performs one step. Returns the next, or `None` if the node crashed.
    fn go_on(
        &mut self,
        node: usize,
        next: Next,
    ) -> Result<Option<Next>, crate::invariants::Violation> {
        let then = match next {
            Next::Begin => {
                self.tell_time(node);
                self.mix(mix(self.queue.now().0, node as u64));
                let idle_wakes = self.hosts[node].idle_wakes;
                ensure(13, idle_wakes < MAX_IDLE_WAKES, || format!("node {node} never sleeps"))?;
                self.is_heard(node)?;
                self.observe(node)?;
                return Ok((self.take_step(node) != Going::Down).then_some(Next::Take));
            }
            Next::Take => match self.take(node)? {
                Some((from, datagram)) => Next::Taken(from, datagram),
                None => Next::Ask,
            },
            Next::Taken(from, datagram) => {
                // A node whose clock stands still is woken by datagrams, which is not idle.
                self.hosts[node].idle_wakes = 0;
                if self.plan.telling != Telling::Once {
                    self.tell_time(node);
                    self.observe(node)?;
                }
                Next::Give(from, datagram)
            }
            Next::Give(from, datagram) => {
                self.receive(node, from, &datagram)?;
                return Ok((self.take_step(node) != Going::Down).then_some(Next::Take));
            }
            Next::Ask => {
                if self.plan.telling == Telling::Always {
                    self.tell_time(node);
                }
                self.take_probes(node)?;
                Next::Poll
            }
            Next::Poll => match self.poll_all(node)? {
                Going::Down => return Ok(None),
                Going::On => Next::Poll,
                Going::Idle => Next::Sleep,
            },
            Next::Sleep => Next::Sleep,
        };
        Ok(Some(then))
    }

    /// Ends the process of a node that was removed from the cluster.
    fn heed_removal(&mut self, node: usize) {
        let is_removed =
            |host: &Host| host.peer.as_ref().is_some_and(|peer| peer.raft().is_removed());
        if self.plan.heeds_removal && is_removed(&self.hosts[node]) {
            self.note(|| format!("n{node} is no longer a member, and ends"));
            self.counts.add("processes that ended for good", 1);
            self.hosts[node].has_ended = true;
            self.fall(node, Micros(0));
        }
    }

    /// Ticks a node with the elapsed time.
    pub(super) fn tell_time(&mut self, node: usize) {
        let now = self.queue.now();
        let host = &mut self.hosts[node];
        let Some(peer) = &mut host.peer else { return };
        let elapsed = host.clock.elapsed(now);
        host.idle_wakes = if elapsed.0 > 0 { 0 } else { host.idle_wakes + 1 };
        peer.tick(elapsed);
        host.ticks += elapsed.0;
        host.broadcast = host.broadcast.max(peer.raft().broadcast_time());
        host.burst_allowance = host.burst_allowance.max(peer.raft().burst_allowance());
        let configuration = peer.raft().configuration().index;
        if host.counts_since.0 != configuration {
            host.counts_since = (configuration, host.ticks);
        }
    }

    /// Whether the process is suspended at this step. Its next action waits until it resumes.
    pub(super) fn is_stopped(&mut self, node: usize) -> bool {
        let now = self.queue.now();
        let host = &mut self.hosts[node];
        let Some((steps, length)) = host.stop_in else { return false };
        host.stop_in = steps.checked_sub(1).map(|steps| (steps, length));
        if steps > 0 {
            return false;
        }
        host.paused_until = now.plus(length);
        let leads = host.peer.as_ref().is_some_and(|peer| peer.raft().role() == RoleName::Leader);
        self.note(|| format!("n{node} is stopped for {length}"));
        self.counts.add("stops between two steps", 1);
        self.counts.add("stops between two steps of a leader", u64::from(leads));
        true
    }

    /// Starts the reads that were requested while the process was suspended.
    fn take_probes(&mut self, node: usize) -> Verdict {
        let probes: Vec<Index> = std::mem::take(&mut self.hosts[node].probes);
        for committed in &probes {
            self.probe(node, *committed);
        }
        if probes.is_empty() { Ok(()) } else { self.observe(node) }
    }
}

/// A node may be woken a few times at one moment, since its clock is coarse and datagrams arrive.
const MAX_IDLE_WAKES: u32 = 2_000;
