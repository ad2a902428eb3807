//! The recording from which a scenario is drawn: each node's and client's steps, in order, and the
//! fate of each datagram.

use std::collections::{BTreeMap, BTreeSet};

use coracle::{Index, NodeId, RoleName, Term};

use super::label::label;
use super::world::World;
use super::{Loudness, text, wire};
use crate::network::Address;
use crate::queue::Micros;

/// The recording of a scenario.
#[derive(Clone, Debug, Default)]
pub struct Film {
    /// Everything that happened, in order.
    pub moments: Vec<Moment>,
    /// Every datagram, in the order of sending.
    pub letters: Vec<Letter>,
    /// How many nodes there are.
    pub nodes: usize,
    /// The current step of each node and client.
    open: BTreeMap<Address, usize>,
}

/// A step, or a line of the scenario.
#[derive(Clone, Debug)]
pub enum Moment {
    /// The joined lines of a comment.
    Remark(String),
    /// A command.
    Command(Order),
    /// A node or a client does something.
    Step(Step),
    /// The partition changes: a wall now follows each of these node indices.
    Walls(Vec<usize>),
}

/// A command of a scenario.
#[derive(Clone, Debug)]
pub struct Order {
    /// Its line number, from 1.
    pub line: usize,
    /// As it is written.
    pub text: String,
    /// Its verbosity.
    pub loudness: Loudness,
}

/// One step of a node or client: it handles a datagram or a tick, changes state, and sends.
#[derive(Clone, Debug)]
pub struct Step {
    /// The node or client.
    pub end: Address,
    /// The time of the step.
    pub at: Micros,
    /// The datagram that it takes; several if the step sums up a command.
    pub takes: Vec<usize>,
    /// How it changes.
    pub changes: Vec<Change>,
}

/// How a node or a client changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is started.
    Starts,
    /// Its power goes.
    Crashes,
    /// It is paused.
    Pauses,
    /// It resumes.
    GoesOn,
    /// It is in this role and this term, and follows this leader.
    Stands(RoleName, Term, Option<NodeId>),
    /// Its commit index advances to this entry.
    Commits(Index),
    /// It has replaced these entries, which were not committed.
    TakesBack(String),
    /// It restores a snapshot up to this entry.
    Restores(String),
    /// A client has its answer.
    Hears(String),
}

/// A datagram.
#[derive(Clone, Debug)]
pub struct Letter {
    /// Its sender.
    pub from: Address,
    /// Its receiver.
    pub to: Address,
    /// Its kind, as patterns name it.
    pub kind: &'static str,
    /// The label beside its arrow.
    pub label: String,
    /// Its full description.
    pub text: String,
    /// The moment in which it was sent.
    pub sent: usize,
    /// Its fate.
    pub fate: Fate,
    /// Whether it was both sent and received or lost during `quiet` commands.
    pub is_detail: bool,
}

/// The fate of a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is still in flight.
    Flying,
    /// It was received at this moment.
    Taken(usize),
    /// It was lost, for this reason.
    Lost(String),
}

impl Film {
    /// Records a comment line, joining consecutive ones.
    pub fn remark(&mut self, line: &str) {
        let line = line.trim_start_matches('#').trim();
        match self.moments.last_mut() {
            Some(Moment::Remark(text)) => {
                text.push(' ');
                text.push_str(line);
            }
            _ => self.moments.push(Moment::Remark(line.to_owned())),
        }
    }

    /// Records the start of a command.
    pub fn command(&mut self, line: usize, text: &str) {
        self.open.clear();
        let order = Order { line, text: text.to_owned(), loudness: Loudness::Loud };
        self.moments.push(Moment::Command(order));
    }

    /// Records the end of the last command. `left` holds the datagrams still in flight.
    pub fn end_command(&mut self, loudness: Loudness, left: &BTreeSet<usize>, walls: Vec<usize>) {
        let order = self.moments.iter_mut().rev().find_map(|moment| match moment {
            Moment::Command(order) => Some(order),
            Moment::Remark(_) | Moment::Step(_) | Moment::Walls(_) => None,
        });
        let Some(order) = order else { return };
        order.loudness = loudness;
        let why = format!("lost by '{}'", order.text);
        let letters = self.letters.iter_mut().enumerate();
        for (_, letter) in letters.filter(|(number, _)| !left.contains(number)) {
            if letter.fate == Fate::Flying {
                letter.fate = Fate::Lost(why.clone());
            }
        }
        if loudness == Loudness::Quiet {
            self.sum_up();
        }
        let last = self.moments.iter().rev().find_map(|moment| match moment {
            Moment::Walls(walls) => Some(walls.as_slice()),
            Moment::Remark(_) | Moment::Command(_) | Moment::Step(_) => None,
        });
        if last.unwrap_or_default() != walls {
            self.moments.push(Moment::Walls(walls));
        }
    }

    /// Ends the current step of a node or client.
    pub fn end_step(&mut self, end: Address) {
        self.open.remove(&end);
    }

    /// Records a change of a node or client.
    pub fn change(&mut self, end: Address, at: Micros, change: Change) {
        let moment = self.step(end, at);
        if let Some(Moment::Step(step)) = self.moments.get_mut(moment) {
            step.changes.push(change);
        }
    }

    /// Records a sent datagram and its immediate fate.
    pub fn send(
        &mut self,
        at: Micros,
        (from, to): (Address, Address),
        bytes: &[u8],
        fate: wire::Fate,
    ) {
        let sent = self.step(from, at);
        let (kind, text) = text::datagram(bytes);
        let fate = match fate {
            wire::Fate::Flying | wire::Fate::Held => Fate::Flying,
            wire::Fate::Lost => Fate::Lost("the link is cut".to_owned()),
        };
        self.letters.push(Letter {
            from,
            to,
            kind,
            label: label(bytes),
            text,
            sent,
            fate,
            is_detail: false,
        });
    }

    /// Records a duplicate of a datagram, and returns its number.
    pub fn double(&mut self, number: usize) -> usize {
        if let Some(letter) = self.letters.get(number).cloned() {
            self.letters.push(Letter { fate: Fate::Flying, ..letter });
        }
        self.letters.len().saturating_sub(1)
    }

    /// Records the receipt of a datagram.
    pub fn take(&mut self, number: usize, at: Micros) {
        let Some(letter) = self.letters.get_mut(number) else { return };
        let end = letter.to;
        letter.fate = Fate::Taken(self.moments.len());
        self.open.insert(end, self.moments.len());
        let step = Step { end, at, takes: vec![number], changes: Vec::new() };
        self.moments.push(Moment::Step(step));
    }

    /// Records the loss of a datagram.
    pub fn lose(&mut self, number: usize, why: String) {
        if let Some(letter) = self.letters.get_mut(number) {
            letter.fate = Fate::Lost(why);
        }
    }

    /// Collapses the last command into one step per node and client.
    fn sum_up(&mut self) {
        let is_command = |moment: &Moment| matches!(moment, Moment::Command(_));
        let since = self.moments.iter().rposition(is_command).unwrap_or(0);
        let mut sums: BTreeMap<Address, Step> = BTreeMap::new();
        let mut places = BTreeMap::new();
        for (place, moment) in self.moments.iter_mut().enumerate().skip(since) {
            let Moment::Step(step) = moment else { continue };
            places.entry(step.end).or_insert(place);
            let nothing = Step { takes: Vec::new(), changes: Vec::new(), ..*step };
            let step = std::mem::replace(step, nothing);
            match sums.get_mut(&step.end) {
                None => {
                    sums.insert(step.end, step);
                }
                Some(sum) => {
                    sum.at = step.at;
                    sum.takes.extend(step.takes);
                    sum.changes.extend(step.changes);
                }
            }
        }
        let loudness = loudness(&self.moments);
        for letter in &mut self.letters {
            let is_sent_here = letter.sent >= since;
            match &mut letter.fate {
                Fate::Taken(moment) if *moment >= since => {
                    letter.is_detail = loudness[letter.sent] == Loudness::Quiet;
                    *moment = places.get(&letter.to).copied().unwrap_or(*moment);
                }
                Fate::Lost(_) => letter.is_detail |= is_sent_here,
                Fate::Flying | Fate::Taken(_) => {}
            }
            if is_sent_here {
                letter.sent = places.get(&letter.from).copied().unwrap_or(letter.sent);
            }
        }
        for (end, mut sum) in sums {
            sum.takes.retain(|letter| !self.letters[*letter].is_detail);
            let is_standing = |change: &Change| matches!(change, Change::Stands(..));
            let last = sum.changes.iter().rposition(is_standing);
            let mut place = 0..;
            sum.changes.retain(|change| place.next() == last || !is_standing(change));
            if let Some(place) = places.get(&end) {
                self.moments[*place] = Moment::Step(sum);
            }
        }
    }

    /// Returns the current step of a node or client, or starts one.
    fn step(&mut self, end: Address, at: Micros) -> usize {
        if let Some(open) = self.open.get(&end).copied()
            && let Some(Moment::Step(step)) = self.moments.get(open)
            && step.at == at
        {
            return open;
        }
        self.open.insert(end, self.moments.len());
        self.moments.push(Moment::Step(Step { end, at, takes: Vec::new(), changes: Vec::new() }));
        self.moments.len() - 1
    }
}

/// The verbosity of each moment.
pub fn loudness(moments: &[Moment]) -> Vec<Loudness> {
    let mut loudness = Loudness::Loud;
    let of = |moment: &Moment| {
        if let Moment::Command(order) = moment {
            loudness = order.loudness;
        }
        loudness
    };
    moments.iter().map(of).collect()
}

impl World {
    /// Ends a command. Datagrams that it removed from the wire count as lost.
    pub fn end_command(&mut self) {
        let unread = self.notes.iter().flat_map(|notes| &notes.unread);
        let left = self.wire.flying.iter().chain(unread).map(|it| it.number).collect();
        let walls = (1..self.hosts.len()).filter(|place| self.is_wall(*place));
        let walls = walls.map(|place| place - 1).collect();
        self.film.end_command(self.loudness, &left, walls);
    }

    /// Whether all links are cut between the nodes before `place` and the rest.
    fn is_wall(&self, place: usize) -> bool {
        let is_cut = |one, other| self.wire.is_cut(Address::Node(one), Address::Node(other));
        let mut pairs =
            (0..place).flat_map(|one| (place..self.hosts.len()).map(move |other| (one, other)));
        pairs.all(|(one, other)| is_cut(one, other) && is_cut(other, one))
    }
}
