//! The table of `status`: a row for each node, with its faults.

use coracle::{NodeId, RoleName, Status};

use super::Cluster;
use super::actions::no_member;
use super::network::list;
use crate::faults::Pace;

impl Cluster {
    /// Formats a row per node, and a line per network fault.
    pub fn table(&mut self) -> String {
        let mut rows = vec![HEADING.map(str::to_owned)];
        for position in 0..self.nodes.members().len() {
            rows.push(self.row(position));
        }
        let mut lines = align(&rows);
        lines.extend(self.network.describe_faults());
        let pace = self.nodes.pace();
        lines.extend((pace != Pace::Normal).then(|| format!("the pace is {pace}")));
        lines.join("\n")
    }

    fn row(&mut self, position: usize) -> Row {
        let node = self.nodes.members()[position];
        let (id, address) = (node.id.to_string(), node.address.to_string());
        let without_answer = |role: &str, notes: &str| {
            [&id, &address, role, "", "", "", "", "", notes].map(str::to_owned)
        };
        if self.nodes.is_removed(position) {
            return without_answer("down", &no_member(node.id));
        }
        if !self.nodes.is_running(position) {
            let ended = self.nodes.ended(position);
            let notes = ended.map_or_default(|status| format!("ended by itself ({status})"));
            return without_answer("down", &notes);
        }
        let cut = self.cut_off(node.id);
        if self.paused.contains(&node.id) {
            return without_answer("paused", &cut);
        }
        let Ok(status) = self.observer.status(position) else {
            return without_answer("does not answer", &cut);
        };
        let Status { role, term, leader, commit, applied, log_bytes, log_capacity, .. } = status;
        let mut notes = Vec::new();
        if role == RoleName::Blank {
            notes.push("blank, not joined yet");
        }
        notes.extend((!cut.is_empty()).then_some(cut.as_str()));
        let leader = leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
        let fill = 100.0 * f64::from(log_bytes) / f64::from(log_capacity.max(1));
        [
            id,
            address,
            role.to_string(),
            term.to_string(),
            leader,
            commit.to_string(),
            applied.to_string(),
            format!("{fill:.1}%"),
            notes.join("; "),
        ]
    }

    fn cut_off(&self, own: NodeId) -> String {
        let all = self.ids();
        let cut: Vec<NodeId> =
            all.into_iter().filter(|id| self.network.is_partitioned(own, *id)).collect();
        if cut.is_empty() { String::new() } else { format!("cut off from {}", list(&cut)) }
    }
}

type Row = [String; 9];

/// Pads the cells to their column's usual width, or to its longest cell.
fn align(rows: &[Row]) -> Vec<String> {
    let [id, address, role, term, leader, commit, applied, log] = std::array::from_fn(|column| {
        rows.iter().map(|row| row[column].len()).fold(USUAL_WIDTHS[column], usize::max)
    });
    let line = |row: &Row| {
        let line = format!(
            "{:>id$}  {:<address$}  {:<role$} {:>term$}  {:>leader$} {:>commit$} {:>applied$} \
             {:>log$}  {}",
            row[0], row[1], row[2], row[3], row[4], row[5], row[6], row[7], row[8]
        );
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

const HEADING: [&str; 9] =
    ["id", "address", "role", "term", "leader", "commit", "applied", "log", ""];
const USUAL_WIDTHS: [usize; 8] = [3, 15, 15, 5, 6, 9, 9, 6];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_cell_widens_its_column_in_every_row() {
        let short = ["1", "127.0.0.1:50051", "leader", "2", "1", "8", "8", "0.0%", ""];
        let long =
            ["1000", "127.0.0.1:9", "follower", "123456", "1", "9876543210", "8", "0.0%", ""];
        assert_eq!(
            align(&[HEADING, short, long].map(|row| row.map(str::to_owned))),
            [
                "  id  address          role              term  leader     commit   applied    log",
                "   1  127.0.0.1:50051  leader               2       1          8         8   0.0%",
                "1000  127.0.0.1:9      follower        123456       1 9876543210         8   0.0%",
            ]
        );
    }
}
