//! Storage on files that lose whatever a power cut can lose.

mod aside;
mod ballot;
mod crash;
mod damage;
mod directory;
mod failing;
mod full;
mod hung;
mod idle;
mod later;
mod lives;
mod lost;
mod node;
mod segments;
mod sending;
mod simulated;
mod slow;
mod start;
mod stepped;
mod waiting;

use coracle_devices::files as fake;
use coracle_kit::disk_script as script;
