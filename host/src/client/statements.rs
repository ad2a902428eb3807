//! Parses the input of `coracle client txn`: conditions and operations, one per line.

use std::io::BufRead;

use coracle_machines::store::{LeaseId, Life};
use coracle_server::internal::duration;
use coracle_store::{Change, Mutation, Precondition, Version};

use super::operands::{check_value, checked_key, checked_prefix, expires_after};
use crate::system::lines::{Line, Lines, MAX_LINE_BYTES};
use crate::text::commands::{
    LineError, before_comment, only_word, set_option, split_pair, split_set, split_verb, split_word,
};

/// A change, and the input line number of each condition.
#[derive(Debug)]
pub struct Transaction {
    pub change: Change,
    pub lines: Vec<usize>,
    /// Whether its values are on the command line. Others may be secret, and are never printed.
    pub is_from_arguments: bool,
}

impl Transaction {
    /// Parses the input, skipping blank lines and `#` comments. Text has no zero byte, so it cannot
    /// name a reserved key.
    ///
    /// # Errors
    /// Names the invalid line.
    pub fn read(input: impl BufRead) -> Result<Self, String> {
        let failed = |error| format!("standard input: {error}");
        let mut input = Lines::new(input);
        let mut transaction =
            Self { change: Change::default(), lines: Vec::new(), is_from_arguments: false };
        let mut bytes = 0;
        for number in 1.. {
            let line = match input.read_bounded().map_err(failed)? {
                Some(Line::Text(line)) => line,
                Some(Line::Unreadable(why)) => return Err(format!("line {number}: {why}")),
                Some(Line::End) => break,
                None => {
                    return Err(format!(
                        "line {number}: a line must be shorter than {MAX_LINE_BYTES} bytes; store \
                         a longer value with set --file"
                    ));
                }
            };
            bytes += line.len() + LINE_OVERHEAD;
            if bytes > MAX_INPUT_BYTES {
                return Err(format!("line {number}: the transaction is too long; split it"));
            }
            transaction.parse_line(&line, number).map_err(|why| format!("line {number}: {why}"))?;
        }
        if transaction.change.operations.is_empty() && transaction.lines.is_empty() {
            return Err(
                "standard input has no lines: write one operation per line, such as set KEY VALUE"
                    .to_owned(),
            );
        }
        Ok(transaction)
    }

    fn parse_line(&mut self, line: &str, number: usize) -> Result<(), String> {
        let (verb, rest) = split_verb(before_comment(line, |word| word.starts_with('#')));
        if verb.is_empty() {
            return Ok(());
        }
        if let Some(condition) = condition(verb, rest).map_err(|error| error.to_string())? {
            if !self.change.operations.is_empty() {
                return Err("conditions go before operations".to_owned());
            }
            self.change.conditions.push(condition);
            self.lines.push(number);
        } else {
            self.change.operations.push(operation(verb, rest)?);
        }
        Ok(())
    }
}

fn condition(verb: &str, rest: &str) -> Result<Option<(Vec<u8>, Precondition)>, LineError> {
    let only_key = |form| checked_key(&only_word(rest, form)?, form);
    let (key, precondition) = match verb {
        "if-absent" => (only_key("if-absent KEY")?, Precondition::Absent),
        "if-present" => (only_key("if-present KEY")?, Precondition::Present),
        "if-version" => {
            let form = "if-version KEY VERSION";
            let (key, version) = split_word(rest).map_err(LineError::OpenQuote)?;
            let version: Version = version.parse().map_err(|_| LineError::Usage(form))?;
            (checked_key(&key, form)?, version.into())
        }
        "if-value" => {
            let form = "if-value KEY VALUE";
            let (key, value) = split_pair(rest, form)?;
            check_value(value.as_bytes())?;
            (checked_key(&key, form)?, Precondition::Value(value.into_bytes()))
        }
        _ => return Ok(None),
    };
    Ok(Some((key.into_bytes(), precondition)))
}

fn operation(verb: &str, rest: &str) -> Result<Mutation, String> {
    let to_message = |error: LineError| error.to_string();
    match verb {
        "set" | "put" => {
            let (life, rest) = life(rest)?;
            let (key, value) = split_set(rest).map_err(to_message)?;
            check_value(value.as_bytes()).map_err(to_message)?;
            let key = checked_key(&key, "set KEY VALUE").map_err(to_message)?.into_bytes();
            Ok(Mutation::Set { key, value: value.into_bytes(), life })
        }
        "del" => {
            let key = only_word(rest, "del KEY").map_err(to_message)?;
            let key = checked_key(&key, "del KEY").map_err(to_message)?.into_bytes();
            Ok(Mutation::Delete { key })
        }
        "del-prefix" => {
            // Only a pair of quotes means the empty prefix, which deletes every key.
            let prefix = match rest.trim() {
                "''" | "\"\"" => String::new(),
                _ => only_word(rest, "del-prefix PREFIX").map_err(to_message)?,
            };
            let prefix = checked_prefix(&prefix).map_err(to_message)?;
            Ok(Mutation::DeletePrefix { prefix: prefix.into_bytes() })
        }
        // The line is not quoted, since it may be the rest of a secret.
        _ => Err("unknown command; use if-absent KEY, if-present KEY, if-version KEY VERSION, \
                  if-value KEY VALUE, set KEY VALUE, del KEY or del-prefix PREFIX"
            .to_owned()),
    }
}

/// Parses the options of a `set`, and returns the rest of the line. A key that looks like an option
/// must be quoted, or follow `--`.
fn life(mut rest: &str) -> Result<(Life, &str), String> {
    let mut life = Life::Forever;
    loop {
        let (word, after) = split_verb(rest);
        let option = match set_option(word) {
            Some(option) => option,
            None if word == "--" => return Ok((life, after)),
            None if word.starts_with("--") => return Err(UNKNOWN_OPTION.to_owned()),
            None => return Ok((life, rest)),
        };
        let value;
        (value, rest) = word.split_once('=').map_or_else(|| split_verb(after), |it| (it.1, after));
        life = match (option, life) {
            ("--ttl", Life::Forever) => expires_after(duration::parse_seconds(value)?),
            ("--lease", Life::Forever) => {
                let id =
                    value.parse().map_err(|_| format!("{value:?} is not the id of a lease"))?;
                Life::Lease(LeaseId(id))
            }
            ("--ttl" | "--lease", _) => {
                return Err("a key can have only one --ttl or --lease".to_owned());
            }
            _ => {
                let verb = option.trim_start_matches('-');
                return Err(format!("a condition has a line of its own: start it with {verb} KEY"));
            }
        };
    }
}

const UNKNOWN_OPTION: &str =
    "the options of set are --ttl and --lease; a key that starts with -- needs quotes";
/// Bounds the memory that an endless input takes. The cluster has its own, lower limit.
const MAX_INPUT_BYTES: usize = 64 << 20;
/// About the memory of an operation, beside its key and value.
const LINE_OVERHEAD: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &str) -> Result<Transaction, String> {
        Transaction::read(lines.as_bytes())
    }

    #[test]
    fn conditions_stand_before_operations_and_keep_their_lines() {
        let text = "# a lock\nif-absent lock\n\nif-version 'a key' 7\nif-value mode \"on\"\n\
                    set --ttl 30s lock me too\nset --lease 9 a b\nset '--ttl' 3\ndel old\n";
        let Transaction { change, lines, .. } = read(text).unwrap();
        assert_eq!(lines, [2, 4, 5]);
        let conditions = [
            (b"lock".to_vec(), Precondition::Absent),
            (b"a key".to_vec(), Precondition::Version(7)),
            (b"mode".to_vec(), Precondition::Value(b"on".to_vec())),
        ];
        assert_eq!(change.conditions, conditions);
        let set = |key: &[u8], value: &[u8], life| {
            let (key, value) = (key.to_vec(), value.to_vec());
            Mutation::Set { key, value, life }
        };
        let operations = [
            set(b"lock", b"me too", Life::Span(30_000)),
            set(b"a", b"b", Life::Lease(LeaseId(9))),
            set(b"--ttl", b"3", Life::Forever),
            Mutation::Delete { key: b"old".to_vec() },
        ];
        assert_eq!(change.operations, operations);
    }

    #[test]
    fn only_a_quoted_or_single_word_value_may_look_like_an_option() {
        for (line, value, life) in [
            ("put k 'v --ttl 1s'", "v --ttl 1s", Life::Forever),
            ("set k --ttl", "--ttl", Life::Forever),
            ("set k ls --all", "ls --all", Life::Forever),
            ("set --ttl=1m30s -- k v", "v", Life::Span(90_000)),
        ] {
            let expected = Mutation::Set { key: b"k".to_vec(), value: value.into(), life };
            assert_eq!(read(line).unwrap().change.operations, [expected], "{line}");
        }
    }

    #[test]
    fn a_comment_starts_where_it_does_in_a_shell() {
        for (line, value) in [
            ("set k 5432 # note", "5432"),
            ("set k 'a # b'\t#it's --ttl\r", "a # b"),
            ("set k it's Bob's # note", "it's Bob's"),
            ("set k 'tis so # note", "'tis so"),
            ("set k a#b", "a#b"),
            (r##"set k {"colour": "x #f00"} # note"##, r##"{"colour": "x #f00"}"##),
        ] {
            assert_eq!(read(line).unwrap().change, Change::new().set("k", value), "{line}");
        }
        let lines = "if-value k v # a\nif-version k 7 # b\ndel k # c\ndel-prefix '' # d";
        let plain = "if-value k v\nif-version k 7\ndel k\ndel-prefix ''";
        assert_eq!(read(lines).unwrap().change, read(plain).unwrap().change);
        assert!(read("set k #f00").is_err());
    }

    #[test]
    fn a_transaction_may_have_many_lines_and_delete_prefixes() {
        assert_eq!(read(&"set a 1\n".repeat(1000)).unwrap().change.operations.len(), 1000);
        let expected = Change::new().delete_prefix("a b/").delete_prefix("");
        assert_eq!(read("del-prefix 'a b/'\ndel-prefix ''").unwrap().change, expected);
    }

    #[test]
    fn a_wrong_line_is_named() {
        for (text, why) in [
            ("set a 1\n\nfrob", "line 3: unknown command; use "),
            ("set a", "line 1: the command has the form set KEY VALUE"),
            ("set a 1\nif-absent b", "line 2: conditions go before operations"),
            ("if-version a b", "line 1: the command has the form if-version KEY VERSION"),
            ("if-value a", "line 1: the command has the form if-value KEY VALUE"),
            ("del 'a", "line 1: the quote ' is not closed"),
            ("set k v --ttl 1s", "line 1: --ttl goes before the key"),
            ("set k 'v' --lease=7", "line 1: --lease goes before the key"),
            ("set k --ttl 1s v", "line 1: --ttl goes before the key"),
            ("set --if-absent k v", "line 1: a condition has a line of its own"),
            ("set --ttl 1s --lease 7 k v", "line 1: a key can have only one --ttl or --lease"),
            ("set --tll 1s k v", "line 1: the options of set are --ttl and --lease"),
            ("set --ttl soon a b", "line 1: \"soon\" is not a duration"),
            ("set a 1\ndel \0lock", "line 2: the text is not UTF-8"),
            ("if-absent '\0lock'\nset a 1", "line 1: the text is not UTF-8"),
            ("del-prefix", "line 1: the command has the form del-prefix PREFIX"),
            ("del-prefix \0", "line 1: the text is not UTF-8"),
            (&format!("#{}\n", " ".repeat(60_000)).repeat(1200), "line 1118: the transaction is"),
            ("\n# nothing\n", "standard input has no lines"),
        ] {
            let said = read(text).unwrap_err();
            assert!(said.starts_with(why), "{why}: {said}");
        }
    }
}
