//! This package is the `coracle` program and has no API; `coracle-server` is the library for hosts.
//!
//! The library target exists because a package can enable its own features for tests only by
//! depending on itself, and cargo needs a library for that.
