//! Thins a picture: omits heartbeats, answers that change nothing, and repeats without effect.

use std::collections::BTreeMap;

use crate::network::Address;
use crate::script::Loudness;
use crate::script::film::{Fate, Film, Letter, Moment, Step, loudness};

/// The parts of a film that are drawn.
pub struct Shown {
    /// Whether each moment is drawn.
    pub moments: Vec<bool>,
    /// Whether each datagram is drawn.
    pub letters: Vec<bool>,
}

impl Shown {
    /// Selects what is informative. Commands that act on single datagrams are shown in full.
    #[must_use]
    pub fn of(film: &Film) -> Self {
        let loudness = loudness(&film.moments);
        let mut letters: Vec<bool> = vec![true; film.letters.len()];
        let mut sent: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (number, letter) in film.letters.iter().enumerate() {
            sent.entry(letter.sent).or_default().push(number);
        }
        let repeated = repeated(film);
        // Go backwards, since a datagram's consequences are sent after it.
        for (number, letter) in film.letters.iter().enumerate().rev() {
            let is_routine = is_small_talk(film, letter) || repeated[number];
            let is_news = match &letter.fate {
                _ if letter.is_detail => false,
                _ if loudness[letter.sent] == Loudness::Loud => true,
                Fate::Flying if loudness[letter.sent] == Loudness::Quiet => false,
                Fate::Lost(_) if letter.kind == "heartbeat" => !repeated[number],
                Fate::Lost(_) | Fate::Flying => !is_routine,
                Fate::Taken(moment) => {
                    let mut answers = sent.get(moment).into_iter().flatten();
                    !is_routine
                        || loudness[*moment] == Loudness::Loud
                        || step(film, *moment).is_some_and(|step| !step.changes.is_empty())
                        || answers.any(|answer| letters[*answer])
                }
            };
            letters[number] = is_news;
        }
        let moments = film.moments.iter().enumerate().map(|(place, moment)| match moment {
            Moment::Step(step) => {
                let mut sent = sent.get(&place).into_iter().flatten();
                !step.changes.is_empty()
                    || step.takes.iter().any(|letter| letters[*letter])
                    || sent.any(|letter| letters[*letter])
            }
            Moment::Remark(_) | Moment::Walls(_) => true,
            Moment::Command(order) => !is_question(&order.text),
        });
        Self { moments: moments.collect(), letters }
    }
}

fn step(film: &Film, moment: usize) -> Option<&Step> {
    match film.moments.get(moment)? {
        Moment::Step(step) => Some(step),
        Moment::Remark(_) | Moment::Command(_) | Moment::Walls(_) => None,
    }
}

/// Whether this is routine traffic: heartbeats, their replies, and blank nodes' inquiries.
fn is_small_talk(film: &Film, letter: &Letter) -> bool {
    match letter.kind {
        "heartbeat" | "hello" | "hello-reply" | "level" | "ask" => true,
        "append-reply" => {
            let asked = step(film, letter.sent).and_then(|step| step.takes.first());
            asked.is_some_and(|asked| film.letters[*asked].kind == "heartbeat")
        }
        _ => false,
    }
}

/// Flags each datagram that repeats an earlier one on the same link with the same fate, while no
/// node involved has changed.
fn repeated(film: &Film) -> Vec<bool> {
    let mut changed: BTreeMap<Address, Vec<usize>> = BTreeMap::new();
    for (place, moment) in film.moments.iter().enumerate() {
        if let Moment::Step(step) = moment
            && !step.changes.is_empty()
        {
            changed.entry(step.end).or_default().push(place);
        }
    }
    let last_change = |end: Address, before: usize| {
        let changes = changed.get(&end)?;
        changes[..changes.partition_point(|place| *place <= before)].last().copied()
    };
    let mut said = BTreeMap::new();
    let repeated = film.letters.iter().map(|letter| {
        let is_lost = matches!(letter.fate, Fate::Lost(_));
        let key = (letter.from, letter.to, letter.kind, letter.text.as_str(), is_lost);
        let before: Option<usize> = said.insert(key, letter.sent);
        let is_as_before = |end, before| last_change(end, letter.sent) < Some(before);
        before.is_some_and(|before| {
            is_as_before(letter.from, before) && (is_lost || is_as_before(letter.to, before))
        })
    });
    repeated.collect()
}

/// Whether a command only inspects state, so there is nothing to draw.
fn is_question(command: &str) -> bool {
    let name = command.split(' ').find(|word| !matches!(*word, "quiet" | "loud"));
    matches!(name, Some("expect" | "status" | "log" | "members" | "progress" | "counters" | "wire"))
}
