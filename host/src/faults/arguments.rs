//! Command-line options for fault injection.

use clap::Args;
use coracle_server::{Roster, Way};

use super::{Fault, Faults, Peer, Probability, SharedFaults, Targets};

/// Hidden options for programs that start nodes under test.
#[derive(Args, Debug, Default)]
pub struct FaultArguments {
    /// Read fault orders instead of commands from standard input
    #[arg(long, hide = true)]
    pub controlled: bool,
    /// Drop each datagram to another node with this probability
    #[arg(long, hide = true, value_name = "P")]
    pub loss: Option<Probability>,
    /// Seed for faults, combined with the node's id
    #[arg(long, hide = true, value_name = "SEED", default_value_t = 0)]
    pub fault_seed: u64,
}

impl FaultArguments {
    /// The node's initial faults, or `None` if it can never have any.
    pub fn of(&self, roster: &Roster) -> Option<SharedFaults> {
        let Self { controlled, loss, fault_seed } = self;
        if !controlled && loss.is_none() {
            return None;
        }
        let seed = fault_seed ^ (u64::from(roster.id.0) << 32);
        let peer = |peer: &coracle_server::Peer| Some(Peer { id: peer.id, address: peer.address? });
        let peers: Vec<Peer> = roster.others.iter().filter_map(peer).collect();
        let mut faults = Faults::new(seed, &peers);
        let loss = loss.unwrap_or_default();
        faults.set(Fault::Loss(loss), &Targets::Peers, Some(Way::Out));
        Some(SharedFaults::new(faults))
    }
}
