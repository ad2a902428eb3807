//! Output, logs and progress bars, and the text forms of timeouts and commands.

pub mod commands;
pub mod logging;
pub mod print;
pub mod progress;
pub mod timing;
