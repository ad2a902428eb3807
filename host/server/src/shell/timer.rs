//! A deadline for `mio`. Its own timeout rounds up to milliseconds, so a finer timer is used where
//! the system has one.

#[cfg(target_os = "linux")]
mod fine;
#[cfg(any(not(target_os = "linux"), test))]
mod rounded;

#[cfg(target_os = "linux")]
pub use fine::Timer;
#[cfg(not(target_os = "linux"))]
pub use rounded::Timer;
