//! The commands of scripts: one table, and a handler for each.

mod ask;
mod links;
mod members;
mod power;
mod setup;
mod show;
mod time;

use super::condition::CONDITIONS;
use super::words::Words;
use super::world::World;
use super::{Done, Loudness, Stop};

/// One command.
pub struct Command {
    /// Its first word.
    pub name: &'static str,
    /// Its syntax.
    pub usage: &'static str,
    /// Its description.
    pub about: &'static str,
    /// Its default verbosity.
    loudness: Loudness,
    run: fn(&mut World, &mut Words<'_>) -> Done,
}

/// Every command, by subject.
pub const COMMANDS: &[(&str, &[Command])] = &[
    ("The cluster", setup::COMMANDS),
    ("Time", time::COMMANDS),
    ("Datagrams", links::COMMANDS),
    ("Members and leadership", members::COMMANDS),
    ("Power and disks", power::COMMANDS),
    ("Requests", ask::COMMANDS),
    ("Inspection", show::COMMANDS),
];

/// The command of this name.
#[must_use]
pub fn command(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().flat_map(|(_, commands)| *commands).find(|command| command.name == name)
}

/// The reference of all commands and conditions, as in `tests/sim/README.md`.
#[must_use]
pub fn reference() -> String {
    let mut text = String::new();
    for (subject, commands) in COMMANDS {
        let items = commands.iter().map(|it| (it.usage, it.about));
        section(&mut text, subject, items);
    }
    let conditions = CONDITIONS.iter().map(|it| (it.usage, it.about));
    section(&mut text, "Conditions", conditions);
    text
}

fn section<'a>(text: &mut String, subject: &str, items: impl Iterator<Item = (&'a str, &'a str)>) {
    text.push_str(&format!("\n### {subject}\n\n"));
    for (usage, about) in items {
        let usages: Vec<_> = if usage.contains("| NODES") {
            vec![format!("`{usage}`")]
        } else {
            usage.split(" | ").map(|one| format!("`{one}`")).collect()
        };
        wrap(text, &format!("- {}: {about}.", usages.join(", ")));
    }
}

/// Wraps an item to the width of the other pages.
fn wrap(text: &mut String, item: &str) {
    let mut length = 0;
    for word in item.split(' ') {
        if length > 0 && length + 1 + word.len() > LINE {
            text.push_str("\n ");
            length = 1;
        }
        if length > 0 {
            text.push(' ');
            length += 1;
        }
        text.push_str(word);
        length += word.len();
    }
    text.push('\n');
}

const LINE: usize = 98;

/// Carries out one line.
pub fn carry_out(world: &mut World, line: &str) -> Done {
    let mut words = Words::new(line);
    let loudness = if words.has("quiet") {
        Some(Loudness::Quiet)
    } else if words.has("loud") {
        Some(Loudness::Loud)
    } else {
        None
    };
    let name = words.word("a command")?;
    let command =
        command(name).ok_or_else(|| Stop::Misused(format!("no command is called '{name}'")))?;
    world.loudness = loudness.unwrap_or(command.loudness);
    // Only the preceding command's refusal may satisfy an `expect`.
    world.refused = world.refused.take().filter(|_| name == "expect");
    let done = (command.run)(world, &mut words);
    done.map_err(|stop| match stop {
        Stop::Misused(why) => Stop::Misused(format!("{why} (usage: {})", command.usage)),
        Stop::Failed(_) | Stop::Broken(_) => stop,
    })
}
