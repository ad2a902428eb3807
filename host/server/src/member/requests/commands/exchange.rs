//! Sends the requests of the commands in flight, and hands them their replies.

use std::net::SocketAddr;

use coracle::internal::ClientInternals;
use coracle::{ClientId, Ticks};

use super::running::Running;
use super::{Commands, QUEUES, Queue, Wide};
use crate::limits::DATAGRAM_BYTES;
use crate::stream::{Rank, Replies, is_short_command, stream_client};

impl Commands {
    /// Takes a reply. Returns whether it is for one of these clients.
    pub fn receive(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let from_last = self.answered.min(self.running.len());
        let mut is_known = false;
        // Whoever resumes a ticket has the id of its issuer, so several clients may have this one.
        for place in (from_last..self.running.len()).chain(0..from_last) {
            let running = &mut self.running[place];
            if running.client.id() != client {
                continue;
            }
            (self.answered, is_known) = (place, true);
            let busy = running.client.counters().busy;
            let received = running.client.receive(from, datagram);
            if running.client.counters().busy != busy {
                self.window.on_busy(running.started_at, self.now);
            }
            if running.client.take_progress().is_some() {
                (self.progress_at, running.mark) = (self.now, None);
            }
            if received
                .inspect_err(|why| log::debug!("a datagram from {from} was dropped: {why:?}"))
                .is_ok()
            {
                if let (Some(mark), Some(wide)) = (running.mark.take(), &mut self.wide) {
                    wide.stream.on_answered(mark, self.now);
                }
                return true;
            }
        }
        let idle = self.idle.iter().map(|(client, _)| client).chain(&self.renewers);
        is_known
            || self.grant().is_some_and(|grant| stream_client(grant.client) == client)
            || idle.map(|idle| idle.id()).any(|id| id == client)
    }

    /// Takes a bundle of replies. Returns whether it is for this stream.
    pub fn receive_bundle(
        &mut self,
        client: ClientId,
        from: SocketAddr,
        replies: Replies<'_>,
    ) -> bool {
        let Some(wide) = self.wide.as_mut().filter(|it| stream_client(it.grant.client) == client)
        else {
            return false;
        };
        wide.stream.on_receipt(replies.receipt, self.now);
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        for (echo, answer) in replies {
            if let Some(reply) = echo.write(answer, &mut buffer) {
                self.receive(echo.route.client, from, reply);
            }
        }
        true
    }

    /// When the next request is due.
    pub(super) fn next_request(&self) -> Option<Ticks> {
        let may_send = self.may_send();
        let is_timed = |it: &&Running| !it.is_blocked && it.mark.is_none();
        let retries = self.running.iter().filter(is_timed).filter_map(|running| {
            let wait = running.client.next_timeout()?;
            (wait > Ticks(0) || may_send || !self.needs_window(running))
                .then(|| self.now.plus(wait))
        });
        let stream = self.wide.as_ref().map(|wide| {
            let ranks = Ranks::of(&self.running);
            let marks = self.running.iter().enumerate().filter_map(|(at, it)| Some((at, it.mark?)));
            let repeats = marks.map(|(at, mark)| wide.stream.repeats_at(mark, ranks.at(at)));
            repeats.fold(wide.stream.deadline(), Ticks::min).max(self.now)
        });
        retries.chain(stream).min()
    }

    /// Polls the commands from this place on, in order.
    pub(super) fn poll_running(&mut self, from: usize, send: &mut dyn FnMut(&[u8])) {
        // In each order, the last command that has not ended.
        let mut before = [None; 2];
        for place in 0..self.running.len() {
            let order = self.running[place].submission.order.map(|order| order as usize);
            if place >= from && self.running[place].mark.is_none() {
                self.poll_one(place, order.and_then(|order| before[order]), send);
            }
            if let Some(order) = order.filter(|_| self.running[place].caller.is_some()) {
                before[order] = Some(place);
            }
        }
        self.remove_ended(from);
    }

    fn poll_one(&mut self, place: usize, before: Option<usize>, send: &mut dyn FnMut(&[u8])) {
        if self.running[place].submission.order.is_some() {
            // The predecessor has no id until its session is open.
            let after = before.map(|before| self.running[before].client.command_id());
            let running = &mut self.running[place];
            running.is_blocked = after == Some(None) && running.client.command_id().is_some();
            // A command that is retried twice must not wait for itself.
            let own = running.client.command_id();
            running.client.order_after(after.flatten().filter(|after| Some(*after) != own));
        }
        let running = &self.running[place];
        if running.is_blocked || !self.may_send() && self.needs_window(running) {
            return;
        }
        // A bundle would only add a receipt to a lone command.
        let is_streamed = running.is_streamed && self.running.len() > 1;
        let (repeats, is_local, now) = (running.repeats, self.is_local, self.now);
        let mut stream = self.wide.as_mut().filter(|_| is_streamed).map(|wide| &mut wide.stream);
        self.running[place].poll(&mut |request| {
            let mark = match &mut stream {
                Some(stream) if !is_local => stream.push(request, repeats, now, send),
                Some(_) | None => None,
            };
            if mark.is_some() {
                return mark;
            }
            send(request);
            let is_command = is_local && is_short_command(request);
            stream.as_mut().filter(|_| is_command).map(|stream| stream.skip(repeats, now))
        });
    }

    /// Makes the commands due that the stream wants to repeat.
    pub(super) fn repeat_lost(&mut self) {
        let (ranks, now) = (Ranks::of(&self.running), self.now);
        let Some(Wide { stream, .. }) = &mut self.wide else { return };
        if ranks.oldest.is_none() {
            stream.rest();
        }
        stream.tell_time(now);
        for (place, running) in self.running.iter_mut().enumerate() {
            let is_due = |mark: &_| stream.repeats_at(*mark, ranks.at(place)) <= now;
            if let Some(mark) = running.mark.filter(is_due) {
                running.repeats = stream.on_repeat(mark, now);
                running.repeat();
            }
        }
        stream.clear_lost();
    }

    fn may_send(&self) -> bool {
        self.is_local || self.wide.as_ref().is_none_or(|wide| wide.stream.may_send())
    }

    /// Whether a command's next request waits for the congestion window. Those of locks and leases
    /// do not while they are few.
    fn needs_window(&self, running: &Running) -> bool {
        let is_urgent =
            running.queue == Queue::WithoutCopies && self.counts[running.queue as usize] <= URGENT;
        running.is_streamed && !is_urgent && !running.client.is_finished()
    }
}

/// The places of the commands that stand in for all that the stream has sent.
#[derive(Default)]
struct Ranks {
    firsts: [Option<usize>; QUEUES.len()],
    /// With the number of its bundle.
    oldest: Option<(u64, usize)>,
}

impl Ranks {
    fn of(running: &[Running]) -> Self {
        let mut ranks = Self::default();
        for (place, running) in running.iter().enumerate() {
            let Some(mark) = running.mark else { continue };
            ranks.firsts[running.queue as usize].get_or_insert(place);
            if ranks.oldest.is_none_or(|(bundle, _)| mark.bundle < bundle) {
                ranks.oldest = Some((mark.bundle, place));
            }
        }
        ranks
    }

    fn at(&self, place: usize) -> Rank {
        match self.oldest {
            _ if self.firsts.contains(&Some(place)) => Rank::First,
            Some((_, oldest)) if oldest == place => Rank::Oldest,
            Some(_) | None => Rank::Other,
        }
    }
}

/// The most commands that pass the congestion window.
const URGENT: usize = 32;
