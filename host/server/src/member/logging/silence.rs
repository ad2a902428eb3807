//! Warns when several elections pass without a leader, and names the silent members.

use coracle::{Condition, Configuration, NodeId, StateMachine, Term, Ticks};
use log::warn;

use super::Name;
use crate::limits::MAX_NODES;
use crate::platform::HostNode;

/// What a member without a leader has heard of the others.
#[derive(Default)]
pub struct Silence {
    search: Option<Search>,
}

/// A period without a leader.
struct Search {
    since: Ticks,
    /// The term of the last leader.
    term: Term,
    /// The member's count of vote requests at the start of the period, and now.
    began: u32,
    round: u32,
    /// The nodes that answered the current round of requests, and the previous one.
    answering: Vec<NodeId>,
    answered: Vec<NodeId>,
    warned_at: Option<Ticks>,
}

impl Silence {
    pub fn reset(&mut self) {
        self.search = None;
    }

    /// Updates the state of a listed member.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, name: Name<'_>, now: Ticks) {
        let raft = node.raft();
        let id = raft.member().id;
        if let Some(leader) = raft.leader() {
            let search = self.search.take().filter(|search| search.warned_at.is_some());
            match search.map(|search| search.term == raft.term()) {
                Some(true) => warn!(
                    "Node {id} can serve again: node {leader} has been the leader throughout. Was a link cut, or do the \
                     others have a longer --heartbeat or another --profile?"
                ),
                Some(false) => warn!("Node {id} can serve again: node {leader} leads"),
                None => {}
            }
            return;
        }
        let round = raft.counters().pre_elections;
        let search = self.search.get_or_insert_with(|| Search::new(now, round, raft.term()));
        search.note(round, raft.peers().filter(|it| it.has_answered).map(|it| it.member.id));
        // These conditions have messages of their own.
        let is_lost = matches!(raft.condition(), Condition::Hopeless | Condition::Halted);
        if !is_lost && search.is_due(now) {
            search.warned_at = Some(now);
            let span = std::time::Duration::from_micros(now.since(search.since).0).as_secs_f64();
            let why = reason(id, raft.configuration(), &search.answered, name);
            warn!("Node {id} has had no leader for {span:.1} s: {why}");
        }
    }
}

impl Search {
    fn new(since: Ticks, round: u32, term: Term) -> Self {
        let nodes = || Vec::with_capacity(MAX_NODES);
        Self {
            since,
            term,
            began: round,
            round,
            answering: nodes(),
            answered: nodes(),
            warned_at: None,
        }
    }

    /// Records the nodes that have answered this round.
    fn note(&mut self, round: u32, answering: impl Iterator<Item = NodeId>) {
        if self.round != round {
            self.round = round;
            std::mem::swap(&mut self.answered, &mut self.answering);
        }
        self.answering.clear();
        self.answering.extend(answering);
    }

    fn is_due(&self, now: Ticks) -> bool {
        self.warned_at.map_or(self.round.saturating_sub(self.began) >= ROUNDS, |warned_at| {
            now.since(warned_at) >= REPEAT_INTERVAL
        })
    }
}

/// The reason that there is no leader, as far as this member can tell.
fn reason<const N: usize>(
    own: NodeId,
    configuration: &Configuration<N>,
    answered: &[NodeId],
    name: Name<'_>,
) -> String {
    let members = configuration.members.iter();
    let voters = members.filter(|member| member.part.is_in_new_half());
    let is_silent = |id: NodeId| id != own && !answered.contains(&id);
    let count = voters.clone().count();
    let silent: Vec<String> =
        voters.filter(|member| is_silent(member.member.id)).map(name).collect();
    let names = silent.join(", ");
    if 2 * (count - silent.len()) > count {
        let but = if silent.is_empty() { String::new() } else { format!(", but for {names}") };
        return format!("the other voters answer{but}, and none is elected");
    }
    format!("it reaches no majority, since there is no answer from {names}")
}

/// The number of failed rounds before the warning. Another member may win meanwhile.
const ROUNDS: u32 = 4;
const REPEAT_INTERVAL: Ticks = Ticks(60_000_000);

#[cfg(test)]
mod tests {
    use coracle::{Address, Incarnation, LogSize, Member, MemberId, Part, Sizes};

    use super::*;

    fn said(voters: u32, answered: &[u32]) -> String {
        let mut configuration = Configuration::<MAX_NODES>::default();
        for id in 8001..8001 + voters {
            let member = MemberId { id: NodeId(id), incarnation: Incarnation(7) };
            let sizes = Sizes { datagram: 1200, log: LogSize::new(4096, 128) };
            let member = Member { member, sizes, part: Part::Voter, address: Address::EMPTY };
            configuration.members.push(member).unwrap();
        }
        let answered: Vec<NodeId> = answered.iter().copied().map(NodeId).collect();
        reason(NodeId(8001), &configuration, &answered, &|it| it.member.id.to_string())
    }

    #[test]
    fn only_without_a_majority_the_silent_ones_are_the_reason() {
        let none = "it reaches no majority, since there is no answer from ";
        assert_eq!(said(3, &[]), format!("{none}8002, 8003"));
        assert_eq!(said(2, &[]), format!("{none}8002"));
        assert_eq!(said(4, &[8003]), format!("{none}8002, 8004"));
        let some = "the other voters answer";
        assert_eq!(said(3, &[8003]), format!("{some}, but for 8002, and none is elected"));
        assert_eq!(said(3, &[8002, 8003]), format!("{some}, and none is elected"));
    }

    #[test]
    fn it_is_told_after_some_rounds_and_then_now_and_again() {
        let mut search = Search::new(Ticks(0), 7, Term(1));
        for round in 8..11 {
            search.note(round, [NodeId(round)].into_iter());
            assert!(!search.is_due(Ticks(u64::MAX)));
        }
        search.note(11, [].into_iter());
        assert!(search.is_due(Ticks(1)));
        assert_eq!(search.answered, [NodeId(10)]);
        search.warned_at = Some(Ticks(1));
        assert!(!search.is_due(REPEAT_INTERVAL));
        assert!(search.is_due(REPEAT_INTERVAL.plus(Ticks(1))));
    }
}
