//! The prompt's input: a pipe, or a terminal with a line editor.

use std::borrow::Cow;
use std::cell::Cell;
use std::io::{self, BufRead};

use coracle::NodeId;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::request::{FORMS, LEADER};
use crate::faults::Pace;
use crate::os::{self, IsTerminal};
use crate::system::lines::{Line, Lines};

/// A source of lines.
pub enum Source {
    /// A terminal with line editing.
    Terminal(Box<Editor<LineHelper, MemHistory>>),
    /// Any other input.
    Pipe(Lines<Box<dyn BufRead>>),
}

impl Source {
    /// Opens standard input, with these node ids for completion.
    ///
    /// # Errors
    /// If the terminal cannot be set up.
    pub fn open(nodes: &[NodeId]) -> io::Result<Self> {
        if !(os::stdin().is_terminal() && os::stdout().is_terminal()) {
            return Ok(Self::Pipe(Lines::new(Box::new(os::stdin().lock()))));
        }
        let config = Config::builder().completion_type(CompletionType::List).build();
        let editor = Editor::with_history(config, MemHistory::new());
        let mut editor = editor.map_err(io::Error::other)?;
        editor.set_helper(Some(LineHelper::new(nodes)));
        Ok(Self::Terminal(Box::new(editor)))
    }

    /// Updates the node ids for completion.
    pub fn set_node_ids(&mut self, nodes: &[NodeId]) {
        if let Self::Terminal(editor) = self
            && let Some(helper) = editor.helper_mut()
        {
            helper.ids = LineHelper::new(nodes).ids;
        }
    }

    /// Reads the next line.
    ///
    /// # Errors
    /// If reading fails.
    pub fn next(&mut self) -> io::Result<Line> {
        match self {
            Self::Pipe(input) => input.read(),
            Self::Terminal(editor) => match editor.readline("coracle> ") {
                Ok(line) => {
                    if let Err(error) = editor.add_history_entry(&line) {
                        log::debug!("history: {error}");
                    }
                    Ok(Line::Text(line))
                }
                Err(ReadlineError::Eof) => Ok(Line::End),
                Err(ReadlineError::Interrupted) => {
                    let was_empty = editor.helper().is_none_or(|helper| helper.is_empty.get());
                    Ok(if was_empty { Line::End } else { Line::Text(String::new()) })
                }
                Err(error) => Err(io::Error::other(error)),
            },
        }
    }
}

/// Completion and hints for the line editor.
pub struct LineHelper {
    /// The completions for a node id.
    ids: Vec<String>,
    /// Whether the line was empty when it was last drawn.
    is_empty: Cell<bool>,
}

impl LineHelper {
    fn new(nodes: &[NodeId]) -> Self {
        let ids = nodes.iter().map(NodeId::to_string).chain([LEADER.to_owned()]).collect();
        Self { ids, is_empty: Cell::new(true) }
    }

    /// The start of the word before the cursor, and its completions.
    fn candidates(&self, line: &str) -> (usize, Vec<String>) {
        let start = line.rfind([' ', '\t', ',', '|', '>']).map_or(0, |at| at + 1);
        let (before, word) = line.split_at(start);
        let begins = |candidate: &&str| candidate.starts_with(word);
        let verbs = || {
            let mut verbs: Vec<&str> = FORMS.iter().map(|form| form.verb).filter(begins).collect();
            verbs.sort_unstable();
            verbs.dedup();
            verbs.into_iter().map(|verb| format!("{verb} ")).collect()
        };
        let ids = || self.ids.iter().map(String::as_str).filter(begins).map(str::to_owned);
        let words: Vec<&str> = before.split_whitespace().collect();
        let found = match words.as_slice() {
            [] | ["help" | "now"] => verbs(),
            ["pace"] => {
                let names = Pace::ALL.iter().map(Pace::to_string);
                names.filter(|name| name.starts_with(word)).collect()
            }
            [
                "kill" | "stop" | "restart" | "pause" | "resume" | "transfer" | "remove"
                | "promote" | "demote" | "recover" | "on",
            ]
            | ["partition" | "cut" | "mend", ..] => ids().collect(),
            _ => Vec::new(),
        };
        (start, found)
    }
}

impl Completer for LineHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.candidates(line.get(..pos).unwrap_or_default()))
    }
}

/// A hint that shows the current command's operands. They are placeholders, so it cannot be
/// accepted as a completion.
#[derive(Debug, PartialEq, Eq)]
pub struct Operands(String);

impl Hint for Operands {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for LineHelper {
    type Hint = Operands;

    fn hint(&self, line: &str, pos: usize, _: &Context<'_>) -> Option<Operands> {
        self.is_empty.set(line.trim().is_empty());
        let verb = line.trim_end();
        if pos < line.len() || verb.is_empty() {
            return None;
        }
        let forms = FORMS.iter().filter(|form| form.verb == verb).map(|form| form.operands);
        let (bare, operands): (Vec<&str>, Vec<&str>) = forms.partition(|it| it.is_empty());
        let (open, close) = if bare.is_empty() { ("", "") } else { ("[", "]") };
        let space = if line.len() == verb.len() { " " } else { "" };
        let hint = format!("{space}{open}{}{close}", operands.join(" or "));
        (!operands.is_empty()).then_some(Operands(hint))
    }
}

impl Highlighter for LineHelper {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[2m{hint}\x1b[0m"))
    }
}

impl Validator for LineHelper {}

impl Helper for LineHelper {}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(line: &str) -> Vec<String> {
        LineHelper::new(&[NodeId(1), NodeId(2), NodeId(21)]).candidates(line).1
    }

    #[test]
    fn a_first_word_becomes_a_command_and_another_one_an_id() {
        assert_eq!(candidates("re"), ["recover ", "remove ", "restart ", "resume ", "retry "]);
        assert_eq!(candidates("  ad"), ["add "]);
        assert_eq!(candidates("help ki"), ["kill "]);
        assert_eq!(candidates("kill "), ["1", "2", "21", "leader"]);
        assert_eq!(candidates("kill 2"), ["2", "21"]);
        assert_eq!(candidates("transfer l"), ["leader"]);
        assert_eq!(candidates("stop 21"), ["21"]);
        assert_eq!(candidates("partition 1,2 |l"), ["leader"]);
        assert_eq!(candidates("kill 1 "), [""; 0]);
        assert_eq!(candidates("add "), [""; 0]);
        assert_eq!(candidates("frob"), [""; 0]);
    }

    #[test]
    fn only_the_word_before_the_cursor_is_replaced() {
        let helper = LineHelper::new(&[NodeId(1)]);
        assert_eq!(helper.candidates("partition 1,l"), (12, vec!["leader".to_owned()]));
    }

    #[test]
    fn a_hint_names_the_operands_and_cannot_be_taken_for_a_line() {
        let helper = LineHelper::new(&[NodeId(1)]);
        let history = MemHistory::new();
        let hint = |line: &str| helper.hint(line, line.len(), &Context::new(&history));
        assert_eq!(hint("kill"), Some(Operands(" ID".to_owned())));
        assert_eq!(hint("add "), Some(Operands("N or A B".to_owned())));
        assert_eq!(hint("get"), Some(Operands(" [KEY]".to_owned())));
        assert_eq!(hint("kill 1"), None);
        assert_eq!(hint("heal"), None);
        assert!(!helper.is_empty.get());
        assert_eq!(hint(" "), None);
        assert!(helper.is_empty.get());
    }
}
