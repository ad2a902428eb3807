//! Why an operation failed, and whether it may have taken effect.

pub mod refusals;

use std::fmt;
use std::sync::Arc;

use coracle::{EntryId, Fate, Outcome, Refusal, StartError};
use serde::de::DeserializeOwned;

/// Why an operation failed. The two kinds are never mixed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It has not taken effect, and never will.
    Refused(Why),
    /// It was sent. Whether it took effect is not known.
    Unknown(Why),
}

/// The cause of a [`Failure`]: a [`Reason`] for programs, and a message, which `Display` writes.
#[derive(Clone, PartialEq, Eq)]
pub struct Why {
    reason: Reason,
    message: String,
    effect: Option<Effect>,
    retry: Option<Arc<Retry>>,
}

/// The state needed to resend a command in its session.
#[derive(Clone, PartialEq, Eq)]
pub struct Retry {
    pub ticket: Vec<u8>,
    /// The command, if it is too long for the ticket.
    pub long: Option<Vec<u8>>,
}

/// What caused a [`Failure`]. Whether the operation may have taken effect is told by the failure itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reason {
    /// The time limit passed: the cluster cannot be reached, has no leader or is busy. Try again later.
    Timeout,
    /// A member does not understand or admit the command. It may succeed once all are upgraded.
    NotUnderstood,
    /// The command is longer than the cluster's limit.
    TooLong,
    /// The command cannot be encoded, or would decode to another value.
    Unencodable,
    /// The response is too long, or cannot be encoded or decoded.
    BadResponse,
    /// The cluster runs another service or state machine.
    OtherService,
    /// The cluster has forgotten the client's session, or was formed again. A new command can succeed.
    SessionLost,
    /// The member of this handle has ended.
    Ended,
    /// Any other cause, such as a refused change of the members.
    Other,
}

impl Failure {
    /// A failure of an operation that has had no effect.
    pub fn refused(why: impl Into<Why>) -> Self {
        Self::Refused(why.into())
    }

    /// A failure of an operation that may have taken effect.
    pub fn unknown(why: impl Into<Why>) -> Self {
        Self::Unknown(why.into())
    }

    /// The cause, for a program that decides whether to retry.
    ///
    /// ```
    /// use coracle_server::{Failure, Reason};
    ///
    /// fn may_send_again(failure: &Failure) -> bool {
    ///     matches!(failure, Failure::Refused(_)) && failure.reason() == Reason::Timeout
    /// }
    /// ```
    #[must_use]
    pub const fn reason(&self) -> Reason {
        let (Self::Refused(why) | Self::Unknown(why)) = self;
        why.reason
    }

    /// Whether `retry` of a handle or a [`Remote`](crate::Remote) can find out what became of the
    /// command, without applying it twice.
    #[must_use]
    pub const fn can_retry(&self) -> bool {
        matches!(self, Self::Unknown(Why { retry: Some(_), .. }))
    }

    /// Restates the failure of an attempt to retry `first`. It says nothing about the earlier copies.
    pub(crate) fn of_retry(self, first: &Self) -> Self {
        match (self, first) {
            (Self::Refused(why), Self::Unknown(first)) => {
                Effect::MayStill.after(Why { retry: first.retry.clone(), ..why })
            }
            (failure, _) => failure,
        }
    }

    pub(crate) fn retry(&self) -> Option<&Retry> {
        let Self::Unknown(why) = self else { return None };
        why.retry.as_deref()
    }

    /// Restates the failure for a request that has no visible effect by itself, so that nothing has
    /// happened whatever became of it.
    #[must_use]
    pub fn without_effect(self) -> Self {
        Self::Refused(Why { effect: None, retry: None, ..self.into() })
    }

    /// The exit status of a command that failed: 1, or 3 if its outcome is unknown.
    #[must_use]
    pub const fn status(&self) -> u8 {
        match self {
            Self::Refused(_) => 1,
            Self::Unknown(_) => 3,
        }
    }

    /// The message of its [`Why`].
    #[must_use]
    pub fn why(self) -> String {
        Why::from(self).to_string()
    }
}

impl Reason {
    /// A cause with this reason and this message.
    pub fn because(self, message: impl fmt::Display) -> Why {
        Why { reason: self, message: message.to_string(), effect: None, retry: None }
    }
}

impl Why {
    pub(crate) fn with_retry(self, retry: Option<Retry>) -> Self {
        Self { retry: retry.map(Arc::new), ..self }
    }
}

impl From<Failure> for Why {
    fn from((Failure::Refused(why) | Failure::Unknown(why)): Failure) -> Self {
        why
    }
}

/// Its reason is [`Reason::Other`].
impl From<String> for Why {
    fn from(message: String) -> Self {
        Self { reason: Reason::Other, message, effect: None, retry: None }
    }
}

/// Its reason is [`Reason::Other`].
impl From<&str> for Why {
    fn from(message: &str) -> Self {
        Reason::Other.because(message)
    }
}

/// People read this too, when `main` returns the failure.
impl fmt::Debug for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {:?}", self.reason, self.to_string())
    }
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.message, self.effect.map_or("", Effect::suffix))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => write!(f, "refused: {why}; nothing happened"),
            Self::Unknown(why) => write!(f, "outcome unknown: {why}"),
        }
    }
}

impl std::error::Error for Failure {}

/// What may have become of a request whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    MayHave,
    MayStill,
    MayBeRetried,
    /// Every copy that was answered was refused as busy.
    RefusedAsBusy,
    /// An operator's request, which no session deduplicates.
    MayBeDone,
    MayBeFounded,
    Repeated,
}

impl Effect {
    /// The failure with this cause and this effect.
    pub fn after(self, why: impl Into<Why>) -> Failure {
        Failure::Unknown(Why { effect: Some(self), ..why.into() })
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::MayHave => "; the command may have taken effect",
            Self::MayStill => "; it may still take effect",
            Self::MayBeRetried => {
                "; it may still take effect; retrying in the same session is safe"
            }
            Self::RefusedAsBusy => {
                "; it has not taken effect, unless a delayed copy of the request still arrives; \
                 retrying in the same session is safe"
            }
            Self::MayBeDone => "; it may have been done, or may still be",
            Self::MayBeFounded => {
                "; it may have been done, or may still be: check the node's epoch"
            }
            Self::Repeated => {
                "; the request was sent more than once, and an earlier copy may have done it"
            }
        }
    }
}

/// Extracts a command's entry and response from its outcome.
pub fn applied<R: DeserializeOwned>(outcome: Outcome<'_>) -> Result<(EntryId, R), Failure> {
    match outcome {
        Outcome::Applied { entry, response } => match decode(response) {
            Some(response) => Ok((entry, response)),
            None => Err(Failure::unknown(unknown_answer())),
        },
        Outcome::AnswerTooLong { bytes } => {
            Err(Effect::MayHave.after(Reason::BadResponse.because(format_args!(
                "its response of {bytes} or more bytes is too long for the member's `command_bytes`"
            ))))
        }
        other => Err(ended(&other)),
    }
}

/// The failure for an outcome that is not an answer.
pub fn ended(outcome: &Outcome<'_>) -> Failure {
    match outcome {
        Outcome::Refused { refusal, fate } => by_refusal(*fate, refused(*refusal)),
        Outcome::SessionExpired => Effect::MayHave
            .after(Reason::SessionLost.because("the cluster no longer knows this session")),
        Outcome::EpochEnded => Failure::Unknown(epoch_ended(
            ": the command can no longer take effect, but may have done so before",
        )),
        Outcome::AnswerTooLong { bytes } => {
            Failure::Unknown(Reason::BadResponse.because(format_args!(
                "its answer of {bytes} or more bytes is too long to be sent"
            )))
        }
        Outcome::Applied { .. }
        | Outcome::Answered { .. }
        | Outcome::Status(_)
        | Outcome::Peers { .. }
        | Outcome::Admin(_) => unrelated(),
    }
}

/// The failure for a reply of the wrong kind.
pub fn unrelated() -> Failure {
    Failure::unknown("the reply belongs to another request")
}

/// The failure of an operation that was given up.
pub fn by_fate(fate: Fate, why: impl Into<Why>) -> Failure {
    match fate {
        Fate::NothingHappened => Failure::refused(why),
        Fate::Unknown => Effect::MayBeRetried.after(why),
    }
}

/// The failure of a refused command. It has used up its sequence number, so it cannot be retried.
pub fn by_refusal(fate: Fate, why: Why) -> Failure {
    match fate {
        Fate::NothingHappened => Failure::Refused(why),
        Fate::Unknown => Effect::MayStill.after(why),
    }
}

/// The failure of an operation that could not begin.
pub fn not_started(error: StartError) -> Failure {
    match error {
        StartError::TooLarge { limit } => Failure::Refused(longer_than(limit)),
        error => Failure::refused(format!("the request cannot be sent: {error:?}")),
    }
}

/// Whether the node does not understand the request.
pub const fn is_not_understood(outcome: &Outcome<'_>) -> bool {
    matches!(outcome, Outcome::Refused { refusal: Refusal::Malformed, .. })
}

/// The failure of a query that no node understands.
pub fn not_understood() -> Failure {
    Failure::Refused(refused(Refusal::Malformed))
}

/// The cause of a refusal.
pub fn refused(refusal: Refusal) -> Why {
    match refusal {
        Refusal::Malformed => {
            Reason::NotUnderstood.because("the nodes do not understand the request")
        }
        Refusal::TooLarge(limit) => longer_than(limit),
        Refusal::AnswerLongerThanRequest(bytes) => {
            Reason::BadResponse.because(format_args!("its answer has {bytes} bytes"))
        }
    }
}

fn longer_than(limit: impl fmt::Display) -> Why {
    Reason::TooLong.because(format_args!("the request is longer than {limit} bytes"))
}

/// The failure of a query whose answer cannot be decoded.
#[must_use]
pub fn unknown_answer() -> Failure {
    Failure::Refused(Reason::BadResponse.because("the answer is not understood"))
}

/// The cause if the member of a handle has ended.
pub fn member_ended() -> Why {
    Reason::Ended.because("the member has ended")
}

/// The cause if the epoch has ended. The `consequence` continues the sentence.
pub fn epoch_ended(consequence: &str) -> Why {
    Reason::SessionLost.because(format_args!(
        "the cluster was formed again and has lost some or all of its data{consequence}"
    ))
}

/// Decodes a value, rejecting trailing bytes.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_have_their_reason() {
        let too_large = Outcome::Refused { refusal: Refusal::TooLarge(9), fate: Fate::Unknown };
        for (failure, reason) in [
            (ended(&Outcome::SessionExpired), Reason::SessionLost),
            (ended(&Outcome::EpochEnded), Reason::SessionLost),
            (ended(&Outcome::AnswerTooLong { bytes: 9 }), Reason::BadResponse),
            (ended(&too_large), Reason::TooLong),
            (not_started(StartError::TooLarge { limit: 9 }), Reason::TooLong),
            (not_understood(), Reason::NotUnderstood),
            (Failure::refused("no answer within, says the program"), Reason::Other),
        ] {
            assert_eq!(failure.reason(), reason, "{failure}");
        }
    }

    #[test]
    fn a_failure_without_effect_keeps_its_reason_and_drops_what_may_have_happened() {
        let failure = ended(&Outcome::SessionExpired);
        assert!(failure.to_string().ends_with("the command may have taken effect"));
        let failure = failure.without_effect();
        assert_eq!(failure.reason(), Reason::SessionLost);
        assert_eq!(
            failure.to_string(),
            "refused: the cluster no longer knows this session; nothing happened"
        );
    }
}
