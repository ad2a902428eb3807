//! How a member answers clients' requests, short and long.

mod acknowledgements;
mod callers;
#[cfg(feature = "alloc")]
mod long;
#[cfg(feature = "alloc")]
mod long_admission;
mod replies;
mod undecodable;
mod waiting;
