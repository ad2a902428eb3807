//! The network between the nodes: its partition, cut links, loss, duplication and delay.

use std::collections::BTreeSet;
use std::fmt;

use coracle::NodeId;
use coracle_server::internal::Way;

use crate::faults::{Delay, Fault, Order, Probability, RandomFaults, Targets};

/// Faults applied to traffic between nodes. Client traffic is unaffected.
#[derive(Debug, Default)]
pub struct Network {
    /// The partitions; empty if there are none.
    groups: Vec<Vec<NodeId>>,
    /// The single links that are cut, each from a sender to a receiver.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// The probability of dropping a datagram.
    pub loss: Probability,
    /// The probability of duplicating a datagram.
    pub duplicate: Probability,
    /// The range of each datagram's random delay.
    pub delay: Delay,
}

/// The reason a partition is invalid. Nothing has changed.
#[derive(Debug, PartialEq, Eq)]
pub enum PartitionError {
    /// This node is listed twice.
    Duplicate(NodeId),
    /// There is only one group.
    OneGroup,
}

impl Network {
    /// Creates a network with these faults, and without cuts.
    pub fn with(RandomFaults { loss, duplicate, delay }: RandomFaults) -> Self {
        Self {
            loss: loss.unwrap_or_default(),
            duplicate: duplicate.unwrap_or_default(),
            delay: delay.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Partitions the nodes into these groups, replacing any earlier partition. Unlisted nodes form
    /// one more group.
    ///
    /// # Errors
    /// Unless that gives at least two groups, with each node in one.
    pub fn partition(
        &mut self,
        mut groups: Vec<Vec<NodeId>>,
        all: &[NodeId],
    ) -> Result<(), PartitionError> {
        let named: Vec<NodeId> = groups.iter().flatten().copied().collect();
        let is_repeated = |(at, id): (usize, &NodeId)| named[..at].contains(id);
        if let Some((_, id)) = named.iter().enumerate().find(|&named| is_repeated(named)) {
            return Err(PartitionError::Duplicate(*id));
        }
        let rest: Vec<NodeId> = all.iter().filter(|id| !named.contains(id)).copied().collect();
        if !rest.is_empty() {
            groups.push(rest);
        }
        if groups.len() < 2 {
            return Err(PartitionError::OneGroup);
        }
        self.groups = groups;
        Ok(())
    }

    /// Cuts or mends the link from one node to another, in that direction only.
    pub fn set_link(&mut self, from: NodeId, to: NodeId, is_cut: bool) {
        if is_cut {
            self.cuts.insert((from, to));
        } else {
            self.cuts.remove(&(from, to));
        }
    }

    /// Checks that `mend` has a cut to undo.
    ///
    /// # Errors
    /// Says that the link is intact, or which other fault separates the two nodes.
    pub fn check_mendable(&self, from: NodeId, to: NodeId, is_one_way: bool) -> Result<(), String> {
        let is_reverse_cut = self.cuts.contains(&(to, from));
        if self.cuts.contains(&(from, to)) || (is_reverse_cut && !is_one_way) {
            return Ok(());
        }
        Err(if is_reverse_cut {
            format!("only the opposite direction is cut: try mend {to} > {from}")
        } else if self.is_partitioned(from, to) {
            format!("a partition separates nodes {from} and {to}, not a cut link: try heal")
        } else {
            format!("the link between nodes {from} and {to} is not cut")
        })
    }

    /// Ends the partition, and no other fault.
    pub fn end_partition(&mut self) {
        self.groups.clear();
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        *self = Self::default();
    }

    /// Adds a node to the same partition as `neighbour`.
    pub fn admit(&mut self, new: NodeId, neighbour: NodeId) {
        if let Some(group) = self.groups.iter_mut().find(|group| group.contains(&neighbour)) {
            group.push(new);
        }
    }

    /// Removes a node. If only one group remains, the partition ends.
    pub fn forget(&mut self, removed: NodeId) {
        self.cuts.retain(|(from, to)| *from != removed && *to != removed);
        self.groups.iter_mut().for_each(|group| group.retain(|id| *id != removed));
        self.groups.retain(|group| !group.is_empty());
        if self.groups.len() < 2 {
            self.groups.clear();
        }
    }

    /// The partitions; empty if there are none.
    pub fn groups(&self) -> &[Vec<NodeId>] {
        &self.groups
    }

    /// Whether these two nodes can reach each other, in both directions.
    pub fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        let is_cut = self.cuts.contains(&(one, other)) || self.cuts.contains(&(other, one));
        !is_cut && !self.is_partitioned(one, other)
    }

    /// Whether these two nodes are in different groups of a partition.
    pub fn is_partitioned(&self, one: NodeId, other: NodeId) -> bool {
        self.groups.iter().any(|group| group.contains(&one) != group.contains(&other))
    }

    /// The orders that apply these faults at one node, replacing its previous ones.
    pub fn orders(&self, own: NodeId, all: &[NodeId]) -> Vec<Order> {
        let set = |fault, targets, way| Order::Set { fault, targets, way };
        let cut: Vec<NodeId> =
            all.iter().filter(|id| self.is_partitioned(own, **id)).copied().collect();
        let mut orders = vec![Order::Heal];
        if !cut.is_empty() {
            orders.push(set(Fault::Cut, Targets::Nodes(cut), None));
        }
        let unreachable: Vec<NodeId> =
            all.iter().filter(|id| self.cuts.contains(&(own, **id))).copied().collect();
        if !unreachable.is_empty() {
            orders.push(set(Fault::Cut, Targets::Nodes(unreachable), Some(Way::Out)));
        }
        orders.extend(self.random_orders());
        orders
    }

    /// The orders for loss, duplication and delay.
    pub fn random_orders(&self) -> Vec<Order> {
        // Apply these at the sender only, so that they happen once per datagram.
        let sent = |fault| Order::Set { fault, targets: Targets::Peers, way: Some(Way::Out) };
        let Self { groups: _, cuts: _, loss, duplicate, delay } = *self;
        let mut orders = Vec::new();
        if !loss.is_zero() {
            orders.push(sent(Fault::Loss(loss)));
        }
        if !duplicate.is_zero() {
            orders.push(sent(Fault::Duplicate(duplicate)));
        }
        if !delay.is_zero() {
            orders.push(sent(Fault::Delay(delay)));
        }
        orders
    }

    /// Describes the faults other than partitions, one per line.
    pub fn describe_faults(&self) -> Vec<String> {
        let Self { groups: _, cuts: _, loss, duplicate, delay } = self;
        let mut lines = self.cut_links();
        if !loss.is_zero() {
            lines.push(format!("each datagram between nodes is lost with a probability of {loss}"));
        }
        if !duplicate.is_zero() {
            let twice = "each datagram between nodes is duplicated with a probability of";
            lines.push(format!("{twice} {duplicate}"));
        }
        if !delay.is_zero() {
            lines.push(format!("each datagram between nodes is delayed by {delay}"));
        }
        lines
    }

    /// Describes each link that is cut.
    pub fn cut_links(&self) -> Vec<String> {
        let line = |&(from, to): &(NodeId, NodeId)| match self.cuts.contains(&(to, from)) {
            false => Some(format!("nothing passes from node {from} to node {to}")),
            true => (from < to).then(|| format!("nothing passes between nodes {from} and {to}")),
        };
        self.cuts.iter().filter_map(line).collect()
    }
}

/// Formats groups as `1,2 | 3`.
pub fn shown(groups: &[Vec<NodeId>]) -> String {
    groups.iter().map(|group| list(group)).collect::<Vec<_>>().join(" | ")
}

/// Formats ids as `1,2`.
pub fn list(ids: &[NodeId]) -> String {
    ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

impl fmt::Display for PartitionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duplicate(id) => write!(f, "node {id} is named twice"),
            Self::OneGroup => f.write_str("that leaves all nodes connected"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::to_line;

    fn ids<const N: usize>(ids: [u32; N]) -> Vec<NodeId> {
        ids.map(NodeId).to_vec()
    }

    fn parts(groups: &[&[u32]], nodes: u32) -> Result<String, PartitionError> {
        let mut network = Network::default();
        let groups = groups.iter().map(|group| group.iter().copied().map(NodeId).collect());
        let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        network.partition(groups.collect(), &all).map(|()| shown(network.groups()))
    }

    #[test]
    fn who_is_not_named_makes_one_more_group() {
        assert_eq!(parts(&[&[2]], 3), Ok("2 | 1,3".to_owned()));
        assert_eq!(parts(&[&[1], &[4]], 5), Ok("1 | 4 | 2,3,5".to_owned()));
        assert_eq!(parts(&[&[1, 2], &[3]], 3), Ok("1,2 | 3".to_owned()));
    }

    #[test]
    fn each_node_is_in_one_of_two_groups_or_more() {
        assert_eq!(parts(&[&[1, 2, 3]], 3), Err(PartitionError::OneGroup));
        assert_eq!(parts(&[&[1]], 1), Err(PartitionError::OneGroup));
        assert_eq!(parts(&[&[1, 2], &[2]], 3), Err(PartitionError::Duplicate(NodeId(2))));
        assert_eq!(parts(&[&[1, 1]], 3), Err(PartitionError::Duplicate(NodeId(1))));
    }

    #[test]
    fn a_node_is_cut_off_from_all_other_groups_and_a_new_partition_replaces_the_old() {
        let all = ids([1, 2, 3]);
        let mut network = Network::default();
        assert_eq!(to_line(&network.orders(NodeId(1), &all)), "heal");
        network.partition(vec![ids([3])], &all).unwrap();
        assert_eq!(to_line(&network.orders(NodeId(1), &all)), "heal; cut 3");
        assert_eq!(to_line(&network.orders(NodeId(3), &all)), "heal; cut 1,2");
        network.partition(vec![ids([1])], &all).unwrap();
        network.loss = "5%".parse().unwrap();
        assert_eq!(to_line(&network.orders(NodeId(3), &all)), "heal; cut 1; loss 0.05 peers out");
        assert!(
            network.are_connected(NodeId(2), NodeId(3))
                && !network.are_connected(NodeId(1), NodeId(2))
        );
        network.heal();
        assert_eq!(to_line(&network.orders(NodeId(3), &all)), "heal");
    }

    #[test]
    fn a_link_is_cut_at_its_sender_and_goes_with_its_node() {
        let all @ [one, two, three] = [1, 2, 3].map(NodeId);
        let mut network = Network::default();
        network.set_link(one, two, true);
        let orders = all.map(|own| to_line(&network.orders(own, &all)));
        assert_eq!(orders, ["heal; cut 2 out", "heal", "heal"]);
        assert!(!network.are_connected(two, one) && network.are_connected(one, three));
        assert_eq!(network.describe_faults(), ["nothing passes from node 1 to node 2"]);
        network.set_link(two, one, true);
        network.partition(vec![vec![three]], &all).unwrap();
        assert_eq!(to_line(&network.orders(two, &all)), "heal; cut 3; cut 1 out");
        assert_eq!(network.describe_faults(), ["nothing passes between nodes 1 and 2"]);
        network.forget(two);
        assert!(network.describe_faults().is_empty());
    }

    #[test]
    fn nodes_come_and_go_in_a_network_that_is_cut() {
        let all = ids([1, 2, 3]);
        let mut network = Network::default();
        network.admit(NodeId(4), NodeId(1));
        assert!(network.are_connected(NodeId(4), NodeId(2)));
        network.partition(vec![ids([3])], &all).unwrap();
        network.admit(NodeId(4), NodeId(2));
        assert_eq!(shown(network.groups()), "3 | 1,2,4");
        network.forget(NodeId(1));
        assert_eq!(shown(network.groups()), "3 | 2,4");
        network.forget(NodeId(3));
        assert!(network.groups().is_empty() && network.are_connected(NodeId(2), NodeId(4)));
    }

    #[test]
    fn a_refused_partition_leaves_the_one_before() {
        let all = ids([1, 2, 3]);
        let mut network = Network::default();
        network.partition(vec![ids([3])], &all).unwrap();
        assert!(network.partition(vec![ids([1]), ids([1])], &all).is_err());
        assert_eq!(shown(network.groups()), "3 | 1,2");
    }
}
