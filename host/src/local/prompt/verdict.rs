//! The exit status of a script that is piped into the prompt.

use std::process::ExitCode;

use super::request::{EXPECT, Request};
use crate::local::cluster::Action;
use crate::text::commands::split_verb;
use crate::text::print::complain;

/// The first line of each kind that has gone wrong.
#[derive(Default)]
pub struct Verdict {
    lines: u64,
    /// Whether the script has an `expect`, or the cluster has options for faults.
    is_test: bool,
    failed_check: Option<u64>,
    /// A fault that was refused, or an answer that nobody read.
    failed_step: Option<u64>,
    invalid: Option<u64>,
}

impl Verdict {
    pub fn new(has_fault_options: bool) -> Self {
        Self { is_test: has_fault_options, ..Self::default() }
    }

    /// Begins the next line, which is empty if it cannot be read.
    pub fn on_line(&mut self, line: &str) {
        self.lines += 1;
        self.is_test |= split_verb(line).0 == EXPECT;
    }

    pub fn on_invalid(&mut self) {
        self.invalid.get_or_insert(self.lines);
    }

    /// The rest of the script does not run, so a test has not passed.
    pub fn on_output_closed(&mut self) {
        self.failed_step.get_or_insert(self.lines.max(1));
    }

    /// Other requests may fail, since scripts provoke that.
    pub fn on_failed(&mut self, request: &Request) {
        let first = match request {
            Request::Expect(_) | Request::Act(Action::Check | Action::ExpectNoLeader) => {
                &mut self.failed_check
            }
            Request::Act(action) if action.is_fault() => &mut self.failed_step,
            Request::Now(_) => &mut self.failed_step,
            _ => return,
        };
        first.get_or_insert(self.lines);
    }

    /// Names the line that fails the script, if there is one.
    pub fn conclude(&self) -> ExitCode {
        let failed_step = self.failed_step.filter(|_| self.is_test);
        if let Some(line) = self.failed_check.into_iter().chain(failed_step).min() {
            complain(format_args!("error: the script has failed at line {line}"));
            ExitCode::FAILURE
        } else if let Some(line) = self.invalid {
            complain(format_args!("error: line {line} of the script is invalid"));
            ExitCode::from(INVALID)
        } else {
            ExitCode::SUCCESS
        }
    }
}

/// As for wrong usage, and for `--script`.
const INVALID: u8 = 2;
