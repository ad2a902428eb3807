//! The features of nodes with a heap, on clusters whose members run different programs.

mod backlog;
mod commits;
mod compaction;
mod copies;
mod gate;
mod inquiries;
mod machines;
mod marks;
mod notes;
mod parts;
mod responses;
mod setup;
mod stamps;
mod survivors;
