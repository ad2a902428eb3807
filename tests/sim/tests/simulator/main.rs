//! The simulator's integration tests: seeded runs, scenarios and their pictures.

mod page;
mod picture;
mod runs;
mod scripts;
