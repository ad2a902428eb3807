//! Text forms of values, for logs and for people.

pub mod entries;
pub mod span;
pub mod token;
