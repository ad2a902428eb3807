//! The log lines of members, clients and the script, with virtual times.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::sync::Once;

use coracle_devices::queue::Micros;
use log::{Level, LevelFilter, Log, Metadata, Record};

/// The destination of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// They are dropped.
    Off,
    /// They are kept for [`Sim::log`](crate::Sim::log), and printed.
    On,
}

/// Returns the logger that takes the current log line instead of the trace, if any.
pub type Redirect = fn() -> Option<&'static dyn Log>;

struct Logger;

thread_local! {
    static TRACE: Cell<Trace> = const { Cell::new(Trace::Off) };
    static LEVEL: Cell<Level> = const { Cell::new(Level::Info) };
    static NOW: Cell<Micros> = const { Cell::new(Micros(0)) };
    /// The member that is running, if any.
    static NODE: Cell<Option<u32>> = const { Cell::new(None) };
    static REDIRECT: Cell<Redirect> = const { Cell::new(|| None) };
    static LINES: RefCell<Vec<(u32, String)>> = const { RefCell::new(Vec::new()) };
}

/// Starts the trace of a simulation on this thread.
pub fn begin(trace: Trace) {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        // A user's tests may have a logger of their own.
        if log::set_logger(&Logger).is_ok() {
            log::set_max_level(LevelFilter::Info);
        }
    });
    TRACE.set(trace);
    LEVEL.set(Level::Info);
    NOW.set(Micros(0));
    NODE.set(None);
    LINES.take();
}

/// Sets the level that members see. It is independent of tracing, which must not change a run.
pub fn set_level(level: Level) {
    LEVEL.set(level);
}

/// Lets the simulated processes on this thread have their own loggers.
pub fn redirect(to: Redirect) {
    REDIRECT.set(to);
}

pub fn set_time(now: Micros) {
    NOW.set(now);
}

/// Attributes what `act` logs to a member.
pub fn as_node<T>(id: u32, act: impl FnOnce() -> T) -> T {
    let before = NODE.replace(Some(id));
    let result = act();
    NODE.set(before);
    result
}

/// Prints a line of the script.
pub fn say(text: impl Display) {
    if TRACE.get() == Trace::On {
        println!("{:>11} -- {text}", NOW.get().to_string());
    }
}

/// Everything that a member has logged.
pub fn log_of(id: u32) -> String {
    LINES.with_borrow(|lines| {
        lines.iter().filter(|(of, _)| *of == id).flat_map(|(_, line)| [line, "\n"]).collect()
    })
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        REDIRECT.get()().map_or(metadata.level() <= LEVEL.get(), |logger| logger.enabled(metadata))
    }

    fn log(&self, record: &Record<'_>) {
        if let Some(logger) = REDIRECT.get()() {
            return logger.log(record);
        }
        if TRACE.get() == Trace::Off {
            return;
        }
        let (now, level, line) = (NOW.get().to_string(), record.level(), record.args().to_string());
        let who = NODE.get().map_or_else(|| "client".to_owned(), |id| format!("n{id}"));
        println!("{now:>11} {who} {level} {line}");
        LINES.with_borrow_mut(|lines| {
            lines.extend(NODE.get().map(|id| (id, format!("{level} {line}"))));
        });
    }

    fn flush(&self) {}
}
