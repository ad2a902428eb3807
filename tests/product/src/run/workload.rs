//! Clients that run beside the faults, and the promises that they check.

pub mod bulk;
pub mod bursts;
pub mod expiry;
pub(crate) mod frontend;
pub mod history;
pub mod ledger;
pub mod locks;
pub mod registers;
