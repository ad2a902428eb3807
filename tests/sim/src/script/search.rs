//! Looks for a scenario that breaks an invariant: first by chance, then without the lines that it does not need.

use super::commands::carry_out;
use super::world::World;
use super::{Script, Stop};
use crate::chance::Chance;
use crate::invariants::Violation;
use crate::plan::Plan;

/// A scenario that breaks this invariant, with what comes of each command. It has what the failed run had: as many
/// founders, a lease, changes of the members.
///
/// # Errors
/// Why there is none.
pub fn scenario(invariant: u8, plan: &Plan) -> Result<String, &'static str> {
    if !JUDGED.contains(&invariant) {
        return Err("no scenario breaks that: it is judged in whole runs only");
    }
    search(invariant, plan).ok_or("no scenario was found that breaks the same invariant")
}

fn search(invariant: u8, plan: &Plan) -> Option<String> {
    let drafts = (0..TRIES).filter_map(|number| {
        let (lines, violation) = play_random(plan, Chance::new(number, u64::from(invariant)))?;
        (violation.invariant == invariant).then(|| shorten(lines, invariant))
    });
    let lines = drafts.take(ENOUGH).min_by_key(Vec::len)?;
    let ran = Script::parse("found", &(lines.join("\n") + "\n")).ok()?.run();
    let broken = ran.error.map(|error| error.what).unwrap_or_default();
    Some(format!("{}# {broken}\n", ran.text))
}

/// Plays one random scenario. Returns its lines if it breaks an invariant.
#[must_use]
pub fn play_random(plan: &Plan, chance: Chance) -> Option<(Vec<String>, Violation)> {
    Draft::new(plan, chance).play()
}

/// Leaves out every line without which it breaks all the same.
fn shorten(mut lines: Vec<String>, invariant: u8) -> Vec<String> {
    let mut is_shorter = true;
    while is_shorter {
        is_shorter = false;
        for place in (1..lines.len()).rev() {
            let mut fewer = lines.clone();
            fewer.remove(place);
            if breaks(&fewer, invariant) {
                lines = fewer;
                is_shorter = true;
            }
        }
    }
    lines
}

/// Whether the last line breaks it, and each before it can be carried out.
fn breaks(lines: &[String], invariant: u8) -> bool {
    let Some((last, before)) = lines.split_last() else { return false };
    let mut world = World::default();
    let mut play = |line: &String| carry_out(&mut world, &format!("quiet {line}"));
    before.iter().all(|line| play(line).is_ok())
        && matches!(play(last), Err(Stop::Broken(violation)) if violation.invariant == invariant)
}

/// A scenario that is being made up.
struct Draft {
    chance: Chance,
    nodes: u64,
    head: String,
    has_changes: bool,
}

impl Draft {
    fn new(plan: &Plan, mut chance: Chance) -> Self {
        let founders = plan.founders.clamp(1, 5);
        let spare = if plan.is_operated { 2 } else { 0 };
        let mut head = format!("cluster {founders}");
        if spare > 0 {
            head.push_str(&format!(" spare {spare}"));
        }
        if plan.disk.habits.is_memory {
            head.push_str(" volatile");
        }
        if plan.lease.is_some() {
            head.push_str(" lease 63");
        }
        if chance.coin() {
            head.push_str(" log 1024 16");
        }
        let nodes = founders as u64 + spare;
        Self { chance, nodes, head, has_changes: plan.is_operated }
    }

    /// Makes up one line after the other and keeps those that can be carried out, until one breaks something.
    fn play(&mut self) -> Option<(Vec<String>, Violation)> {
        let mut world = World::default();
        let mut lines: Vec<String> = Vec::new();
        let beginning = [self.head.clone(), "form".to_owned()];
        for place in 0..LINES {
            let line = beginning.get(place).cloned().unwrap_or_else(|| self.line());
            match carry_out(&mut world, &format!("quiet {line}")) {
                Ok(()) => lines.push(line),
                Err(Stop::Misused(_) | Stop::Failed(_)) => {}
                Err(Stop::Broken(violation)) => {
                    lines.push(line);
                    return Some((lines, violation));
                }
            }
        }
        None
    }

    fn line(&mut self) -> String {
        let (node, other) = (self.node(), self.node());
        let ticks = self.chance.pick(&[1, 20, 50, 100, 200]);
        let kind = self.chance.pick(&KINDS);
        match self.chance.below(if self.has_changes { 34 } else { 30 }) {
            0..3 => format!("campaign {node}"),
            3..5 => format!("elect {node}"),
            5..8 => format!("deliver {node}->{other}"),
            8 => format!("deliver *->{node}"),
            9 => format!("deliver {node}->*"),
            10 => format!("deliver {node}->{other} {kind} 1"),
            11 => format!("drop {node}->*"),
            12 => format!("duplicate {node}->{other}"),
            13..16 => "settle".to_owned(),
            16 | 17 => format!("propose {node}"),
            18 => format!("propose {node} 6"),
            19 => format!("crash {node}"),
            20 => format!("crash {node} after {kind}"),
            21..23 => format!("restart {node}"),
            23 => format!("tick {node} {ticks}"),
            24 => format!("run {ticks}"),
            25 => format!("cut {node}->{other}"),
            26 => "heal".to_owned(),
            27 => format!("disk {node} {}", self.chance.pick(&["hold", "sync", "sync late", "go"])),
            28 => format!("read {node}"),
            29 => format!("transfer {node} {other}"),
            30 => format!("change {node} add {other}"),
            31 => format!("change {node} remove {other}"),
            32 => format!("change {node} demote {other}"),
            _ => format!("change {node} promote {other}"),
        }
    }

    fn node(&mut self) -> u64 {
        self.chance.between(1, self.nodes)
    }
}

const KINDS: [&str; 6] = ["append", "append-reply", "vote", "vote-reply", "heartbeat", "chunk"];

/// The invariants that a scenario is held against.
const JUDGED: [u8; 13] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 14, 15, 21];

/// Of as many that break it the shortest is shown.
const ENOUGH: usize = 10;

/// How many scenarios are made up, and how many lines they have at most.
const TRIES: u64 = 30_000;
const LINES: usize = 50;
