//! Parses commands for the integer and the keys, for the console, the prompt and the client.

mod describe;
mod words;

use std::fmt;

use coracle_machines::store::Command;
use coracle_machines::{LIMIT_BYTES, MAX_KEY_BYTES, MAX_VALUE_BYTES, Number, Refusal};
use coracle_store::INIT_BYTES;
use coracle_store::internal::integer::parse;
use num_bigint::BigInt;
use serde::Deserialize;

pub use coracle_store::internal::integer::{to_number, value};
pub use describe::{describe, describe_bytes, operations, printable};
pub use words::{before_comment, split_word, unquoted};

/// A command in its wire encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded(pub Vec<u8>);

/// A parsed command for the integer.
#[derive(Debug, PartialEq, Eq)]
pub enum IntegerLine {
    /// `add N`, `sub N` or `mul N`.
    Change(Encoded),
    /// `get`.
    Get,
}

/// Parses `add N`, `sub N`, `mul N` or `get`.
///
/// # Errors
/// If the line is anything else.
pub fn parse_integer_line(line: &str) -> Result<IntegerLine, LineError> {
    let (verb, rest) = split_verb(line);
    match verb {
        "add" => Ok(change(&Command::Add(parse_operand(rest, "add N")?.as_integer()))),
        "sub" => Ok(change(&Command::Sub(parse_operand(rest, "sub N")?.as_integer()))),
        "mul" => Ok(change(&Command::Mul(parse_operand(rest, "mul N")?.as_integer()))),
        "get" if rest.is_empty() => Ok(IntegerLine::Get),
        "get" => Err(LineError::Usage("get")),
        _ => Err(LineError::Unknown(verb.to_owned())),
    }
}

/// Parses `KEY VALUE`, where the value is the rest of the line. Both may be quoted as in a shell.
///
/// # Errors
/// If one is missing or too long, or a quote is not closed.
pub fn parse_set(rest: &str) -> Result<Encoded, LineError> {
    let (key, value) = split_set(rest)?;
    check_lengths(&key, &value)?;
    Ok(encode(&Command::Set { key: key.as_bytes(), value: value.as_bytes() }))
}

/// Splits `KEY VALUE` like [`parse_set`], but does not check their lengths.
///
/// # Errors
/// If one is missing, or a quote is not closed.
pub fn split_set(rest: &str) -> Result<(String, String), LineError> {
    let pair = split_pair(rest, "set KEY VALUE")?;
    // As on the command line, a single word is a value whatever it looks like.
    let (_, value) = split_word(rest).map_err(LineError::OpenQuote)?;
    if value == pair.1
        && value.contains(char::is_whitespace)
        && let Some(option) = value.split_whitespace().find_map(set_option)
    {
        return Err(LineError::MisplacedOption(option));
    }
    Ok(pair)
}

/// Splits a key from the rest of the line. `form` is the usage of the whole command.
///
/// # Errors
/// `LineError` when one is missing, or a quote is not closed.
pub fn split_pair(rest: &str, form: &'static str) -> Result<(String, String), LineError> {
    let (key, value) = split_word(rest).map_err(LineError::OpenQuote)?;
    if key.is_empty() || value.is_empty() {
        return Err(LineError::Usage(form));
    }
    Ok((key, unquoted(value).into_owned()))
}

/// The lifetime or condition option of `set` that this word is, with or without `=VALUE`.
pub fn set_option(word: &str) -> Option<&'static str> {
    let options = ["--ttl", "--lease", "--if-absent", "--if-version", "--if-value"];
    options.into_iter().find(|option| word.split('=').next() == Some(option))
}

/// Checks the length limits that every version of the store accepts.
fn check_lengths(key: &str, value: &str) -> Result<(), LineError> {
    if key.len() > MAX_KEY_BYTES {
        return Err(LineError::KeyTooLong { most: MAX_KEY_BYTES });
    }
    if value.len() > MAX_VALUE_BYTES {
        return Err(LineError::ValueTooLong { most: MAX_VALUE_BYTES });
    }
    Ok(())
}

/// Parses one key and strips its quotes. `form` is the command's usage, for the error message.
///
/// # Errors
/// If there is not exactly one word, it is too long, or a quote is not closed.
pub fn parse_key(rest: &str, form: &'static str) -> Result<String, LineError> {
    let key = only_word(rest, form)?;
    check_lengths(&key, "")?;
    Ok(key)
}

/// Like [`parse_key`], but does not check the length.
///
/// # Errors
/// If there is not exactly one word, or a quote is not closed.
pub fn only_word(rest: &str, form: &'static str) -> Result<String, LineError> {
    let (key, more) = split_word(rest).map_err(LineError::OpenQuote)?;
    if key.is_empty() || !more.is_empty() { Err(LineError::Usage(form)) } else { Ok(key) }
}

/// Parses the two operands of a sum.
///
/// # Errors
/// If one is not an integer, or does not fit 64 bits.
pub fn parse_sum(left: &str, right: &str) -> Result<(i64, i64), LineError> {
    let operand = |text| {
        parse_integer(text)?.try_into().map_err(|_| LineError::OutOfRange { bits: i64::BITS })
    };
    Ok((operand(left)?, operand(right)?))
}

/// Whether a word starts with a digit, after an optional sign.
pub fn is_numeric(word: &str) -> bool {
    let digits = word.trim_prefix(SIGNS);
    digits.starts_with(|digit: char| digit.is_ascii_digit())
}

/// Splits off the first word and trims the rest, including the invisible characters that come with
/// pasted text.
pub fn split_verb(line: &str) -> (&str, &str) {
    let line = line.trim_matches(|it: char| it.is_whitespace() || INVISIBLE.contains(&it));
    let (verb, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    (verb, rest.trim_start())
}

/// Parses a node's initial value.
///
/// # Errors
/// If it is not an integer, or too large for a datagram.
pub fn parse_init(text: &str) -> Result<BigInt, LineError> {
    let init = parse_integer(text)?;
    to_number::<INIT_BYTES>(&init).ok_or(LineError::TooLarge { bits: INIT_BYTES * 8 })?;
    Ok(init)
}

/// Decodes a value, rejecting trailing bytes.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}

/// Describes why the state machine refused a command.
pub fn refusal(why: Refusal) -> String {
    match why {
        Refusal::TooLarge => format!("the integer would exceed {} bits", LIMIT_BYTES * 8),
        Refusal::KeyTooLong => LineError::KeyTooLong { most: MAX_KEY_BYTES }.to_string(),
        Refusal::ValueTooLong => LineError::ValueTooLong { most: MAX_VALUE_BYTES }.to_string(),
        Refusal::TooManyKeys => "the store has reached its key limit".to_owned(),
        Refusal::OutOfSpace => "the store has reached its byte limit".to_owned(),
        other => format!("{other:?}"),
    }
}

/// The reason a line is not a valid command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineError {
    /// Its first word is unknown.
    Unknown(String),
    /// It does not match this usage.
    Usage(&'static str),
    /// It starts with an integer, but a sum needs exactly two words.
    NotASum {
        /// The number of words given.
        words: usize,
    },
    /// This word is not an integer.
    NotAnInteger(String),
    /// The integer has more bits than a command can carry.
    TooLarge {
        /// The limit.
        bits: usize,
    },
    /// The integer does not fit `bits` bits with its sign.
    OutOfRange {
        /// The limit.
        bits: u32,
    },
    /// A value of several words was not quoted on the command line.
    LooseValue,
    /// An option of `set` follows the key, where it would become part of the value.
    MisplacedOption(&'static str),
    /// A word starts with this quote, which is never closed.
    OpenQuote(char),
    /// The key has too many bytes.
    KeyTooLong {
        /// The limit.
        most: usize,
    },
    /// The value has too many bytes.
    ValueTooLong {
        /// The limit.
        most: usize,
    },
}

impl fmt::Display for LineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(verb) => write!(f, "unknown command {}", Quoted(verb)),
            Self::Usage(form) => write!(f, "the command has the form {form}"),
            Self::NotASum { words } => {
                write!(f, "two integers can be added up, such as 5 3; {words} given")
            }
            Self::NotAnInteger(word) => write!(f, "{} is not an integer", Quoted(word)),
            Self::TooLarge { bits } => write!(f, "the integer has more than {bits} bits"),
            Self::OutOfRange { bits } => {
                write!(f, "the integer does not fit {bits} bits, its sign included")
            }
            Self::LooseValue => {
                f.write_str("a value of several words needs quotes: set KEY \"A B\"")
            }
            Self::MisplacedOption(option) => {
                write!(f, "{option} goes before the key; to store it in the value, quote the value")
            }
            Self::OpenQuote(quote) => write!(f, "the quote {quote} is not closed"),
            Self::KeyTooLong { most } => write!(f, "the key has more than {most} bytes"),
            Self::ValueTooLong { most } => write!(f, "the value has more than {most} bytes"),
        }
    }
}

impl std::error::Error for LineError {}

/// Displays user input truncated and escaped, so that it stays on one line.
struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.char_indices().nth(QUOTED_CHARACTERS) {
            Some((end, _)) => write!(f, "{:?}...", &self.0[..end]),
            None => write!(f, "{:?}", self.0),
        }
    }
}

fn change(command: &Command<'_>) -> IntegerLine {
    IntegerLine::Change(encode(command))
}

/// Parses the operand of `add`, `sub` or `mul`. `form` is the command's usage.
///
/// # Errors
/// If it is not one integer, or too large.
pub fn parse_operand(rest: &str, form: &'static str) -> Result<Number<LIMIT_BYTES>, LineError> {
    let rest = rest.trim();
    if rest.is_empty() || rest.contains(char::is_whitespace) {
        return Err(LineError::Usage(form));
    }
    let operand = parse_integer(rest)?;
    to_number(&operand).ok_or(LineError::TooLarge { bits: LIMIT_BYTES * 8 })
}

fn parse_integer(text: &str) -> Result<BigInt, LineError> {
    let invalid = || LineError::NotAnInteger(text.to_owned());
    parse(&text.replace(MINUS_SIGNS, "-")).ok_or_else(invalid)
}

/// Encodes a command for the wire.
pub fn encode(command: &Command<'_>) -> Encoded {
    let mut buffer = [0; MAX_COMMAND_BYTES];
    let used = postcard::to_slice(command, &mut buffer).map_or(&[] as &[u8], |used| used);
    Encoded(used.to_vec())
}

/// The largest encoded command: a key, a value and their framing.
const MAX_COMMAND_BYTES: usize = MAX_KEY_BYTES + MAX_VALUE_BYTES + 16;
const QUOTED_CHARACTERS: usize = 40;
const INVISIBLE: [char; 2] = ['\u{feff}', '\u{200b}'];
const SIGNS: [char; 4] = ['-', '+', '\u{2212}', '\u{2013}'];
/// The characters that web pages and word processors substitute for a minus sign.
const MINUS_SIGNS: [char; 2] = ['\u{2212}', '\u{2013}'];

#[cfg(test)]
mod tests {
    use coracle_machines::Integer;
    use coracle_store::internal::integer::to_big;

    use super::*;

    fn changes(line: &str, command: &Command<'_>) {
        assert_eq!(parse_integer_line(line), Ok(change(command)), "{line}");
    }

    fn fails(line: &str, error: &str) {
        assert_eq!(parse_integer_line(line).unwrap_err().to_string(), error, "{line}");
    }

    #[test]
    fn operands_are_integers_of_either_sign() {
        changes("add 10", &Command::Add(Integer::new(false, &[10])));
        changes("add -5", &Command::Add(Integer::new(true, &[5])));
        changes("add \u{2212}5", &Command::Add(Integer::new(true, &[5])));
        changes("add \u{2013}5", &Command::Add(Integer::new(true, &[5])));
        changes("sub +7", &Command::Sub(Integer::new(false, &[7])));
        changes("  mul   -0 \t", &Command::Mul(Integer::ZERO));
        changes("\u{200b}add 10\u{200b}", &Command::Add(Integer::new(false, &[10])));
        changes("mul 00256\r", &Command::Mul(Integer::new(false, &[0, 1])));
        assert_eq!(parse_integer_line("get "), Ok(IntegerLine::Get));
    }

    #[test]
    fn the_limit_is_4096_bits() {
        let largest: BigInt = (BigInt::from(1) << 4096) - 1;
        let bytes = [0xff; LIMIT_BYTES];
        changes(&format!("add {largest}"), &Command::Add(Integer::new(false, &bytes)));
        changes(&format!("sub -{largest}"), &Command::Sub(Integer::new(true, &bytes)));
        fails(&format!("mul {}", largest + 1), "the integer has more than 4096 bits");
    }

    #[test]
    fn a_line_that_is_no_command_says_why() {
        fails("foo", "unknown command \"foo\"");
        fails("ADD 1", "unknown command \"ADD\"");
        fails("   ", "unknown command \"\"");
        fails("add", "the command has the form add N");
        fails("add 1 2", "the command has the form add N");
        fails("get it", "the command has the form get");
        fails("add ten", "\"ten\" is not an integer");
        fails("add -", "\"-\" is not an integer");
        fails("add 5\u{2212}", "\"5\u{2212}\" is not an integer");
        fails("add 1_000", "\"1_000\" is not an integer");
        fails("add 1\u{1b}[31m", "\"1\\u{1b}[31m\" is not an integer");
        let long = "x".repeat(100);
        fails(&long, &format!("unknown command \"{}\"...", &long[..QUOTED_CHARACTERS]));
    }

    #[test]
    fn a_value_is_everything_behind_its_key() {
        let command = Command::Set { key: b"greeting", value: b"good  morning" };
        assert_eq!(parse_set(" greeting good  morning "), Ok(encode(&command)));
        assert_eq!(parse_set("greeting"), Err(LineError::Usage("set KEY VALUE")));
        let longest = "k".repeat(MAX_KEY_BYTES);
        let value = "v".repeat(MAX_VALUE_BYTES);
        let command = Command::Set { key: longest.as_bytes(), value: value.as_bytes() };
        let parsed = parse_set(&format!("{longest} {value}")).unwrap();
        assert_eq!(parsed, encode(&command));
        assert!(parsed.0.len() > MAX_KEY_BYTES + MAX_VALUE_BYTES);
        assert_eq!(parse_set(&format!("{longest}k v")), Err(LineError::KeyTooLong { most: 64 }));
        assert_eq!(parse_set(&format!("k {value}v")), Err(LineError::ValueTooLong { most: 960 }));
    }

    #[test]
    fn the_two_numbers_of_a_sum_fit_64_bits() {
        assert_eq!(parse_sum("10", "-2"), Ok((10, -2)));
        let (least, most) = (i64::MIN.to_string(), i64::MAX.to_string());
        assert_eq!(parse_sum(&least, &most), Ok((i64::MIN, i64::MAX)));
        let above = LineError::OutOfRange { bits: 64 };
        assert_eq!(parse_sum("0", "9223372036854775808"), Err(above.clone()));
        assert_eq!(parse_sum("-9223372036854775809", "0"), Err(above));
        assert_eq!(parse_sum("1.5", "0"), Err(LineError::NotAnInteger("1.5".to_owned())));
        assert!(is_numeric("-2x") && is_numeric("+3") && !is_numeric("-x") && !is_numeric(""));
    }

    #[test]
    fn a_key_is_one_word() {
        let key = |rest: &str| parse_key(rest, "get KEY");
        assert_eq!(key("A"), Ok("A".to_owned()));
        assert_eq!(key(""), Err(LineError::Usage("get KEY")));
        assert_eq!(key("\"\""), Err(LineError::Usage("get KEY")));
        assert_eq!(key("A B"), Err(LineError::Usage("get KEY")));
        assert_eq!(key(&"k".repeat(MAX_KEY_BYTES + 1)), Err(LineError::KeyTooLong { most: 64 }));
    }

    #[test]
    fn an_initial_value_may_be_larger_than_an_operand() {
        let largest: BigInt = (BigInt::from(1) << (INIT_BYTES * 8)) - 1;
        assert_eq!(parse_init(&largest.to_string()), Ok(largest.clone()));
        let error = LineError::TooLarge { bits: INIT_BYTES * 8 };
        let above: BigInt = largest + 1;
        assert_eq!(parse_init(&above.to_string()), Err(error));
        assert_eq!(to_big(Integer::new(true, &[0, 1])), BigInt::from(-256));
    }
}
