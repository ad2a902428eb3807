//! One command in flight.

use coracle::internal::{ClientInternals, Grant, Lane, lane_client, lane_of};
use coracle::{ClientEvent, ClientId, Fate, Outcome, Ticks};

use super::streamed::Streamed;
use super::{Caller, Queue};
use crate::failure::{Effect, Failure, Retry, Why};
use crate::handle::request::Ending;
use crate::handle::submission::{Kind, Submission};
use crate::limits::DATAGRAM_BYTES;
use crate::stream::Mark;
use crate::text::token;
use crate::transfer::{CommandId, LongClient};

pub struct Running {
    pub carrier: Carrier,
    /// A client takes its bytes.
    pub submission: Submission,
    /// `None` once it has ended.
    pub caller: Option<Caller>,
    pub queue: Queue,
    pub length: usize,
    /// The bytes that it counts against the window for long commands.
    pub long_bytes: usize,
    pub started_at: Ticks,
    /// Its place in a wide session.
    pub lane: Option<(Grant, Lane)>,
    /// Whether it waits for its predecessor's session to open.
    pub is_blocked: bool,
    pub end: End,
}

/// What sends a command.
pub enum Carrier {
    /// The stream takes most commands in lanes.
    Stream(Streamed),
    /// A client takes the others, and those that end otherwise than with a response in a bundle.
    Client(LongClient),
}

/// What the end of a command says about its session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Nothing, or it has not ended.
    Other,
    /// With a response of this many bytes.
    Answered(usize),
    /// The session may have ended.
    Expired,
    /// The command may still be retried.
    Parked,
}

impl Running {
    pub const fn has_ended(&self) -> bool {
        self.caller.is_none()
    }

    pub const fn client(&mut self) -> Option<&mut LongClient> {
        match &mut self.carrier {
            Carrier::Client(client) => Some(client),
            Carrier::Stream(_) => None,
        }
    }

    /// Where the stream has last sent it, until there is a reply.
    pub const fn mark(&self) -> Option<Mark> {
        match &self.carrier {
            Carrier::Stream(streamed) => streamed.mark(),
            Carrier::Client(_) => None,
        }
    }

    /// The id that its replies are addressed to.
    pub fn client_id(&self) -> Option<ClientId> {
        match &self.carrier {
            Carrier::Stream(_) => {
                self.lane.map(|(grant, lane)| lane_client(grant.client, lane_of(lane.sequence())))
            }
            Carrier::Client(client) => Some(client.id()),
        }
    }

    /// `None` until its session is open.
    pub fn command_id(&self) -> Option<CommandId> {
        match &self.carrier {
            Carrier::Stream(_) => self.lane.map(|(grant, lane)| (grant.session, lane.sequence())),
            Carrier::Client(client) => client.command_id(),
        }
    }

    /// Tells its caller how it has ended.
    pub fn finish(&mut self, end: End, ending: Ending<'_>) {
        if let Some(caller) = self.caller.take() {
            self.end = end;
            (caller.done)(ending);
        }
    }

    /// Sends its client's requests that are due, or reports the outcome.
    pub fn poll_client(&mut self, send: &mut dyn FnMut(&[u8])) {
        let Carrier::Client(client) = &mut self.carrier else { return };
        if self.submission.epoch.zip(client.session_epoch()).is_some_and(|(a, b)| a != b) {
            client.cancel();
            return self.finish(End::Other, Ending::OtherEpoch);
        }
        while client.next_timeout() == Some(Ticks(0)) {
            let (refusal, mut buffer) = (client.refusal(), [0; DATAGRAM_BYTES as usize]);
            match client.poll(&mut buffer) {
                Some(ClientEvent::Send { datagram, .. }) => send(datagram),
                Some(ClientEvent::Finished { epoch, outcome, .. }) => {
                    self.end = match outcome {
                        Outcome::Applied { response: bytes, .. }
                        | Outcome::Answered { answer: bytes, .. } => End::Answered(bytes.len()),
                        Outcome::SessionExpired | Outcome::EpochEnded => End::Expired,
                        _ => End::Other,
                    };
                    let ending = match (refusal, &outcome) {
                        (Some(refusal), Outcome::Refused { fate: Fate::NothingHappened, .. }) => {
                            Ending::TooLong(refusal)
                        }
                        _ => Ending::Outcome(epoch, &outcome),
                    };
                    return self.caller.take().map_or((), |caller| (caller.done)(ending));
                }
                None => return,
            }
        }
    }

    /// Has its client cancel the command, and tells its caller, unless the outcome has just arrived.
    pub fn fail(&mut self, why: Why) {
        if self.client().is_some_and(|client| client.is_finished()) {
            self.poll_client(&mut |_| {});
        }
        let (Carrier::Client(client), Some(_)) = (&mut self.carrier, &self.caller) else { return };
        if client.cancel() == Fate::NothingHappened {
            return self.finish(End::Other, Ending::Failed(Failure::Refused(why), None));
        }
        let ticket = client.ticket(self.submission.substitute.as_deref());
        let token = ticket.map(|ticket| token::encode(&ticket));
        // A gateway's caller gets the token instead.
        let retry = client.ticket(Some(&[])).filter(|_| self.submission.kind != Kind::Unordered);
        let long = || client.long_command().map(<[u8]>::to_vec);
        let why = why.with_retry(retry.map(|ticket| Retry { ticket, long: long() }));
        self.finish(End::Parked, Ending::Failed(Effect::MayStill.after(why), token));
    }
}
