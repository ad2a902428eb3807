//! Traffic reports of a controlled node: lines on standard output that hold `saw` and a JSON
//! object. Programs that do not know them ignore them.

use coracle_http::internal::Report;
use log::debug;

use super::SharedFaults;
use super::control::answer;
use crate::text::commands;

impl SharedFaults {
    /// Starts or stops reporting.
    pub(super) fn report(&self, is_enabled: bool) {
        if !is_enabled {
            return self.tap.close();
        }
        let send = |report: Report| {
            // This fails if the parent has exited, in which case this process exits too.
            let sent = serde_json::to_string(&report)
                .map_err(Into::into)
                .and_then(|report| answer(&format!("{REPORT_PREFIX}{report}")));
            if let Err(error) = sent {
                debug!("dropped a report: {error}");
            }
        };
        if let Err(error) = self.tap.open(send) {
            debug!("cannot start reporting: {error}");
        }
    }
}

/// Formats a command with its values, for the process that started this node.
pub fn describe(command: &[u8]) -> Option<String> {
    Some(commands::describe(&commands::decode(command)?))
}

/// Parses a line of a node's output, or returns `None` if it is not a report.
pub fn read_report(line: &str) -> Option<Report> {
    serde_json::from_str(line.strip_prefix(REPORT_PREFIX)?).ok()
}

const REPORT_PREFIX: &str = "saw ";
