//! A logger for each process.

use log::{LevelFilter, Log};

use super::kernel::{current, running_kernel};

/// Sets the logger of the running process, and the most verbose level that it accepts.
pub fn set_logger(logger: impl Log + 'static, level: LevelFilter) {
    current().logger = Some((Box::leak(Box::new(logger)), level));
    coracle_world::trace::redirect(running_logger);
    // All simulations share this.
    log::set_max_level(LevelFilter::Trace);
}

/// The level that was passed to [`set_logger`].
pub fn log_level() -> LevelFilter {
    current().logger.map_or(LevelFilter::Off, |(_, level)| level)
}

/// The logger of the running process, if this thread simulates one.
fn running_logger() -> Option<&'static dyn Log> {
    running_kernel()?;
    let process = current();
    process.logger.filter(|_| process.status.is_none()).map(|(logger, _)| logger)
}
