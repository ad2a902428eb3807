//! Opens what the libraries of each release have stored. `README.md` describes the samples.
//!
//! The tests named `of_this_version` write such data and open it. With `CORACLE_RECORD=COMMIT`,
//! they also keep it as a sample.

mod database;
mod definitions;
mod jobs;
mod overflow;
mod quotas;
mod rings;
mod samples;
mod services;
mod sessions;
