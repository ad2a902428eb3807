//! Narrates elections: who tries, who refuses and why, who gives up, and who wins.
//!
//! A pre-vote names a term that need never exist, so no story mentions that term.

use std::collections::{HashMap, HashSet};

use coracle::{NodeId, RoleName};

use super::Story;
use crate::sightings::observation::{Kind, Observation, PreVote};
use crate::sightings::portrait::{Outline, Timer};

/// The context needed for further stories.
#[derive(Default)]
pub struct Elections {
    /// The stories since the last call of `take`.
    pending: Vec<Story>,
    /// When the observation began. Of earlier times, only the votes are known.
    since_us: u64,
    /// The nodes that report what they send.
    observed: HashSet<NodeId>,
    states: HashMap<NodeId, State>,
    /// When each node last heard a leader, and which one.
    heard: HashMap<NodeId, (u64, NodeId)>,
    attempts: HashMap<NodeId, Attempt>,
    /// Each candidate's voters, and the time of the last vote.
    votes: HashMap<(NodeId, u64), (Vec<NodeId>, u64)>,
    /// The last leadership transfer: from, to, and the term.
    handover: Option<(NodeId, NodeId, u64)>,
    leader: Option<(NodeId, u64)>,
    /// The last time at which the nodes' clocks were slower than ours.
    slow_us: Option<u64>,
}

/// A node's state from some moment on.
#[derive(Clone)]
pub struct State {
    pub at_us: u64,
    pub outline: Outline,
    pub timer: Option<Timer>,
}

/// A node's attempt to become the leader.
#[derive(Default)]
struct Attempt {
    /// Its latest round of pre-votes, and the term and index at which its log ends.
    round: u64,
    last: (u64, u64),
    /// The term in which it is a candidate.
    term: Option<u64>,
    /// When it last sent a request.
    at_us: u64,
    /// Whether its timer has restarted since then.
    has_new_timer: bool,
    /// Requests are repeated, but each remark is made once.
    remarks: HashSet<Remark>,
}

#[derive(PartialEq, Eq, Hash)]
enum Remark {
    PreVoteRefused,
    VoteRefused(NodeId),
    Yields,
    KeepsAsking,
}

/// The ends and the time of a message.
#[derive(Clone, Copy)]
struct Delivery {
    from: NodeId,
    to: NodeId,
    at_us: u64,
}

impl Elections {
    /// Removes and returns the stories.
    pub fn take(&mut self) -> Vec<Story> {
        std::mem::take(&mut self.pending)
    }

    /// Discards state that has gone stale while nobody was observing.
    pub fn resume(&mut self, since_us: u64) {
        *self = Self { since_us, leader: self.leader, ..Self::default() };
    }

    /// Forgets a node whose process has ended.
    pub fn forget(&mut self, id: NodeId) {
        self.states.remove(&id);
        self.heard.remove(&id);
        self.attempts.remove(&id);
    }

    /// Records that the nodes' clocks are slowed down.
    pub const fn on_slow(&mut self, now_us: u64) {
        self.slow_us = Some(now_us);
    }

    /// Records a node's state. Calls of this and of `on_datagram` must be in time order.
    pub fn on_state(&mut self, id: NodeId, now: State) {
        let before = self.states.insert(id, now.clone());
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let Outline { term, vote, leader, .. } = now.outline;
        if now.is(RoleName::Follower) {
            let text = match (leader, vote.filter(|vote| *vote != id.0)) {
                (Some(leader), _) => {
                    format!("it hears from node {leader}, the leader of term {term}")
                }
                (None, Some(vote)) => {
                    format!("it votes for node {vote}, a candidate in term {term}")
                }
                (None, None) => format!("it has learned of term {term}"),
            };
            // Nobody knows when an earlier attempt has ended.
            if attempt.at_us >= self.since_us {
                self.tell(now.at_us, id, format!("node {id} gives up its attempt: {text}"));
            }
            self.attempts.remove(&id);
        } else if let Some(before) = before.filter(|before| before.is(RoleName::PreCandidate)) {
            let timeout = |state: &State| state.timer.map(|timer| timer.timeout_us);
            attempt.has_new_timer |= timeout(&before) != timeout(&now);
        }
    }

    /// Records a datagram that the node `own` has sent to `other`, or received from it.
    pub fn on_datagram(&mut self, own: NodeId, other: NodeId, observation: &Observation) {
        self.observed.insert(own);
        // Only a portrait shows the end of an attempt, and there are none of other nodes or of the past.
        self.attempts.retain(|id, attempt| {
            self.states.get(id).is_some_and(State::is_trying)
                || observation.at_us < attempt.at_us + ATTEMPT_GAP_US
        });
        let (from, to) = if observation.is_sent { (own, other) } else { (other, own) };
        let delivery = Delivery { from, to, at_us: observation.at_us };
        // The receiver's report counts only if the sender does not report. Even then, a node that
        // was paused receives the requests of an election that is over.
        let is_first_hand = observation.is_sent || !self.observed.contains(&from);
        let decided = self.leader.map_or(0, |(_, term)| term);
        let is_current = |term| is_first_hand && (observation.is_sent || term > decided);
        match (observation.kind, observation.term, observation.pre_vote) {
            (_, _, Some(PreVote::Request { round, last })) if is_current(round) => {
                self.on_pre_vote(delivery, round, last);
            }
            (_, _, Some(PreVote::Reply)) if is_first_hand => match observation.granted {
                Some(true) => self.on_pre_vote_granted(delivery),
                Some(false) | None => self.on_pre_vote_refused(delivery),
            },
            (Kind::Vote, Some(term), _) if is_current(term) => self.on_vote(delivery, term),
            (Kind::VoteReply, Some(term), _) => match observation.granted {
                Some(true) => self.on_vote_granted(delivery, term),
                Some(false) | None => self.on_vote_refused(delivery, term),
            },
            (Kind::TimeoutNow, Some(term), _) if self.handover != Some((from, to, term)) => {
                self.handover = Some((from, to, term));
                let text = format!("node {from} hands leadership over to node {to}");
                self.tell(observation.at_us, from, text);
            }
            (Kind::Append | Kind::Heartbeat, Some(term), _) => {
                if !observation.is_sent {
                    self.heard.insert(own, (observation.at_us, from));
                }
                if term > decided {
                    self.on_leader(delivery, term);
                }
            }
            _ => {}
        }
    }

    fn on_pre_vote(
        &mut self,
        Delivery { from, at_us, .. }: Delivery,
        round: u64,
        last: (u64, u64),
    ) {
        let fresh = Attempt { round, last, at_us, ..Attempt::default() };
        let text = match self.attempts.get_mut(&from) {
            Some(Attempt { round: known, term: Some(_), .. }) if round <= *known => return,
            Some(Attempt { term: Some(term), .. }) => {
                let text = format!("wins no majority in term {term} in time, so it starts over");
                self.attempts.insert(from, fresh);
                text
            }
            Some(attempt) => {
                // A timeout keeps the round.
                let has_timed_out = attempt.has_new_timer && round == attempt.round;
                *attempt = Attempt { remarks: std::mem::take(&mut attempt.remarks), ..fresh };
                if !has_timed_out || !attempt.remarks.insert(Remark::KeepsAsking) {
                    return;
                }
                "finds no majority that would vote for it, so it keeps its term and asks again"
                    .to_owned()
            }
            None => {
                self.attempts.insert(from, fresh);
                let why = self.silence(from, at_us);
                format!("{why}, so it asks whether the others would vote for it")
            }
        };
        self.tell(at_us, from, format!("node {from} {text}"));
    }

    fn silence(&self, node: NodeId, at_us: u64) -> String {
        let Some((heard, leader)) = self.heard.get(&node) else {
            return "hears from no leader".to_owned();
        };
        // At a slow pace, real milliseconds differ from the node's.
        if self.slow_us.is_some_and(|slow_us| slow_us >= *heard) {
            return format!("has not heard from node {leader} for a whole timeout");
        }
        let silence = at_us.saturating_sub(*heard) / 1000;
        format!("has not heard from node {leader} for {silence} ms")
    }

    /// Of two nodes that ask at once, one waits for the other, so that they do not split the vote.
    fn on_pre_vote_granted(&mut self, Delivery { from, to, at_us }: Delivery) {
        let Some(theirs) = self.attempts.get(&to).map(|attempt| attempt.last) else { return };
        let Some(own) = self.attempts.get_mut(&from).filter(|it| it.term.is_none()) else { return };
        let is_asking = self.states.get(&from).is_some_and(State::is_trying)
            || at_us.abs_diff(own.at_us) < SIMULTANEOUS_US;
        if !is_asking {
            return;
        }
        let why = if theirs > own.last {
            "the newer log"
        } else if to < from {
            "an equal log and the lower id"
        } else {
            return;
        };
        if own.remarks.insert(Remark::Yields) {
            let text = format!(
                "node {from} lets node {to} go first: both ask at once, and node {to} has {why}"
            );
            self.tell(at_us, from, text);
        }
    }

    fn on_pre_vote_refused(&mut self, Delivery { from, to, at_us }: Delivery) {
        let Some(attempt) = self.attempts.get_mut(&to) else { return };
        if attempt.term.is_some() || !attempt.remarks.insert(Remark::PreVoteRefused) {
            return;
        }
        let (round, last) = (attempt.round, attempt.last);
        // A portrait may lag behind the voter's own requests.
        let own_attempt = self.attempts.get(&from);
        let candidacy = own_attempt.and_then(|it| it.term).filter(|term| *term >= round);
        let why = match self.states.get(&from) {
            _ if let Some(term) = candidacy => format!(": it is in term {term} already"),
            Some(voter) if voter.is(RoleName::Leader) => ": it is the leader itself".to_owned(),
            Some(voter) if voter.last() > last => NEWER_LOG.to_owned(),
            Some(State { outline: Outline { term, .. }, .. }) if *term >= round => {
                format!(": it is in term {term} already")
            }
            Some(State { outline: Outline { leader: Some(leader), .. }, .. })
                if own_attempt.is_none() =>
            {
                format!(": it has heard from node {leader} too recently")
            }
            Some(_) | None => String::new(),
        };
        self.tell(at_us, from, format!("node {from} would not vote for node {to}{why}"));
    }

    fn on_vote(&mut self, Delivery { from, at_us, .. }: Delivery, term: u64) {
        let attempt = self.attempts.entry(from).or_default();
        attempt.at_us = attempt.at_us.max(at_us);
        if attempt.term >= Some(term) {
            return;
        }
        attempt.term = Some(term);
        attempt.remarks.clear();
        let why = match self.handover {
            Some((by, to, _)) if to == from => format!(", at the request of node {by}"),
            Some(_) | None => String::new(),
        };
        self.tell(at_us, from, format!("node {from} becomes a candidate in term {term}{why}"));
    }

    fn on_vote_granted(&mut self, Delivery { from, to, at_us }: Delivery, term: u64) {
        // Only a node's latest candidacy can still succeed.
        self.votes.retain(|(candidate, of), _| *candidate != to || *of >= term);
        let (votes, last) = self.votes.entry((to, term)).or_default();
        *last = at_us.max(*last);
        if !votes.contains(&from) {
            votes.push(from);
        }
    }

    fn on_vote_refused(&mut self, Delivery { from, to, at_us }: Delivery, term: u64) {
        let attempt = self.attempts.get_mut(&to).filter(|attempt| attempt.term == Some(term));
        if !attempt.is_some_and(|attempt| attempt.remarks.insert(Remark::VoteRefused(from))) {
            return;
        }
        let candidate = self.states.get(&to).map(State::last);
        let why = self.states.get(&from).map_or_default(|voter| match voter.outline {
            Outline { term: own, .. } if own > term => format!(": it is in term {own} already"),
            Outline { term: own, vote: Some(vote), .. } if own == term && vote == from.0 => {
                ": it has voted for itself".to_owned()
            }
            Outline { term: own, vote: Some(vote), .. } if own == term => {
                format!(": it has voted for node {vote}")
            }
            _ if candidate.is_some_and(|last| voter.last() > last) => NEWER_LOG.to_owned(),
            _ => String::new(),
        });
        let text = format!("node {from} refuses to vote for node {to} in term {term}{why}");
        self.tell(at_us, from, text);
    }

    fn on_leader(&mut self, Delivery { from: leader, at_us, .. }: Delivery, term: u64) {
        let is_first = self.leader.replace((leader, term)).is_none();
        // A past election keeps its original time.
        let (mut votes, at_us) = self.votes.remove(&(leader, term)).unwrap_or((Vec::new(), at_us));
        votes.sort_unstable();
        let why = match votes.as_slice() {
            [] if is_first => "; this page did not see the election".to_owned(),
            [] => String::new(),
            [one] => format!(": node {one} voted for it, and it voted for itself"),
            [others @ .., last] => {
                let others: Vec<String> = others.iter().map(NodeId::to_string).collect();
                let others = others.join(", ");
                format!(": nodes {others} and {last} voted for it, and it voted for itself")
            }
        };
        self.tell(at_us, leader, format!("node {leader} leads in term {term}{why}"));
        self.heard.remove(&leader);
        self.attempts.retain(|id, _| *id != leader && self.states.contains_key(id));
        self.votes.retain(|(_, of), _| *of > term);
        self.handover = None;
    }

    fn tell(&mut self, at_us: u64, node: NodeId, text: String) {
        self.pending.push(Story { at_us, node: Some(node.0), text });
    }
}

impl State {
    fn is(&self, role: RoleName) -> bool {
        self.outline.role == role.to_string()
    }

    fn is_trying(&self) -> bool {
        self.is(RoleName::PreCandidate) || self.is(RoleName::Candidate)
    }

    /// Ordered as in section 5.4.1.
    const fn last(&self) -> (u64, u64) {
        (self.outline.last_term, self.outline.last)
    }
}

const NEWER_LOG: &str = ": its own log is newer";
/// A node that has sent no request for this long has given up.
const ATTEMPT_GAP_US: u64 = 5_000_000;
/// Less than an election timeout, so the node cannot have followed a leader and lost it since it asked.
const SIMULTANEOUS_US: u64 = 100_000;

#[cfg(test)]
mod tests;
