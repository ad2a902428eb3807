//! Storage options of a node.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use coracle_server::{Server, ThreadMachine};

/// Where a node keeps its state, and what it does without it.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Storage")]
pub struct StorageArguments {
    /// Store the node's state in this directory, and continue from it [default: store nothing]
    ///
    /// Each node has a directory of its own. A node with an empty one is new, or has lost its state and
    /// joins its cluster again. A new cluster forms when all of its nodes are running; with
    /// --first-start a majority is enough.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// What a node that stores nothing does when its cluster can never elect a leader again
    #[arg(long, value_name = "WHAT", value_enum, default_value_t, conflicts_with = "data_dir")]
    on_halt: OnHalt,
    /// Form a new cluster with a majority of the nodes, each started with this option; use it once
    ///
    /// Remove it once the cluster has formed, and never use it for a node that has lost its directory:
    /// with others that are cut off, that node could form a second cluster beside the first. A node that
    /// continues from its directory ignores it.
    #[arg(long, requires = "data_dir", conflicts_with_all = ["join", "wait_to_be_added"])]
    first_start: bool,
}

impl StorageArguments {
    /// Whether the node stores its state.
    pub const fn is_durable(&self) -> bool {
        self.data_dir.is_some()
    }

    /// The server with what they say. `machine` makes the state machine of a node that starts over.
    pub fn apply<M: ThreadMachine>(
        &self,
        mut server: Server<M>,
        machine: impl Fn() -> M + Send + 'static,
    ) -> Server<M> {
        if let Some(path) = &self.data_dir {
            server = server.data_dir(path);
        }
        if self.first_start {
            server = server.first_start();
        }
        match self.on_halt {
            OnHalt::Keep => server.constructor(machine),
            OnHalt::Reset => server.start_over(machine),
        }
    }
}

/// What a node does that has halted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum OnHalt {
    /// Keep its data and wait for the operator
    #[default]
    Keep,
    /// Give up its data, so that a new, empty cluster can form
    Reset,
}
