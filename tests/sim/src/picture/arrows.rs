//! Datagrams as arrows: from sending to receipt, to a cross if they are lost, and to a ring if they
//! are still in flight.

use std::collections::BTreeSet;

use super::lanes::{self, Looks};
use super::layout::{LANE, Layout};
use super::{svg, words};
use crate::network::Address;
use crate::script::film::{Fate, Letter};

/// A datagram as it is drawn.
pub struct Arrow<'a> {
    /// The datagram.
    pub letter: &'a Letter,
    /// The class of its colour.
    pub class: String,
    /// The lanes that had a partition wall to their right when it was sent.
    pub walls: &'a [usize],
}

/// The labels drawn so far: the moment of sending, the arrow's end, and the text.
pub type Labels<'a> = BTreeSet<(usize, i32, &'a str)>;

impl<'a> Arrow<'a> {
    /// A datagram, in the colour of its sender's term.
    pub fn new(letter: &'a Letter, layout: &Layout, looks: &Looks, walls: &'a [usize]) -> Self {
        let y = layout.steps.get(&letter.sent).map_or(layout.lanes_span.top, |step| step.bottom);
        Self { letter, class: lanes::stroke(looks, letter.from, y), walls }
    }

    /// Returns its starting height and its markup. Omits a label that is already there.
    pub fn draw(&self, layout: &Layout, labels: &mut Labels<'a>) -> (i32, String) {
        let letter = self.letter;
        let from = layout.steps.get(&letter.sent);
        let y = from.map_or(layout.lanes_span.top, |step| step.bottom);
        let (x, target) = (layout.x(letter.from), layout.x(letter.to));
        let way = (target - x).signum();
        let arrives = match &letter.fate {
            Fate::Taken(moment) => layout.steps.get(moment).map(|step| step.top),
            Fate::Flying | Fate::Lost(_) => None,
        };
        let fall = y + layout.fall(letter.from, letter.to);
        let whole = Line { from: (x, y), to: (target, arrives.unwrap_or(fall)) };
        let (kind, line, end) = match (&letter.fate, arrives) {
            (_, Some(_)) => ("arrow", whole, whole.head()),
            (Fate::Lost(_), None) => {
                let line = whole.up_to(self.stop(layout, way));
                ("arrow lost", line, cross(line.to))
            }
            (Fate::Flying | Fate::Taken(_), None) => {
                let line = whole.up_to(target - way * LANE / 5);
                ("arrow flying", line, ring(line.to))
            }
        };
        let ((x1, y1), (x2, y2)) = (line.from, line.to);
        let mut marks = format!("<path d=\"M{x1} {y1}L{x2} {y2}\"/><path d=\"{end}\"/>");
        if labels.insert((letter.sent, x2, letter.label.as_str())) {
            marks.push_str(&line.label(&letter.label, way));
        }
        let class = format!("{kind} {}", self.class);
        (y, svg::titled(&class, &words::about_letter(letter), &marks))
    }

    /// Where a lost datagram stops: at the first wall in its path, or just before its receiver.
    fn stop(&self, layout: &Layout, way: i32) -> i32 {
        let (from, to) = (layout.x(self.letter.from), layout.x(self.letter.to));
        let walls = self.walls.iter().map(|place| layout.x(Address::Node(*place)) + LANE / 2);
        let on_its_way = walls.filter(|x| (from.min(to)..from.max(to)).contains(x));
        on_its_way.min_by_key(|x| (x - from).abs()).unwrap_or(to - way * LANE / 6)
    }
}

#[derive(Clone, Copy, Debug)]
struct Line {
    from: (i32, i32),
    to: (i32, i32),
}

impl Line {
    /// The part of the line up to `x`.
    fn up_to(self, x: i32) -> Self {
        Self { to: (x, self.y(x)), ..self }
    }

    /// Its height at `x`.
    fn y(self, x: i32) -> i32 {
        let ((x1, y1), (x2, y2)) = (self.from, self.to);
        if x1 == x2 { y2 } else { y1 + (y2 - y1) * (x - x1) / (x2 - x1) }
    }

    /// Its direction as a unit vector.
    fn direction(self) -> (f64, f64) {
        let (x, y) = (self.to.0 - self.from.0, self.to.1 - self.from.1);
        let (x, y) = (f64::from(x), f64::from(y));
        let length = (x * x + y * y).sqrt().max(1.0);
        (x / length, y / length)
    }

    /// The two strokes of the arrowhead.
    fn head(self) -> String {
        let (x, y) = self.direction();
        let stroke = |side: f64| (-8.0 * x - side * y, -8.0 * y + side * x);
        let ((x1, y1), (x2, y2)) = (stroke(3.5), stroke(-3.5));
        let (x, y) = self.to;
        format!("M{x} {y}l{x1:.1} {y1:.1}M{x} {y}l{x2:.1} {y2:.1}")
    }

    /// Places a label below the line, in the last gap that it crosses, which keeps it clear of
    /// arrows to farther lanes.
    fn label(self, words: &str, way: i32) -> String {
        let room = (self.to.0 - self.from.0).abs() % LANE;
        let room = if room == 0 { LANE } else { room };
        let x = self.to.0 - way * room * 4 / 7;
        let (right, down) = self.direction();
        let (right, down) = if right < 0.0 { (-right, -down) } else { (right, down) };
        let (words, y) = (svg::shorten(words, 26), self.y(x));
        let up = -down;
        format!(
            "<text class=\"label\" y=\"11\" transform=\"matrix({right:.3} {down:.3} {up:.3} \
             {right:.3} {x} {y})\">{}</text>",
            svg::Escaped(&words)
        )
    }
}

fn cross((x, y): (i32, i32)) -> String {
    format!("M{} {}l10 10m0 -10l-10 10", x - 5, y - 5)
}

fn ring((x, y): (i32, i32)) -> String {
    format!("M{} {y}a4 4 0 1 0 8 0a4 4 0 1 0 -8 0", x - 4)
}
