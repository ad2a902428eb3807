//! Formats runs as text.

use coracle::Checksum;
use coracle::internal::message::{AppendOutcome, Message};
use coracle::internal::wire;

use crate::atlas::{Atlas, Cause};
use crate::member::{is_lending, name};
use crate::world::{Action, World, ends};

/// Describes each event of a run, and its effect on the node, in one line.
pub fn run<const N: usize>(start: &World<N>, atlas: &mut Atlas, actions: &[Action]) -> Vec<String> {
    let mut world = *start;
    let mut lines = Vec::new();
    for action in actions {
        let what = event(&world, atlas, *action);
        match world.act(atlas, *action) {
            Ok(Some(next)) => {
                let changed = (0..).zip(next.members.iter().zip(world.members));
                let changed = changed.filter(|(_, (after, before))| *after != before);
                let roles = changed.map(|(node, (after, _))| {
                    let face = atlas.face(*after);
                    let (role, term) = (atlas.member_at(*after).role(), face.term);
                    let (last, commit) = (face.log.len(), face.commit);
                    format!(
                        "{} is now a {role} in term {term}, with {last} entries, {commit} committed",
                        name(node)
                    )
                });
                let roles: Vec<String> = roles.collect();
                lines.push(format!("{what}; {}", roles.join(", ")));
                world = next;
            }
            Ok(None) | Err(_) => lines.push(what),
        }
    }
    lines
}

fn event<const N: usize>(world: &World<N>, atlas: &Atlas, action: Action) -> String {
    let late = |is_late| if is_late { ", and its disk is late" } else { "" };
    match action {
        Action::Lose { way } => {
            let (from, to) = ends(way);
            format!("all that is on its way from {} to {} is lost", name(from), name(to))
        }
        Action::Arrive { way, place, again, is_late } => {
            let (from, to) = ends(way);
            let said = datagram(atlas.datagram_at(world.datagram(way, place)));
            let overtakes = if place > 0 { ", before older ones" } else { "" };
            let again = if again { ", and will again" } else { "" };
            let (from, to, late) = (name(from), name(to), late(is_late));
            format!("{from} to {to}: {said} arrives{overtakes}{again}{late}")
        }
        Action::Happen { node, cause, is_late } => {
            let what = match cause {
                Cause::Arrival(_) => "gets a datagram",
                Cause::Wait => "waits until something is due",
                Cause::Pause => "hears nothing for a while",
                Cause::Silence => "hears nobody until it stands for election",
                Cause::Propose(_) => "is asked for a command",
                Cause::Change(place) => {
                    &format!("is asked to add or remove {}", name(usize::from(place)))
                }
                Cause::Crash => "crashes, and starts again",
                Cause::Write => "has its oldest write stored",
            };
            format!("{} {what}{}", name(usize::from(node)), late(is_late))
        }
    }
}

fn datagram(bytes: &[u8]) -> String {
    if is_lending(bytes) {
        return "a question for entries, or the answer,".to_owned();
    }
    let Ok((_, message)) = wire::decode(bytes, &Checksum) else { return "noise".to_owned() };
    let answer = |granted| if granted { "yes" } else { "no" };
    match message {
        Message::PreVote(request) => format!("\"would you elect me in term {}?\"", request.term),
        Message::PreVoteReply(reply) => {
            format!("\"{}, I would\" for term {}", answer(reply.granted), reply.asked)
        }
        Message::Vote(request) => format!("\"elect me in term {}\"", request.term),
        Message::VoteReply(reply) => {
            format!("the vote \"{}\" for term {}", answer(reply.granted), reply.asked)
        }
        Message::Append(append) if append.run.is_empty() => {
            format!("a heartbeat of term {}, {} committed", append.term, append.commit)
        }
        Message::Append(append) => {
            let (behind, commit) = (append.prev.index, append.commit);
            format!("entries behind {behind} of term {}, {commit} committed", append.term)
        }
        Message::AppendReply(reply) => match reply.outcome {
            AppendOutcome::Matched(upto) | AppendOutcome::Committed { matched: upto, .. } => {
                format!("\"I have all up to {upto}\" of term {}", reply.term)
            }
            AppendOutcome::Mismatch(_) => {
                format!("\"I lack what is before\" of term {}", reply.term)
            }
            AppendOutcome::Stale => format!("\"it is term {}\"", reply.term),
        },
        other => format!("{other:?}"),
    }
}
