//! The operating system, and its files, signals, ports and service manager.

pub mod files;
pub mod heap;
pub mod lines;
#[cfg(any(target_env = "musl", all(test, target_os = "linux")))]
pub mod musl;
#[cfg(target_os = "linux")]
pub mod notify;
#[cfg(not(test))]
pub mod os;
pub mod ports;
pub mod signals;
pub mod systemd;
pub mod threads;
