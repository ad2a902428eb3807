use std::net::SocketAddr;

use super::*;

/// Nodes whose clock advances by a millisecond with each observation.
#[derive(Default)]
struct Nodes {
    elections: Elections,
    now_us: u64,
}

impl Nodes {
    /// Both ends of a message.
    fn pass(&mut self, from: u32, to: u32, message: &Observation) {
        self.on_datagram(from, to, &Observation { is_sent: true, ..message.clone() });
        self.on_datagram(to, from, message);
    }

    fn on_datagram(&mut self, own: u32, other: u32, message: &Observation) {
        self.now_us += 1000;
        let observation = Observation { at_us: self.now_us, ..message.clone() };
        self.elections.on_datagram(NodeId(own), NodeId(other), &observation);
    }

    /// A new state, with a new timeout.
    fn enter(&mut self, id: u32, role: RoleName, outline: Outline) {
        self.now_us += 1000;
        let timer = Some(Timer { left_us: self.now_us, timeout_us: self.now_us });
        let outline = Outline { role: role.to_string(), ..outline };
        self.elections.on_state(NodeId(id), State { at_us: self.now_us, outline, timer });
    }

    fn texts(&mut self) -> Vec<String> {
        self.elections.take().into_iter().map(|story| story.text).collect()
    }
}

/// A received message.
fn message(kind: Kind, term: u64) -> Observation {
    Observation {
        is_sent: false,
        at_us: 0,
        other: SocketAddr::from(([127, 0, 0, 1], 1)),
        hash: 0,
        kind,
        term: Some(term),
        granted: None,
        pre_vote: None,
        text: String::new(),
    }
}

fn pre_vote(round: u64) -> Observation {
    let pre_vote = Some(PreVote::Request { round, last: (3, 9) });
    Observation { term: None, pre_vote, ..message(Kind::PreVote, 0) }
}

fn pre_vote_reply(granted: bool) -> Observation {
    let (granted, pre_vote) = (Some(granted), Some(PreVote::Reply));
    Observation { term: None, granted, pre_vote, ..message(Kind::PreVoteReply, 0) }
}

fn vote_reply(term: u64, granted: bool) -> Observation {
    Observation { granted: Some(granted), ..message(Kind::VoteReply, term) }
}

fn in_term(term: u64) -> Outline {
    Outline { term, last_term: 3, last: 9, ..Outline::default() }
}

#[test]
fn an_election_has_a_reason_a_candidate_and_voters() {
    let mut nodes = Nodes::default();
    nodes.pass(1, 2, &message(Kind::Append, 3));
    assert_eq!(nodes.texts(), ["node 1 leads in term 3; this page did not see the election"]);
    nodes.now_us += 211_000;
    for request in [pre_vote(12), pre_vote(13), message(Kind::Vote, 4)] {
        nodes.pass(2, 1, &request);
        nodes.pass(2, 3, &request);
    }
    nodes.pass(3, 2, &vote_reply(4, true));
    nodes.pass(2, 3, &message(Kind::Append, 4));
    // Messages from a former leader change nothing.
    nodes.pass(1, 3, &message(Kind::Append, 3));
    assert_eq!(
        nodes.texts(),
        [
            "node 2 has not heard from node 1 for 212 ms, so it asks whether the others would vote \
             for it",
            "node 2 becomes a candidate in term 4",
            "node 2 leads in term 4: node 3 voted for it, and it voted for itself",
        ]
    );
    assert!(nodes.elections.attempts.is_empty() && nodes.elections.votes.is_empty());
}

#[test]
fn a_refused_pre_vote_has_its_reason() {
    for (role, voter, why) in [
        (RoleName::Leader, in_term(3), "it is the leader itself"),
        (RoleName::Follower, Outline { last: 10, ..in_term(3) }, "its own log is newer"),
        (RoleName::Follower, in_term(4), "it is in term 4 already"),
        (
            RoleName::Follower,
            Outline { leader: Some(1), ..in_term(3) },
            "it has heard from node 1 too recently",
        ),
    ] {
        let mut nodes = Nodes::default();
        nodes.enter(3, role, voter);
        for _ in 0..2 {
            nodes.pass(2, 3, &pre_vote(4));
            nodes.pass(3, 2, &pre_vote_reply(false));
        }
        assert_eq!(nodes.texts()[1..], [format!("node 3 would not vote for node 2: {why}")]);
    }
}

#[test]
fn a_voters_own_requests_count_for_more_than_a_portrait_that_lags() {
    for (request, why) in [(message(Kind::Vote, 4), ": it is in term 4 already"), (pre_vote(4), "")]
    {
        // The page of the voter, and that of the node that it refuses.
        for (own, other) in [(2, 3), (3, 2)] {
            let mut nodes = Nodes::default();
            nodes.enter(own, RoleName::Follower, Outline { leader: Some(1), ..in_term(3) });
            for (from, observation) in
                [(2, request.clone()), (3, pre_vote(4)), (2, pre_vote_reply(false))]
            {
                nodes.on_datagram(own, other, &Observation { is_sent: from == own, ..observation });
            }
            assert_eq!(nodes.texts()[2], format!("node 2 would not vote for node 3{why}"));
        }
    }
}

#[test]
fn a_node_without_a_majority_says_so_once_and_gives_up_for_a_leader() {
    let mut nodes = Nodes::default();
    for _ in 0..4 {
        nodes.enter(2, RoleName::PreCandidate, in_term(3));
        nodes.pass(2, 3, &pre_vote(4));
    }
    nodes.enter(2, RoleName::Follower, Outline { leader: Some(1), ..in_term(3) });
    assert_eq!(
        nodes.texts()[1..],
        [
            "node 2 finds no majority that would vote for it, so it keeps its term and asks again",
            "node 2 gives up its attempt: it hears from node 1, the leader of term 3",
        ]
    );
}

#[test]
fn the_first_to_time_out_may_let_another_go_first() {
    let mut nodes = Nodes::default();
    nodes.enter(3, RoleName::PreCandidate, in_term(3));
    nodes.pass(3, 2, &pre_vote(4));
    nodes.pass(2, 3, &pre_vote(4));
    nodes.texts();
    nodes.pass(2, 3, &pre_vote_reply(true));
    nodes.pass(3, 2, &pre_vote_reply(true));
    nodes.enter(3, RoleName::PreCandidate, in_term(3));
    nodes.pass(3, 2, &pre_vote(5));
    nodes.pass(2, 3, &message(Kind::Vote, 4));
    nodes.enter(3, RoleName::Follower, Outline { vote: Some(2), ..in_term(4) });
    assert_eq!(
        nodes.texts(),
        [
            "node 3 lets node 2 go first: both ask at once, and node 2 has an equal log and the \
             lower id",
            "node 2 becomes a candidate in term 4",
            "node 3 gives up its attempt: it votes for node 2, a candidate in term 4",
        ]
    );
}

#[test]
fn without_a_portrait_only_a_node_that_has_just_asked_lets_another_go_first() {
    for (pause_us, yields) in [(0, true), (700_000, false), (7_000_000, false)] {
        let mut nodes = Nodes::default();
        nodes.pass(3, 2, &pre_vote(4));
        nodes.now_us += pause_us;
        nodes.pass(2, 3, &pre_vote(4));
        nodes.pass(3, 2, &pre_vote_reply(true));
        let texts = nodes.texts();
        assert_eq!(texts.iter().any(|text| text.contains("go first")), yields, "{texts:?}");
    }
}

#[test]
fn an_attempt_ends_in_silence_unless_a_portrait_shows_that_it_goes_on() {
    for (is_portrayed, attempts) in [(false, 2), (true, 1)] {
        let mut nodes = Nodes::default();
        if is_portrayed {
            nodes.enter(2, RoleName::PreCandidate, in_term(3));
        }
        nodes.pass(2, 3, &pre_vote(4));
        nodes.now_us += ATTEMPT_GAP_US;
        nodes.pass(2, 3, &pre_vote(4));
        assert_eq!(nodes.texts().len(), attempts);
    }
}

#[test]
fn a_new_leader_ends_the_attempts_that_no_portrait_follows() {
    let mut nodes = Nodes::default();
    nodes.pass(3, 2, &message(Kind::Vote, 4));
    nodes.pass(2, 3, &message(Kind::Append, 4));
    nodes.texts();
    nodes.pass(3, 1, &pre_vote(5));
    let texts = nodes.texts();
    assert!(texts[0].starts_with("node 3 has not heard from node 2"), "{texts:?}");
}

#[test]
fn a_split_vote_is_told() {
    let mut nodes = Nodes::default();
    nodes.enter(3, RoleName::Candidate, Outline { vote: Some(3), ..in_term(4) });
    nodes.pass(2, 3, &message(Kind::Vote, 4));
    nodes.pass(3, 2, &vote_reply(4, false));
    nodes.pass(2, 3, &pre_vote(5));
    assert_eq!(
        nodes.texts()[1..],
        [
            "node 3 refuses to vote for node 2 in term 4: it has voted for itself",
            "node 2 wins no majority in term 4 in time, so it starts over",
        ]
    );
}

#[test]
fn requests_that_arrive_after_their_election_do_not_repeat_it() {
    let mut nodes = Nodes::default();
    nodes.pass(2, 3, &message(Kind::Append, 4));
    nodes.texts();
    nodes.on_datagram(1, 2, &pre_vote(13));
    // Node 5 does not report.
    for request in [pre_vote(4), message(Kind::Vote, 4)] {
        nodes.on_datagram(1, 5, &request);
    }
    assert_eq!(nodes.texts(), [""; 0]);
    nodes.pass(1, 2, &pre_vote(4));
    assert_eq!(nodes.texts().len(), 1, "a node that is behind still times out");
}

#[test]
fn a_handover_is_the_reason_of_an_election() {
    let mut nodes = Nodes::default();
    nodes.pass(1, 2, &message(Kind::TimeoutNow, 3));
    nodes.pass(2, 1, &message(Kind::Vote, 4));
    assert_eq!(
        nodes.texts(),
        [
            "node 1 hands leadership over to node 2",
            "node 2 becomes a candidate in term 4, at the request of node 1",
        ]
    );
}
