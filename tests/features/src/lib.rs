//! This package only enables features. Cargo unifies them across the workspace's default members, so
//! `cargo test` reuses the libraries that the README's first command has built. `cargo install` is
//! not affected.
//!
//! To find features that are missing here, compare `cargo tree -f '{p} {f}'` with and without
//! `--no-default-features -e no-dev`.
