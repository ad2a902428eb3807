//! First starts, and starts without the previous storage.

mod first;
mod forgotten;
