//! The part of a status about witnesses and copies.

use std::fmt;

use coracle::Status;
use serde::Serialize;

use super::diagnosis::Diagnosis;
use super::warnings::Warning;

/// Its text and JSON form.
#[derive(Clone, Copy, Serialize)]
pub struct Copies {
    /// Whether the node votes without data.
    witness: bool,
    /// How many servers hold new commands. Only a leader beside a witness knows.
    copies: Option<u8>,
    least_copies: u8,
}

impl Copies {
    pub const fn of(status: &Status) -> Self {
        Self {
            witness: status.is_witness,
            copies: status.copies,
            least_copies: status.least_copies,
        }
    }

    /// Whether the node votes without data.
    pub const fn is_witness(&self) -> bool {
        self.witness
    }

    /// Warns if new commands have one copy, or fewer than required.
    pub fn warning(&self) -> Option<Warning> {
        let copies = self.copies?;
        let (diagnosis, text) = if copies < self.least_copies {
            let least = self.least_copies;
            let text = format!(
                "the node takes no commands until another server is back: {copies} would hold them, and --copies \
                 asks for {least}"
            );
            (Diagnosis::TooFewCopies, text)
        } else if copies <= 1 {
            let text = "new commands have one copy, on this node: no other server is available, and a witness holds none";
            (Diagnosis::OneCopy, text.to_owned())
        } else {
            return None;
        };
        Some(Warning::new(diagnosis, text))
    }
}

/// One line, or nothing if the number of copies is unknown.
impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.copies {
            Some(1) => writeln!(f, "copies        1 server holds new commands"),
            Some(copies) => writeln!(f, "copies        {copies} servers hold new commands"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_copy_is_a_warning_and_so_are_fewer_than_asked_for() {
        let kind = |copies, least_copies| {
            let copies = Copies { witness: false, copies, least_copies };
            copies.warning().map(|warning| warning.kind)
        };
        assert_eq!(kind(None, 2), None, "only a leader knows");
        assert_eq!(kind(Some(2), 1), None);
        assert_eq!(kind(Some(1), 1), Some("one_copy"));
        assert_eq!(kind(Some(1), 2), Some("too_few_copies"));
        assert_eq!(kind(Some(2), 3), Some("too_few_copies"));
    }
}
