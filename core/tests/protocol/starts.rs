//! How nodes start: for the first time, and without the storage that they had.

mod first;
mod forgotten;
