//! Failovers of locks in virtual time.
//!
//! Real nodes with the real store, and real clients with the real
//! [`Contender`](coracle_store::lock::Contender), on machines whose clocks are up to 1 % wrong. A
//! seed gives the same run. The way that `coracle hold` manages its command is reimplemented here
//! from the table in `docs/use/hold.md`: commands ignore requests to stop, so they run until the
//! kernel's timer kills them.
//!
//! In storms everything fails: the network loses, duplicates, delays and partitions; processes stop
//! for any time, even between two steps; machines sleep; one or all nodes are killed, with and
//! without disks; one survivor continues alone. Then the faults stop, and a single failure follows.
//!
//! The checks use the true time: two commands never run at once; no client gets the lock while
//! another may still count on it; tokens grow; failover meets its deadline; waiting and holding
//! write nothing.
//!
//! Not modelled: sockets, processes, signals and timers (`host/tests` covers them), the thread that
//! watches the preceding place, failing storage, and members added to a cluster with disks after a
//! recovery.

pub mod holder;
pub mod run;
pub mod scene;
pub mod server;
pub mod storm;
pub mod world;
