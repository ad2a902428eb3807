//! Hands replies to the commands in flight.

use std::net::SocketAddr;

use coracle::internal::message::Answer;
use coracle::{ClientId, Outcome, Refusal};

use super::Commands;
use super::running::{Carrier, End};
use crate::handle::request::Ending;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::CLUSTER;
use crate::stream::{Replies, stream_client};
use crate::transfer::{Echo, TransferReply};

/// What a reply means for a command in the stream.
enum Verdict {
    /// It is for an earlier command or copy.
    Stale,
    Taken,
    /// Only a client can act on it.
    ForClient,
}

impl Commands {
    /// Takes a reply. Returns whether it is for one of these commands or their clients.
    pub fn receive(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let reply = (!self.running.is_empty()).then(|| Echo::read(datagram)).flatten();
        reply.is_some_and(|(echo, answer)| self.take_reply(from, echo, answer, Some(datagram)))
            || self.has_idle(client)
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
        for (echo, answer) in replies {
            self.take_reply(from, echo, answer, None);
        }
        true
    }

    /// Takes a reply of any length from the member's own node, if it ends a command in the stream.
    pub fn receive_whole(&mut self, reply: &[u8]) -> bool {
        let Some((echo, answer)) = Echo::read(reply) else { return false };
        (0..self.running.len()).any(|place| {
            self.running[place].client_id() == Some(echo.route.client)
                && matches!(self.judge(place, echo, answer), Verdict::Taken)
        })
    }

    /// Whether this is the id of the stream, or of a client without a command.
    fn has_idle(&self, client: ClientId) -> bool {
        let mut idle = self.idle.iter().map(|(client, _)| client).chain(&self.renewers);
        self.grant().is_some_and(|grant| stream_client(grant.client) == client)
            || idle.any(|idle| idle.id() == client)
    }

    /// Returns whether a command has the reply's id.
    fn take_reply(
        &mut self,
        from: SocketAddr,
        echo: Echo,
        answer: Answer<'_>,
        datagram: Option<&[u8]>,
    ) -> bool {
        let (client, from_last) = (echo.route.client, self.answered.min(self.running.len()));
        let mut is_known = false;
        // Whoever resumes a ticket has the id of its issuer, so several commands may have this one.
        for place in (from_last..self.running.len()).chain(0..from_last) {
            if self.running[place].client_id() != Some(client) {
                continue;
            }
            (self.answered, is_known) = (place, true);
            let is_taken = match (self.judge(place, echo, answer), datagram) {
                (Verdict::Stale, _) => false,
                (Verdict::Taken, _) => true,
                (Verdict::ForClient, Some(datagram)) => self.pass_to_client(place, from, datagram),
                (Verdict::ForClient, None) => echo
                    .write(answer, &mut [0; DATAGRAM_BYTES as usize])
                    .is_some_and(|datagram| self.pass_to_client(place, from, datagram)),
            };
            if is_taken {
                return true;
            }
        }
        is_known
    }

    /// A response counts whichever copy it answers, and advice only for the last.
    fn judge(&mut self, place: usize, echo: Echo, answer: Answer<'_>) -> Verdict {
        let running = &mut self.running[place];
        let (Carrier::Stream(streamed), Some((grant, lane)), Some(wide)) =
            (&mut running.carrier, running.lane, &mut self.wide)
        else {
            return Verdict::ForClient;
        };
        let is_copy = echo.route.cluster == CLUSTER && streamed.has_sent(lane, echo.number);
        if !is_copy || running.caller.is_none() {
            return Verdict::Stale;
        }
        // It waits behind other long commands.
        if let Some((TransferReply::Complete { moved }, _)) = TransferReply::read(&answer) {
            if wide.stream.on_moved(moved) {
                self.progress_at = self.now;
            }
            return Verdict::Taken;
        }
        let mark = streamed.mark();
        let is_awaited = streamed.is_under_way() && echo.number == streamed.number(lane);
        match answer {
            Answer::Applied { entry, response } if echo.route.epoch == grant.epoch => {
                streamed.on_answered();
                let outcome = Outcome::Applied { entry, response };
                running
                    .finish(End::Answered(response.len()), Ending::Outcome(grant.epoch, &outcome));
            }
            Answer::Refused(Refusal::AnswerLongerThanRequest(bytes))
                if wide.stream.reply_bytes(bytes as usize).is_some() =>
            {
                if bytes as usize <= streamed.reply_bytes && !is_awaited {
                    return Verdict::Stale;
                }
                streamed.reply_bytes = bytes as usize;
                streamed.repeat();
            }
            Answer::Busy | Answer::Unknown | Answer::NotLeader(_) if !is_awaited => {
                return Verdict::Stale;
            }
            Answer::Busy => {
                streamed.pause(self.now);
                self.window.on_busy(running.started_at, self.now);
            }
            Answer::Unknown | Answer::NotLeader(_) => streamed.pause(self.now),
            _ => return Verdict::ForClient,
        }
        mark.into_iter().for_each(|mark| wide.stream.on_answered(mark, self.now));
        Verdict::Taken
    }

    /// Returns whether the client has accepted the reply.
    fn pass_to_client(&mut self, place: usize, from: SocketAddr, datagram: &[u8]) -> bool {
        self.hand_to_client(place);
        let running = &mut self.running[place];
        let Carrier::Client(client) = &mut running.carrier else { return false };
        let busy = client.counters().busy;
        let received = client.receive(from, datagram);
        if client.counters().busy != busy {
            self.window.on_busy(running.started_at, self.now);
        }
        if client.take_progress().is_some() {
            self.progress_at = self.now;
        }
        received
            .inspect_err(|why| log::debug!("a datagram from {from} was dropped: {why:?}"))
            .is_ok()
    }
}
