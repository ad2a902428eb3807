//! Process metrics, under the names that the Prometheus client libraries use.

use std::fs;

use super::exposition::Page;

/// Writes the available metrics; there are none outside Linux.
pub fn write(page: &mut Page) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(bytes) = kibibytes(&status, "VmRSS:") {
        page.gauge("process_resident_memory_bytes", "Memory in use.", bytes);
    }
    if let Some(bytes) = kibibytes(&status, "VmSize:") {
        page.gauge("process_virtual_memory_bytes", "Address space in use.", bytes);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        // Excludes the descriptor of the directory itself.
        let open = open.count().saturating_sub(1);
        page.gauge("process_open_fds", "Open file descriptors.", open);
    }
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    if let Some(most) = word(&limits, "Max open files").and_then(number) {
        page.gauge("process_max_fds", "Maximum number of open file descriptors.", most);
    }
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The preceding command name may contain spaces and brackets.
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let field = |position| fields.split(' ').nth(position).and_then(number);
    if let (Some(user), Some(system)) = (field(USER_TIME), field(SYSTEM_TIME)) {
        let seconds = Hundredths(user + system);
        page.counter("process_cpu_seconds_total", "Processor time used.", seconds);
    }
    let system = fs::read_to_string("/proc/stat").unwrap_or_default();
    if let (Some(start), Some(boot)) = (field(START_TIME), word(&system, "btime").and_then(number))
    {
        let at = Hundredths(boot * 100 + start);
        page.gauge("process_start_time_seconds", "Start of the process, in Unix time.", at);
    }
}

fn kibibytes(text: &str, name: &str) -> Option<u64> {
    word(text, name).and_then(number).map(|count| count * 1024)
}

/// The first word after `name`, on the line that starts with it.
fn word<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()
}

fn number(word: &str) -> Option<u64> {
    word.parse().ok()
}

/// A time from `/proc`, which always counts hundredths of a second.
struct Hundredths(u64);

impl std::fmt::Display for Hundredths {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{:02}", self.0 / 100, self.0 % 100)
    }
}

/// Field positions in `/proc/self/stat`, counted from the first after the name.
const USER_TIME: usize = 11;
const SYSTEM_TIME: usize = 12;
const START_TIME: usize = 19;
