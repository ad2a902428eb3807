//! Determines the leader from the statuses of all nodes.

use std::fmt;

use coracle::{Incarnation, Member, NodeId, Part, RoleName, Status, Term};

use super::network::Network;

/// A node's status, or `None` if it did not answer.
pub type Answer = (NodeId, Option<Status>);

/// Whether a node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This node leads, and a majority of the voters agrees.
    By {
        /// The leader.
        leader: NodeId,
        /// Its term.
        term: Term,
    },
    /// No node can be elected, because no partition has enough voters.
    Impossible {
        /// The most voters in any partition.
        connected: usize,
        /// The voters needed for an election.
        needed: usize,
        /// The number of voters in the configuration half that is furthest from a quorum.
        voters: usize,
    },
    /// No leader yet.
    Nobody,
}

/// The voters: one set, or two in a joint configuration.
#[derive(Clone, Debug)]
pub struct Voters(Vec<Vec<Voter>>);

/// A voter. An unknown incarnation matches any.
#[derive(Clone, Copy, Debug)]
struct Voter {
    id: NodeId,
    incarnation: Option<Incarnation>,
}

/// How many voters of one configuration half are connected.
struct Quorum {
    connected: usize,
    needed: usize,
    voters: usize,
}

impl Voters {
    /// The voters of a configuration.
    pub fn of(members: &[Member]) -> Self {
        let half = |is_in: fn(Part) -> bool| {
            let voters = members.iter().filter(move |member| is_in(member.part));
            voters.map(|it| Voter { id: it.member.id, incarnation: Some(it.member.incarnation) })
        };
        let mut halves = vec![half(Part::is_in_new_half).collect()];
        if members.iter().any(|member| member.part.is_joint()) {
            halves.push(half(Part::is_in_old_half).collect());
        }
        Self(halves)
    }

    /// The voters of a cluster that has not formed yet.
    pub fn before_formation(ids: &[NodeId]) -> Self {
        Self(vec![ids.iter().map(|id| Voter { id: *id, incarnation: None }).collect()])
    }
}

impl Voter {
    fn is(self, status: &Status) -> bool {
        let incarnation = self.incarnation;
        status.member.id == self.id && incarnation.is_none_or(|it| it == status.member.incarnation)
    }
}

impl Leadership {
    /// Evaluates the statuses, or silence, of the running nodes.
    pub fn of(answers: &[Answer], voters: &Voters, network: &Network) -> Self {
        let mut best = voters.weakest_half(|_| 0);
        for (id, own) in answers {
            let reachable: Vec<&Answer> =
                answers.iter().filter(|(other, _)| network.are_connected(*id, *other)).collect();
            if let Some(own) = own.as_ref().filter(|own| own.role == RoleName::Leader) {
                let agrees = |status: &Status| {
                    status.epoch == own.epoch
                        && status.term == own.term
                        && status.leader == Some(*id)
                };
                let agreeing = voters.weakest_half(|half| {
                    let agrees = |voter: Voter, status: &Status| voter.is(status) && agrees(status);
                    count(half, &reachable, |voter, status| {
                        status.is_some_and(|it| agrees(voter, it))
                    })
                });
                if agreeing.is_reached() {
                    return Self::By { leader: *id, term: own.term };
                }
            }
            let connected = voters.weakest_half(|half| potential_votes(half, &reachable));
            if connected.missing() < best.missing() {
                best = connected;
            }
        }
        if best.is_reached() {
            return Self::Nobody;
        }
        let Quorum { connected, needed, voters } = best;
        Self::Impossible { connected, needed, voters }
    }
}

/// The number of a half's voters that could vote. Silent nodes might, and so might blank ones if
/// all of them form a new cluster.
fn potential_votes(half: &[Voter], reachable: &[&Answer]) -> usize {
    let is_blank = |status: &Status| status.role == RoleName::Blank;
    let blank = count(half, reachable, |_, status| status.is_some_and(is_blank));
    if blank == half.len() {
        return blank;
    }
    // A listed incarnation is blank only until it learns that the cluster has formed.
    count(half, reachable, |voter, status| {
        status.is_none_or(|it| voter.is(it) && (voter.incarnation.is_some() || !is_blank(it)))
    })
}

fn count(
    half: &[Voter],
    reachable: &[&Answer],
    counts: impl Fn(Voter, Option<&Status>) -> bool,
) -> usize {
    let answer = |voter: &&Voter| reachable.iter().find(|(id, _)| *id == voter.id);
    half.iter()
        .filter(|voter| answer(voter).is_some_and(|(_, status)| counts(**voter, status.as_ref())))
        .count()
}

impl Voters {
    /// The half that is furthest from a quorum.
    fn weakest_half(&self, connected: impl Fn(&[Voter]) -> usize) -> Quorum {
        let quorum = |half: &Vec<Voter>| {
            let (connected, voters) = (connected(half), half.len());
            Quorum { connected, needed: voters / 2 + 1, voters }
        };
        let none = Quorum { connected: 0, needed: 1, voters: 0 };
        self.0.iter().map(quorum).max_by_key(Quorum::missing).unwrap_or(none)
    }
}

impl Quorum {
    const fn missing(&self) -> usize {
        self.needed.saturating_sub(self.connected)
    }

    const fn is_reached(&self) -> bool {
        self.missing() == 0
    }
}

impl fmt::Display for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::By { leader, term } => write!(f, "node {leader} leads in term {term}"),
            Self::Impossible { connected, needed, voters } => write!(
                f,
                "no node can lead: of {voters} voters, {needed} must reach each other, and \
                 {connected} can"
            ),
            Self::Nobody => f.write_str("no node leads yet"),
        }
    }
}

#[cfg(test)]
pub mod tests {
    use coracle::{Counters, EntryId, Epoch, Index, Limits, LogSize, MemberId, Sizes};

    use super::*;

    fn status(id: u32, role: RoleName, (term, leader): (u64, Option<u32>)) -> Option<Status> {
        let epoch = Epoch(if role == RoleName::Blank { 0 } else { 9 });
        let none = EntryId { term: Term(0), index: Index(0) };
        Some(Status {
            member: MemberId { id: NodeId(id), incarnation: Incarnation(u64::from(id)) },
            epoch,
            role,
            condition: coracle::Condition::Ready,
            term: Term(term),
            leader: leader.map(NodeId),
            commit: Index(0),
            applied: Index(0),
            base: none,
            last: none,
            durable: Index(0),
            log_bytes: 0,
            log_capacity: 0,
            limits: Limits::default(),
            members: 3,
            expected: 3,
            answered: 0,
            counters: Counters::default(),
            ..Status::default()
        })
    }

    pub fn leader(id: u32, term: u64) -> (NodeId, Option<Status>) {
        (NodeId(id), status(id, RoleName::Leader, (term, Some(id))))
    }

    pub fn follower(id: u32, of: (u64, Option<u32>)) -> (NodeId, Option<Status>) {
        (NodeId(id), status(id, RoleName::Follower, of))
    }

    /// A blank node with an incarnation that the configuration does not list.
    fn blank(id: u32) -> (NodeId, Option<Status>) {
        let (node, mut blank) = forming(id);
        if let Some(status) = &mut blank {
            status.member.incarnation = Incarnation(100);
        }
        (node, blank)
    }

    fn forming(id: u32) -> (NodeId, Option<Status>) {
        (NodeId(id), status(id, RoleName::Blank, (0, None)))
    }

    pub const fn silent(id: u32) -> (NodeId, Option<Status>) {
        (NodeId(id), None)
    }

    fn by(leader: u32, term: u64) -> Leadership {
        Leadership::By { leader: NodeId(leader), term: Term(term) }
    }

    const fn impossible(connected: usize) -> Leadership {
        Leadership::Impossible { connected, needed: 2, voters: 3 }
    }

    fn of(answers: &[(NodeId, Option<Status>)]) -> Leadership {
        Leadership::of(answers, &voters(&[Part::Voter; 3]), &Network::default())
    }

    /// Nodes 1 to n, with these roles.
    fn voters(parts: &[Part]) -> Voters {
        let member = |(id, part): (u32, &Part)| {
            let member = MemberId { id: NodeId(id), incarnation: Incarnation(u64::from(id)) };
            let sizes = Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) };
            Member { part: *part, ..Member::voter(member, sizes) }
        };
        Voters::of(&(1..).zip(parts).map(member).collect::<Vec<Member>>())
    }

    #[test]
    fn a_majority_of_the_voters_agrees_on_who_leads() {
        assert_eq!(of(&[leader(1, 4), follower(2, (4, Some(1))), silent(3)]), by(1, 4));
        assert_eq!(of(&[leader(1, 4), follower(2, (4, None)), silent(3)]), Leadership::Nobody);
        assert_eq!(of(&[leader(1, 4), follower(2, (5, Some(1)))]), Leadership::Nobody);
        assert_eq!(of(&[follower(2, (4, Some(1))), follower(3, (4, Some(1)))]), Leadership::Nobody);
        assert_eq!(of(&[leader(1, 4), leader(2, 5), follower(3, (5, Some(2)))]), by(2, 5));
    }

    #[test]
    fn too_few_voters_can_elect_nobody() {
        assert_eq!(of(&[leader(1, 4)]), impossible(1));
        assert_eq!(of(&[]), impossible(0));
        assert_eq!(of(&[follower(2, (4, None)), silent(3)]), Leadership::Nobody);
    }

    #[test]
    fn a_blank_node_is_no_member_unless_all_are_blank() {
        assert_eq!(of(&[leader(1, 4), blank(2), blank(3)]), impossible(1));
        assert_eq!(of(&[blank(1), blank(2)]), impossible(0));
        assert_eq!(of(&[blank(1), blank(2), blank(3)]), Leadership::Nobody);
        assert_eq!(of(&[follower(1, (0, None)), forming(2), blank(3)]), Leadership::Nobody);
    }

    #[test]
    fn only_those_count_who_reach_each_other() {
        let all = [1, 2, 3].map(NodeId);
        let mut network = Network::default();
        network.partition(vec![vec![NodeId(1)]], &all).unwrap();
        let of = |answers: &[_]| Leadership::of(answers, &voters(&[Part::Voter; 3]), &network);
        // Before and after the others notice.
        let late = [leader(1, 4), follower(2, (4, Some(1))), follower(3, (4, Some(1)))];
        assert_eq!(of(&late), Leadership::Nobody);
        assert_eq!(of(&[leader(1, 4), leader(2, 5), follower(3, (5, Some(2)))]), by(2, 5));
        assert_eq!(of(&[leader(1, 4), follower(2, (4, Some(1)))]), impossible(1));
    }

    #[test]
    fn learners_and_other_lives_do_not_count() {
        let parts = [Part::Voter, Part::Voter, Part::Learner, Part::Recruit];
        let of = |answers: &[_]| Leadership::of(answers, &voters(&parts), &Network::default());
        let learners = [follower(3, (4, Some(1))), follower(4, (4, Some(1)))];
        let lonely = [&[leader(1, 4)], &learners[..]].concat();
        let alone = Leadership::Impossible { connected: 1, needed: 2, voters: 2 };
        assert_eq!(of(&lonely), alone);
        let mut other = follower(2, (4, Some(1)));
        if let Some(status) = &mut other.1 {
            status.member.incarnation = Incarnation(9);
        }
        assert_eq!(of(&[leader(1, 4), other]), alone);
        assert_eq!(of(&[leader(1, 4), follower(2, (4, Some(1)))]), by(1, 4));
    }

    #[test]
    fn each_half_of_a_joint_configuration_decides() {
        let parts = [Part::Outgoing, Part::Voter, Part::Incoming];
        let of = |answers: &[_]| Leadership::of(answers, &voters(&parts), &Network::default());
        let first = [leader(2, 4), follower(1, (4, Some(2)))];
        let one_of_two = Leadership::Impossible { connected: 1, needed: 2, voters: 2 };
        assert_eq!(of(&first), one_of_two);
        assert_eq!(of(&[leader(2, 4), follower(3, (4, Some(2)))]), one_of_two);
        assert_eq!(of(&[&first[..], &[follower(3, (4, Some(2)))]].concat()), by(2, 4));
        assert_eq!(of(&[&first[..], &[silent(3)]].concat()), Leadership::Nobody);
    }

    #[test]
    fn before_there_is_a_configuration_all_are_waited_for() {
        let voters = Voters::before_formation(&[1, 2, 3].map(NodeId));
        let of = |answers: &[_]| Leadership::of(answers, &voters, &Network::default());
        assert_eq!(of(&[blank(1), blank(2), blank(3)]), Leadership::Nobody);
        assert_eq!(of(&[blank(1), blank(2)]), impossible(0));
    }
}
