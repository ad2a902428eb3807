//! The cause of a failure, as a value.

use super::{FORMED_ANEW, Failure};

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
    pub fn reason(&self) -> Reason {
        // The public variants hold only text. Its start is ours, and the rest may quote the program.
        let (Self::Refused(why) | Self::Unknown(why)) = self;
        let why = why.strip_prefix("node ").map_or(&**why, |rest| {
            rest.trim_start_matches(|it: char| it.is_ascii_digit()).trim_start()
        });
        let found = STARTS.iter().find(|(start, _)| why.starts_with(start));
        found.map_or(Reason::Other, |(_, reason)| *reason)
    }
}

/// Follows the id of a member that a service's command is refused for.
pub const UNKNOWN_COMMAND: &str = "does not know this command";

const STARTS: &[(&str, Reason)] = &[
    ("no answer within", Reason::Timeout),
    ("no server answered within", Reason::Timeout),
    ("the cluster is busy or out of room", Reason::Timeout),
    (UNKNOWN_COMMAND, Reason::NotUnderstood),
    ("runs another build and does not answer", Reason::NotUnderstood),
    ("the nodes do not understand", Reason::NotUnderstood),
    ("the leader does not know the command", Reason::NotUnderstood),
    ("the command has level", Reason::NotUnderstood),
    ("the request has", Reason::TooLong),
    ("the request is longer than", Reason::TooLong),
    ("the command cannot be sent", Reason::Unencodable),
    ("the command took effect, but its response", Reason::BadResponse),
    ("its response of", Reason::BadResponse),
    ("its answer", Reason::BadResponse),
    ("the answer is not understood", Reason::BadResponse),
    ("the cluster runs", Reason::OtherService),
    ("the cluster no longer knows this session", Reason::SessionLost),
    (FORMED_ANEW, Reason::SessionLost),
    ("the member has ended", Reason::Ended),
];

#[cfg(test)]
mod tests {
    use coracle::message::Refusal;
    use coracle::{Fate, Outcome, StartError};

    use super::*;
    use crate::failure::{ended, not_started, not_understood};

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
            (Failure::Refused("the read has panicked: no answer within".into()), Reason::Other),
        ] {
            assert_eq!(failure.reason(), reason, "{failure}");
        }
    }
}
