//! Wide sessions, the switch to them, and the end of a session (thesis 6.3).

mod idle;
mod lanes;
mod setup;
mod switch;
mod table;
mod wire;
