//! One command in flight.

use coracle::internal::{ClientInternals, Grant, Lane};
use coracle::{ClientEvent, Fate, Outcome, Ticks};

use super::{Caller, Queue};
use crate::failure::{Effect, Failure, Retry, Why};
use crate::handle::request::Ending;
use crate::handle::submission::{Kind, Submission};
use crate::limits::DATAGRAM_BYTES;
use crate::stream::Mark;
use crate::text::token;
use crate::transfer::LongClient;

pub struct Running {
    pub client: LongClient,
    /// Without its bytes.
    pub submission: Submission,
    /// `None` once it has ended.
    pub caller: Option<Caller>,
    pub queue: Queue,
    pub length: usize,
    pub started_at: Ticks,
    /// Its place in a wide session.
    pub lane: Option<(Grant, Lane)>,
    /// Whether the stream sends it, and where it last did, until there is a reply.
    pub is_streamed: bool,
    pub mark: Option<Mark>,
    pub repeats: u32,
    /// Whether it waits for its predecessor's session to open.
    pub is_blocked: bool,
    pub end: End,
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
    /// Sends the requests that are due, or reports the outcome. `send` returns the mark of a request
    /// that the stream has taken.
    pub fn poll(&mut self, send: &mut dyn FnMut(&[u8]) -> Option<Mark>) {
        let is_other =
            self.submission.epoch.zip(self.client.session_epoch()).is_some_and(|(a, b)| a != b);
        if is_other && let Some(caller) = self.caller.take() {
            self.client.cancel();
            return (caller.done)(Ending::OtherEpoch);
        }
        while self.client.next_timeout() == Some(Ticks(0)) {
            let (refusal, mut buffer) = (self.client.refusal(), [0; DATAGRAM_BYTES as usize]);
            match self.client.poll(&mut buffer) {
                Some(ClientEvent::Send { datagram, .. }) => self.mark = send(datagram),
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

    /// Makes the request due again, as its own timer would.
    pub fn repeat(&mut self) {
        self.mark = None;
        if let Some(wait) = self.client.next_timeout() {
            self.client.tick(wait);
        }
    }

    /// Cancels the command and tells its caller, unless its outcome has just arrived.
    pub fn fail(&mut self, why: Why) {
        if self.client.is_finished() {
            self.poll(&mut |_| None);
        }
        let Some(caller) = self.caller.take() else { return };
        if self.client.cancel() == Fate::NothingHappened {
            return (caller.done)(Ending::Failed(Failure::Refused(why), None));
        }
        self.end = End::Parked;
        let ticket = self.client.ticket(self.submission.substitute.as_deref());
        let token = ticket.map(|ticket| token::encode(&ticket));
        // A gateway's caller gets the token instead.
        let retry =
            self.client.ticket(Some(&[])).filter(|_| self.submission.kind != Kind::Unordered);
        let long = || self.client.long_command().map(<[u8]>::to_vec);
        let why = why.with_retry(retry.map(|ticket| Retry { ticket, long: long() }));
        (caller.done)(Ending::Failed(Effect::MayStill.after(why), token));
    }
}
