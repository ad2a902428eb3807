//! What has happened to the datagrams that nodes sent to each other.

use std::fmt;
use std::ops::AddAssign;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub sent: u64,
    /// Lost at random, or to a full queue of delayed datagrams.
    pub lost: u64,
    pub duplicated: u64,
    /// Stopped by a partition or a cut link.
    pub cut: u64,
}

impl Counts {
    /// Formats the line that a node sends to its parent process.
    pub fn to_line(self) -> String {
        let Self { sent, lost, duplicated, cut } = self;
        format!("{PREFIX}{sent} {lost} {duplicated} {cut}")
    }

    /// Parses a line of a node's output, or returns `None` if it has no counts.
    pub fn from_line(line: &str) -> Option<Self> {
        let numbers = line.strip_prefix(PREFIX)?.split(' ').map(|number| number.parse().ok());
        let [sent, lost, duplicated, cut] =
            numbers.collect::<Option<Vec<u64>>>()?.try_into().ok()?;
        Some(Self { sent, lost, duplicated, cut })
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.sent += other.sent;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.cut += other.cut;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sent, lost, duplicated, cut } = self;
        write!(f, "{sent} sent, {lost} lost, {duplicated} duplicated, {cut} stopped by cuts")
    }
}

const PREFIX: &str = "counted ";
