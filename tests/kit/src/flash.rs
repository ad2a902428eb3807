//! Simulated NOR flash, and random scripts of writes to it.

pub mod nor;
pub mod script;
