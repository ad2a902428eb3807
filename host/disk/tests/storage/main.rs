//! Storage on files that lose whatever a power cut can lose.

mod aside;
mod ballot;
mod crash;
mod damage;
mod directory;
mod failing;
mod fake;
mod full;
mod hung;
mod idle;
mod later;
mod lives;
mod lost;
mod node;
mod script;
mod segments;
mod sending;
mod simulated;
mod slow;
mod start;
mod stepped;
mod waiting;
