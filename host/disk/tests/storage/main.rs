//! Storage on files that lose whatever a power cut can lose.

mod allocation;
mod aside;
mod ballot;
mod crash;
mod damage;
mod directory;
mod entries;
mod failing;
mod full;
mod hung;
mod idle;
mod jobs;
mod later;
mod lives;
mod long_log;
mod lost;
mod node;
mod reading;
mod reports;
mod rig;
mod segments;
mod sending;
mod simulated;
mod slow;
mod staging;
mod start;
mod stepped;
mod telling;
mod waiting;
mod watched;
mod witness;

use coracle_devices::files as fake;
use coracle_kit::disk_script as script;
