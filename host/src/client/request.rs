//! Turns the arguments of `coracle client` into a request, and reads the input that it needs.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use clap::{CommandFactory as _, Parser as _};
use coracle_machines::store::{Command, MAX_VALUE_BYTES};
use coracle_server::decode_token;
use coracle_store::{Mutation, Precondition};

use super::arguments::{
    ClientArguments, CommandArguments, DeleteArguments, LeaseRequest, ListArguments, SetArguments,
    Verb, WatchArguments,
};
use super::operands::{check_value, checked_key, checked_prefix};
use super::transaction::Transaction;
use crate::os;
use crate::text::commands::{
    Encoded, LineError, encode, is_numeric, only_word, parse_operand, parse_sum, set_option,
    split_set, split_verb,
};

/// A command together with its input.
#[derive(Debug)]
pub enum Request {
    /// A command for the integer, or two integers to add up.
    Command(Encoded),
    /// A change of one or more keys.
    Change(Transaction),
    /// A deletion by prefix that may take several changes.
    DeleteInSteps {
        prefix: String,
    },
    /// A retry of the command in this ticket.
    Retry(Vec<u8>),
    Integer,
    Value {
        key: String,
    },
    List(ListArguments),
    Watch(WatchArguments),
    Lease(LeaseRequest),
}

/// The reason that the arguments are invalid.
type Invalid = Box<dyn std::error::Error>;

impl Request {
    /// Validates the arguments, and reads any value or transaction from its source.
    ///
    /// # Errors
    /// If they are not a valid command, or the input is not.
    pub fn new(arguments: &ClientArguments) -> Result<Self, Invalid> {
        let CommandArguments { verb, words } = &arguments.command;
        let verb = match (verb, words.is_empty(), &arguments.retry) {
            (Some(verb), true, None) => verb.clone(),
            (None, false, None) => verb_of(words)?,
            (None, true, Some(token)) => {
                check_output(arguments, None)?;
                return Ok(Self::Retry(decode_token(token)?));
            }
            (None, true, None) => return Err(format!("a command is required; use {FORMS}").into()),
            (_, _, Some(_)) => return Err("--retry cannot be used with a command".into()),
            (Some(_), false, None) => return Err(unknown(&words[0])),
        };
        check_output(arguments, Some(&verb))?;
        let command = |command: Command<'_>| Self::Command(encode(&command));
        Ok(match verb {
            Verb::Set(set) => Self::set(set)?,
            Verb::Get { key: None } => Self::Integer,
            Verb::Get { key: Some(key) } => Self::Value { key: checked_key(&key, "get KEY")? },
            Verb::Del(delete) => Self::delete(delete)?,
            Verb::List(list) => checked_prefix(&list.prefix).map(|_| Self::List(list))?,
            Verb::Watch(watch) => checked_prefix(&watch.prefix).map(|_| Self::Watch(watch))?,
            Verb::Txn => Self::Change(Transaction::read(os::stdin().lock())?),
            Verb::Lease(request) => Self::Lease(request),
            Verb::Add { n, m: Some(m) } => {
                parse_sum(&n, &m).map(|(n, m)| command(Command::Sum(n, m)))?
            }
            Verb::Add { n, m: None } => {
                command(Command::Add(parse_operand(&n, "add N")?.as_integer()))
            }
            Verb::Sub { n } => command(Command::Sub(parse_operand(&n, "sub N")?.as_integer())),
            Verb::Mul { n } => command(Command::Mul(parse_operand(&n, "mul N")?.as_integer())),
        })
    }

    fn set(set: SetArguments) -> Result<Self, Invalid> {
        const FORM: &str = "set KEY VALUE";
        let has_source = set.stdin || set.file.is_some();
        let (key, value) = match (set.operands.as_slice(), has_source) {
            ([key], true) => (checked_key(key, "set KEY")?, read_value(set.file.as_deref())?),
            (_, true) => return Err(SOURCE_USAGE.into()),
            ([key, value], false) => (checked_key(key, FORM)?, value.as_bytes().to_vec()),
            ([_, _, more @ ..], false) => {
                let option = more.iter().find_map(|word| set_option(word));
                return Err(option
                    .map_or(LineError::LooseValue, LineError::MisplacedOption)
                    .into());
            }
            (_, false) => return Err(LineError::Usage(FORM).into()),
        };
        check_value(&value)?;
        let operation = Mutation::Set { key: key.clone().into_bytes(), value, life: set.life() };
        let condition =
            set.if_absent.then_some(Precondition::Absent).or(set.condition.precondition());
        let change = Transaction::one(
            condition.map(|precondition| (key.into_bytes(), precondition)),
            operation,
        );
        Ok(Self::Change(Transaction { is_from_arguments: !has_source, ..change }))
    }

    fn delete(delete: DeleteArguments) -> Result<Self, Invalid> {
        let DeleteArguments { key, prefix: is_prefix, in_steps, condition } = delete;
        if is_prefix && key.is_empty() {
            return Err(EMPTY_PREFIX.into());
        }
        let key = checked_key(&key, "del KEY")?;
        if in_steps {
            return Ok(Self::DeleteInSteps { prefix: key });
        }
        let key = key.into_bytes();
        let condition = condition.precondition().map(|precondition| (key.clone(), precondition));
        let operation = if is_prefix {
            Mutation::DeletePrefix { prefix: key }
        } else {
            Mutation::Delete { key }
        };
        Ok(Self::Change(Transaction::one(condition, operation)))
    }
}

/// Parses words that clap did not match to a subcommand: a sum, a command after `--`, or a whole
/// quoted line in the syntax of the cluster's prompt.
fn verb_of(words: &[String]) -> Result<Verb, Invalid> {
    let mut words = match words {
        [line] if line.trim().contains(char::is_whitespace) => split_line(line)?,
        words => words.to_vec(),
    };
    let first = split_verb(&words[0]).0.to_owned();
    if is_numeric(&first) {
        let count = words.len();
        let [n, m] = words.try_into().map_err(|_| LineError::NotASum { words: count })?;
        return Ok(Verb::Add { n, m: Some(m) });
    }
    if CommandArguments::command().find_subcommand(&first).is_none() {
        return Err(unknown(&first));
    }
    let operands = words.split_off(words.len().min(if first == "lease" { 2 } else { 1 }));
    words[0] = first;
    let line = ["coracle client".to_owned()].into_iter().chain(words).chain(["--".to_owned()]);
    let parsed = CommandArguments::try_parse_from(line.chain(operands));
    parsed.ok().and_then(|it| it.verb).ok_or_else(|| LineError::Usage(FORMS).into())
}

fn split_line(line: &str) -> Result<Vec<String>, LineError> {
    let (verb, rest) = split_verb(line);
    Ok(match verb {
        "set" | "put" => split_set(rest).map(|(key, value)| vec![verb.to_owned(), key, value])?,
        "get" if !rest.is_empty() => vec![verb.to_owned(), only_word(rest, "get KEY")?],
        "del" => vec![verb.to_owned(), only_word(rest, "del KEY")?],
        _ => line.split_whitespace().map(str::to_owned).collect(),
    })
}

fn unknown(word: &str) -> Invalid {
    format!("{}; use {FORMS}", LineError::Unknown(word.to_owned())).into()
}

/// These options may go before or after the command, and clap misses conflicts across it.
fn check_output(arguments: &ClientArguments, verb: Option<&Verb>) -> Result<(), &'static str> {
    let ClientArguments { json, raw, .. } = *arguments;
    match verb {
        _ if raw && json => Err("--raw cannot be used with --json"),
        Some(Verb::Get { .. }) => Ok(()),
        _ if raw => Err("--raw is for get"),
        Some(Verb::Watch(watch)) if json && watch.exec.is_some() => {
            Err("--exec cannot be used with --json")
        }
        _ => Ok(()),
    }
}

/// Reads a value from a file or from standard input, up to the size limit.
fn read_value(file: Option<&Path>) -> Result<Vec<u8>, String> {
    let name = file.map_or_else(|| "standard input".to_owned(), |file| file.display().to_string());
    let source: io::Result<Box<dyn Read>> = match file {
        Some(file) => File::open(file).map(|file| Box::new(file) as Box<dyn Read>),
        None => Ok(Box::new(os::stdin())),
    };
    let mut value = Vec::new();
    // One extra byte reveals an oversized value without draining an endless source.
    let limit = MAX_VALUE_BYTES as u64 + 1;
    let read = source.and_then(|source| source.take(limit).read_to_end(&mut value));
    read.map_err(|error| format!("{name}: {error}"))?;
    check_value(&value).map_err(|error| format!("{name}: {error}"))?;
    Ok(value)
}

const SOURCE_USAGE: &str =
    "--stdin and --file have the form set --stdin KEY and set --file FILE KEY";
const EMPTY_PREFIX: &str =
    "an empty prefix would delete every key; if you mean that, pass txn the line del-prefix ''";
const FORMS: &str = "add N, sub N, mul N, get, set KEY VALUE, get KEY, del KEY, list, watch, txn, lease, \
                     or two integers to add up";

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::ffi::OsString;
    use std::time::Duration;

    use coracle_machines::Integer;
    use coracle_machines::store::Life;

    use super::*;
    use crate::cli::{Action, Cli};

    fn arguments(words: &[&str]) -> Result<ClientArguments, String> {
        let line: Vec<_> = ["coracle", "client"].iter().chain(words).map(OsString::from).collect();
        match Cli::from_words(&line).map_err(|error| error.to_string())?.action {
            Action::Client(arguments) => Ok(*arguments),
            _ => panic!("{words:?}"),
        }
    }

    fn parsed(words: &[&str]) -> Result<Request, String> {
        Request::new(&arguments(words)?).map_err(|error| error.to_string())
    }

    fn split(line: &str) -> Vec<&str> {
        line.split(' ').collect()
    }

    #[test]
    fn integers_may_be_negative() {
        let five = |is_negative| Integer::new(is_negative, &[5]);
        for (line, command) in [
            ("10 -2", Command::Sum(10, -2)),
            ("-10 --json -2", Command::Sum(-10, -2)),
            ("add 10 -2", Command::Sum(10, -2)),
            ("add -5", Command::Add(five(true))),
            ("sub +5", Command::Sub(five(false))),
            ("--timeout 2 mul \u{2212}5", Command::Mul(five(true))),
        ] {
            assert_matches!(parsed(&split(line)), Ok(Request::Command(it)) if it == encode(&command));
        }
        assert_matches!(parsed(&["get"]), Ok(Request::Integer));
        assert_matches!(parsed(&["get", "-5"]), Ok(Request::Value { key }) if key == "-5");
    }

    #[test]
    fn a_lease_has_a_time_or_a_command() {
        assert_matches!(
            parsed(&split("lease grant 30")),
            Ok(Request::Lease(LeaseRequest::Grant { ttl })) if ttl == Duration::from_secs(30)
        );
        assert_matches!(
            parsed(&split("lease keep-alive 7 -- sh -c --json")),
            Ok(Request::Lease(LeaseRequest::KeepAlive { id: 7, command }))
                if command == ["sh", "-c", "--json"]
        );
    }

    #[test]
    fn only_general_options_are_options_after_a_key() {
        for (line, key, value, has_timeout) in [
            ("set k --flag=1", "k", "--flag=1", false),
            ("set k --json", "k", "--json", false),
            ("set --json k --ttl", "k", "--ttl", false),
            ("put -- --keys -1", "--keys", "-1", false),
            ("set -5 -hh", "-5", "-hh", false),
            ("set k -- -h", "k", "-h", false),
            ("set k --server=x", "k", "--server=x", false),
            ("set k ", "k", "", false),
            ("--timeout 1s set k -v", "k", "-v", true),
            ("set --timeout 1s k -v", "k", "-v", true),
            ("set k --timeout 1s -v", "k", "-v", true),
            ("set k -v --timeout=1s", "k", "-v", true),
            ("set k -- --timeout", "k", "--timeout", false),
            ("set -- --timeout --help", "--timeout", "--help", false),
            ("set -- k --", "k", "--", false),
            ("-- set k --log", "k", "--log", false),
        ] {
            let arguments = arguments(&split(line)).expect(line);
            assert_eq!(arguments.contact.timeout.is_some(), has_timeout, "{line}");
            let Ok(Request::Change(it)) = Request::new(&arguments) else { panic!("{line}") };
            let set = Mutation::Set { key: key.into(), value: value.into(), life: Life::Forever };
            assert_eq!(it.change.operations, [set], "{line}");
        }
    }

    #[test]
    fn a_whole_command_may_stand_in_quotes() {
        for (line, words) in [
            ("set greeting good  morning", &["set", "greeting", "good  morning"][..]),
            ("set 'a key' 'a value'", &["set", "a key", "a value"]),
            (" get  'a key' ", &["get", "a key"]),
            ("put k v", &["set", "k", "v"]),
            ("del A", &["del", "A"]),
            ("add 5", &["add", "5"]),
            ("add 5 3", &["add", "5", "3"]),
            ("5 3", &["5", "3"]),
            ("get ", &["get"]),
            ("lease revoke 7", &["lease", "revoke", "7"]),
        ] {
            let [quoted, plain] =
                [&[line], words].map(|it| format!("{:?}", parsed(it).expect(line)));
            assert_eq!(quoted, plain);
        }
    }

    #[test]
    fn words_that_are_no_command_say_why() {
        let (long_key, long_value) = ("k".repeat(513), "v".repeat((1 << 20) + 1));
        for (line, why) in [
            ("frob", "unknown command \"frob\"; use add N, "),
            ("", "unknown command \"\""),
            ("five 3", "unknown command \"five\""),
            ("5 --json get", "unknown command \"5\""),
            ("5", "two integers can be added up, such as 5 3; 1 given"),
            ("5 three", "\"three\" is not an integer"),
            ("5x 3", "\"5x\" is not an integer"),
            ("5 3 1", "two integers can be added up, such as 5 3; 3 given"),
            ("9223372036854775808 0", "the integer does not fit 64 bits, its sign included"),
            ("get ", "the command has the form get KEY"),
            ("set A", "the command has the form set KEY VALUE"),
            ("set  v", "the command has the form set KEY VALUE"),
            ("set A --servers=a:1", "the command has the form set KEY VALUE"),
            ("set A --help", "to store -h or --help, put -- before the key"),
            ("set A -h", "to store -h or --help, put -- before the key"),
            ("set --sdtin A", "a similar argument exists: '--stdin'"),
            ("set -k v", "unexpected argument '-k'"),
            ("set A two words", "a value of several words needs quotes: set KEY \"A B\""),
            ("set A B --ttl 5s", "--ttl goes before the key; to store it in the value, quote"),
            ("set --stdin A B", SOURCE_USAGE),
            ("del --prefix ", EMPTY_PREFIX),
            ("--prefix del --if-value old A", "unexpected argument '--prefix'"),
            ("--raw get --json", "--raw cannot be used with --json"),
            ("--raw set A B", "--raw is for get"),
            ("--json watch --exec true", "--exec cannot be used with --json"),
            (&format!("set {long_key} v"), "the key has more than 512 bytes"),
            (&format!("get {long_key}"), "the key has more than 512 bytes"),
            (&format!("list {long_key}"), "the key has more than 512 bytes"),
            (&format!("set k {long_value}"), "the value has more than 1048576 bytes"),
        ] {
            let said = parsed(&split(line)).unwrap_err();
            assert!(said.contains(why), "{why}: {said}");
        }
    }
}
