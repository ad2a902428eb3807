//! The models' integration tests: random walks and scripted runs.

mod envelope;
mod model;
mod scripts;
mod sealed;
