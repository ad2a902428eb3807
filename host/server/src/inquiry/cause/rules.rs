//! The table that leads from the verdicts on the nodes to a cause.

use coracle::{Condition, Member, Part, Status};

use super::Cause;
use super::verdicts::{self, State, Verdict, is_witness};

/// The first rule that applies and finds a cause decides.
const RULES: [(Applies, Rule); 8] = [
    (Applies::WithoutLeader, halted),
    (Applies::WithoutMembers, not_formed),
    (Applies::WithoutMembers, only_witnesses),
    // A leader takes a while to notice that it has lost its majority.
    (Applies::Always, |cluster| cluster.no_majority(|node| node.state.is_missing())),
    (Applies::WithoutLeader, out_of_date),
    (Applies::Always, |cluster| Cause::of_nodes(cluster.statuses)),
    // If nothing else explains it, the members that could not be asked are missing too.
    (Applies::WithoutLeader, |cluster| cluster.no_majority(|node| node.state.is_unheard())),
    (Applies::WithoutLeader, |_| Some(Cause::NoLeader)),
];

enum Applies {
    Always,
    /// No node that answers knows a leader.
    WithoutLeader,
    /// No node that answers knows the members.
    WithoutMembers,
}

type Rule = fn(&Cluster<'_>) -> Option<Cause>;

/// The input of the rules.
struct Cluster<'a> {
    statuses: &'a [Status],
    nodes: Vec<Verdict>,
}

/// Judges each node, and applies the rules. Without any status, nothing is known.
pub fn apply(members: &[Member], statuses: &[Status]) -> Option<Cause> {
    if statuses.is_empty() {
        return None;
    }
    let cluster = Cluster { statuses, nodes: verdicts::judge(members, statuses) };
    let mut rules = RULES.iter().filter(|(applies, _)| match applies {
        Applies::Always => true,
        Applies::WithoutLeader => statuses.iter().all(|status| status.leader.is_none()),
        Applies::WithoutMembers => members.is_empty(),
    });
    rules.find_map(|(_, rule)| rule(&cluster))
}

/// A node knows that the data is lost, or believes it and has no server to catch up from.
fn halted(cluster: &Cluster<'_>) -> Option<Cause> {
    let is_any = |state| cluster.nodes.iter().any(|node| node.state == state);
    // If no server that answers has the witnessed entries, they are on one that may return.
    let is_witness_ahead =
        cluster.nodes.iter().all(|node| node.is_witness || !node.state.is_current());
    let may_have_entries = |node: &Verdict| {
        node.state.is_current() || matches!(node.state, State::Silent | State::Unasked)
    };
    let may_catch_up = is_witness_ahead || cluster.voting_servers().any(may_have_entries);
    (is_any(State::Lost) || is_any(State::Hopeless) && !may_catch_up).then_some(Cause::Halted)
}

fn not_formed(cluster: &Cluster<'_>) -> Option<Cause> {
    let is_blank = |status: &Status| status.condition == Condition::Blank;
    cluster.statuses.iter().all(is_blank).then_some(Cause::NotFormed)
}

fn only_witnesses(cluster: &Cluster<'_>) -> Option<Cause> {
    cluster.nodes.iter().all(|node| node.is_witness).then_some(Cause::OnlyWitnesses)
}

/// Every voting server that answers is behind a witness, and another is missing.
fn out_of_date(cluster: &Cluster<'_>) -> Option<Cause> {
    let is_outdated = cluster.statuses.iter().any(is_witness)
        && !cluster.voting_servers().any(|node| node.state.is_current());
    let missing = cluster.voting_servers().filter(|node| node.state.is_missing());
    let waits_for: Vec<_> = missing.map(|node| node.id).collect();
    (is_outdated && !waits_for.is_empty()).then_some(Cause::OutOfDate { waits_for })
}

impl Cluster<'_> {
    fn voting_servers(&self) -> impl Iterator<Item = &Verdict> {
        self.nodes.iter().filter(|node| node.is_voting_server())
    }

    /// Finds a half of the configuration that has no majority without these voters.
    fn no_majority(&self, is_missing: fn(&Verdict) -> bool) -> Option<Cause> {
        [Part::is_in_new_half, Part::is_in_old_half].into_iter().find_map(|half| {
            let voters = self.nodes.iter().filter(|node| node.part.is_some_and(half));
            let silent: Vec<_> =
                voters.clone().filter(|node| is_missing(node)).map(|node| node.id).collect();
            let voters = voters.count();
            (!silent.is_empty() && 2 * silent.len() >= voters)
                .then_some(Cause::NoMajority { silent, voters })
        })
    }
}
