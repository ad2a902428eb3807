//! `check`: verifies that one node leads and a majority follows it. `expect no leader` is the
//! opposite.

use std::time::Duration;

use coracle::{NodeId, RoleName, Status, Term};

use super::lead::{Answer, Leadership};
use super::network::list;
use super::{Cluster, POLL_INTERVAL};
use crate::os::{Instant, thread};

impl Cluster {
    /// Waits up to a few seconds, to allow for an election and for reachable nodes to notice it.
    pub(super) fn check(&mut self) -> Result<String, String> {
        let deadline = self.election_deadline();
        loop {
            let lead = self.wait_for_leader();
            let Leadership::By { leader, term } = lead else {
                return Err(format!("failed: {lead}"));
            };
            let answers = self.answers();
            let is_late = |(id, status): &Answer| {
                self.network.are_connected(leader, *id)
                    && !status.as_ref().is_some_and(|status| follows(status, leader, term))
            };
            let verdict = judge(leader, term, &answers, &self.ids());
            if (verdict.is_ok() && !answers.iter().any(is_late)) || Instant::now() >= deadline {
                return verdict.map_err(|why| format!("failed: {why}"));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Gives a leader a few seconds to step down, and then waits long enough for another election.
    ///
    /// It believes only the nodes' statuses, and not what the faults should imply.
    pub(super) fn expect_no_leader(&mut self) -> Result<String, String> {
        let deadline = self.election_deadline();
        let mut quiet_since = Instant::now();
        loop {
            let violation = self.answers().into_iter().find_map(|(id, status)| match status {
                None => Some(format!("node {id} does not answer")),
                Some(Status { role: RoleName::Leader, term, .. }) => {
                    Some(format!("node {id} leads in term {term}"))
                }
                Some(_) => None,
            });
            match violation {
                Some(why) if Instant::now() >= deadline => {
                    return Err(format!("failed: expected no leader, but {why}"));
                }
                Some(_) => quiet_since = Instant::now(),
                None if quiet_since.elapsed() >= MIN_QUIET + self.nodes.election_delay() => {
                    return Ok("ok: no node leads".to_owned());
                }
                None => {}
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn follows(status: &Status, leader: NodeId, term: Term) -> bool {
    status.term == term && status.leader == Some(leader)
}

/// Looks for rivals of the majority's leader, and reports which nodes follow it.
fn judge(leader: NodeId, term: Term, answers: &[Answer], all: &[NodeId]) -> Result<String, String> {
    let statuses = || answers.iter().filter_map(|(id, status)| Some((*id, status.as_ref()?)));
    let leads = |status: &Status| status.role == RoleName::Leader;
    if let Some((other, status)) = statuses().find(|(id, status)| *id != leader && leads(status)) {
        return Err(if status.term == term {
            format!("split brain: nodes {leader} and {other} both lead in term {term}")
        } else {
            let of = status.term;
            format!("node {other} leads in term {of}, while node {leader} leads in term {term}")
        });
    }
    let following: Vec<NodeId> =
        statuses().filter(|(_, status)| follows(status, leader, term)).map(|(id, _)| id).collect();
    if !following.contains(&leader) {
        return Err(format!("node {leader} no longer leads"));
    }
    let missing: Vec<NodeId> = all.iter().filter(|id| !following.contains(id)).copied().collect();
    let others = all.len().saturating_sub(1);
    let without =
        if missing.is_empty() { String::new() } else { format!("; without {}", list(&missing)) };
    let count = following.len() - 1;
    Ok(format!(
        "ok: node {leader} leads in term {term}, {count} of {others} others follow{without}"
    ))
}

/// Several rounds of voting at the default election timeout.
const MIN_QUIET: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::super::lead::tests::{follower, leader, silent};
    use super::*;

    fn judged(answers: &[Answer]) -> Result<String, String> {
        judge(NodeId(1), Term(4), answers, &[1, 2, 3].map(NodeId))
    }

    #[test]
    fn one_leads_and_the_others_follow() {
        let all = [leader(1, 4), follower(2, (4, Some(1))), follower(3, (4, Some(1)))];
        assert_eq!(judged(&all).unwrap(), "ok: node 1 leads in term 4, 2 of 2 others follow");
        let one = "ok: node 1 leads in term 4, 1 of 2 others follow; without 3";
        // It is silent, down, or has not noticed yet.
        assert_eq!(judged(&[leader(1, 4), follower(2, (4, Some(1))), silent(3)]).unwrap(), one);
        assert_eq!(judged(&all[..2]).unwrap(), one);
        let late = follower(3, (3, Some(1)));
        assert_eq!(judged(&[leader(1, 4), follower(2, (4, Some(1))), late]).unwrap(), one);
    }

    #[test]
    fn a_second_leader_is_wrong_in_whatever_term() {
        let beside = |other| judged(&[leader(1, 4), other, follower(3, (4, Some(1)))]).unwrap_err();
        assert_eq!(beside(leader(2, 4)), "split brain: nodes 1 and 2 both lead in term 4");
        assert_eq!(beside(leader(2, 3)), "node 2 leads in term 3, while node 1 leads in term 4");
        let gone = [follower(1, (5, None)), follower(2, (4, Some(1)))];
        assert_eq!(judged(&gone).unwrap_err(), "node 1 no longer leads");
    }
}
