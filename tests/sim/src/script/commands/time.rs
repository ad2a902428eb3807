//! Script commands that advance time, for one node or for all.

use coracle::{RoleName, Ticks};

use super::Command;
use crate::clock::TRUE_RATE;
use crate::network::Address;
use crate::queue::Micros;
use crate::script::condition::{check, nodes};
use crate::script::film::Change;
use crate::script::words::Words;
use crate::script::world::World;
use crate::script::{Done, Loudness, Stop};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "tick",
        usage: "tick NODES TICKS",
        about: "advances only these nodes, and delivers nothing",
        loudness: Loudness::Loud,
        run: tick,
    },
    Command {
        name: "campaign",
        usage: "campaign NODE",
        about: "advances only this node until its election timeout, and delivers nothing",
        loudness: Loudness::Loud,
        run: campaign,
    },
    Command {
        name: "elect",
        usage: "elect NODE",
        about: "advances the others until they may vote, lets this node campaign, delivers \
                everything, and checks that it leads",
        loudness: Loudness::Events,
        run: elect,
    },
    Command {
        name: "settle",
        usage: "settle",
        about: "delivers all datagrams, and those that follow from them, without advancing time",
        loudness: Loudness::Loud,
        run: settle,
    },
    Command {
        name: "run",
        usage: "run TICKS",
        about: "advances all nodes, and delivers datagrams when they are due",
        loudness: Loudness::Events,
        run,
    },
    Command {
        name: "until",
        usage: "until [not] CONDITION [within TICKS]",
        about: "runs until the condition holds, and prints the ticks that took. The default limit \
                is 20 of the longest election timeouts",
        loudness: Loudness::Events,
        run: until,
    },
    Command {
        name: "pause",
        usage: "pause NODES",
        about: "freezes these nodes; incoming datagrams stay unread",
        loudness: Loudness::Events,
        run: |world, words| {
            let places = nodes(world, words)?;
            words.end()?;
            for place in places {
                world.hosts[place].paused_until = NEVER;
                world.film.change(Address::Node(place), world.now, Change::Pauses);
            }
            Ok(())
        },
    },
    Command {
        name: "resume",
        usage: "resume NODES",
        about: "unfreezes them: their clocks catch up, and then they read what has arrived",
        loudness: Loudness::Loud,
        run: resume,
    },
    Command {
        name: "clock",
        usage: "clock NODES NUMBER/64",
        about: "sets the rate of their clocks while all nodes run; 64/64 is exact",
        loudness: Loudness::Events,
        run: clock,
    },
];

fn tick(world: &mut World, words: &mut Words<'_>) -> Done {
    let places = nodes(world, words)?;
    let span = Ticks(words.number("ticks")?);
    words.end()?;
    places.into_iter().try_for_each(|place| world.tick(place, span))
}

fn campaign(world: &mut World, words: &mut Words<'_>) -> Done {
    let place = world.place(words.id()?)?;
    words.end()?;
    may_campaign(world, place)?;
    world.campaign(place)?;
    Ok(())
}

fn elect(world: &mut World, words: &mut Words<'_>) -> Done {
    let place = world.place(words.id()?)?;
    words.end()?;
    may_campaign(world, place)?;
    world.forget_leaders(place)?;
    world.campaign(place)?;
    world.settle()?;
    if world.leader() == Some(place) {
        return Ok(());
    }
    let role = world.peer(place)?.raft().role();
    Err(Stop::Failed(format!("{} was not elected, it is {role}", place + 1)))
}

fn may_campaign(world: &World, place: usize) -> Done {
    match world.peer(place)?.raft().role() {
        RoleName::Follower | RoleName::PreCandidate | RoleName::Candidate => Ok(()),
        role @ (RoleName::Leader | RoleName::Blank) => {
            Err(Stop::Failed(format!("{} is {role} and does not campaign", place + 1)))
        }
    }
}

fn settle(world: &mut World, words: &mut Words<'_>) -> Done {
    words.end()?;
    world.settle()
}

fn run(world: &mut World, words: &mut Words<'_>) -> Done {
    let span = Ticks(words.number("ticks")?);
    words.end()?;
    world.run(span, None)?;
    Ok(())
}

fn until(world: &mut World, words: &mut Words<'_>) -> Done {
    let written = words.rest();
    let (condition, most) = match written.split_once(" within ") {
        None => (written.as_str(), world.plan.timing.election_max.0.saturating_mul(20)),
        Some((condition, most)) => {
            let mut most_words = Words::new(most);
            let most = most_words.number("ticks")?;
            most_words.end()?;
            (condition, most)
        }
    };
    let is_so = |world: &World| Ok(check(world, &mut Words::new(condition))?.is_ok());
    let begin = world.now;
    if world.run(Ticks(most), Some(&is_so))? {
        let took = world.now.since(begin).0;
        world.say(&format!("after {took} ticks"));
        return Ok(());
    }
    let why = check(world, &mut Words::new(condition))?.err().unwrap_or_default();
    Err(Stop::Failed(format!("not within {most} ticks: {condition}; {why}")))
}

fn resume(world: &mut World, words: &mut Words<'_>) -> Done {
    let places = nodes(world, words)?;
    words.end()?;
    for place in places {
        world.hosts[place].paused_until = Micros(0);
        world.film.change(Address::Node(place), world.now, Change::GoesOn);
        if world.is_up(place) {
            world.wake(place)?;
        }
        for unread in std::mem::take(&mut world.notes[place].unread) {
            world.arrive(&unread)?;
        }
    }
    Ok(())
}

fn clock(world: &mut World, words: &mut Words<'_>) -> Done {
    let places = nodes(world, words)?;
    let rate = words.word("a rate")?;
    let number = rate.strip_suffix("/64").and_then(|number| number.parse().ok());
    let number = number.filter(|number| (1..=64 * TRUE_RATE).contains(number));
    let number = number.ok_or_else(|| Stop::Misused(format!("'{rate}' is no rate")))?;
    words.end()?;
    let now = world.now;
    places.iter().for_each(|place| world.hosts[*place].clock.set_rate(now, number));
    Ok(())
}

const NEVER: Micros = Micros(u64::MAX);
