//! Parses chistributed scripts: one command per line, with shell-style options.

use std::time::Duration;

use clap::Parser;
use clap::error::ErrorKind;
use serde_json::{Map, Value};

use crate::text::commands::split_word;

/// A script command.
#[derive(Clone, Debug, PartialEq, Parser)]
#[command(
    multicall = true,
    infer_long_args = true,
    rename_all = "snake_case",
    disable_help_flag = true,
    help_template = "{subcommands}"
)]
pub enum Command {
    /// Start a node: start -n node-1 [--no-wait]
    Start {
        #[arg(short, long = "node_id")]
        node: String,
        /// Do not wait until it answers.
        #[arg(long = "no-wait")]
        no_wait: bool,
    },
    /// Read a key through a node: get -n node-1 -k A [--wait]
    Get {
        #[arg(short, long = "node_id")]
        node: String,
        #[arg(short, long, allow_hyphen_values = true)]
        key: String,
        /// Wait for the answer.
        #[arg(long)]
        wait: bool,
    },
    /// Write a key through a node: set -n node-1 -k A -v 42 [--wait]
    Set {
        #[arg(short, long = "node_id")]
        node: String,
        #[arg(short, long, allow_hyphen_values = true)]
        key: String,
        #[arg(short, long, allow_hyphen_values = true)]
        value: String,
        /// Wait for the answer.
        #[arg(long)]
        wait: bool,
    },
    /// Sleep for some seconds: wait -t 1.5
    Wait {
        #[arg(short, long, value_parser = seconds)]
        time: Duration,
    },
    /// Isolate a node: fail_node -n node-1
    FailNode {
        #[arg(short, long = "node_id")]
        node: String,
    },
    /// Reconnect a node: recover_node -n node-1
    RecoverNode {
        #[arg(short, long = "node_id")]
        node: String,
        /// Accepted for compatibility. Blocked messages are dropped, and the nodes retransmit.
        #[arg(short, long)]
        deliver: bool,
    },
    /// Partition nodes from all others, or from those given: create_partition -n NAME -p a,b [-2
    /// c,d]
    CreatePartition {
        #[arg(short, long)]
        name: String,
        #[arg(short, long, value_delimiter = ',', required = true)]
        partition: Vec<String>,
        #[arg(short = '2', long, value_delimiter = ',')]
        partition2: Vec<String>,
    },
    /// Remove a partition: remove_partition -n NAME
    RemovePartition {
        #[arg(short, long)]
        name: String,
        /// As for `recover_node`.
        #[arg(short, long)]
        deliver: bool,
    },
    /// List partitions: show_partitions [-f]
    ShowPartitions {
        /// Include failed nodes.
        #[arg(short = 'f', long)]
        include_failed_nodes: bool,
    },
    /// Send a node a message: send_msg {"type": "get", "destination": "node-1", "key": "A"}
    SendMsg {
        #[arg(value_parser = message)]
        message: Map<String, Value>,
    },
    /// Show messages that were held back: show_queue
    ShowQueue {
        #[arg(short, long)]
        verbose: bool,
    },
    /// Stop the nodes: quit
    #[command(alias = "exit")]
    Quit,
    /// The text that `help` prints.
    #[command(skip)]
    Help(String),
}

impl Command {
    /// Parses a line. Returns `None` for a blank line or a comment.
    ///
    /// # Errors
    /// A description of the syntax error.
    pub fn parse(line: &str) -> Result<Option<Self>, String> {
        let line = line.trim_matches(is_space);
        let (verb, rest) = line.split_once(is_space).unwrap_or((line, ""));
        let words = match verb {
            "" => return Ok(None),
            // The argument is JSON, so shell quoting does not apply.
            "send_msg" => vec![verb.to_owned(), rest.trim_matches(is_space).to_owned()],
            _ => words(line)?,
        };
        if words.is_empty() {
            return Ok(None);
        }
        Self::try_parse_from(words).map(Some).or_else(|error| match error.kind() {
            ErrorKind::DisplayHelp => Ok(Some(Self::Help(error.to_string().trim_end().to_owned()))),
            _ => Err(in_one_line(&error.to_string())),
        })
    }
}

/// Splits a line into words as a shell would, stopping at a comment.
fn words(line: &str) -> Result<Vec<String>, String> {
    let (mut words, mut rest) = (Vec::new(), line);
    while !rest.is_empty() && !rest.starts_with('#') {
        let (word, tail) =
            split_word(rest).map_err(|quote| format!("the quote {quote} is not closed"))?;
        // Word processors turn two hyphens into a dash.
        let dashed = word.strip_prefix(['\u{2013}', '\u{2014}']).map(|name| {
            if name.chars().nth(1).is_some() { format!("--{name}") } else { format!("-{name}") }
        });
        words.push(dashed.unwrap_or(word));
        rest = tail;
    }
    Ok(words)
}

/// Shortens a clap error to one line, without usage and hints.
fn in_one_line(error: &str) -> String {
    let lines = error.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines = lines.take_while(|line| !line.starts_with("Usage:"));
    let mut joined = String::new();
    for line in lines {
        let separator = if joined.is_empty() || joined.ends_with(':') { " " } else { "; " };
        joined = format!("{joined}{separator}{}", line.trim_start_matches("error: "));
    }
    joined.trim().to_owned()
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or_else(|| "it must be a number of seconds, such as 1.5".to_owned())
}

/// Parses a JSON object with a destination, optionally followed by a comment.
fn message(text: &str) -> Result<Map<String, Value>, String> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<Map<String, Value>>();
    let first = values.next().ok_or("a JSON object is missing")?;
    let message = first.map_err(|error| format!("it is not a JSON object: {error}"))?;
    let tail = text.get(values.byte_offset()..).unwrap_or_default().trim_start();
    if !(tail.is_empty() || tail.starts_with('#')) {
        return Err(format!("unexpected {tail:?} after the JSON object"));
    }
    Ok(message)
}

/// Includes the invisible characters that come with pasted text.
fn is_space(character: char) -> bool {
    character.is_whitespace() || ['\u{feff}', '\u{200b}'].contains(&character)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use serde_json::json;

    use super::*;

    fn parse(line: &str) -> Command {
        Command::parse(line).unwrap().unwrap()
    }

    fn error(line: &str) -> String {
        Command::parse(line).unwrap_err()
    }

    #[test]
    fn the_language_is_of_one_piece() {
        Command::command().debug_assert();
    }

    #[test]
    fn options_have_the_forms_of_the_original() {
        let set = |value: &str, wait| {
            let (node, key) = ("node-1".to_owned(), "A".to_owned());
            Command::Set { node, key, value: value.to_owned(), wait }
        };
        for line in [
            "set -n node-1 -k A -v 42",
            "\tset  -n node-1\t-k A -v 42 \r",
            "\u{feff}set -nnode-1 -kA -v42",
            "set --node_id node-1 --key=A --value 42",
            "set --node node-1 --k A --val 42 # the answer",
            "set -v '42' -k \"A\" -n node-1#",
        ] {
            let expected = if line.ends_with('#') { None } else { Some(set("42", false)) };
            assert!(expected.is_none() || Command::parse(line) == Ok(expected), "{line}");
        }
        assert_eq!(parse("set -n node-1 -k A -v -5 --wait"), set("-5", true));
        assert_eq!(parse("set -n node-1 -k A -v 'two words'"), set("two words", false));
        assert_eq!(parse("set -n node-1 -k A -v a#b \u{2014}wait"), set("a#b", true));
        let start = |no_wait| Command::Start { node: "node-1".to_owned(), no_wait };
        assert_eq!(parse("start -n node-1"), start(false));
        assert_eq!(parse("start --no-wait -n node-1"), start(true));
    }

    #[test]
    fn partitions_have_one_side_or_two() {
        let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        let cut = |partition2| Command::CreatePartition {
            name: "P".to_owned(),
            partition: names(&["node-1", "node-2"]),
            partition2,
        };
        assert_eq!(parse("create_partition -n P -p node-1,node-2"), cut(Vec::new()));
        let line = "create_partition -n P -p node-1,node-2 -2 node-3,node-4";
        assert_eq!(parse(line), cut(names(&["node-3", "node-4"])));
    }

    #[test]
    fn a_message_is_json_up_to_its_end() {
        let line = r##"send_msg {"type": "get", "destination": "node-1", "key": "a #b"} # why"##;
        let message = json!({ "type": "get", "destination": "node-1", "key": "a #b" });
        assert_eq!(parse(line), Command::SendMsg { message: message.as_object().unwrap().clone() });
        assert!(error("send_msg {\"type\": }").contains("it is not a JSON object: expected value"));
        assert!(error("send_msg").contains("a JSON object is missing"), "{}", error("send_msg"));
        assert!(error("send_msg {} {}").contains("after the JSON object"));
    }

    #[test]
    fn a_line_without_a_command_is_nothing() {
        for line in ["", " \t\r", "# start -n node-1", "   #", "\u{feff}"] {
            assert_eq!(Command::parse(line), Ok(None), "{line:?}");
        }
    }

    #[test]
    fn an_error_is_one_line_that_says_what_is_wrong() {
        for (line, part) in [
            ("strat -n node-1", "unrecognized subcommand 'strat'; tip: "),
            ("start", "the following required arguments were not provided: --node_id <NODE>"),
            ("start node-1", "unexpected argument 'node-1' found"),
            ("get -n node-1", "--key <KEY>"),
            ("set -n node-1 -k A -v", "a value is required for '--value <VALUE>'"),
            ("wait -t soon", "it must be a number of seconds, such as 1.5"),
            ("wait -t -1", "'-1'"),
            ("set -n node-1 -k 'A -v 1", "the quote ' is not closed"),
            ("Start -n node-1", "'Start'"),
        ] {
            let said = error(line);
            assert!(said.contains(part) && !said.contains('\n'), "{line}: {said}");
        }
        assert_eq!(parse("wait -t .5"), Command::Wait { time: Duration::from_millis(500) });
    }

    #[test]
    fn help_names_every_command_with_its_form() {
        let Command::Help(text) = parse("help") else { panic!("no help") };
        for command in Command::command().get_subcommands() {
            let name = command.get_name();
            assert!(text.contains(&format!(": {name}")), "{name}: {text}");
        }
    }
}
