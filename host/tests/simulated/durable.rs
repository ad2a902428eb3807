//! Nodes with data directories.

mod damage;
mod first_start;
mod forgotten;
mod recovery;
mod sizes;
mod transfers;
mod votes;
