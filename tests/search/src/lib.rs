//! Takes three to five nodes of the real core through every run that some bounds allow, and judges every state.
//!
//! A [`world`] is the members and the datagrams on their way. What one [`member`] does follows from its own state
//! and one event alone. So the [`atlas`] keeps each state of a member once, and the core computes each step from it
//! once. A world is then a few numbers, and going from one to the next is mostly looking something up.
//!
//! [`rules`] judges worlds, and [`search`] goes through them. The fuzzer chooses its runs from the same events, and
//! has them judged by the same rules.

#![forbid(unsafe_code)]
#![allow(
    clippy::cast_possible_truncation,
    reason = "nodes, terms and places are numbers of one digit, and the atlas has far less than 2^32 parts"
)]

pub mod atlas;
pub mod describe;
pub mod disk;
mod hash;
pub mod member;
pub mod rules;
pub mod search;
pub mod seen;
pub mod start;
pub mod world;

#[cfg(test)]
mod tests;
