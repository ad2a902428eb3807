//! Logging to standard error through the `log` facade, with UTC timestamps.
//!
//! Everything that this process writes there passes through one queue, in order, so a node keeps
//! running when nobody reads it.

mod queue;

use std::borrow::Cow;
use std::io::{self, Write};
use std::panic;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use env_logger::{Builder, Target};
use log::LevelFilter;
use time::UtcDateTime;

use crate::os::sync::OnceLock;
use crate::os::{self, env};
use queue::Queue;

/// Starts logging at `level` if given, otherwise as `RUST_LOG` says, otherwise at `default`.
pub fn start(level: Option<LevelFilter>, default: LevelFilter) {
    let mut builder = Builder::new();
    match (level, env::var("RUST_LOG")) {
        (None, Ok(filters)) => builder.parse_filters(&filters),
        _ => builder.filter_level(level.unwrap_or(default)),
    };
    let builder = builder.target(Target::Pipe(Box::new(Log))).format(|out, record| {
        let (time, message) = (os::date(), record.args().to_string());
        writeln!(out, "[{}] - {} - {}", format_time(time), record.level(), inert(&message))
    });
    let logger = builder.build();
    let level = logger.filter();
    os::set_logger(logger, level);
}

/// Prints a panic only once the queue has drained. The default hook writes directly, and could block
/// forever on a stalled reader.
pub fn flush_before_panics() {
    let default = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if flush() {
            default(info);
        }
    }));
}

/// Bounds every later wait for the reader of standard error, because others depend on this process.
pub fn limit_waits() {
    SAY_LIMIT.get_or_init(|| LIMIT);
}

/// Queues a line after the pending log lines, and waits until it is written.
pub fn say(line: String) {
    enqueue(line, SAY_LIMIT.get().copied());
}

/// Like [`say`], but leaves the line in the queue after `limit`.
#[cfg(linux)]
pub fn say_within(line: String, limit: Duration) {
    enqueue(line, Some(limit));
}

fn enqueue(line: String, limit: Option<Duration>) {
    let line = inert(&line).into_owned();
    match queue() {
        Some(queue) => queue.say(line.into_bytes(), limit),
        // If standard error is closed, there is nowhere to report that.
        None => drop(os::stderr().write_all(line.as_bytes())),
    }
}

/// Escapes the control characters that a terminal would act on; newlines and tabs stay.
///
/// All messages pass through this, since paths, addresses and names in them come from outside. The
/// escapes are JSON's, so a JSON document keeps its meaning.
pub fn inert(text: &str) -> Cow<'_, str> {
    let needs_escape =
        |character: char| character.is_control() && !['\n', '\t'].contains(&character);
    if !text.contains(needs_escape) {
        return text.into();
    }
    let escape = |character| match needs_escape(character) {
        true => format!("\\u{:04x}", u32::from(character)),
        false => character.to_string(),
    };
    text.chars().map(escape).collect::<String>().into()
}

/// Waits briefly for the queue to drain, and returns whether it did.
pub fn flush() -> bool {
    QUEUE.get().and_then(Option::as_ref).is_none_or(|queue| queue.flush(LIMIT))
}

/// The logger's output, which receives one line per write.
struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match queue() {
            Some(queue) => queue.log(line),
            None => os::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The queue, created on first use, or `None` if its thread could not be spawned.
fn queue() -> Option<&'static Queue> {
    QUEUE.get_or_init(|| Queue::new(os::stderr()).ok()).as_ref()
}

static QUEUE: OnceLock<Option<Queue>> = OnceLock::new();
static SAY_LIMIT: OnceLock<Duration> = OnceLock::new();
/// How long a process waits for the reader of its standard error.
const LIMIT: Duration = Duration::from_secs(1);

/// Formats a time as `2026-01-31 23:59:59,123`.
fn format_time(time: SystemTime) -> String {
    let time = UtcDateTime::from(time.max(UNIX_EPOCH));
    let (hour, minute, second, milli) = time.as_hms_milli();
    format!("{} {hour:02}:{minute:02}:{second:02},{milli:03}", time.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_a_space_and_a_comma() {
        let time = UNIX_EPOCH + Duration::from_millis(1_769_903_999_123);
        assert_eq!(format_time(time), "2026-01-31 23:59:59,123");
    }
}
