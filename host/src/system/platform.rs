//! What differs between Unix and Windows: users, permissions, terminals and signals.
//!
//! Code that needs Linux itself is behind `cfg(linux)`, which `build.rs` sets.

cfg_select! {
    unix => {
        mod unix;
        pub use unix::*;
    }
    windows => {
        mod windows;
        pub use windows::*;
    }
}
