//! The rules, on the host: the portable ones that microcontrollers also run, and those that need `std`.

mod acknowledgements;
mod epochs;
mod failed;
mod fingerprint;
mod hearing;
mod leading;
mod lending;
mod levels;
mod medium;
mod members;
mod other_cluster;
mod portable;
mod promises;
mod rollback;
mod slow;
mod survivors;
mod terms;
mod witnesses;
