//! Searches for a scenario that breaks an invariant: generates random ones, then removes unneeded
//! lines.

use super::commands::carry_out;
use super::world::World;
use super::{Script, Stop};
use crate::chance::Chance;
use crate::invariants::Violation;
use crate::plan::Plan;

/// Finds a scenario, with output, that breaks this invariant. It shares the failed run's number of
/// founders, leases and membership changes.
///
/// # Errors
/// Why none was found.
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

/// Removes every line that the failure does not need.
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

/// Whether the last line breaks the invariant and all earlier ones succeed.
fn breaks(lines: &[String], invariant: u8) -> bool {
    let Some((last, before)) = lines.split_last() else { return false };
    let mut world = World::default();
    let mut play = |line: &String| carry_out(&mut world, &format!("quiet {line}"));
    before.iter().all(|line| play(line).is_ok())
        && matches!(play(last), Err(Stop::Broken(violation)) if violation.invariant == invariant)
}

/// A random scenario under construction.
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

    /// Generates lines and keeps those that succeed, until one breaks an invariant.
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

/// The invariants that scenarios check.
const JUDGED: [u8; 13] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 14, 15, 21];

/// The search stops after this many failing scenarios, and shows the shortest.
const ENOUGH: usize = 10;

/// How many scenarios to generate, and their maximum number of lines.
const TRIES: u64 = 30_000;
const LINES: usize = 50;
