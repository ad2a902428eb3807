//! The space-time diagram of a scenario as an SVG file: a lane for each node, and an arrow for each
//! datagram.

mod arrows;
mod lanes;
mod layout;
mod legend;
mod strips;
mod svg;
mod thin;
mod words;

use std::ops::{Range, RangeInclusive};

use arrows::{Arrow, Labels};
use layout::Layout;
use legend::Legend;
use thin::Shown;

use crate::script::film::{Fate, Film, Letter, Moment};

/// The part of a scenario that a picture shows.
#[derive(Clone, Debug)]
pub struct Frame<'a> {
    /// The scenario's file.
    pub name: &'a str,
    /// The lines whose commands are drawn.
    pub lines: RangeInclusive<usize>,
    /// The error that stopped it, if any.
    pub error: Option<&'a str>,
}

/// Draws a scenario that was played.
#[must_use]
pub fn draw(film: &Film, frame: &Frame<'_>) -> String {
    let shown = Shown::of(film);
    let (title, rest, first) = title(film, frame.name);
    let moments = moments(film, &shown, &frame.lines, first);
    let (begin, end) =
        (moments.first().copied().unwrap_or(0), moments.last().map_or(0, |last| last + 1));
    // The legend lists the terms in the lanes, which start below it, so lay out twice.
    let draft = Layout::of(film, &shown, &moments, 0);
    let legend = Legend {
        title: &title,
        notes: notes(film, &shown, begin..end, frame, rest),
        terms: legend::terms(&lanes::looks(film, &draft, end)),
        has_walls: moments.iter().any(|moment| !walls_at(film, *moment).is_empty()),
    };
    let head = legend.draw(draft.width);
    let layout = Layout::of(film, &shown, &moments, head.bottom + 24);
    let looks = lanes::looks(film, &layout, end);

    let mut marks = Vec::new();
    for moment in &moments {
        if let (Moment::Step(step), Some(span)) = (&film.moments[*moment], layout.steps.get(moment))
            && let Some(drawn) = lanes::step_box(step, *span, &layout)
        {
            marks.push((span.top, drawn));
        }
    }
    let letters = film.letters.iter().zip(&shown.letters).filter(|(_, is_shown)| **is_shown);
    let mut labels = Labels::new();
    for (letter, _) in letters.filter(|(letter, _)| is_in(&layout, letter)) {
        let arrow = Arrow::new(letter, &layout, &looks, walls_at(film, letter.sent));
        let (y, drawn) = arrow.draw(&layout, &mut labels);
        // Boxes that it crosses are drawn over it.
        marks.push((y - HIGHEST_BOX, drawn));
    }
    // Marks are read from the top downwards.
    marks.sort_by_key(|(y, _)| *y);

    let (width, height) = (layout.width, layout.lanes_span.bottom + 8);
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" role=\"graphics-document document\">\n\
         <title>{}</title>\n<style>\n{STYLE}</style>\n{}\
         <rect class=\"paper\" width=\"{width}\" height=\"{height}\"/>\n{}",
        svg::Escaped(&title),
        lanes::PATTERNS,
        head.marks
    );
    text.push_str(&lanes::bands(&looks, &layout));
    text.push_str(&strips::walls(film, &layout, &moments));
    text.push_str(&strips::draw(film, &shown, &layout, &moments));
    marks.iter().for_each(|(_, drawn)| text.push_str(drawn));
    text + "</svg>\n"
}

/// Returns the first comment's first sentence, the rest of that comment, and the next moment.
fn title<'a>(film: &'a Film, name: &str) -> (String, &'a str, usize) {
    let Some(Moment::Remark(remark)) = film.moments.first() else {
        return (name.to_owned(), "", 0);
    };
    match remark.split_once(". ") {
        Some((title, rest)) => (title.to_owned(), rest, 1),
        None => (remark.trim_end_matches('.').to_owned(), "", 1),
    }
}

/// The moments to draw for these lines. A comment belongs to the command below it.
fn moments(film: &Film, shown: &Shown, lines: &RangeInclusive<usize>, first: usize) -> Vec<usize> {
    let mut moments = Vec::new();
    let mut is_in = false;
    let mut remark = None;
    for (place, moment) in film.moments.iter().enumerate().skip(first) {
        match moment {
            Moment::Remark(_) => remark = Some(place),
            Moment::Command(order) => {
                is_in = lines.contains(&order.line);
                moments.extend(remark.take().filter(|_| is_in));
                moments.extend((is_in && shown.moments[place]).then_some(place));
            }
            Moment::Step(_) | Moment::Walls(_) => {
                moments.extend((is_in && shown.moments[place]).then_some(place));
            }
        }
    }
    moments.extend(remark.filter(|_| is_in));
    moments
}

/// The notes below the title. `span` is the range of moments drawn.
fn notes(
    film: &Film,
    shown: &Shown,
    span: Range<usize>,
    frame: &Frame<'_>,
    rest: &str,
) -> Vec<String> {
    let sent = film.letters.iter().zip(&shown.letters);
    let here: Vec<bool> =
        sent.filter(|(letter, _)| span.contains(&letter.sent)).map(|(_, shown)| *shown).collect();
    let left_out = here.iter().filter(|is_shown| !**is_shown).count();
    let mut notes = vec![rest.to_owned()];
    notes.push(
        "Time flows downwards, not to scale. The numbers at the left are ticks of the simulator's \
         clock."
            .to_owned(),
    );
    if left_out > 0 {
        let all = here.len();
        notes.push(format!(
            "{left_out} of {all} datagrams are left out: heartbeats and answers that change \
             nothing, what repeats without effect, and the details of quiet commands."
        ));
    }
    notes.extend(frame.error.map(|error| format!("The scenario was stopped: {error}")));
    notes
}

/// Whether one of its ends is in the picture.
fn is_in(layout: &Layout, letter: &Letter) -> bool {
    let is_taken = match &letter.fate {
        Fate::Taken(moment) => layout.steps.contains_key(moment),
        Fate::Flying | Fate::Lost(_) => false,
    };
    is_taken || layout.steps.contains_key(&letter.sent)
}

/// The partition walls in effect at a moment.
fn walls_at(film: &Film, moment: usize) -> &[usize] {
    let walls = film.moments[..=moment].iter().rev().find_map(|moment| match moment {
        Moment::Walls(walls) => Some(walls.as_slice()),
        Moment::Remark(_) | Moment::Command(_) | Moment::Step(_) => None,
    });
    walls.unwrap_or_default()
}

/// The usual maximum height of a node's box.
const HIGHEST_BOX: i32 = 52;
const STYLE: &str = include_str!("picture/style.css");
