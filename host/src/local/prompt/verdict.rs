//! The exit status of a script that is piped into the prompt.

use std::process::ExitCode;

use super::request::Request;
use crate::local::cluster::Action;
use crate::text::print::complain;

/// The first failed line and the first invalid one.
#[derive(Default)]
pub struct Verdict {
    lines: u64,
    failed: Option<u64>,
    invalid: Option<u64>,
}

impl Verdict {
    pub const fn on_line(&mut self) {
        self.lines += 1;
    }

    pub fn on_invalid(&mut self) {
        self.invalid.get_or_insert(self.lines);
    }

    /// The rest of the script does not run, so it has not passed.
    pub fn on_output_closed(&mut self) {
        complain("error: the output was closed, so the rest of the script has not run");
        self.failed.get_or_insert(self.lines.max(1));
    }

    /// Reads and writes may fail, since scripts provoke that. After a failed action, the rest of
    /// the script would not test the situation that it describes.
    pub fn on_failed(&mut self, request: &Request) {
        let is_read = *request == Request::Act(Action::Members);
        if !is_read && matches!(request, Request::Expect(_) | Request::Act(_) | Request::Now(_)) {
            self.failed.get_or_insert(self.lines);
        }
    }

    /// Names the line that fails the script, if there is one.
    pub fn conclude(&self) -> ExitCode {
        if let Some(line) = self.failed {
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
