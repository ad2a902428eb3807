//! `expect`: compares the integer or a key with the value that a script gives.

use coracle_machines::store::{Answer, Query};
use coracle_machines::{Key, MAX_KEY_BYTES};
use coracle_server::{Failure, Reason, Session};
use coracle_store::internal::integer;
use num_bigint::BigInt;

use crate::text::commands::{LineError, decode, printable, split_word, unquoted, value};

/// A value, written as `get` prints it.
#[derive(Clone, Debug, PartialEq)]
pub enum Expectation {
    Integer(BigInt),
    /// A key and its value, or `None` if it is not set.
    Key(Key, Option<Vec<u8>>),
}

impl Expectation {
    /// Parses what follows `expect`.
    pub fn parse(text: &str) -> Result<Self, LineError> {
        let (word, rest) = split_word(text).map_err(LineError::OpenQuote)?;
        if rest.is_empty() {
            return integer::parse(&word).map(Self::Integer).ok_or(LineError::Usage(FORMS));
        }
        let value = match rest.split_once(char::is_whitespace) {
            Some(("=", value)) => Some(unquoted(value.trim_start()).into_owned().into_bytes()),
            _ if rest.split_whitespace().eq(["is", "not", "set"]) => None,
            _ => return Err(LineError::Usage(FORMS)),
        };
        let too_long = |_| LineError::KeyTooLong { most: MAX_KEY_BYTES };
        Ok(Self::Key(Key::from_slice(word.as_bytes()).map_err(too_long)?, value))
    }

    /// Reads the value, and describes the result.
    pub fn check(&self, session: &mut Session) -> Result<String, String> {
        let mut found = self.read(session);
        // Heavy loss can outlast one read, which is no reason to fail a test.
        for _ in 1..MAX_READS {
            if found.as_ref().is_err_and(|failure| failure.reason() == Reason::Timeout) {
                found = self.read(session);
            }
        }
        match found {
            Ok(found) if found == *self => Ok(format!("ok: {}", self.describe())),
            Ok(found) => Err(format!(
                "failed: expected {}, but {}",
                self.describe_expected(),
                found.describe()
            )),
            Err(failure) => Err(format!(
                "failed: expected {}, but it cannot be read: {}",
                self.describe_expected(),
                failure.why()
            )),
        }
    }

    fn read(&self, session: &mut Session) -> Result<Self, Failure> {
        match self {
            Self::Integer(_) => session
                .query(&<Query>::Integer, |answer| value(&decode(answer)?).map(Self::Integer)),
            Self::Key(key, _) => session.query(&<Query>::Get(key.clone()), |answer| {
                let Answer::Value(value) = decode(answer)? else { return None };
                Some(Self::Key(key.clone(), value.map(<[u8]>::to_vec)))
            }),
        }
    }

    fn describe_expected(&self) -> String {
        match self {
            Self::Integer(value) => value.to_string(),
            Self::Key(key, None) => format!("{} not to be set", printable(key)),
            Self::Key(_, Some(_)) => self.describe(),
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Integer(value) => format!("the integer is {value}"),
            Self::Key(key, Some(value)) => format!("{} = {}", printable(key), printable(value)),
            Self::Key(key, None) => format!("{} is not set", printable(key)),
        }
    }
}

const FORMS: &str = "expect N, expect KEY = VALUE, expect KEY is not set, or expect no leader";
const MAX_READS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, value: Option<&str>) -> Result<Expectation, LineError> {
        Ok(Expectation::Key(Key::from_slice(name.as_bytes()).unwrap(), value.map(Into::into)))
    }

    #[test]
    fn an_expectation_is_written_as_get_prints_it() {
        assert_eq!(Expectation::parse("-15"), Ok(Expectation::Integer((-15).into())));
        assert_eq!(Expectation::parse("a =  good morning"), key("a", Some("good morning")));
        assert_eq!(Expectation::parse("'a b' = ''"), key("a b", Some("")));
        assert_eq!(Expectation::parse("5 = is not set"), key("5", Some("is not set")));
        assert_eq!(Expectation::parse("a is  not set"), key("a", None));
    }

    #[test]
    fn anything_else_gets_the_forms() {
        for text in ["", "a", "a b", "a =", "a=b", "a == b", "5 6", "a is set", "no leaders"] {
            assert_eq!(Expectation::parse(text), Err(LineError::Usage(FORMS)), "{text}");
        }
    }
}
