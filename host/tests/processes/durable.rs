//! Nodes that keep themselves in directories: real processes, killed as a power cut would.

mod broken;
mod damage;
mod full;
mod hung;
mod ledger;
mod numbers;
mod recovery;
mod rolled_back;
