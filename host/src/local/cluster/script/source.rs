//! Script input: a file, which is checked first, a pipe, or a terminal.

use std::io::{self, BufRead};
use std::path::Path;

use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{Config, Editor};

use super::names;
use super::state::{State, Step};
use crate::os::{self, IsTerminal};
use crate::system::lines::{self, Lines};

/// The lines of a script.
pub enum Source {
    /// A file's prefix for error messages, and its lines.
    File(String, std::iter::Enumerate<std::vec::IntoIter<String>>),
    /// A stream, and the number of lines read so far.
    Pipe(Lines<Box<dyn BufRead>>, usize),
    /// Interactive input.
    Terminal(Box<Editor<(), MemHistory>>),
}

/// A line and its location.
pub struct Line {
    /// Such as `first.chi:3: `; empty at a terminal.
    pub at: String,
    /// The text, or the reason it is unreadable.
    pub text: Result<String, String>,
}

impl Source {
    /// The lines of this file, or of standard input for `-`.
    ///
    /// # Errors
    /// Lists every invalid line of a file, including bad names and partitions.
    pub fn open(script: &Path, state: &State) -> Result<Self, String> {
        if script != Path::new("-") {
            let lines = names::lines(script)?;
            let name = format!("{}:", script.display());
            check(&name, &lines, state.clone())?;
            return Ok(Self::File(name, lines.into_iter().enumerate()));
        }
        if !(os::stdin().is_terminal() && os::stdout().is_terminal()) {
            return Ok(Self::Pipe(Lines::new(Box::new(os::stdin().lock())), 0));
        }
        let editor = Editor::with_history(Config::default(), MemHistory::new());
        editor
            .map(|editor| Self::Terminal(Box::new(editor)))
            .map_err(|error| format!("standard input: {error}"))
    }

    /// The next line, or `None` at the end.
    ///
    /// # Errors
    /// If reading fails.
    pub fn next(&mut self) -> io::Result<Option<Line>> {
        match self {
            Self::File(name, lines) => Ok(lines.next().map(|(index, text)| {
                let at = format!("{name}{}: ", index + 1);
                Line { at, text: Ok(text) }
            })),
            Self::Pipe(input, count) => {
                *count += 1;
                let text = match input.read()? {
                    lines::Line::Text(text) => Ok(text),
                    lines::Line::Unreadable(why) => Err(why.to_owned()),
                    lines::Line::End => return Ok(None),
                };
                Ok(Some(Line { at: format!("line {count}: "), text }))
            }
            Self::Terminal(editor) => match editor.readline("> ") {
                Ok(text) => {
                    if let Err(error) = editor.add_history_entry(&text) {
                        log::debug!("history: {error}");
                    }
                    Ok(Some(Line { at: String::new(), text: Ok(text) }))
                }
                Err(ReadlineError::Eof | ReadlineError::Interrupted) => Ok(None),
                Err(error) => Err(io::Error::other(error)),
            },
        }
    }
}

/// Checks all lines up to the one that ends the script.
fn check(name: &str, lines: &[String], mut state: State) -> Result<(), String> {
    let (mut errors, mut is_empty, mut has_quit) = (Vec::new(), true, false);
    for (number, line) in (1..).zip(lines) {
        let step = state.read(line);
        is_empty &= step == Ok(None);
        match step {
            Ok(Some(Step::Quit)) => {
                has_quit = true;
                break;
            }
            Ok(_) => {}
            Err(why) => errors.push(format!("{name}{number}: {why}")),
        }
    }
    if state.is_in_comment() && !has_quit {
        errors.push(format!("{name} a comment begins with /* and never ends"));
    } else if is_empty {
        return Err(format!("{name} the script has no commands"));
    }
    if errors.is_empty() {
        return Ok(());
    }
    errors.push("nothing was started".to_owned());
    Err(errors.join("\n"))
}
