//! Parses the command words of `coracle client`.

use std::time::Duration;

use coracle_machines::store::Command;

use super::operands::{check_value, checked_key, checked_prefix};
use crate::text::commands::{
    self, Encoded, IntegerLine, LineError, encode, only_word, parse_sum, split_set, split_verb,
};

/// A parsed command.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A command for the integer, or two integers to add up.
    Change(Encoded),
    /// Reads the integer.
    Integer,
    /// Reads a key.
    Value { key: String },
    /// Sets a key. Without a value, that comes from a file or standard input.
    Set { key: String, value: Option<Vec<u8>> },
    /// Deletes a key.
    Delete { key: String },
    /// Lists the keys with this prefix.
    List { prefix: String },
    /// Watches a key or a prefix.
    Watch { key: String },
    /// A transaction from standard input.
    Transaction,
    /// A `lease` subcommand.
    Lease(LeaseRequest),
}

/// A `lease` subcommand.
#[derive(Clone, Debug, PartialEq)]
pub enum LeaseRequest {
    /// Creates a lease with this time to live.
    Grant(Duration),
    /// Renews it while the command runs, or until interrupted if there is none.
    KeepAlive { id: u64, command: Vec<String> },
    /// Ends it now.
    Revoke { id: u64 },
}

impl Request {
    /// Parses the words. With `has_source`, a `set` has no value among them.
    ///
    /// # Errors
    /// If they are not a valid command.
    pub fn parse(words: &[String], has_source: bool) -> Result<Self, LineError> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            [line] if line.trim().contains(char::is_whitespace) => parse_line(line, has_source),
            ["get"] => Ok(Self::Integer),
            ["get", key] => Ok(Self::Value { key: checked_key(key, "get KEY")? }),
            ["set" | "put", key] if has_source => {
                Ok(Self::Set { key: checked_key(key, "set KEY")?, value: None })
            }
            ["set" | "put", key, value] => {
                let key = checked_key(key, "set KEY VALUE")?;
                check_value(value.as_bytes())?;
                Ok(Self::Set { key, value: Some(value.as_bytes().to_vec()) })
            }
            ["del", key] => Ok(Self::Delete { key: checked_key(key, "del KEY")? }),
            ["list"] => Ok(Self::List { prefix: String::new() }),
            ["list", prefix] => Ok(Self::List { prefix: checked_prefix(prefix)? }),
            ["watch"] => Ok(Self::Watch { key: String::new() }),
            ["watch", key] => Ok(Self::Watch { key: checked_prefix(key)? }),
            ["txn"] => Ok(Self::Transaction),
            ["lease", words @ ..] => parse_lease(words).map(Self::Lease),
            ["add", left, right] => sum(left, right),
            [left, right] if commands::is_numeric(left) => sum(left, right),
            ["get", ..] => Err(LineError::Usage("get or get KEY")),
            ["set" | "put", _, _, more @ ..] => {
                let option = more.iter().find_map(|word| commands::set_option(word));
                Err(option.map_or(LineError::LooseValue, LineError::MisplacedOption))
            }
            ["set" | "put", ..] => Err(LineError::Usage("set KEY VALUE")),
            ["del", ..] => Err(LineError::Usage("del KEY")),
            ["list", ..] => Err(LineError::Usage("list [PREFIX]")),
            ["watch", ..] => Err(LineError::Usage("watch [PREFIX]")),
            ["txn", ..] => Err(LineError::Usage("txn, with its lines on standard input")),
            [first, ..] if commands::is_numeric(first) => {
                Err(LineError::NotASum { words: words.len() })
            }
            _ => match commands::parse_integer_line(&words.join(" "))? {
                IntegerLine::Change(command) => Ok(Self::Change(command)),
                IntegerLine::Get => Ok(Self::Integer),
            },
        }
    }
}

/// Parses a command that was passed as one quoted word, as the cluster prompt would.
fn parse_line(line: &str, has_source: bool) -> Result<Request, LineError> {
    let (verb, rest) = split_verb(line);
    let words = match verb {
        "set" | "put" if !has_source => {
            let (key, value) = split_set(rest)?;
            vec![verb.to_owned(), key, value]
        }
        "get" if !rest.is_empty() => vec![verb.to_owned(), only_word(rest, "get KEY")?],
        "del" => vec![verb.to_owned(), only_word(rest, "del KEY")?],
        _ => line.split_whitespace().map(str::to_owned).collect(),
    };
    Request::parse(&words, has_source)
}

fn parse_lease(words: &[&str]) -> Result<LeaseRequest, LineError> {
    const FORM: &str = "lease grant TIME, lease keep-alive ID or lease revoke ID";
    let number = |id: &str| id.parse().map_err(|_| LineError::Usage(FORM));
    match words {
        ["grant", span] => {
            let span = coracle_server::duration::parse_seconds(span)
                .map_err(|_| LineError::Usage(FORM))?;
            Ok(LeaseRequest::Grant(span))
        }
        ["keep-alive", id, command @ ..] => {
            let command = command.iter().map(|word| (*word).to_owned()).collect();
            Ok(LeaseRequest::KeepAlive { id: number(id)?, command })
        }
        ["revoke", id] => Ok(LeaseRequest::Revoke { id: number(id)? }),
        _ => Err(LineError::Usage(FORM)),
    }
}

fn sum(left: &str, right: &str) -> Result<Request, LineError> {
    let (left, right) = parse_sum(left, right)?;
    Ok(Request::Change(encode(&Command::Sum(left, right))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(words: &[&str]) -> Result<Request, String> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        Request::parse(&words, false).map_err(|error| error.to_string())
    }

    #[test]
    fn words_are_commands() {
        let change = |command: &Command<'_>| Request::Change(encode(command));
        assert_eq!(parsed(&["10", "-2"]), Ok(change(&Command::Sum(10, -2))));
        assert_eq!(parsed(&["add", "10", "-2"]), Ok(change(&Command::Sum(10, -2))));
        assert_eq!(parsed(&["get"]), Ok(Request::Integer));
        let set = Request::Set { key: "a key".to_owned(), value: Some(Vec::new()) };
        assert_eq!(parsed(&["set", "a key", ""]), Ok(set));
        assert_eq!(parsed(&["del", "A"]), Ok(Request::Delete { key: "A".to_owned() }));
        for words in [["add", "-5"], ["sub", "+5"], ["mul", "0"], ["get", "A"], ["list", "A"]] {
            assert!(parsed(&words).is_ok(), "{words:?}");
        }
        assert_eq!(parsed(&["watch"]), Ok(Request::Watch { key: String::new() }));
        let command = vec!["sh".to_owned(), "-c".to_owned()];
        assert_eq!(
            parsed(&["lease", "keep-alive", "7", "sh", "-c"]),
            Ok(Request::Lease(LeaseRequest::KeepAlive { id: 7, command }))
        );
        let grant = LeaseRequest::Grant(Duration::from_secs(30));
        assert_eq!(parsed(&["lease", "grant", "30"]), Ok(Request::Lease(grant)));
    }

    #[test]
    fn a_whole_command_may_stand_in_quotes() {
        for (line, words) in [
            ("set greeting good  morning", &["set", "greeting", "good  morning"][..]),
            ("set 'a key' 'a value'", &["set", "a key", "a value"]),
            (" get  'a key' ", &["get", "a key"]),
            ("del A", &["del", "A"]),
            ("add 5", &["add", "5"]),
            ("add 5 3", &["add", "5", "3"]),
            ("5 3", &["5", "3"]),
            ("get ", &["get"]),
            ("lease revoke 7", &["lease", "revoke", "7"]),
        ] {
            assert_eq!(parsed(&[line]), parsed(words), "{line}");
            assert!(parsed(words).is_ok(), "{line}");
        }
        assert_eq!(parsed(&["frob it"]), Err("unknown command \"frob\"".to_owned()));
        assert_eq!(parsed(&[" "]), Err("unknown command \"\"".to_owned()));
    }

    #[test]
    fn words_that_are_no_command_say_why() {
        let (long_key, long_value) = ("k".repeat(513), "v".repeat((1 << 20) + 1));
        for (words, why) in [
            (&["frob"][..], "unknown command \"frob\""),
            (&["five", "3"], "unknown command \"five\""),
            (&["5"], "two integers can be added up, such as 5 3; 1 given"),
            (&["5", "three"], "\"three\" is not an integer"),
            (&["5x", "3"], "\"5x\" is not an integer"),
            (&["5", "3", "1"], "two integers can be added up, such as 5 3; 3 given"),
            (&["9223372036854775808", "0"], "the integer does not fit 64 bits, its sign included"),
            (&["add"], "the command has the form add N"),
            (&["get", "A", "B"], "the command has the form get or get KEY"),
            (&["get", ""], "the command has the form get KEY"),
            (&["set", "A"], "the command has the form set KEY VALUE"),
            (&["set", "", "v"], "the command has the form set KEY VALUE"),
            (
                &["set", "A", "two", "words"],
                "a value of several words needs quotes: set KEY \"A B\"",
            ),
            (
                &["set", "A", "B", "--ttl", "5s"],
                "--ttl goes before the key; to store it in the value, quote the value",
            ),
            (&["del"], "the command has the form del KEY"),
            (&["set", &long_key, "v"], "the key has more than 512 bytes"),
            (&["get", &long_key], "the key has more than 512 bytes"),
            (&["set", "k", &long_value], "the value has more than 1048576 bytes"),
            (
                &["lease", "grant"],
                "the command has the form lease grant TIME, lease keep-alive ID or lease revoke ID",
            ),
        ] {
            assert_eq!(parsed(words), Err(why.to_owned()), "{words:?}");
        }
    }
}
