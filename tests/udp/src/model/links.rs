//! How long a cluster with a host's default timing takes on slow links: to form, to replace a killed
//! leader, and to replace the lost node by a blank one.

use coracle::internal::RaftInternals;
use coracle::{Part, RoleName};

use super::{Arrival, COMMAND_BYTES, Event, Member, Model, NODES, Plan, TIMING, WAY, member};

/// The properties of the links between nodes.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    /// The one-way delay, in milliseconds.
    pub way_ms: u64,
    /// Whether each datagram's delay varies between 0.5 and 1.5 times that.
    pub varies: bool,
    /// Of a thousand datagrams, how many are lost.
    pub lost: u32,
}

/// How long each step took, in milliseconds; none if it was not done within [`LIMIT_MS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spans {
    /// From the start of three blank nodes to their first leader.
    pub formation: Option<u64>,
    /// From the death of the leader to the next one.
    pub election: Option<u64>,
    /// From the death of the leader to the first command that the next one has committed.
    pub command: Option<u64>,
    /// From the start of the blank replacement until it is a voter.
    pub vote: Option<u64>,
}

impl Link {
    /// The deadline for a leader, in milliseconds: ten round trips or ten maximum election
    /// timeouts, whichever is longer.
    #[must_use]
    pub fn promise_ms(&self) -> u64 {
        (20 * self.way_ms).max(10 * TIMING.election_max.0 / 1000)
    }
}

/// Forms a cluster, kills its leader and replaces it, while commands keep coming.
///
/// # Panics
/// When the core breaks a promise.
#[must_use]
pub fn run(link: Link, seed: u64) -> Spans {
    let (mut model, mut spans, dead) = elect(link, seed);
    let Some(dead) = dead else { return spans };
    let is_served = |model: &Model| {
        model.leader().is_some_and(|leader| has_committed_a_command(&model.members[leader]))
    };
    let Some(served) = model.until(is_served) else { return spans };
    spans.command = spans.election.map(|elected| elected + served);

    model.start_blank(dead, seed * 10 + NODES as u64);
    let blank = model.members[dead].member();
    spans.vote = model.until(|model| {
        let Some(leader) = model.leader() else { return false };
        let members = model.members[leader].applied_configuration();
        members.find(blank).is_some_and(|member| member.part == Part::Voter)
    });
    spans
}

/// Forms a cluster and kills its leader. Returns the killed member if a successor was elected.
fn elect(link: Link, seed: u64) -> (Model, Spans, Option<usize>) {
    let mut model = Model::new(&Plan { seed, lost: link.lost, inflight: 1, span: 0 }, TIMING);
    let way = (link.way_ms * 1000).max(WAY);
    model.way = if link.varies { (way / 2, way * 3 / 2) } else { (way, way) };
    model.keeps_log = true;

    let formation = model.until(|model| model.leader().is_some());
    let mut spans = Spans { formation, ..Spans::default() };
    // Before that a majority may not know the members yet.
    let is_settled = model.until(|model| model.members.iter().all(has_committed_a_command));
    let (Some(_), Some(dead)) = (is_settled, model.leader()) else { return (model, spans, None) };
    model.up[dead] = false;
    spans.election = model.until(|model| model.leader().is_some());
    let dead = spans.election.map(|_| dead);
    (model, spans, dead)
}

/// Whether the last entry that it knows to be committed is a command of its term.
fn has_committed_a_command(member: &Member) -> bool {
    member.role() != RoleName::Blank
        && member.entry(member.commit()).is_some_and(|entry| {
            entry.id.term == member.term() && entry.data.len() == COMMAND_BYTES
        })
}

impl Model {
    /// Advances time until the condition holds, and returns the milliseconds taken.
    fn until(&mut self, is_so: impl Fn(&Self) -> bool) -> Option<u64> {
        let start = self.now;
        for passed in 0..=LIMIT_MS {
            if is_so(self) {
                return Some(passed);
            }
            if passed % COMMAND_EVERY_MS == 0
                && let Some(leader) = self.leader()
            {
                let command = Arrival::Command(self.now);
                self.schedule(self.now + WAY, Event::Arrives(leader, command));
            }
            self.run_until(start + (passed + 1) * 1000);
        }
        None
    }

    fn start_blank(&mut self, place: usize, seed: u64) {
        self.members[place] = member(place, seed, self.timing);
        self.up[place] = true;
        self.inboxes[place].clear();
        (self.clocks[place], self.busy[place]) = (self.now, self.now);
        self.timers[place] += 1;
        self.schedule(self.now, Event::Timer(place, self.timers[place]));
    }
}

/// How long each step may take.
pub const LIMIT_MS: u64 = 120_000;
const COMMAND_EVERY_MS: u64 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_there_in_time_on_slow_links() {
        for way_ms in [0, 35, 250, 500] {
            for (varies, lost) in [(false, 0), (true, 200)] {
                let link = Link { way_ms, varies, lost };
                for seed in 1..=3 {
                    let (_, spans, _) = elect(link, seed);
                    for span in [spans.formation, spans.election] {
                        let is_in_time = span.is_some_and(|span| span <= link.promise_ms());
                        assert!(is_in_time, "{link:?}, seed {seed}: {spans:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_blank_node_gets_its_vote_on_a_slow_link() {
        let spans = run(Link { way_ms: 100, varies: false, lost: 0 }, 1);
        assert!(spans.command.is_some() && spans.vote.is_some(), "{spans:?}");
    }
}
