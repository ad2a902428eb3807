//! The protocol's tests on the host, by subject. They are one program, so that the generic code is
//! compiled and linked once. The rules that microcontrollers run too are in `tests/rules`.

mod clients;
mod costs;
mod election;
mod envelope;
mod epochs;
#[cfg(feature = "alloc")]
mod hosts;
mod levels;
mod membership;
mod node;
mod reads;
mod replication;
mod requests;
#[cfg(feature = "alloc")]
mod sessions;
mod snapshots;
mod storage;
mod support;
mod wire;
mod witnesses;
