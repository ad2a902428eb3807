//! Sends the requests of the commands in flight.

use std::collections::VecDeque;

use coracle::Ticks;
use coracle::internal::Grant;

use super::running::{Carrier, Running};
use super::{Commands, QUEUES, Queue, Wide};
use crate::stream::{Item, Rank};
use crate::transfer::CommandId;

/// A request for the leader.
#[derive(Clone, Copy)]
pub enum Outgoing<'a> {
    Datagram(&'a [u8]),
    /// A command of the stream for the member's own node, which needs no bundle.
    Local(Grant, Item<'a>),
}

pub type Sink<'a> = &'a mut dyn FnMut(Outgoing<'_>);

impl Commands {
    /// When the next request is due, or an outcome must be reported.
    pub(super) fn next_request(&self) -> Ticks {
        let may_send = self.may_send();
        let due = self.running.iter().filter_map(|running| match &running.carrier {
            _ if running.has_ended() => Some(self.now),
            _ if running.is_blocked => None,
            Carrier::Stream(streamed) => {
                streamed.due_at().filter(|at| *at > self.now || may_send || self.is_urgent(running))
            }
            Carrier::Client(client) => client.next_timeout().map(|wait| self.now.plus(wait)),
        });
        due.fold(self.next_repeat(), Ticks::min).max(self.now)
    }

    fn next_repeat(&self) -> Ticks {
        let (Some(Wide { stream, .. }), Some(oldest)) = (&self.wide, self.running.front()) else {
            return Ticks::NEVER;
        };
        let first = stream.first_repeat(oldest.started_at);
        if first == Ticks(0) {
            return self.now;
        } else if first > self.now {
            return first.min(stream.deadline());
        }
        let ranks = Ranks::of(&self.running);
        let marks = self.running.iter().enumerate().filter_map(|(at, it)| Some((at, it.mark()?)));
        let repeats = marks.map(|(at, mark)| stream.repeats_at(mark, ranks.at(at)));
        repeats.fold(stream.deadline(), Ticks::min)
    }

    /// Polls the commands in order. Returns whether any has ended.
    pub(super) fn poll_running(&mut self, send: Sink<'_>) -> bool {
        // In each order, the last command that has not ended.
        let (mut before, mut has_ended) = ([None; 2], false);
        for place in 0..self.running.len() {
            let running = &self.running[place];
            let order = running.submission.order.map(|order| order as usize);
            if running.mark().is_none() && !running.has_ended() {
                self.poll_one(place, order.and_then(|order| before[order]), send);
            }
            if self.running[place].has_ended() {
                has_ended = true;
            } else if let Some(order) = order {
                before[order] = Some(place);
            }
        }
        has_ended
    }

    fn poll_one(&mut self, place: usize, before: Option<usize>, send: Sink<'_>) {
        // The predecessor has no id until its session is open.
        let after = before.map(|before| self.running[before].command_id());
        let running = &mut self.running[place];
        let own = running.command_id();
        running.is_blocked = after == Some(None) && own.is_some();
        // A command that is retried twice must not wait for itself.
        let after = after.flatten().filter(|after| Some(*after) != own);
        match &mut running.carrier {
            _ if running.is_blocked => {}
            Carrier::Stream(_) => while self.push(place, after, send) {},
            Carrier::Client(client) => {
                client.order_after(after);
                running.poll_client(&mut |datagram| send(Outgoing::Datagram(datagram)));
            }
        }
    }

    /// Gives the stream a command or its next fragment, if that is due and the window has room. Returns
    /// whether more of it is due.
    fn push(&mut self, place: usize, after: Option<CommandId>, send: Sink<'_>) -> bool {
        let has_room = self.may_send() || self.is_urgent(&self.running[place]);
        let (running, now) = (&mut self.running[place], self.now);
        let (Carrier::Stream(streamed), Some((grant, lane)), Some(Wide { stream, .. })) =
            (&mut running.carrier, running.lane, &mut self.wide)
        else {
            return false;
        };
        if !has_room || streamed.due_at().is_none_or(|at| at > now) {
            return false;
        }
        let (fragment, command) = streamed.next(&running.submission.bytes, self.is_local);
        // The window opens for a later fragment only as earlier ones arrive. Newer commands must not
        // keep the callers of a stuck one waiting.
        if streamed.advances(fragment) && place == 0 {
            self.progress_at = now;
        }
        let item = Item {
            sequence: lane.sequence(),
            number: streamed.number(lane),
            reply_bytes: stream.reply_bytes(streamed.reply_bytes).unwrap_or_default(),
            after,
            fragment,
            command,
        };
        streamed.on_sent(if self.is_local {
            send(Outgoing::Local(grant, item));
            stream.skip(streamed.repeats, now)
        } else {
            stream.push(&item, streamed.repeats, now, &mut |it| send(Outgoing::Datagram(it)))
        });
        streamed.due_at().is_some()
    }

    /// Makes the commands due that the stream wants to repeat.
    pub(super) fn repeat_lost(&mut self) {
        let (Some(Wide { stream, .. }), now) = (&mut self.wide, self.now) else { return };
        let waits =
            |it: &Running| matches!(&it.carrier, Carrier::Stream(it) if it.needs_receipts());
        if !self.running.iter().any(waits) {
            stream.rest();
        }
        stream.tell_time(now);
        if self.running.front().is_some_and(|it| stream.first_repeat(it.started_at) <= now) {
            let ranks = Ranks::of(&self.running);
            for (place, running) in self.running.iter_mut().enumerate() {
                let is_due = |mark: &_| stream.repeats_at(*mark, ranks.at(place)) <= now;
                let Carrier::Stream(streamed) = &mut running.carrier else { continue };
                if let Some(mark) = streamed.mark().filter(is_due) {
                    streamed.repeats = stream.on_repeat(mark, now);
                    streamed.repeat();
                }
                streamed.repeat_fragments(stream);
            }
        }
        stream.clear_lost();
    }

    fn may_send(&self) -> bool {
        self.is_local || self.wide.as_ref().is_none_or(|wide| wide.stream.may_send())
    }

    /// Commands of locks and leases pass the congestion window while they are few.
    fn is_urgent(&self, running: &Running) -> bool {
        running.queue == Queue::WithoutCopies && self.counts[running.queue as usize] <= URGENT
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
    fn of(running: &VecDeque<Running>) -> Self {
        let mut ranks = Self::default();
        for (place, running) in running.iter().enumerate() {
            let Some(mark) = running.mark() else { continue };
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
