//! The state of a script: which nodes are started, and which are partitioned.
//!
//! It involves no processes, so it can also check a script before anything starts.

use std::time::Duration;

use serde_json::{Map, Value};

use super::command::Command;
use super::comments::Comments;

/// The nodes and the partitions between them, of which there may be several.
#[derive(Clone, Debug)]
pub struct State {
    names: Vec<String>,
    are_started: Vec<bool>,
    partitions: Vec<Partition>,
    comments: Comments,
}

/// Two groups of nodes that cannot reach each other.
#[derive(Clone, Debug)]
struct Partition {
    name: String,
    sides: [Vec<usize>; 2],
}

/// The effect of a command.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Start the node at this position, and optionally wait until it answers.
    Start(usize, Waits),
    /// Send a request to the node at this position.
    Ask(usize, Request, Waits),
    /// Sleep.
    Pause(Duration),
    /// The partitions have changed.
    Cut,
    /// Print this.
    Print(String),
    /// Show this note to the user, apart from the answers.
    Note(String),
    /// Stop.
    Quit,
}

/// Whether the next line waits for this one to finish.
pub type Waits = bool;

/// A request to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Read a key.
    Get {
        /// The key.
        key: String,
    },
    /// Write a key.
    Set {
        /// The key.
        key: String,
        /// Its new value.
        value: String,
    },
}

impl State {
    /// Creates the state with no node started.
    pub fn new(names: Vec<String>) -> Self {
        let are_started = vec![false; names.len()];
        Self { names, are_started, partitions: Vec::new(), comments: Comments::default() }
    }

    /// The node names, by position.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Applies a line and returns its effect, or `None` if it has no command.
    ///
    /// # Errors
    /// If it is invalid, or impossible in the current state. Nothing has changed.
    pub fn read(&mut self, line: &str) -> Result<Option<Step>, String> {
        let line = self.comments.strip(line);
        Command::parse(&line)?.map(|command| self.apply(command)).transpose()
    }

    /// Whether the lines so far leave a `/*` comment open.
    pub const fn is_in_comment(&self) -> bool {
        self.comments.is_open()
    }

    /// Applies a command and returns its effect.
    ///
    /// # Errors
    /// If it is impossible in the current state. Nothing has changed.
    fn apply(&mut self, command: Command) -> Result<Step, String> {
        Ok(match command {
            Command::Start { node, no_wait } => {
                let position = self.position(&node)?;
                if std::mem::replace(&mut self.are_started[position], true) {
                    return Err(format!("{node} is already started"));
                }
                Step::Start(position, !no_wait)
            }
            Command::Get { node, key, wait } => {
                Step::Ask(self.position(&node)?, Request::Get { key }, wait)
            }
            Command::Set { node, key, value, wait } => {
                Step::Ask(self.position(&node)?, Request::Set { key, value }, wait)
            }
            Command::Wait { time } => Step::Pause(time),
            Command::FailNode { node } => {
                let position = self.position(&node)?;
                if !self.are_started[position] {
                    return Err(format!("{node} cannot fail, since it is not started"));
                }
                let others = (0..self.names.len()).filter(|other| *other != position).collect();
                self.add_partition(failure_partition(&node), [vec![position], others])
                    .unwrap_or_else(|_| Step::Note(format!("{node} has already failed")))
            }
            Command::RecoverNode { node, .. } => {
                self.position(&node)?;
                self.remove_partition(&failure_partition(&node))
                    .unwrap_or_else(|| Step::Note(format!("{node} has not failed")))
            }
            Command::CreatePartition { name, partition, partition2 } => {
                let sides = self.sides(&partition, &partition2)?;
                self.add_partition(name, sides)?
            }
            Command::RemovePartition { name, .. } => self
                .remove_partition(&name)
                .ok_or_else(|| format!("there is no partition {name}"))?,
            Command::ShowPartitions { include_failed_nodes } => {
                Step::Print(self.describe_partitions(include_failed_nodes))
            }
            Command::SendMsg { message } => self.deliver(&message)?,
            // Partitioned messages are dropped, so nothing is ever queued.
            Command::ShowQueue { .. } => Step::Print("No messages in message queue.".to_owned()),
            Command::Quit => Step::Quit,
            Command::Help(text) => Step::Print(text),
        })
    }

    /// Whether the node at this position has been started.
    pub fn is_started(&self, position: usize) -> bool {
        self.are_started[position]
    }

    /// Whether no partition separates these two.
    pub fn are_connected(&self, one: usize, other: usize) -> bool {
        let separates = |[left, right]: &[Vec<usize>; 2]| {
            left.contains(&one) && right.contains(&other)
                || left.contains(&other) && right.contains(&one)
        };
        !self.partitions.iter().any(|partition| separates(&partition.sides))
    }

    fn position(&self, name: &str) -> Result<usize, String> {
        let position = self.names.iter().position(|other| other == name);
        position.ok_or_else(|| format!("there is no node {name:?}, only {}", self.names.join(", ")))
    }

    fn positions(&self, names: &[String]) -> Result<Vec<usize>, String> {
        names.iter().map(|name| self.position(name)).collect()
    }

    /// Both sides of a partition. The second defaults to all other nodes.
    fn sides(&self, first: &[String], second: &[String]) -> Result<[Vec<usize>; 2], String> {
        let first = self.positions(first)?;
        let second = match second {
            [] => (0..self.names.len()).filter(|position| !first.contains(position)).collect(),
            named => self.positions(named)?,
        };
        if let Some(both) = first.iter().find(|position| second.contains(position)) {
            return Err(format!("{} is on both sides", self.names[*both]));
        }
        if second.is_empty() {
            return Err("that leaves all nodes connected".to_owned());
        }
        Ok([first, second])
    }

    fn add_partition(&mut self, name: String, sides: [Vec<usize>; 2]) -> Result<Step, String> {
        if self.partitions.iter().any(|other| other.name == name) {
            return Err(format!("partition {name} already exists"));
        }
        self.partitions.push(Partition { name, sides });
        Ok(Step::Cut)
    }

    fn remove_partition(&mut self, name: &str) -> Option<Step> {
        let position = self.partitions.iter().position(|partition| partition.name == name)?;
        self.partitions.remove(position);
        Some(Step::Cut)
    }

    fn describe_partitions(&self, includes_failed: bool) -> String {
        let is_shown = |it: &&Partition| includes_failed || !it.name.starts_with(FAILURE);
        let side = |positions: &[usize]| {
            let names: Vec<&str> =
                positions.iter().map(|position| self.names[*position].as_str()).collect();
            names.join(", ")
        };
        let line = |Partition { name, sides: [first, second] }: &Partition| {
            let (first, second) = (side(first), side(second));
            format!("Partition '{name}'\n  Nodes 1: {first}\n  Nodes 2: {second}")
        };
        let lines: Vec<String> = self.partitions.iter().filter(is_shown).map(line).collect();
        if lines.is_empty() { "No partitions.".to_owned() } else { lines.join("\n") }
    }

    /// The effect of a `send_msg` message.
    fn deliver(&self, message: &Map<String, Value>) -> Result<Step, String> {
        let text = |name: &str| match message.get(name) {
            Some(Value::String(text)) => Ok(text.clone()),
            Some(Value::Number(number)) => Ok(number.to_string()),
            Some(_) => Err(format!("{name:?} is not a string")),
            None => Err(format!("the message has no {name:?}")),
        };
        let (node, kind) = (text("destination")?, text("type")?);
        let position = self.position(&node)?;
        Ok(match kind.as_str() {
            "get" => Step::Ask(position, Request::Get { key: text("key")? }, false),
            "set" => {
                let (key, value) = (text("key")?, text("value")?);
                Step::Ask(position, Request::Set { key, value }, false)
            }
            _ => Step::Note(format!(
                "{node} ignores messages of type {kind:?}: it knows get and set"
            )),
        })
    }
}

/// The name of the partition that isolates a failed node.
fn failure_partition(node: &str) -> String {
    format!("{FAILURE}{node}#")
}

const FAILURE: &str = "#fail-";

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn state() -> State {
        State::new((1..=5).map(|number| format!("node-{number}")).collect())
    }

    fn take(state: &mut State, line: &str) -> Result<Step, String> {
        state.apply(Command::parse(line)?.unwrap())
    }

    /// Which nodes each node reaches.
    fn reached(state: &State) -> [String; 5] {
        std::array::from_fn(|one| {
            let reached = (0..5).filter(|other| *other != one && state.are_connected(one, *other));
            reached.map(|position| char::from(b'1' + u8::try_from(position).unwrap())).collect()
        })
    }

    #[test]
    fn partitions_add_up_and_end_one_by_one() {
        let mut state = state();
        assert_eq!(take(&mut state, "create_partition -n P -p node-1,node-2"), Ok(Step::Cut));
        assert_eq!(reached(&state), ["2", "1", "45", "35", "34"]);
        // Between these two alone: both still reach all others.
        let line = "create_partition -n Q -p node-3 -2 node-4";
        assert_eq!(take(&mut state, line), Ok(Step::Cut));
        assert_eq!(reached(&state), ["2", "1", "5", "5", "34"]);
        take(&mut state, "start -n node-5").unwrap();
        assert_eq!(take(&mut state, "fail_node -n node-5"), Ok(Step::Cut));
        assert_eq!(reached(&state), ["2", "1", "", "", ""]);
        let shown = "Partition 'P'\n  Nodes 1: node-1, node-2\n  Nodes 2: node-3, node-4, node-5\n\
                     Partition 'Q'\n  Nodes 1: node-3\n  Nodes 2: node-4";
        assert_eq!(take(&mut state, "show_partitions"), Ok(Step::Print(shown.to_owned())));
        assert_matches!(
            take(&mut state, "show_partitions -f"),
            Ok(Step::Print(text)) if text.contains("\nPartition '#fail-node-5#'\n")
        );
        take(&mut state, "remove_partition -n P").unwrap();
        assert_eq!(reached(&state), ["234", "134", "12", "12", ""]);
        take(&mut state, "recover_node -n node-5 -d").unwrap();
        take(&mut state, "remove_partition -n Q").unwrap();
        assert_eq!(reached(&state), ["2345", "1345", "1245", "1235", "1234"]);
        assert_eq!(take(&mut state, "show_partitions"), Ok(Step::Print("No partitions.".into())));
    }

    #[test]
    fn what_cannot_be_done_changes_nothing_and_says_why() {
        let mut state = state();
        take(&mut state, "start -n node-1").unwrap();
        take(&mut state, "create_partition -n P -p node-1").unwrap();
        let before = reached(&state);
        for (line, why) in [
            ("start -n node-1", "node-1 is already started"),
            ("start -n node-10", "there is no node \"node-10\", only node-1, node-2, "),
            ("get -n Node-1 -k A", "there is no node \"Node-1\""),
            ("fail_node -n node-2", "node-2 cannot fail, since it is not started"),
            ("create_partition -n P -p node-2", "partition P already exists"),
            ("create_partition -n Q -p node-2 -2 node-1,node-2", "node-2 is on both sides"),
            ("create_partition -n Q -p node-1,node-2,node-3,node-4,node-5", "that leaves all"),
            ("create_partition -n Q -p node-1,", "there is no node \"\""),
            ("remove_partition -n Q", "there is no partition Q"),
            ("send_msg {\"type\": \"get\"}", "the message has no \"destination\""),
            (
                "send_msg {\"type\": \"get\", \"destination\": \"node-1\"}",
                "the message has no \"key\"",
            ),
        ] {
            let said = take(&mut state, line).unwrap_err();
            assert!(said.starts_with(why), "{line}: {said}");
        }
        assert_eq!(reached(&state), before);
    }

    #[test]
    fn failing_twice_and_recovering_a_healthy_node_change_nothing() {
        let mut state = state();
        let healthy = reached(&state);
        take(&mut state, "start -n node-1").unwrap();
        let note = |text: &str| Ok(Step::Note(text.to_owned()));
        assert_eq!(take(&mut state, "recover_node -n node-1"), note("node-1 has not failed"));
        assert_eq!(take(&mut state, "fail_node -n node-1"), Ok(Step::Cut));
        assert_eq!(take(&mut state, "fail_node -n node-1"), note("node-1 has already failed"));
        assert_eq!(take(&mut state, "recover_node -n node-1"), Ok(Step::Cut));
        assert_eq!(reached(&state), healthy);
    }

    #[test]
    fn messages_to_nodes_are_questions_or_are_ignored() {
        let mut state = state();
        let mut send = |message: &str| take(&mut state, &format!("send_msg {message}"));
        let get = Request::Get { key: "A".to_owned() };
        let message = r#"{"type": "get", "id": 7, "destination": "node-2", "key": "A"}"#;
        assert_eq!(send(message), Ok(Step::Ask(1, get, false)));
        let set = Request::Set { key: "A".to_owned(), value: "42".to_owned() };
        let message = r#"{"type": "set", "destination": "node-2", "key": "A", "value": 42}"#;
        assert_eq!(send(message), Ok(Step::Ask(1, set, false)));
        assert_matches!(send(r#"{"type": "spam", "destination": "node-2"}"#), Ok(Step::Note(_)));
    }
}
