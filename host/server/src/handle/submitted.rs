//! Converts the ending of a submission into the result that its caller expects.

use coracle::{EntryId, Outcome, Term};
use serde::de::DeserializeOwned;

use crate::failure::{FORMED_ANEW, Failure, applied, ended, is_not_understood};
use crate::request::Ending;
use crate::submission::Submitted;

pub fn response<R: DeserializeOwned>(ending: Ending<'_>) -> Result<R, Failure> {
    match ending {
        Ending::Outcome(_, outcome) => applied(*outcome).map(|(_, response)| response),
        Ending::TooLong(refusal) => Err(Failure::Refused(refusal.to_string())),
        Ending::OtherEpoch => Err(Failure::Refused(FORMED_ANEW.to_owned())),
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

fn failed<R>(failure: Failure, token: Option<String>) -> Result<Submitted<R>, Failure> {
    match failure {
        Failure::Refused(_) => Err(failure),
        Failure::Unknown(_) => Ok(Submitted::Unknown { failure, token }),
    }
}
