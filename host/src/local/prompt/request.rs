//! Parses a line of the prompt.

use std::fmt;

use coracle::NodeId;
use coracle_machines::store::{Command, Query};
use coracle_machines::{Key, MAX_KEY_BYTES};

use super::expectation::Expectation;
use super::read::Read;
use crate::faults::{OrderError, Pace};
use crate::local::cluster::{Action, Link, NodeRef};
use crate::settings::node_list::parse_number;
use crate::text::commands::{
    self, Encoded, IntegerLine, LineError, encode, parse_integer_line, parse_sum, split_verb,
};

/// A parsed line.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Change the state.
    Change(Encoded),
    /// Add two numbers, as an entry of the log.
    Sum(i64, i64, Encoded),
    /// Show a part of the state.
    Read(Read),
    /// Compare a value with this one.
    Expect(Expectation),
    /// Resend the last command.
    Retry,
    /// Act on nodes or on the network.
    Act(Action),
    /// Start or end a fault, without waiting for a leader.
    Now(Action),
    /// Have one node append a command.
    On {
        /// The node.
        node: NodeRef,
        /// The command, as it was typed.
        text: String,
        /// Its bytes.
        command: Encoded,
    },
    /// Have one node answer a read.
    ReadOn(NodeRef, Read),
    /// Show all nodes.
    Status,
    /// Explain these commands.
    Help(Vec<&'static Form>),
    /// Stop the cluster and exit.
    Quit,
    /// The line is empty, or a comment.
    Nothing,
}

/// The syntax and help text of a command.
#[derive(Debug, PartialEq, Eq)]
pub struct Form {
    /// Its first word.
    pub verb: &'static str,
    /// Its operands.
    pub operands: &'static str,
    /// Its description.
    pub description: &'static str,
}

/// The reason a line is invalid.
#[derive(Debug, PartialEq, Eq)]
pub enum RequestError {
    /// There is no such command, or its operands are wrong.
    Line(LineError),
    /// A probability or a delay is invalid.
    Operand(OrderError),
    /// This word is not a node id.
    NotAnId(String),
}

impl Request {
    /// Parses a line.
    ///
    /// # Errors
    /// If it matches none of the [`FORMS`].
    pub fn parse(line: &str) -> Result<Self, RequestError> {
        let line = without_comment(line);
        let (verb, rest) = split_verb(line);
        let without_operands = |request: Self, form| {
            if rest.is_empty() { Ok(request) } else { Err(LineError::Usage(form).into()) }
        };
        let words: Vec<&str> = rest.split_whitespace().collect();
        if let ("add", [left, right]) = (verb, words.as_slice()) {
            return sum(left, right);
        }
        match verb {
            _ if verb.is_empty() || verb.starts_with('#') => Ok(Self::Nothing),
            "set" | "put" => Ok(Self::Change(commands::parse_set(rest)?)),
            "get" if !rest.is_empty() => {
                let key = commands::parse_key(rest, "get KEY")?;
                let bytes = Key::from_slice(key.as_bytes())
                    .map_err(|_| LineError::KeyTooLong { most: MAX_KEY_BYTES })?;
                Ok(Self::Read(Read::Value { key, query: Query::Get(bytes) }))
            }
            "del" => {
                let key = commands::parse_key(rest, "del KEY")?;
                Ok(Self::Change(encode(&Command::Delete { key: key.as_bytes() })))
            }
            "list" if rest.is_empty() => Ok(Self::Read(Read::List(String::new()))),
            "list" => Ok(Self::Read(Read::List(commands::only_word(rest, "list [PREFIX]")?))),
            "retry" => without_operands(Self::Retry, "retry"),
            "status" => without_operands(Self::Status, "status"),
            "kill" => Ok(Self::Act(Action::Kill(parse_node(rest, "kill ID")?))),
            "stop" => Ok(Self::Act(Action::Stop(parse_node(rest, "stop ID")?))),
            "restart" => Ok(Self::Act(Action::Restart(parse_node(rest, "restart ID")?))),
            "pause" => Ok(Self::Act(Action::Pause(parse_node(rest, "pause ID")?))),
            "resume" => Ok(Self::Act(Action::Resume(parse_node(rest, "resume ID")?))),
            "partition" => Ok(Self::Act(Action::Partition(groups(rest)?))),
            "cut" => Ok(Self::Act(Action::Cut(link(rest, CUT_FORMS)?))),
            "mend" => Ok(Self::Act(Action::Mend(link(rest, MEND_FORMS)?))),
            "loss" => Ok(Self::Act(Action::Loss(rest.parse()?))),
            "duplicate" => Ok(Self::Act(Action::Duplicate(rest.parse()?))),
            "delay" => Ok(Self::Act(Action::Delay(rest.parse()?))),
            "heal" => without_operands(Self::Act(Action::Heal), "heal"),
            "pace" => {
                let pace = Pace::named(rest).ok_or(LineError::Usage(PACE_FORMS))?;
                Ok(Self::Act(Action::Pace(pace)))
            }
            "now" => match Self::parse_inner(rest, NOW_FORM)? {
                Self::Act(action) if action.is_fault() => Ok(Self::Now(action)),
                _ => Err(LineError::Usage(NOW_FORM).into()),
            },
            "on" => {
                let (node, text) = split_verb(rest);
                let node = parse_node(node, ON_FORM)?;
                match Self::parse_inner(text, ON_FORM)? {
                    Self::Change(command) | Self::Sum(.., command) => {
                        Ok(Self::On { node, text: text.to_owned(), command })
                    }
                    Self::Read(read) => Ok(Self::ReadOn(node, read)),
                    _ => Err(LineError::Usage(ON_FORM).into()),
                }
            }
            "check" => without_operands(Self::Act(Action::Check), "check"),
            EXPECT if words == ["no", LEADER] => Ok(Self::Act(Action::ExpectNoLeader)),
            EXPECT => Ok(Self::Expect(Expectation::parse(rest)?)),
            "members" => without_operands(Self::Act(Action::Members), "members"),
            "transfer" if rest.is_empty() => Ok(Self::Act(Action::Transfer(None))),
            "transfer" => Ok(Self::Act(Action::Transfer(Some(parse_node(rest, "transfer [ID]")?)))),
            "join" => without_operands(Self::Act(Action::Join), "join"),
            "remove" => Ok(Self::Act(Action::Remove(parse_node(rest, "remove ID")?))),
            "promote" => Ok(Self::Act(Action::Promote(parse_node(rest, "promote ID")?))),
            "demote" => Ok(Self::Act(Action::Demote(parse_node(rest, "demote ID")?))),
            "recover" => Ok(Self::Act(Action::Recover(parse_node(rest, "recover ID")?))),
            "help" | "?" => help(rest),
            "quit" | "exit" => without_operands(Self::Quit, "quit"),
            _ => match parse_integer_line(line)? {
                IntegerLine::Change(command) => Ok(Self::Change(command)),
                IntegerLine::Get => Ok(Self::Read(Read::Integer)),
            },
        }
    }

    /// Parses the command after `now` or `on`. They do not nest, which bounds the recursion.
    fn parse_inner(line: &str, form: &'static str) -> Result<Self, RequestError> {
        if matches!(split_verb(line).0, "now" | "on") {
            return Err(LineError::Usage(form).into());
        }
        Self::parse(line)
    }
}

/// The line up to a `#` that stands alone. A value such as `#f00` needs no quotes at a prompt.
pub fn without_comment(line: &str) -> &str {
    commands::before_comment(line, |word| word == "#").trim()
}

fn sum(left: &str, right: &str) -> Result<Request, RequestError> {
    let (left, right) = parse_sum(left, right)?;
    Ok(Request::Sum(left, right, encode(&Command::Sum(left, right))))
}

fn parse_node(rest: &str, form: &'static str) -> Result<NodeRef, RequestError> {
    if rest.is_empty() || rest.contains(char::is_whitespace) {
        return Err(LineError::Usage(form).into());
    }
    if rest.eq_ignore_ascii_case(LEADER) {
        return Ok(NodeRef::Leader);
    }
    let is_name = rest.starts_with(|first: char| first.is_ascii_alphanumeric());
    let id = if is_name { parse_number(rest).ok() } else { None };
    id.map(|id| NodeRef::Node(NodeId(id))).ok_or_else(|| RequestError::NotAnId(rest.to_owned()))
}

fn groups(rest: &str) -> Result<Vec<Vec<NodeRef>>, RequestError> {
    const FORM: &str = "partition A,B | C";
    let group = |group: &str| {
        let ids = group.split([',', ' ', '\t']).filter(|id| !id.is_empty());
        let ids =
            ids.map(|id| parse_node(id, FORM)).collect::<Result<Vec<NodeRef>, RequestError>>()?;
        if ids.is_empty() { Err(LineError::Usage(FORM).into()) } else { Ok(ids) }
    };
    rest.split('|').map(group).collect()
}

fn link(rest: &str, form: &'static str) -> Result<Link, RequestError> {
    let one_way = rest.split_once('>');
    let ends = one_way.or_else(|| rest.split_once(char::is_whitespace));
    let (from, to) = ends.ok_or(LineError::Usage(form))?;
    // Punctuation comes from another arrow or separator, such as `1->2`, and not from a bad id.
    let end = |end: &str| match parse_node(end.trim(), form) {
        Err(_) if end.contains(|it: char| !it.is_alphanumeric() && !it.is_whitespace()) => {
            Err(LineError::Usage(form).into())
        }
        parsed => parsed,
    };
    let (from, to) = (end(from)?, end(to)?);
    Ok(Link { from, to, is_one_way: one_way.is_some() })
}

fn help(topic: &str) -> Result<Request, RequestError> {
    let forms: Vec<&Form> =
        FORMS.iter().filter(|form| topic.is_empty() || form.verb == topic).collect();
    if forms.is_empty() {
        return Err(LineError::Unknown(topic.to_owned()).into());
    }
    Ok(Request::Help(forms))
}

impl From<LineError> for RequestError {
    fn from(error: LineError) -> Self {
        Self::Line(error)
    }
}

impl From<OrderError> for RequestError {
    fn from(error: OrderError) -> Self {
        Self::Operand(error)
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(error @ LineError::Unknown(_)) => {
                write!(f, "{error}: help lists all commands")
            }
            Self::Line(error) => error.fmt(f),
            Self::Operand(error) => error.fmt(f),
            Self::NotAnId(word) => write!(
                f,
                "{:?} is not the id of a node: use a number, as in status, or leader",
                word.chars().take(QUOTED_CHARACTERS).collect::<String>()
            ),
        }
    }
}

/// All commands, in the order of the help.
pub const FORMS: [Form; 39] = [
    form("add", "N", "add N to the integer"),
    form("sub", "N", "subtract N from it"),
    form("mul", "N", "multiply it by N"),
    form("get", "", "show it"),
    form("add", "A B", "add two numbers, through a log entry that changes nothing"),
    form("set", "KEY VALUE", "set the value of a key"),
    form("get", "KEY", "show a key's value"),
    form("del", "KEY", "delete a key"),
    form("list", "[PREFIX]", "show all keys, or those that begin with the prefix"),
    form("retry", "", "resend the last command, which takes effect only once"),
    form(
        "on",
        "ID COMMAND",
        "have this node answer a read, or append a change if it thinks that it leads",
    ),
    form("status", "", "show the state of all nodes"),
    form("check", "", "check for one leader that a majority follows"),
    form(EXPECT, "N", "check the integer; a failed check makes a piped script exit with 1"),
    form(EXPECT, "KEY = VALUE", "check a key; KEY is not set checks that it is absent"),
    form(EXPECT, "no leader", "check that no node leads"),
    form("kill", "ID", "kill a node, like a power cut"),
    form("stop", "ID", "shut a node down gracefully; a leader hands over first"),
    form("restart", "ID", "start it again"),
    form("pause", "ID", "freeze a node's process"),
    form("resume", "ID", "let it continue"),
    form(
        "partition",
        "A,B | C",
        "cut groups of nodes off from each other; unlisted nodes form one more group",
    ),
    form("cut", "ID [>] ID", "cut the link between two nodes; with > only in that direction"),
    form("mend", "ID [>] ID", "undo that"),
    form("loss", "P", "drop each datagram between nodes with this probability"),
    form("duplicate", "P", "duplicate each one with this probability"),
    form("delay", "MIN..MAX", "delay each one, for example by 5ms..20ms"),
    form("heal", "", "end partition, cuts, loss, duplication and delay"),
    form("now", "FAULT", "any command from kill to heal, without waiting for a leader"),
    form("pace", "PACE", "normal, slow or frozen: the speed of the nodes' clocks"),
    form("members", "", "show the members, and the version of the list"),
    form("transfer", "[ID]", "make this node the leader, or one that the leader chooses"),
    form("join", "", "start one more node and add it to the cluster"),
    form("remove", "ID", "remove a member; its node exits"),
    form("promote", "ID", "give a learner a vote"),
    form("demote", "ID", "turn a voter into a learner"),
    form("recover", "ID", "start a new cluster from this node after a majority has lost its state"),
    form("help", "[COMMAND]", "show this"),
    form("quit", "", "stop the nodes and exit"),
];

const EXPECT: &str = "expect";

/// The word that refers to the current leader in place of an id.
pub const LEADER: &str = "leader";

const fn form(verb: &'static str, operands: &'static str, description: &'static str) -> Form {
    Form { verb, operands, description }
}

const ON_FORM: &str = "on ID COMMAND, where the command is add, sub, mul, set, del, get or list";
const NOW_FORM: &str = "now FAULT, such as now kill 1 or now heal";
const PACE_FORMS: &str = "pace normal, pace slow or pace frozen";
const CUT_FORMS: &str = "cut 1 2 for both directions, or cut 1 > 2 for one";
const MEND_FORMS: &str = "mend 1 2 for both directions, or mend 1 > 2 for one";
const QUOTED_CHARACTERS: usize = 40;

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_comment_may_follow_any_command() {
        for line in ["set port 5432", "set colour #f00", "set k '#'", "expect k = v", "kill 1"] {
            let commented = Request::parse(&format!("{line} # a note"));
            assert_eq!(commented, Ok(Request::parse(line).expect(line)));
        }
    }

    fn act(line: &str) -> Action {
        match Request::parse(line) {
            Ok(Request::Act(action)) => action,
            other => panic!("{line}: {other:?}"),
        }
    }

    fn error(line: &str) -> String {
        Request::parse(line).unwrap_err().to_string()
    }

    #[test]
    fn every_form_of_the_help_is_understood() {
        for Form { verb, operands, .. } in &FORMS {
            let operands = match *operands {
                "N" => "-5",
                "A B" => "5 3",
                "KEY VALUE" => "key a value",
                "KEY" => "key",
                "ID" => "2",
                "A,B | C" => "1,2 | 3",
                "P" => "30%",
                "MIN..MAX" => "5ms..20ms",
                "[COMMAND]" => "loss",
                "[ID]" => "3",
                "[PREFIX]" => "a/",
                "ID [>] ID" => "1 > 2",
                "ID COMMAND" => "leader add 1",
                "FAULT" => "partition 1",
                "PACE" => "slow",
                other => other,
            };
            let line = format!(" {verb} {operands} ");
            assert!(Request::parse(&line).is_ok(), "{line}");
        }
        assert_eq!(Request::parse(" retry "), Ok(Request::Retry));
        assert_eq!(["quit", "exit"].map(Request::parse), [Ok(Request::Quit), Ok(Request::Quit)]);
        assert_eq!(Request::parse("? loss"), Request::parse("help loss"));
        assert_eq!(
            ["  ", " # kill 1", "#"].map(Request::parse),
            [(); 3].map(|()| Ok(Request::Nothing))
        );
    }

    #[test]
    fn get_is_for_the_integer_or_for_a_key() {
        assert_eq!(Request::parse("get"), Ok(Request::Read(Read::Integer)));
        let (key, query) = ("A".to_owned(), Query::Get(Key::from_slice(b"A").unwrap()));
        assert_eq!(Request::parse("get A"), Ok(Request::Read(Read::Value { key, query })));
        assert_eq!(error("get A B"), "the command has the form get KEY");
        assert_eq!(Request::parse("get 'A'"), Request::parse("get A"));
        assert_eq!(Request::parse("del \"A\""), Request::parse("del A"));
        assert!(Request::parse("del 'A B'").is_ok());
    }

    #[test]
    fn add_is_for_the_integer_or_for_two_numbers() {
        assert_matches!(Request::parse("add 5"), Ok(Request::Change(_)));
        assert_matches!(Request::parse("add 10 -2"), Ok(Request::Sum(10, -2, _)));
        let (least, most) = (i64::MIN, i64::MAX);
        assert!(Request::parse(&format!("add {least} +{most}")).is_ok());
        assert_eq!(
            error("add 1 9223372036854775808"),
            "the integer does not fit 64 bits, its sign included"
        );
        assert_eq!(error("add 1 x"), "\"x\" is not an integer");
        assert_eq!(error("add 1 2 3"), "the command has the form add N");
    }

    #[test]
    fn a_node_has_an_id_or_leads() {
        let two = NodeRef::Node(NodeId(2));
        assert_eq!(act("kill 2"), Action::Kill(two));
        assert_eq!(act("kill node2"), Action::Kill(two));
        assert_eq!(act("restart leader"), Action::Restart(NodeRef::Leader));
        assert_eq!(act("restart Leader"), Action::Restart(NodeRef::Leader));
        assert_eq!(act("transfer 2"), Action::Transfer(Some(two)));
        assert_eq!(act("transfer"), Action::Transfer(None));
        assert_eq!(error("kill"), "the command has the form kill ID");
        assert_eq!(error("pause 1 2"), "the command has the form pause ID");
        let wrong = "is not the id of a node: use a number, as in status, or leader";
        assert_eq!(error("kill two"), format!("\"two\" {wrong}"));
        assert_eq!(error("kill 4294967296"), format!("\"4294967296\" {wrong}"));
        assert_eq!(error("kill +1"), format!("\"+1\" {wrong}"));
    }

    #[test]
    fn groups_are_parted_by_bars_and_ids_by_commas_or_spaces() {
        let node = |id| NodeRef::Node(NodeId(id));
        let groups = vec![vec![node(1), node(2)], vec![node(3)]];
        for line in ["partition 1,2 | 3", "partition 1 2|3", "partition  1 , 2 |3,"] {
            assert_eq!(act(line), Action::Partition(groups.clone()), "{line}");
        }
        assert_eq!(act("partition leader"), Action::Partition(vec![vec![NodeRef::Leader]]));
        for line in ["partition", "partition |", "partition 1 |", "partition | 1", "partition 1||2"]
        {
            assert_eq!(error(line), "the command has the form partition A,B | C", "{line}");
        }
    }

    #[test]
    fn a_link_has_two_ends_and_may_have_a_direction() {
        let link =
            |is_one_way| Link { from: NodeRef::Leader, to: NodeRef::Node(NodeId(2)), is_one_way };
        assert_eq!(act("cut leader  2"), Action::Cut(link(false)));
        assert_eq!(act("cut leader>2"), Action::Cut(link(true)));
        assert_eq!(act("mend leader > 2"), Action::Mend(link(true)));
        let hint = "the command has the form cut 1 2 for both directions, or cut 1 > 2 for one";
        let incomplete = ["", "1", "1 >", "> 2", "1 2 3", "1 > 2 > 3"];
        let other_arrows = ["1 -> 2", "1->2", "1 < 2", "1<->2", "1 => 2", "1 \u{2192}2", "1, 2"];
        for rest in incomplete.into_iter().chain(other_arrows) {
            assert_eq!(error(&format!("cut {rest}")), hint, "{rest}");
        }
        assert!(error("mend 1->2").ends_with("or mend 1 > 2 for one"));
        assert!(error("cut one > 2").starts_with("\"one\" is not the id of a node"));
    }

    #[test]
    fn more_words_than_needed_and_other_words_are_no_command() {
        for line in [
            "quit now",
            "status 1",
            "help me",
            "retry it",
            "heal all",
            "members all",
            "check 1",
            "stop",
            "join 4",
            "transfer 1 2",
            "remove",
            "loss",
            "loss 3",
            "loss 30",
            "loss 30% 2",
            "duplicate x",
            "delay",
            "delay 5",
            "del",
            "del a b",
            "frob",
            "on",
            "on 1",
            "on 1 retry",
            "on 1 kill 1",
            "on 1 on 2 add 1",
            "on add 1",
            "now",
            "now add 1",
            "now check",
            "now now heal",
            "pace",
            "pace fast",
        ] {
            assert!(Request::parse(line).is_err(), "{line}");
        }
    }
}
