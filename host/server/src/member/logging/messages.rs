//! Logs the messages between members, at level debug.
//!
//! A repeated message is logged again only after a while, with a count. Of a burst, only the first
//! messages of each second are logged, and the rest are counted.

use coracle::internal::message::{Message, VoteRequest};
use coracle::internal::wire::decode;
use coracle::{NodeId, RoleName, StateMachine, Ticks};
use log::debug;

use super::repeated::Repeated;
use crate::datagram::filter::Way;
use crate::datagram::seal::FastChecksum;
use crate::platform::HostNode;
use crate::words::{self, Kind};

/// The messages logged so far.
#[derive(Default)]
pub struct Messages {
    topics: Vec<Topic>,
    /// The last vote or pre-vote request of each peer.
    asked: Vec<(NodeId, VoteRequest)>,
}

impl Messages {
    /// Logs a datagram to or from another member.
    pub fn log<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        (way, other): (Way, NodeId),
        datagram: &[u8],
        now: Ticks,
    ) {
        let Ok((_, message)) = decode(datagram, &FastChecksum) else { return };
        if let Message::Vote(request) | Message::PreVote(request) = &message
            && way == Way::In
        {
            self.asked.retain(|(id, _)| *id != other);
            self.asked.push((other, *request));
        }
        let asked = self.asked.iter().find(|(id, _)| *id == other).map(|(_, request)| request);
        let topic = topic(&mut self.topics, (way, other, Kind::of(&message)));
        let line = topic.line(now, || {
            let why = asked.filter(|_| way == Way::Out).and_then(|it| refusal(node, it, &message));
            words::text(&message) + &why.unwrap_or_default()
        });
        if let Some(line) = line {
            debug!("Node {} {}: {line}", node.raft().member().id, direction(way, other));
        }
    }

    /// Logs the number of omitted messages once their second is over.
    pub fn update(&mut self, own: NodeId, now: Ticks) {
        for topic in &mut self.topics {
            if let Some((count, span)) = topic.omitted(now) {
                let (way, other, kind) = topic.subject;
                let (direction, kind) = (direction(way, other), kind.name());
                debug!("Node {own} {direction}: {count} more of kind {kind} in {span:.1} s");
            }
        }
    }
}

fn direction(way: Way, other: NodeId) -> String {
    match way {
        Way::In => format!("received from Node {other}"),
        Way::Out => format!("sent to Node {other}"),
    }
}

type Subject = (Way, NodeId, Kind);

fn topic(topics: &mut Vec<Topic>, subject: Subject) -> &mut Topic {
    let place = topics.iter().position(|topic| topic.subject == subject);
    let place = place.unwrap_or_else(|| {
        topics.push(Topic::new(subject));
        topics.len() - 1
    });
    &mut topics[place]
}

/// The reason that the node refuses this vote, which the reply does not carry.
fn refusal<M: StateMachine>(
    node: &HostNode<M>,
    request: &VoteRequest,
    answer: &Message<'_>,
) -> Option<String> {
    let raft = node.raft();
    let (Message::VoteReply(reply) | Message::PreVoteReply(reply)) = answer else { return None };
    if reply.granted || reply.asked != request.term || reply.term > reply.asked {
        return None;
    }
    let (own, last) = (raft.member().id, raft.last());
    let vote = raft.hard_state().vote.map(|vote| vote.id);
    let leader = raft.leader();
    Some(if request.last < last {
        format!(", since its own log is newer: it ends with {}@{}", last.index, last.term)
    } else if raft.role() == RoleName::Leader {
        ", since it leads itself".to_owned()
    } else if let Some(leader) = leader {
        format!(", since it hears its leader, node {leader}")
    } else if reply.term == reply.asked
        && matches!(answer, Message::VoteReply(_))
        && let Some(vote) = vote
    {
        let voted_for = if vote == own { "itself".to_owned() } else { format!("node {vote}") };
        format!(", since it has voted for {voted_for}")
    } else if reply.term == reply.asked {
        format!(", since the term is {} already", reply.term)
    } else {
        ", since it has heard a leader a moment ago".to_owned()
    })
}

/// Messages of one kind, in one direction between two nodes.
struct Topic {
    subject: Subject,
    repeated: Repeated,
    /// When the current second began, and how many lines it had.
    began: Ticks,
    lines: u32,
    /// The number of messages skipped since then, without being formatted.
    skipped: u32,
}

impl Topic {
    fn new(subject: Subject) -> Self {
        Self { subject, repeated: Repeated::default(), began: Ticks(0), lines: 0, skipped: 0 }
    }

    /// The line to log for another message, if any.
    fn line(&mut self, now: Ticks, text: impl FnOnce() -> String) -> Option<String> {
        if now.since(self.began) >= SECOND && self.skipped == 0 {
            (self.began, self.lines) = (now, 0);
        }
        if self.lines >= MAX_LINES {
            self.skipped = self.skipped.saturating_add(1);
            return None;
        }
        let line = self.repeated.line(text(), now)?;
        self.lines += 1;
        Some(line)
    }

    /// The number of omitted messages and the seconds that they span, once that is due.
    fn omitted(&mut self, now: Ticks) -> Option<(u32, f64)> {
        let span = now.since(self.began);
        if self.skipped == 0 || span < SECOND {
            return None;
        }
        (self.began, self.lines) = (now, 0);
        let seconds = std::time::Duration::from_micros(span.0).as_secs_f64();
        Some((std::mem::take(&mut self.skipped), seconds))
    }
}

const SECOND: Ticks = Ticks(1_000_000);
/// The limit per second, kind and peer.
const MAX_LINES: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_node_tells_some_messages_and_counts_the_others() {
        let mut topic = Topic::new((Way::Out, NodeId(2), Kind::Append));
        let (mut logged, mut omitted) = (0, 0);
        // A different message arrives each millisecond.
        for at in 0..3000 {
            let now = Ticks(at * 1000);
            omitted += topic.omitted(now).map_or(0, |(count, _)| count);
            logged += u32::from(topic.line(now, || at.to_string()).is_some());
        }
        omitted += topic.omitted(Ticks(3_000_000)).map_or(0, |(count, _)| count);
        assert_eq!((logged, logged + omitted), (3 * MAX_LINES, 3000));
        assert_eq!(topic.omitted(Ticks(9_000_000)), None, "once");
    }
}
