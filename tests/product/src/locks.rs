//! Failovers of locks in virtual time.
//!
//! Real nodes with the real store, and real clients with the real [`Contender`](coracle_store::lock::Contender),
//! on machines whose clocks are up to 1 % wrong. A seed gives the same run. What `coracle hold` does with its
//! command is written here a second time, following the table in `docs/use/hold.md`: commands ignore that they are asked to
//! end, so they run until the kernel's timer ends them.
//!
//! In storms everything fails: the network loses, doubles, delays and separates; processes stop for any time, also
//! between two steps; machines sleep; nodes are killed, with and without disks, one or all; one survivor goes on
//! alone. Then all is well, and one thing fails.
//!
//! The test's own clock judges: two commands never run at once; nobody gets the lock while another one was told that
//! it may count on it; tokens grow; another command runs as soon as it must; waiting and holding write nothing.
//!
//! Left out: sockets, processes, signals and timers (`host/tests` has them), the thread that watches the place
//! before, storages that fail, and members that are added to a cluster with disks after one has survived.

pub mod holder;
pub mod run;
pub mod scene;
pub mod server;
pub mod storm;
pub mod world;
