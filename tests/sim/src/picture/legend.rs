//! The header above the lanes: the title and the key to the symbols.

use std::collections::BTreeSet;

use coracle::{RoleName, Term};

use super::lanes::{Look, Looks, band};
use super::layout::Span;
use super::svg;

/// A picture's title, notes and key.
pub struct Legend<'a> {
    /// The title.
    pub title: &'a str,
    /// Notes below it.
    pub notes: Vec<String>,
    /// The terms that occur.
    pub terms: BTreeSet<Term>,
    /// Whether a wall occurs.
    pub has_walls: bool,
}

/// The rendered header.
pub struct Head {
    /// Its SVG markup.
    pub marks: String,
    /// Its bottom edge.
    pub bottom: i32,
}

/// The terms of a picture.
pub fn terms(looks: &Looks) -> BTreeSet<Term> {
    let looks = looks.values().flatten();
    let terms = looks.filter_map(|(_, look)| match look {
        Look::Stands(_, term) => Some(*term),
        Look::Off | Look::Plain => None,
    });
    terms.collect()
}

impl Legend<'_> {
    /// Draws the legend within `width`.
    pub fn draw(&self, width: i32) -> Head {
        let mut marks = String::new();
        let mut y = 12;
        for line in svg::wrap(self.title, svg::room(width - 24, 10)) {
            y += 21;
            marks.push_str(&svg::text("h1", 12, y, &line));
        }
        y += 4;
        for line in self.notes.iter().flat_map(|note| svg::wrap(note, svg::room(width - 24, 7))) {
            y += 16;
            marks.push_str(&svg::text("note", 12, y, &line));
        }
        let mut x = 12;
        y += 14;
        for (mark, words) in self.keys() {
            let needs = 34 + 13 * svg::length(words.chars().count()) / 2;
            if x + needs > width {
                (x, y) = (12, y + 26);
            }
            marks.push_str(&format!(
                "<g transform=\"translate({x} {y})\">{}</g>\n",
                mark.trim_end()
            ));
            marks.push_str(&svg::text("", x + 26, y + 14, &words));
            x += needs + 8;
        }
        Head { marks, bottom: y + 26 }
    }

    /// Each mark in a box of 20 by 20, with its meaning.
    fn keys(&self) -> Vec<(String, String)> {
        let sample = |look| band(10, Span { top: 0, bottom: 20 }, look);
        let first = self.terms.first().copied().unwrap_or(Term(1));
        let arrow = |kind: &str, end: &str| {
            format!("<g class=\"arrow {kind}\"><path d=\"M0 6L16 14\"/><path d=\"{end}\"/></g>")
        };
        let mut keys: Vec<(String, String)> = (self.terms.iter())
            .map(|term| (sample(Look::Stands(RoleName::Leader, *term)), format!("term {term}")))
            .collect();
        let mut key = |mark: String, words: &str| keys.push((mark, words.to_owned()));
        key(sample(Look::Stands(RoleName::Leader, first)), "leader");
        key(sample(Look::Stands(RoleName::Candidate, first)), "candidate");
        key(sample(Look::Stands(RoleName::Follower, first)), "follower");
        key(sample(Look::Off), "down or paused");
        key(arrow("", "M16 14l-7 0M16 14l-4 -6"), "datagram");
        key(arrow("lost", "M12 10l8 8m0 -8l-8 8"), "lost");
        key(arrow("flying", "M12 14a4 4 0 1 0 8 0a4 4 0 1 0 -8 0"), "still on its way");
        if self.has_walls {
            key("<path class=\"wall\" d=\"M10 0V20\"/>".to_owned(), "partition");
        }
        keys
    }
}
