//! Hundreds of seeded runs, with debug assertions.

mod corpus;
mod runs;
mod shrinking;
