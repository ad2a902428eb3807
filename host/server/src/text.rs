//! Text forms of values, for logs and for people.

pub mod duration;
pub mod entries;
pub mod token;
pub mod unicode;
