//! What commands know of their cluster: its configuration file, keys, servers and sizes.

pub mod config_file;
pub mod key;
mod legacy;
pub mod machines;
pub mod memory;
pub mod node_list;
pub mod servers;
pub mod sizes;
pub mod state_machine;
pub mod toml_file;
pub mod variables;
