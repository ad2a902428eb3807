//! Elements that span the picture: comments, commands, lane names, the clock and partitions.

use std::collections::BTreeMap;

use super::layout::{LANE, LINE, Layout, STRIP};
use super::thin::Shown;
use super::{svg, walls_at, words};
use crate::network::Address;
use crate::script::film::{Film, Moment};

/// Draws everything but the partitions.
pub fn draw(film: &Film, shown: &Shown, layout: &Layout, moments: &[usize]) -> String {
    let left_out = left_out(film, shown);
    let mut marks = String::new();
    for y in &layout.heads {
        marks.push_str(&svg::text("clock", CLOCK, *y, "clock"));
        for lane in &layout.lanes {
            marks.push_str(&svg::paper(layout.x(*lane) - 32, *y - 14, 64));
            marks.push_str(&svg::text("lane", layout.x(*lane), *y, &words::end(*lane)));
        }
    }
    // The last time printed, and its height.
    let mut clock = (None, 0);
    for moment in moments {
        match &film.moments[*moment] {
            Moment::Remark(text) => {
                let top = layout.strips.get(moment).copied().unwrap_or(0);
                let lines = svg::wrap(text, layout.letters_wide());
                for (number, line) in (0..).zip(&lines) {
                    let width = 15 * svg::length(line.chars().count()) / 2;
                    marks.push_str(&svg::paper(8, top + LINE * number, width + 8));
                    marks.push_str(&svg::text("", 12, top + 12 + LINE * number, line));
                }
            }
            Moment::Command(order) => {
                let top = layout.strips.get(moment).copied().unwrap_or(0);
                let width = layout.width;
                marks.push_str(&format!(
                    "<rect class=\"strip\" y=\"{top}\" width=\"{width}\" height=\"{STRIP}\"/>\n"
                ));
                let text = svg::shorten(&order.text, svg::room(width - 110, 8));
                marks.push_str(&svg::text("order", 12, top + 13, &text));
                if let Some(count) = left_out.get(moment) {
                    let note = format!("{count} left out");
                    marks.push_str(&svg::text("small right", width - 12, top + 13, &note));
                }
            }
            Moment::Step(step) => {
                let Some(span) = layout.steps.get(moment) else { continue };
                if clock.0 != Some(step.at) && (span.top >= clock.1 + 13) {
                    clock = (Some(step.at), span.top);
                    let ticks = step.at.0.to_string();
                    marks.push_str(&svg::text("clock", CLOCK, span.top + 4, &ticks));
                }
            }
            Moment::Walls(_) => {}
        }
    }
    marks
}

/// How many datagrams of each command are left out.
fn left_out(film: &Film, shown: &Shown) -> BTreeMap<usize, usize> {
    let mut command = 0;
    let commands = film.moments.iter().enumerate().map(|(place, moment)| {
        if matches!(moment, Moment::Command(_)) {
            command = place;
        }
        command
    });
    let commands: Vec<usize> = commands.collect();
    let mut counts = BTreeMap::new();
    for (letter, _) in film.letters.iter().zip(&shown.letters).filter(|(_, is_shown)| !**is_shown) {
        *counts.entry(commands[letter.sent]).or_default() += 1;
    }
    counts
}

/// Partitions, each from its beginning to its end.
pub fn walls(film: &Film, layout: &Layout, moments: &[usize]) -> String {
    let first = moments.first().map_or(&[][..], |first| walls_at(film, *first));
    let mut changes = vec![(layout.lanes_span.top, first)];
    for moment in moments {
        if let (Moment::Walls(walls), Some(y)) = (&film.moments[*moment], layout.strips.get(moment))
        {
            changes.push((*y, walls));
        }
    }
    let ends = changes.iter().skip(1).map(|(y, _)| *y).chain([layout.lanes_span.bottom]);
    let mut marks = String::new();
    for ((top, walls), bottom) in changes.iter().zip(ends) {
        for place in *walls {
            let x = layout.x(Address::Node(*place)) + LANE / 2;
            let path = format!("<path class=\"wall\" d=\"M{x} {top}V{bottom}\"/>");
            let title = format!("partition between node {} and node {}", place + 1, place + 2);
            marks.push_str(&svg::titled("partition", &title, &path));
        }
    }
    marks
}

const CLOCK: i32 = 40;
