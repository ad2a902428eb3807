//! Converts the ending of a submission into the result that its caller expects.

use coracle::{EntryId, Outcome, StateMachine, Term};
use serde::de::DeserializeOwned;

use crate::encoding;
use crate::failure::{
    Failure, Reason, Why, applied, by_fate, ended, epoch_ended, is_not_understood,
};
use crate::handle::request::Ending;
use crate::handle::submission::Submitted;

/// Encodes a command, unless no member could decode it.
pub fn encode<M: StateMachine>(command: &M::Command<'_>) -> Result<Vec<u8>, Failure> {
    let refused = |why: String| {
        Failure::Refused(Reason::Unencodable.because(format_args!(
            "the command cannot be sent ({why}): a `StateMachine` uses postcard, which cannot \
             handle `#[serde(tag)]`, `untagged`, `flatten`, `skip_serializing_if` or \
             `serde_json::Value`; a `Service` can"
        )))
    };
    let bytes = encoding::encode(command).map_err(refused)?;
    encoding::decode::<M::Command<'_>>(&bytes).map_err(refused)?;
    Ok(bytes)
}

/// `level` is that of the command.
pub fn response<R: DeserializeOwned>(ending: Ending<'_>, level: Option<u8>) -> Result<R, Failure> {
    match ending {
        Ending::Outcome(_, outcome @ Outcome::Refused { fate, .. })
            if is_not_understood(outcome) =>
        {
            Err(by_fate(*fate, not_admitted(level)))
        }
        Ending::Outcome(_, outcome) => applied(*outcome).map(|(_, response)| response),
        Ending::TooLong(refusal) => Err(Failure::refused(refusal)),
        Ending::OtherEpoch => Err(Failure::Refused(epoch_ended(""))),
        Ending::Failed(failure, _) => Err(failure),
    }
}

pub fn command<R: DeserializeOwned>(ending: Ending<'_>) -> Result<Submitted<R>, Failure> {
    match ending {
        Ending::Outcome(_, outcome) if is_not_understood(outcome) => Ok(Submitted::NotUnderstood),
        Ending::Outcome(epoch, outcome) => match applied(*outcome) {
            Ok((entry, response)) => Ok(Submitted::Applied { epoch, entry, response }),
            Err(failure) => failed(failure, None),
        },
        Ending::TooLong(refusal) => Ok(Submitted::TooLong { limit: refusal.limit }),
        Ending::OtherEpoch => Ok(Submitted::OtherEpoch),
        Ending::Failed(failure, token) => failed(failure, token),
    }
}

pub fn renewal(ending: Ending<'_>) -> Result<Submitted<Vec<u8>>, Failure> {
    match ending {
        Ending::Outcome(epoch, &Outcome::Answered { index, answer }) => {
            let entry = EntryId { term: Term(0), index };
            Ok(Submitted::Applied { epoch, entry, response: answer.to_vec() })
        }
        Ending::Outcome(_, Outcome::EpochEnded | Outcome::SessionExpired) | Ending::OtherEpoch => {
            Ok(Submitted::OtherEpoch)
        }
        Ending::Outcome(_, outcome) if is_not_understood(outcome) => Ok(Submitted::NotUnderstood),
        Ending::Outcome(_, outcome) => Err(ended(outcome).without_effect()),
        Ending::TooLong(refusal) => Ok(Submitted::TooLong { limit: refusal.limit }),
        Ending::Failed(failure, _) => Err(failure.without_effect()),
    }
}

/// The reasons for which a leader refuses a command that this member can decode.
fn not_admitted(level: Option<u8>) -> Why {
    match level {
        None => "the command has no level, so only the state machine itself may propose it".into(),
        Some(level @ 2..) => Reason::NotUnderstood.because(format_args!(
            "the command has level {level}, and either some member does not support that yet, \
             which `coracle status` names, or the leader's state machine does not admit it"
        )),
        Some(_) => Reason::NotUnderstood.because(
            "the leader does not know the command because it runs an earlier version, or its \
             state machine does not admit it",
        ),
    }
}

fn failed<R>(failure: Failure, token: Option<String>) -> Result<Submitted<R>, Failure> {
    match failure {
        Failure::Refused(_) => Err(failure),
        Failure::Unknown(_) => Ok(Submitted::Unknown { failure, token }),
    }
}
