//! Command-line options for fault injection.

use clap::Args;
use coracle_server::internal::{Roster, Way};
use log::warn;

use super::{Delay, Fault, Faults, Peer, Probability, SharedFaults, Targets};

/// Options for nodes under test.
#[derive(Args, Debug, Default)]
pub struct FaultArguments {
    /// Read fault orders instead of commands from standard input
    #[arg(long, hide = true)]
    pub controlled: bool,
    /// Print how many datagrams were sent, lost and duplicated, whenever that changes
    #[arg(long, hide = true, requires = "controlled")]
    pub count_faults: bool,
    #[command(flatten)]
    pub random: RandomFaults,
    /// Seed for these faults, combined with the node's id. It does not repeat the node's timing
    #[arg(long, value_name = "SEED", default_value_t = 0, help_heading = FAULTS)]
    pub fault_seed: u64,
}

/// The faults that strike datagrams between nodes from the start.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct RandomFaults {
    /// Drop each datagram to another node with this probability, such as 30% or 0.3
    #[arg(long, value_name = "P", help_heading = FAULTS)]
    pub loss: Option<Probability>,
    /// Send each datagram to another node twice with this probability
    #[arg(long, value_name = "P", help_heading = FAULTS)]
    pub duplicate: Option<Probability>,
    /// Delay each datagram to another node by a random time, such as 5ms..20ms, which reorders them
    #[arg(long, value_name = "MIN..MAX", help_heading = FAULTS)]
    pub delay: Option<Delay>,
}

impl FaultArguments {
    /// The node's initial faults, or `None` if it can never have any.
    pub fn of(&self, roster: &Roster) -> Option<SharedFaults> {
        let Self { controlled, count_faults, random, fault_seed } = self;
        if !controlled && !random.are_given() {
            return None;
        }
        let seed = fault_seed ^ (u64::from(roster.id.0) << 32);
        let peer = |peer: &coracle_server::internal::Peer| {
            Some(Peer { id: peer.id, address: peer.address? })
        };
        let peers: Vec<Peer> = roster.others.iter().filter_map(peer).collect();
        if !controlled && peers.len() < roster.others.len().max(1) {
            warn!(
                "--loss, --duplicate and --delay affect only the peers whose addresses are known at the \
                 start, and this node knows {}: list all with --peer ID=IP:PORT",
                peers.len()
            );
        }
        let mut faults = Faults::new(seed, &peers);
        for fault in random.faults() {
            faults.set(fault, &Targets::Peers, Some(Way::Out));
        }
        Some(SharedFaults::new(faults, *count_faults))
    }
}

impl RandomFaults {
    pub fn are_given(self) -> bool {
        self.faults().next().is_some()
    }

    /// The options that give a node these faults.
    pub fn options(self) -> impl Iterator<Item = String> {
        let loss = self.loss.map(|loss| format!("--loss={}", loss.fraction()));
        let duplicate = self.duplicate.map(|twice| format!("--duplicate={}", twice.fraction()));
        loss.into_iter().chain(duplicate).chain(self.delay.map(|delay| format!("--delay={delay}")))
    }

    fn faults(self) -> impl Iterator<Item = Fault> {
        let Self { loss, duplicate, delay } = self;
        [loss.map(Fault::Loss), duplicate.map(Fault::Duplicate), delay.map(Fault::Delay)]
            .into_iter()
            .flatten()
    }
}

/// The heading of these options in the help.
pub const FAULTS: &str = "Faults, for tests";
