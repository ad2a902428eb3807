//! The text of a picture's boxes and tooltips.

use coracle::RoleName;

use crate::network::Address;
use crate::script::film::{Change, Fate, Letter, Step};

/// The lines of a step's box; empty if nothing changed.
pub fn lines(step: &Step) -> Vec<String> {
    let mut lines = Vec::new();
    for (place, change) in step.changes.iter().enumerate() {
        let is_commit = |change: &Change| matches!(change, Change::Commits(_));
        // Show only the last of several commits.
        if !is_commit(change) || !step.changes[place + 1..].iter().any(is_commit) {
            lines.push(line(change));
        }
    }
    lines
}

fn line(change: &Change) -> String {
    match change {
        Change::Starts => "starts".to_owned(),
        Change::Crashes => "crashes".to_owned(),
        Change::Pauses => "pauses".to_owned(),
        Change::GoesOn => "goes on".to_owned(),
        Change::Stands(RoleName::Blank, ..) => "blank".to_owned(),
        Change::Stands(RoleName::Follower, term, Some(leader)) => {
            format!("follows {leader}, term {term}")
        }
        Change::Stands(role, term, _) => format!("{role}, term {term}"),
        Change::Commits(index) => format!("commits {index}"),
        Change::TakesBack(runs) => format!("takes back {runs}"),
        Change::Restores(last) => format!("snapshot to {last}"),
        Change::Hears(what) => format!("hears {what}"),
    }
}

/// The name of a node or client.
pub fn end(end: Address) -> String {
    match end {
        Address::Node(place) => format!("node {}", place + 1),
        Address::Client(place) => format!("client {}", char::from(b'a' + place as u8)),
    }
}

/// A step's tooltip.
pub fn about_step(step: &Step) -> String {
    format!("{}, tick {}: {}", end(step.end), step.at.0, lines(step).join("; "))
}

/// A datagram's tooltip.
pub fn about_letter(letter: &Letter) -> String {
    let says = if letter.text.is_empty() { "" } else { ": " };
    let fate = match &letter.fate {
        Fate::Taken(_) => String::new(),
        Fate::Flying => " (still on its way)".to_owned(),
        Fate::Lost(why) => format!(" (lost: {why})"),
    };
    let (from, to) = (end(letter.from), end(letter.to));
    format!("{} from {from} to {to}{says}{}{fate}", letter.kind, letter.text)
}
